//! Runs Kvrocks under leader-based replication. The log entries hold the `RocksDB` write batches of
//! the leader's store, and a follower's store applies them unchanged. `docs/internals/stores.md`
//! explains why.
//!
//! Kvrocks writes nothing on its own, not even when a key expires. So the store can stay a primary
//! even on a follower.

mod compaction;
mod dump;
mod effects;
mod feed;
mod layout;
mod replies;
mod stream;
#[cfg(test)]
mod tests;
mod undoing;
mod write_batch;

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use dynomite_order::{CutId, DumpLimit, EffectFormat, Marking, StoreEvent, StorePhase, Syncing};
use dynomite_protocol::order::{OrderPosition, POSITION_KEY};
use dynomite_protocol::store::Modules;

use self::compaction::{HOLD, LAST_COMPACTION, Lag, LastCompaction, renewals};
use self::dump::Dump;
use self::effects::WriteBatches;
use self::replies::{Expected, Occasion};
use self::stream::BatchStream;
use crate::interface::Now;
use crate::store::commands;
use crate::store::own::limits::SECOND;
use crate::store::own::{Backend, ChangedKeys, StoreLinks, WrittenKeys};

pub(super) fn backend() -> Box<dyn Backend> {
    Box::<Kvrocks>::default()
}

#[derive(Debug, Default)]
struct Kvrocks {
    phase: StorePhase,
    expected: VecDeque<Expected>,
    stream: BatchStream,
    /// The dumps of keys whose script has answered, but whose records have not yet arrived in the
    /// replication stream. Each has its id, and whether it includes all requested keys.
    answered_dumps: VecDeque<(u64, bool)>,
    /// The last log entry that the store has applied, and for each write batch in flight the last
    /// entry that the store will then have applied.
    applied: u64,
    applying: VecDeque<u64>,
    /// Set when a TTL extension has arrived for a key that had already expired here. Holds the time
    /// of the extension, and the last log entry before it. Later entries do not count as applied
    /// until the engine has checked that no compaction can have dropped the key.
    revival: Option<(u64, u64)>,
    /// The error with which a write batch has failed on the volume, kept until the later batches in
    /// flight are answered.
    failure: Option<String>,
    last_compaction: LastCompaction,
    lag: Lag,
    changed: ChangedKeys,
    /// The store's release, as a number that can be compared. This and the next two fields come
    /// from the store's last `INFO`.
    rank: u32,
    is_copied: bool,
    is_nearly_full: bool,
    /// Whether the store calls `fsync` for each write. That changes only with a restart.
    syncs: Option<bool>,
}

impl Kvrocks {
    fn ask<A: AsRef<[u8]>>(&mut self, links: &mut StoreLinks, words: &[A], expected: Expected) {
        links.ask(words);
        self.expected.push_back(expected);
    }

    fn ask_for_info(&mut self, links: &mut StoreLinks, occasion: Occasion) {
        self.ask(links, &["INFO"], Expected::Info(occasion));
    }

    fn ask_for_library(&mut self, links: &mut StoreLinks, name: &str, expected: Expected) {
        self.ask(
            links,
            &["FUNCTION", "LIST", "LIBRARYNAME", name, "WITHCODE"],
            expected,
        );
    }

    /// Publishes a marker message. The store counts as busy until its replication stream has
    /// delivered the marker, and with it all earlier writes.
    fn send_barrier(&mut self, links: &mut StoreLinks, dump: Option<Dump>) {
        let channel = self.stream.expect_barrier(links.marker_channel(), dump);
        links.demand(&[b"PUBLISH", &channel[..], b"x"]);
    }
}

impl Backend for Kvrocks {
    fn effect_format(&self) -> &'static dyn EffectFormat {
        &WriteBatches
    }

    fn phase(&self) -> StorePhase {
        self.phase
    }

    fn is_idle(&self) -> bool {
        self.applying.is_empty() && self.revival.is_none() && !self.stream.awaits_barrier()
    }

    fn applied(&self) -> u64 {
        self.revival.map_or(self.applied, |(_, before)| before)
    }

    fn rank(&self) -> u64 {
        Modules::NONE.rank_with(self.rank)
    }

    fn is_copied(&self) -> bool {
        self.is_copied
    }

    fn syncing(&self) -> Syncing {
        Syncing::of(self.syncs)
    }

    /// Kvrocks shows no sign of progress while it waits for its disk, so it gets three seconds
    /// before it counts as stuck.
    fn stuck_after_ticks(&self) -> u32 {
        3 * SECOND
    }

    fn tick(&mut self, links: &mut StoreLinks, ticks: u32, is_in_sync: bool) {
        self.lag.tick(is_in_sync);
        if ticks.is_multiple_of(SECOND)
            && matches!(self.phase, StorePhase::Following | StorePhase::Leading)
            && !self.expected.iter().any(|it| matches!(it, Expected::Hold))
        {
            self.ask_for_info(links, Occasion::Check);
            self.ask(links, &["CONFIG", "GET", HOLD], Expected::Hold);
        }
    }

    fn attach(&mut self, links: &mut StoreLinks, applied: u64) {
        (self.phase, self.applied) = (StorePhase::Attaching, applied);
        links.demand(&["REPLICAOF", "NO", "ONE"]);
        self.ask_for_library(links, LAST_COMPACTION, Expected::LastCompaction);
        self.ask(links, &["CONFIG", "GET", HOLD], Expected::Hold);
        self.ask(
            links,
            &["CONFIG", "GET", "rocksdb.write_options.sync"],
            Expected::Syncs,
        );
        self.ask_for_info(links, Occasion::Attached);
    }

    fn promote(&mut self, links: &mut StoreLinks) {
        self.phase = StorePhase::Promoting;
        self.ask_for_info(links, Occasion::Promoted);
    }

    fn demote(&mut self, links: &mut StoreLinks) {
        self.phase = StorePhase::Demoting;
        self.send_barrier(links, None);
    }

    fn finish_demotion(&mut self, links: &mut StoreLinks, _: Now, last: u64) {
        if self.is_idle()
            && !self
                .expected
                .iter()
                .any(|it| matches!(it, Expected::Dumped(_)))
        {
            links.close_stream();
            self.stream = BatchStream::default();
            (self.phase, self.applied) = (StorePhase::Following, last);
            links.report(StoreEvent::Attached { keys: None });
        }
    }

    fn release(&mut self, links: &mut StoreLinks) {
        self.phase = StorePhase::Releasing;
        self.ask(links, &["CONFIG", "SET", HOLD, "no"], Expected::Released);
    }

    fn reset(&mut self, links: &mut StoreLinks) {
        // Report that the saved log position cannot be trusted. It may be past a write batch that
        // has failed, or past the TTL extension of a key that a compaction has dropped.
        if self.revival.is_some() || self.failure.is_some() {
            links.report(StoreEvent::Rejected);
        }
        *self = Self {
            rank: self.rank,
            ..Self::default()
        };
    }

    fn feed(&mut self, links: &mut StoreLinks, effects: Vec<Bytes>, number: u64, marking: Marking) {
        if self.failure.is_none() {
            self.send_entries(links, &effects, number, &marking);
        }
    }

    fn read_position(&mut self, links: &mut StoreLinks) {
        self.ask_for_library(links, POSITION_KEY, Expected::AppliedPosition);
    }

    fn rewind_to(&mut self, number: u64) {
        let before_revival = self.revival.as_mut().map(|(_, before)| before);
        for entry in self
            .applying
            .iter_mut()
            .chain(before_revival)
            .chain([&mut self.applied])
        {
            *entry = number.min(*entry);
        }
    }

    fn dump(&mut self, links: &mut StoreLinks, ticket: u64, keys: Vec<Bytes>, _: DumpLimit) {
        let (dump, words) = Dump::begin(keys, links.marker_channel());
        self.ask(links, &words, Expected::Dumped(ticket));
        self.send_barrier(links, Some(dump));
    }

    fn cut(&mut self, links: &mut StoreLinks, id: CutId, position: OrderPosition) {
        self.ask_for_info(links, Occasion::Cut(id, Box::new(position)));
    }

    fn is_nearly_full(&self) -> bool {
        self.is_nearly_full
    }

    fn reads_have_effects(&self) -> bool {
        false
    }

    /// True, because Kvrocks only hides an expired key. Its data stays until a later compaction
    /// drops it.
    fn hides_expired_data(&self) -> bool {
        true
    }

    fn prepare_repeat(&mut self, links: &mut StoreLinks, effect: &Bytes) {
        for command in commands(effect) {
            for (key, _) in renewals(command.arg(1)).filter(|(_, at)| at.is_some()) {
                let expected = Expected::RenewedApart(Bytes::copy_from_slice(key));
                self.ask(links, &[b"EXISTS", key], expected);
            }
        }
    }

    fn take_reply(
        &mut self,
        links: &mut StoreLinks,
        now: Now,
        answer: &Bytes,
    ) -> Result<(), String> {
        let expected = self
            .expected
            .pop_front()
            .ok_or("an answer without a request")?;
        self.take_expected(links, now.unix_millis, expected, answer)
    }

    fn read_effects(
        &mut self,
        links: &mut StoreLinks,
        now: Now,
        bytes: BytesMut,
    ) -> Result<(), String> {
        self.stream
            .read(now.unix_millis, bytes, links.marker_channel())?;
        if self.phase == StorePhase::Promoting && self.stream.flows() {
            self.phase = StorePhase::Leading;
        }
        self.report_dumps(links);
        self.changed.append(self.stream.take_changed_keys());
        Ok(())
    }

    /// The `ping` in the replication stream does not show that the store makes progress. It comes
    /// from a separate thread, which does not wait for the disk.
    fn is_keep_alive(&self, bytes: &[u8]) -> bool {
        bytes == b"$4\r\nping\r\n"
    }

    fn take_marked(&mut self) -> Option<Bytes> {
        self.stream.take_marked()
    }

    fn take_unmarked(&mut self) -> Option<Bytes> {
        self.stream.take_unmarked()
    }

    fn take_changed_keys(&mut self) -> ChangedKeys {
        std::mem::take(&mut self.changed)
    }

    fn written_keys(&self) -> &WrittenKeys {
        self.stream.written_keys()
    }

    fn open_bytes(&self) -> usize {
        self.stream.open_bytes()
    }
}
