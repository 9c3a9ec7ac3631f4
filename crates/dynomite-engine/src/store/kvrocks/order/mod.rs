//! Kvrocks under one order. The effects are the write batches of the leader's store, and a follower's
//! store applies them as they are. `docs/internals/stores.md` has the reasons.
//!
//! Kvrocks writes nothing on its own, not even when a key expires. So the store stays a primary in every
//! role.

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
    /// The tickets of dumps that wait for their records, and whether each has all its keys.
    answered_dumps: VecDeque<(u64, bool)>,
    /// The last entry that the store has, and the last that it will have after each open write batch.
    applied: u64,
    applying: VecDeque<u64>,
    /// The time of a renewal that came after its key had expired here, and the last entry before it. No
    /// later entry counts until the store has been asked about compactions.
    revival: Option<(u64, u64)>,
    /// Why the volume has refused a write batch, while later batches await their answers.
    failure: Option<String>,
    last_compaction: LastCompaction,
    lag: Lag,
    changed: ChangedKeys,
    /// From the store's last `INFO`.
    rank: u32,
    is_copied: bool,
    is_nearly_full: bool,
    /// Whether it syncs each write. That changes only with a restart.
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

    /// The store is not idle until the stream has brought all that it has written so far.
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

    /// A store that waits for its disk shows no work.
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
        // The applied position may have passed a renewal that nobody will check now, or a batch that has failed.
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

    /// Only a later compaction drops an expired key.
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

    /// The stream has a thread of its own, which does not wait for the disk.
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
