//! Chooses the consistency levels and the durability of a new ring. An absent option gets the safe
//! value, as on Kubernetes.

use anyhow::{Result, bail, ensure};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};
use dynomite_api::contract::{ConsistencyLevel, ReadWriteConsistency, StoreKind};
use dynomite_protocol::store::Ability;

/// With fewer racks, a majority does not survive the loss of a rack.
pub(crate) const RACKS_FOR_MAJORITY: usize = 3;

#[derive(Args, Clone, Copy, Debug, Default)]
pub struct ReplicationOptions {
    /// The consistency level of reads. The default is `DC_QUORUM`.
    #[arg(long, value_name = "LEVEL", ignore_case = true, value_parser = levels())]
    pub read: Option<ConsistencyLevel>,
    /// The consistency level of writes. The default is `DC_QUORUM`.
    #[arg(long, value_name = "LEVEL", ignore_case = true, value_parser = levels())]
    pub write: Option<ConsistencyLevel>,
    /// Whether a majority must have a write in memory or on disk before the ring acknowledges it.
    /// The default is disk, unless the store is memcached or writes are at `DC_ONE`. A single rack
    /// syncs each write to its own disk by default.
    #[arg(long, ignore_case = true)]
    pub durability: Option<Durability>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Durability {
    /// A power cut of all racks loses the last second of writes.
    Memory,
    /// A power cut loses no acknowledged write.
    Disk,
}

/// Which disks have a write when the ring acknowledges it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Synced {
    Nowhere,
    /// The disk of the only replica. The write survives a power cut, but not the loss of that disk.
    OnlyReplica,
    Majority,
}

fn levels() -> impl TypedValueParser<Value = ConsistencyLevel> {
    use ConsistencyLevel::{DcOne, DcQuorum, DcSafeQuorum};
    const ALL: [ConsistencyLevel; 3] = [DcOne, DcQuorum, DcSafeQuorum];
    PossibleValuesParser::new(ALL.map(ConsistencyLevel::name)).try_map(|name| {
        let is_named = |it: &ConsistencyLevel| it.name().eq_ignore_ascii_case(&name);
        ALL.into_iter().find(is_named).ok_or("no such level")
    })
}

impl ReplicationOptions {
    pub(crate) fn consistency(self, racks: usize) -> Result<ReadWriteConsistency> {
        let [read, write] =
            [self.read, self.write].map(|it| it.unwrap_or(ConsistencyLevel::DcQuorum));
        ensure!(
            racks != 2 || [read, write] == [ConsistencyLevel::DcOne; 2],
            "two racks have no majority after one failure: add a third rack. Or pass --read DC_ONE \
             --write DC_ONE, and accept that reads can be stale and that a failure can lose \
             acknowledged writes"
        );
        Ok(ReadWriteConsistency { read, write })
    }
}

impl Synced {
    /// Fails if the user has `chosen` disk, and the ring cannot keep that promise.
    pub(crate) fn choose(
        chosen: Option<Durability>,
        kind: StoreKind,
        write: ConsistencyLevel,
        racks: usize,
    ) -> Result<Self> {
        let (best, why) = if !kind.has(Ability::Volume) {
            let why = format!("{kind} keeps no files: choose another store");
            (Self::Nowhere, why)
        } else if write == ConsistencyLevel::DcOne {
            let why = "DC_ONE acknowledges a write before a majority has it: write at DC_QUORUM";
            (Self::Nowhere, why.to_owned())
        } else if racks < RACKS_FOR_MAJORITY {
            let why = "one rack does not survive the loss of a disk: name three racks";
            (Self::OnlyReplica, why.to_owned())
        } else {
            (Self::Majority, String::new())
        };
        match chosen {
            Some(Durability::Memory) => Ok(Self::Nowhere),
            Some(Durability::Disk) if best != Self::Majority => {
                bail!("{why}, or leave out --durability disk")
            }
            _ => Ok(best),
        }
    }

    pub(crate) fn promise(self) -> &'static str {
        match self {
            Self::Nowhere => "A power cut can lose acknowledged writes.",
            Self::OnlyReplica => "Each write is synced to one disk, and has no other copy.",
            Self::Majority => {
                "A write is acknowledged when a majority of the racks has it on disk."
            }
        }
    }
}
