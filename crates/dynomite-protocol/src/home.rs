//! Defines the types for replication across datacenters: the engine's setting that says which
//! datacenter is the home, and what the engine reports about that replication.
//!
//! A token has one log in all datacenters. The replicas of the *home* elect its leader, and the replicas
//! elsewhere read its committed entries. `docs/internals/datacenters.md` has the design.

use std::fmt;

use arrayvec::ArrayString;
use sha2::{Digest as _, Sha256};

use crate::order::Term;
use crate::store::Modules;
use crate::token::Token;

/// The first byte that a sidecar sends to the engine's feed address to open a *channel*: a connection to a
/// replica of the same token in another datacenter. That datacenter's name and a line feed follow.
pub const CHANNEL_MARK: u8 = b'@';

/// The bit widths of the parts of a Raft term's counter. From the highest bits down, the parts are:
/// the home's epoch (which grows with each change of the home), the home's ID, the election number,
/// and the ID of the next home during a handover.
const ID_BITS: u32 = 14;
const ELECTION_BITS: u32 = 22;
const HOME_SHIFT: u32 = ID_BITS + ELECTION_BITS;
const EPOCH_SHIFT: u32 = HOME_SHIFT + ID_BITS;

/// The highest epoch number of a home that fits into a Raft term's counter.
pub const MAX_EPOCH: u16 = (1 << ID_BITS) - 1;

fn part(counter: u64, shift: u32) -> u16 {
    u16::try_from(counter >> shift & u64::from(MAX_EPOCH)).unwrap_or_default()
}

/// A 14-bit hash of a datacenter's name, which identifies the datacenter in Raft terms. Two
/// datacenters whose names have the same hash cannot be linked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct DatacenterId(u16);

impl DatacenterId {
    /// Hashes the name; the result is never 0. The formula must never change, because the Raft
    /// terms on disk contain the result.
    pub fn of(name: &str) -> Self {
        let digest = Sha256::digest(name);
        Self(u16::from_be_bytes([digest[0], digest[1]]) % MAX_EPOCH + 1)
    }

    pub fn number(self) -> u16 {
        self.0
    }

    /// This datacenter's bit in a 64-bit set of datacenters. Two datacenters may share a bit.
    pub fn bit(self) -> u64 {
        1 << (self.0 % 64)
    }
}

/// The period during which one datacenter is the home. The epoch is part of each Raft term, so
/// every vote, entry and position carries its epoch, and the terms of a later epoch outrank all
/// earlier terms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Epoch {
    /// The epoch's number, which grows with each change of the home. It is 0 until a home has been
    /// configured.
    pub number: u16,
    pub home: DatacenterId,
}

impl Epoch {
    pub fn is_named(self) -> bool {
        self.number > 0
    }

    /// The lowest Raft term of this epoch. It has no leader, and sorts before the terms of all
    /// elections in the epoch.
    pub fn start(self) -> Term {
        Term {
            counter: u64::from(self.number) << EPOCH_SHIFT | u64::from(self.home.0) << HOME_SHIFT,
            leader: 0,
        }
    }
}

impl Term {
    pub fn epoch(self) -> Epoch {
        match part(self.counter, EPOCH_SHIFT) {
            0 => Epoch::default(),
            number => Epoch {
                number,
                home: DatacenterId(part(self.counter, HOME_SHIFT)),
            },
        }
    }

    /// The datacenter that becomes the next home, if this term was started to hand the home role
    /// over. The leader of such a term executes no requests.
    pub fn heir(self) -> Option<DatacenterId> {
        Some(DatacenterId(part(self.counter, 0))).filter(|it| it.0 != 0 && self.epoch().is_named())
    }

    /// The term's election number. Counting starts again with each change of the home (each epoch).
    pub fn election(self) -> u64 {
        if self.epoch().is_named() {
            (self.counter - self.epoch().start().counter) >> ID_BITS
        } else {
            self.counter
        }
    }

    /// The term that is `elections` elections later, with the same home and epoch.
    #[must_use]
    pub fn later_by(self, elections: u64) -> Self {
        let epoch = self.epoch();
        let counter = if epoch.is_named() {
            let election = (self.election() + elections).min((1 << ELECTION_BITS) - 1);
            epoch.start().counter | election << ID_BITS
        } else {
            self.counter.saturating_add(elections)
        };
        Self { counter, ..self }
    }

    /// The term counter for the next election, which is held in `epoch`. That must be this term's
    /// epoch or a later one. `heir` is the next home, if the election starts a handover.
    pub fn next_counter(self, epoch: Epoch, heir: Option<DatacenterId>) -> u64 {
        if !epoch.is_named() {
            return self.counter.saturating_add(1);
        }
        let election = (self.max(epoch.start()).election() + 1).min((1 << ELECTION_BITS) - 1);
        epoch.start().counter | election << ID_BITS | heir.map_or(0, |it| it.0.into())
    }
}

/// The datacenter that a ring's spec sets as the home, with the epoch number that the spec gives
/// it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DesiredHome {
    name: ArrayString<63>,
    epoch: Epoch,
    is_forced: bool,
}

impl DesiredHome {
    /// Returns `None` if the datacenter's name is too long, or `epoch` is not from 1 to
    /// [`MAX_EPOCH`].
    pub fn new(datacenter: &str, epoch: u16, is_forced: bool) -> Option<Self> {
        (1..=MAX_EPOCH).contains(&epoch).then_some(Self {
            name: ArrayString::from(datacenter).ok()?,
            epoch: Epoch {
                number: epoch,
                home: DatacenterId::of(datacenter),
            },
            is_forced,
        })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Whether the new home takes over by force, without a handover from the current home.
    pub fn is_forced(&self) -> bool {
        self.is_forced
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut words = text.split(':');
        Self::new(
            words.next()?,
            words.next()?.parse().ok()?,
            words.next() == Some("forced"),
        )
    }
}

impl fmt::Display for DesiredHome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.name, self.epoch.number)?;
        f.write_str(if self.is_forced { ":forced" } else { "" })
    }
}

#[cfg(feature = "serde")]
impl serde::Serialize for DesiredHome {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for DesiredHome {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?)
            .ok_or_else(|| serde::de::Error::custom("a home is <datacenter>:<epoch>[:forced]"))
    }
}

/// Running totals of the writes up to a log entry, counted since a home was first configured. They
/// are used only for reports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase"))]
pub struct Tally {
    pub writes: u64,
    /// The bytes that the log entries of these writes take up in the replication backlog.
    pub bytes: u64,
    /// When the last of these writes was executed, in milliseconds since 1970.
    pub written_at: u64,
    /// Identifies the last time that a datacenter became the home by force. It is the term counter
    /// from that epoch's [`Epoch::start`]. `fork_writes` counts the writes before that takeover.
    pub fork: u64,
    pub fork_writes: u64,
}

impl Tally {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The role of a replica's datacenter for the replica's token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum HomeRole {
    /// The datacenter's replicas elect the leader.
    #[default]
    Home,
    /// The home has stopped executing requests, and waits for the next home to take over.
    HandingOver,
    /// The datacenter's replicas read the home's log.
    Following,
    /// The datacenter is about to become the home. It still follows the old home, and requests a
    /// handover as soon as most of its replicas have caught up.
    TakingOver,
}

/// What an engine reports about the replication of its token across datacenters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase", default))]
pub struct HomeFacts {
    pub role: HomeRole,
    /// The home and its epoch number as the engine currently knows them. The epoch may be earlier
    /// or later than the one in the spec.
    pub epoch: Epoch,
    /// When the newest write in this replica was executed, in milliseconds since 1970; 0 if unknown.
    pub last_write_at: u64,
    /// Whether the store may have data that the home does not have. If so, the store's files must
    /// be kept when the node copies the home's data.
    pub has_own_data: bool,
    /// Whether the home's log began with other initial data than this replica's log. That happens
    /// when a ring with its own data joins a home, or after a restore.
    pub has_other_base: bool,
    /// Whether the home is connected to a datacenter that this replica cannot reach. A switchover
    /// to this replica's datacenter would cut that datacenter off.
    pub misses_datacenter: bool,
    /// After another datacenter has become the home by force: the new home's epoch, and the number
    /// of writes that this replica had but the new home did not. The engine still reports this
    /// after it has copied the new home's data.
    pub undelivered: Option<(Epoch, u64)>,
    /// The datacenters from which the engine has received messages since it started.
    pub remotes: Vec<RemoteFacts>,
    /// The state of the writes that this datacenter acknowledges without waiting for the home.
    /// Absent for engines of older releases, and for a store that does not support such writes.
    pub local_writes: Option<LocalWriteFacts>,
}

/// A replica's report on local writes, which its datacenter has acknowledged without waiting for
/// the home. All replicas of a token in that datacenter report on the same writes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase", default))]
pub struct LocalWriteFacts {
    /// Whether the replica currently acknowledges simple writes itself, without waiting for the
    /// home.
    pub is_on: bool,
    /// The local writes that have not yet appeared in the home's log, and the memory that they use.
    pub pending: u64,
    pub pending_bytes: u64,
    /// The age of the oldest pending write.
    pub oldest_millis: u64,
    /// The number of keys that the local writes have changed, and whose final value has not yet
    /// arrived from the home.
    pub waiting_keys: u64,
    /// Local writes that lost a conflict with a write of another datacenter, since the engine's
    /// start.
    pub overwritten: u64,
    /// Writes that this replica has refused since its start, because too many were pending.
    pub refused: u64,
    /// Why this replica cannot acknowledge writes locally, or why the home refuses those writes;
    /// empty otherwise.
    pub obstacle: String,
}

impl HomeFacts {
    /// Whether the replica gets its log entries from another datacenter.
    pub fn follows(&self) -> bool {
        matches!(self.role, HomeRole::Following | HomeRole::TakingOver)
    }
}

/// What a replica knows about the best replica of its token in another datacenter (the remote
/// replica).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase", default))]
pub struct RemoteFacts {
    pub datacenter: String,
    /// How long the remote replica has been unreachable; absent while it is reachable.
    pub silent_seconds: Option<u64>,
    /// The home and its epoch number, as the remote datacenter currently knows them.
    pub epoch: Epoch,
    /// How far the follower datacenter lags behind the home. Absent if neither of the two
    /// datacenters is the home. Also absent if their logs cannot be compared, as before the first
    /// full copy.
    pub lag: Option<RemoteLag>,
    /// Whether the remote replica had more writes of the same log than this replica, at the last
    /// contact.
    pub is_ahead: bool,
    /// The oldest store release in the remote datacenter at the last contact, as its sortable
    /// [rank](crate::store::Release::rank); 0 if unknown.
    pub store_rank: u32,
    /// The Redis modules of that oldest store.
    #[cfg_attr(
        feature = "serde",
        serde(default, skip_serializing_if = "Modules::is_empty")
    )]
    pub store_modules: Modules,
    /// Whether every replica in the remote datacenter was known to support databases 1 to 15, at
    /// the last contact.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub knows_databases: bool,
    /// The token whose replicas hold databases 1 to 15 in the remote datacenter (its [first
    /// group](crate::order::DesiredOrder::first_group)), at the last contact.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub first_group: Option<Token>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase", default))]
pub struct RemoteLag {
    pub writes: u64,
    /// The age of the oldest write that may be missing.
    pub millis: u64,
    /// The percentage of the replication backlog that the missing writes fill; above 100 once the
    /// backlog has overflowed. Only the home reports this.
    pub backlog_percent: Option<u64>,
    /// The time until the replication backlog overflows, at the write rate so far. Only the home
    /// reports this, and only while the follower datacenter receives nothing.
    pub overflow_seconds: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::order::DesiredOrder;

    #[test]
    fn a_term_keeps_its_parts_and_grows_with_each_election() {
        let (one, two) = (DatacenterId::of("dc1"), DatacenterId::of("dc2"));
        let mut term = Term {
            counter: 70_000,
            leader: 1,
        };
        assert_eq!((term.epoch(), term.heir()), (Epoch::default(), None));
        for (number, home, heir, election) in [
            (1, one, None, 1),
            (1, one, Some(two), 2),
            (1, one, None, 3),
            (MAX_EPOCH, two, None, 1),
        ] {
            let (before, epoch) = (term, Epoch { number, home });
            term.counter = term.next_counter(epoch, heir);
            assert!(term > before.max(epoch.start()));
            assert_eq!(
                (term.epoch(), term.heir(), term.election()),
                (epoch, heir, election)
            );
        }
    }

    #[test]
    fn the_id_of_a_name_never_changes() {
        assert_eq!(DatacenterId::of("dc1"), DatacenterId(9_899));
    }

    #[test]
    fn a_desired_order_carries_its_home() {
        for is_forced in [false, true] {
            let desired = DesiredOrder {
                home: DesiredHome::new("us-east-1", 7, is_forced),
                ..DesiredOrder::default()
            };
            assert!(desired.home.is_some());
            assert_eq!(DesiredOrder::parse(&desired.to_string()), Some(desired));
        }
    }
}
