//! What one order needs from a kind of store.

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use dynomite_order::{CutId, DumpLimit, EffectFormat, LocalFormat, Marking, StorePhase, Syncing};
use dynomite_protocol::order::OrderPosition;

use super::{ChangedKeys, ReadingRules, StoreLinks, WrittenKeys};
use crate::interface::{Now, SessionId};
use crate::store::carrier::Recipient;

/// What a leader knows of users' keys in the engine's databases.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::store) enum Strays {
    #[default]
    Unseen,
    Possible,
    Asked,
    /// A long script holds the store. The store is asked again after the next tick.
    Postponed,
    Found,
    Settled,
}

/// Takes effects out of a leading store, and brings them into a following one.
///
/// Methods without a comment are those of [`dynomite_order::Store`]. An error says why the store is lost.
pub(in crate::store) trait Backend: Debug + Send {
    fn effect_format(&self) -> &'static dyn EffectFormat;
    fn local_format(&self) -> Option<&'static dyn LocalFormat> {
        None
    }
    /// Converts the values that other stores have dumped.
    fn recipient(&self) -> Recipient {
        Recipient::default()
    }
    fn phase(&self) -> StorePhase;
    fn is_idle(&self) -> bool;
    fn applied(&self) -> u64;
    /// See [`dynomite_order::StoreHealth`].
    fn rank(&self) -> u64;
    /// Whether other stores or a backup replicate it.
    fn is_copied(&self) -> bool;
    /// It may stay unknown unless [`StoreLinks::must_sync`].
    fn syncing(&self) -> Syncing;
    /// After how many ticks of silence the store counts as stuck.
    fn stuck_after_ticks(&self) -> u32;

    /// `ticks` counts from the last reset.
    fn tick(&mut self, links: &mut StoreLinks, ticks: u32, is_in_sync: bool);
    fn attach(&mut self, links: &mut StoreLinks, applied: u64);
    fn promote(&mut self, links: &mut StoreLinks);
    fn demote(&mut self, links: &mut StoreLinks);
    /// Called only when all batches are in the log.
    fn finish_demotion(&mut self, links: &mut StoreLinks, now: Now, last: u64);
    fn release(&mut self, links: &mut StoreLinks);
    fn reset(&mut self, links: &mut StoreLinks);

    fn feed(&mut self, links: &mut StoreLinks, effects: Vec<Bytes>, number: u64, marking: Marking);
    fn read_position(&mut self, links: &mut StoreLinks);
    fn rewind_to(&mut self, number: u64);
    fn dump(&mut self, links: &mut StoreLinks, ticket: u64, keys: Vec<Bytes>, limit: DumpLimit);
    fn cut(&mut self, links: &mut StoreLinks, id: CutId, position: OrderPosition);

    /// The error for a write that the stores have no memory for.
    fn refusal_of(&self, _write: &Bytes) -> Option<&'static [u8]> {
        None
    }
    /// Whether the store says that its volume is nearly full.
    fn is_nearly_full(&self) -> bool {
        false
    }
    /// `None` if only the leader answers quorum reads. A follower may do so only if a leader that finds a key
    /// expired also deletes it, or the key could come back in another rack.
    fn reading_rules(&self) -> Option<ReadingRules> {
        None
    }
    /// Whether a batch of reads may have effects, as when a read deletes an expired key.
    fn reads_have_effects(&self) -> bool;
    /// See [`Store::hides_expired_data`](dynomite_order::Store::hides_expired_data).
    fn hides_expired_data(&self) -> bool;
    /// The store gets this effect of another replica next.
    fn prepare_repeat(&mut self, _links: &mut StoreLinks, _effect: &Bytes) {}

    /// Takes the reply to the oldest [`StoreLinks::ask`]. A store that is detached and idle afterwards is reset.
    fn take_reply(
        &mut self,
        links: &mut StoreLinks,
        now: Now,
        answer: &Bytes,
    ) -> Result<(), String>;
    /// Takes bytes of the store's replication stream.
    fn read_effects(
        &mut self,
        links: &mut StoreLinks,
        now: Now,
        bytes: BytesMut,
    ) -> Result<(), String>;
    /// Whether the stream brings these bytes even while the store's requests stand still.
    fn is_keep_alive(&self, _bytes: &[u8]) -> bool {
        false
    }
    /// The effects before the oldest marker.
    fn take_marked(&mut self) -> Option<Bytes>;
    /// Effects that no batch has caused.
    fn take_unmarked(&mut self) -> Option<Bytes>;
    /// Bytes of the effects that have no marker yet.
    fn open_bytes(&self) -> usize;
    /// The keys of all effects since the last promotion.
    fn written_keys(&self) -> &WrittenKeys;
    /// The keys whose changes are in the store by now.
    fn take_changed_keys(&mut self) -> ChangedKeys {
        ChangedKeys::None
    }

    fn strays(&self) -> Strays {
        Strays::Settled
    }
    /// Makes the store count possible strays, or move the strays that it has found.
    fn settle_strays(&mut self, _links: &mut StoreLinks) {}

    /// The store gets this write of a client next.
    fn note_write(&mut self, _payload: &[u8]) {}
    /// Whether effects have arrived that a replica may repeat wrongly, by a known fault of the store.
    fn has_doubts(&self) -> bool {
        false
    }
    /// How often [`Self::take_marked`] would succeed. Only a backend with doubts is asked.
    fn marked_batches(&self) -> usize {
        0
    }
    /// Makes the store write the doubtful data again.
    fn restate(&mut self, _links: &mut StoreLinks) {}
    /// Empties the table of known faults.
    fn disable_corrections(&mut self) {}

    /// Takes bytes from a store that has connected to the engine's feed address.
    fn feed_bytes(&mut self, _links: &mut StoreLinks, _caller: SessionId, _bytes: &[u8]) {}
    /// Such a connection has ended.
    fn feed_closed(&mut self, _links: &mut StoreLinks, _caller: SessionId) {}
    /// Whether the store still waits for the feed of an earlier engine.
    fn is_left_attached(&self) -> bool {
        false
    }
}
