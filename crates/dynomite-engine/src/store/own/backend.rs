//! Defines what leader-based replication (one order) needs from each kind of store.

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use dynomite_order::{CutId, DumpLimit, EffectFormat, LocalFormat, Marking, StorePhase, Syncing};
use dynomite_protocol::order::OrderPosition;

use super::{ChangedKeys, ReadingRules, StoreLinks, WrittenKeys};
use crate::interface::{Now, SessionId};
use crate::store::carrier::Recipient;

/// What a leader knows about *strays*: user keys that older releases have left in the databases
/// that the engine reserves for itself.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::store) enum Strays {
    #[default]
    Unseen,
    Possible,
    Asked,
    /// The store is busy with a long script, so it is asked about these keys again after the next
    /// tick.
    Postponed,
    Found,
    Settled,
}

/// Reads the *effects* (the commands that a store replicates) from the leader's store, and applies
/// them to a follower's store. Each kind of store has its own implementation.
///
/// Methods without a comment correspond to those of [`dynomite_order::Store`]. An `Err` says why
/// the engine has lost control of the store, which is then detached.
pub(in crate::store) trait Backend: Debug + Send {
    fn effect_format(&self) -> &'static dyn EffectFormat;
    fn local_format(&self) -> Option<&'static dyn LocalFormat> {
        None
    }
    /// The converter that adapts values dumped by other stores to this store's release.
    fn recipient(&self) -> Recipient {
        Recipient::default()
    }
    fn phase(&self) -> StorePhase;
    fn is_idle(&self) -> bool;
    fn applied(&self) -> u64;
    /// See [`dynomite_order::StoreHealth`].
    fn rank(&self) -> u64;
    /// Whether another store or a backup is currently replicating from this store.
    fn is_copied(&self) -> bool;
    /// Whether the store syncs each write to disk. This may stay unknown unless
    /// [`StoreLinks::must_sync`] is true.
    fn syncing(&self) -> Syncing;
    /// After how many ticks without a sign of progress the store counts as stuck.
    fn stuck_after_ticks(&self) -> u32;

    /// Called at each timer tick. `ticks` counts from the last reset.
    fn tick(&mut self, links: &mut StoreLinks, ticks: u32, is_in_sync: bool);
    fn attach(&mut self, links: &mut StoreLinks, applied: u64);
    fn promote(&mut self, links: &mut StoreLinks);
    fn demote(&mut self, links: &mut StoreLinks);
    /// Finishes turning the leader's store into a follower's store. Called only when all batches of
    /// requests are in the log.
    fn finish_demotion(&mut self, links: &mut StoreLinks, now: Now, last: u64);
    fn release(&mut self, links: &mut StoreLinks);
    fn reset(&mut self, links: &mut StoreLinks);

    fn feed(&mut self, links: &mut StoreLinks, effects: Vec<Bytes>, number: u64, marking: Marking);
    fn read_position(&mut self, links: &mut StoreLinks);
    fn rewind_to(&mut self, number: u64);
    fn dump(&mut self, links: &mut StoreLinks, ticket: u64, keys: Vec<Bytes>, limit: DumpLimit);
    fn cut(&mut self, links: &mut StoreLinks, id: CutId, position: OrderPosition);

    /// The error for a write that must not be executed, for example because the stores have too
    /// little memory for it.
    fn refusal_of(&self, _write: &Bytes) -> Option<&'static [u8]> {
        None
    }
    /// Whether the store reports that its volume is nearly full.
    /// Leads to `VolumeFull`, not `VolumeNearlyFull`: see `dynomite-lifecycle/src/health/volume.rs`.
    fn is_nearly_full(&self) -> bool {
        false
    }
    /// The rules for follower reads; `None` if only the leader answers quorum reads. Follower reads
    /// are safe only if the leader deletes each key that it finds expired. Otherwise a key that the
    /// leader has reported as missing could reappear in another rack.
    fn reading_rules(&self) -> Option<ReadingRules> {
        None
    }
    /// Whether reads may change the store and so need replication, as when a read deletes an
    /// expired key.
    fn reads_have_effects(&self) -> bool;
    /// See [`Store::hides_expired_data`](dynomite_order::Store::hides_expired_data).
    fn hides_expired_data(&self) -> bool;
    /// Called just before the store replays `_effect`, a write that another replica has executed.
    fn prepare_repeat(&mut self, _links: &mut StoreLinks, _effect: &Bytes) {}

    /// Handles the reply to the oldest [`StoreLinks::ask`]. If the store is detached and idle
    /// afterwards, the caller resets it.
    fn take_reply(
        &mut self,
        links: &mut StoreLinks,
        now: Now,
        answer: &Bytes,
    ) -> Result<(), String>;
    /// Parses bytes of the store's replication stream.
    fn read_effects(
        &mut self,
        links: &mut StoreLinks,
        now: Now,
        bytes: BytesMut,
    ) -> Result<(), String>;
    /// Whether these bytes are a keep-alive, which the stream delivers even while the store is
    /// stuck.
    fn is_keep_alive(&self, _bytes: &[u8]) -> bool {
        false
    }
    /// Takes the replicated commands (effects) of the oldest batch of requests whose end marker has
    /// arrived.
    fn take_marked(&mut self) -> Option<Bytes>;
    /// Takes the effects that no batch of requests has caused, such as expiries.
    fn take_unmarked(&mut self) -> Option<Bytes>;
    /// Bytes of the effects whose end marker has not arrived yet.
    fn open_bytes(&self) -> usize;
    /// The keys that the store has written since it last became the leader's store.
    fn written_keys(&self) -> &WrittenKeys;
    /// Takes the keys whose changes the store has applied since the last call.
    fn take_changed_keys(&mut self) -> ChangedKeys {
        ChangedKeys::None
    }

    fn strays(&self) -> Strays {
        Strays::Settled
    }
    /// Deals with [`Strays`], the user keys that older releases have left in the engine's reserved
    /// databases. Makes the store count them, or move those that it has found to the clients'
    /// databases.
    fn settle_strays(&mut self, _links: &mut StoreLinks) {}

    /// Called just before the store gets this client write.
    fn note_write(&mut self, _payload: &[u8]) {}
    /// Whether effects have arrived that a replica may replay incorrectly, because of a known bug
    /// of the store.
    fn has_doubts(&self) -> bool {
        false
    }
    /// How many batches [`Self::take_marked`] could return now. Only a backend that can return true
    /// from `has_doubts` needs this.
    fn marked_batches(&self) -> usize {
        0
    }
    /// Makes the store write again the data whose replicated commands may be wrong because of a
    /// known bug. It then uses commands that replicate correctly.
    fn restate(&mut self, _links: &mut StoreLinks) {}
    /// Turns off the workarounds for known bugs of the store.
    fn disable_corrections(&mut self) {}

    /// Handles bytes from a store that has connected to the engine as its replica.
    fn feed_bytes(&mut self, _links: &mut StoreLinks, _caller: SessionId, _bytes: &[u8]) {}
    /// Called when a connection that delivered [`Self::feed_bytes`] has closed.
    fn feed_closed(&mut self, _links: &mut StoreLinks, _caller: SessionId) {}
    /// Whether the store is still configured as the replica of a previous engine process, and waits
    /// for its replication stream.
    fn is_left_attached(&self) -> bool {
        false
    }
}
