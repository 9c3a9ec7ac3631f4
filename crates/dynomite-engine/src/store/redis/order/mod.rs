//! Drives a Redis store in a ring with leaders. On a follower, the store is a Redis replica of this
//! engine. On the leader, the store is a primary that streams its changes (*effects*) to this
//! engine. So every change of the store is in the log.

mod applied_position;
mod databases;
mod destinations;
mod effect_stream;
mod effects;
pub(in crate::store) mod faults;
mod feed;
mod infallible;
mod info;
mod local_format;
mod rejection;
mod repair_sizes;
mod repair_values;
mod replica_buffer;
mod replies;
mod role;
mod strays;
mod stream_claims;
mod syncs;
pub(in crate::store) mod writes;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_order::{
    CutId, DumpLimit, EffectFormat, LocalFormat, Marking, StoreEvent, StorePhase, Syncing,
};
use dynomite_protocol::order::OrderPosition;
use dynomite_protocol::store::lifted_limits::UnreadLimit;
use dynomite_protocol::store::{Format, Module, Modules};

use self::applied_position::marked;
use self::effect_stream::EffectStream;
use self::effects::Commands;
use self::feed::Feed;
use self::repair_sizes::{Dump, RepairSizes};
use self::repair_values::RepairValues;
use self::replies::Expected;
use self::syncs::Syncs;
use crate::command::is_named;
use crate::error_text;
use crate::interface::{Now, SessionId};
use crate::store::carrier::Recipient;
use crate::store::own::limits::{SECOND, STORE_BYTES};
use crate::store::own::{Backend, ReadingRules, StoreLinks, Strays, WrittenKeys};

/// The `INFO` command with which the engine periodically checks the store's role and state.
const CHECK: &[&str] = &["INFO", "memory", "persistence", "replication", "keyspace"];

/// Ticks between two keep-alives in an idle replication stream to the store. A real primary sends
/// them half as often.
const KEEP_ALIVE_INTERVAL_TICKS: u32 = 5 * SECOND;

pub(in crate::store) fn backend() -> Box<dyn Backend> {
    Box::<Redis>::default()
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
struct Redis {
    phase: StorePhase,
    expected: VecDeque<Expected>,
    feed: Feed,
    stream: EffectStream,
    /// On the leader, the replication offset that the engine last sent to the store in `REPLCONF
    /// ACK`.
    acknowledged: u64,
    replication_id: String,
    /// The index of the last log entry that the store has when it becomes a replica of this engine.
    attached_at: u64,
    paused_at: Duration,
    /// During a demotion, the store's final replication offset as a primary, once it is known. The
    /// engine reads the store's replication stream up to this offset.
    last_offset: Option<u64>,
    /// Whether the store was running a long script, and so refused the `PING` that precedes a
    /// change of role.
    was_busy: bool,
    sizes: RepairSizes,
    dumped: RepairValues,
    syncs: Syncs,
    strays: Strays,
    recipient: Recipient,
    /// The output buffer limit for replicas, to restore when the store stops leading.
    usual_limit: Option<UnreadLimit>,
    /// How many replicated commands the store has rejected, according to its last `INFO`.
    rejected_effects: u64,
    largest_write: Option<u64>,
    evicts_by_use: bool,
    has_other_databases: bool,
    format: Option<Format>,
    rank: u64,
    is_before_redis_7: bool,
    is_copied: bool,
    /// Whether a demotion has yet to send its `CLIENT PAUSE`. The demotion waits for the last batch
    /// of requests, because the pause would block the writes that correct a store bug.
    owes_pause: bool,
    ignores_faults: bool,
    /// Whether the append-only file must be rewritten, because a known store bug has damaged it.
    has_damaged_file: bool,
}

impl Redis {
    fn awaits(&self, is_meant: impl Fn(&Expected) -> bool) -> bool {
        self.expected.iter().any(is_meant)
    }

    fn ask<A: AsRef<[u8]>>(&mut self, links: &mut StoreLinks, words: &[A], expected: Expected) {
        links.ask(words);
        self.expected.push_back(expected);
    }

    /// Checks that the store still has the role and the settings that this engine gave it.
    fn check(&mut self, links: &mut StoreLinks) {
        if matches!(
            self.phase,
            StorePhase::Attaching | StorePhase::Following | StorePhase::Leading
        ) {
            let leads = self.phase == StorePhase::Leading;
            links.ask_if_it_can_save();
            // Send a plain `INFO` to Redis 6.2, which accepts at most one section. Do the same
            // while the store is attaching, because its release is still unknown.
            let takes_sections = !self.is_before_redis_7 && self.phase != StorePhase::Attaching;
            let question = if takes_sections { CHECK } else { &["INFO"] };
            self.ask(links, question, Expected::Check { leads });
            self.ask_for_limit(links);
            self.ask_for_syncs(links);
        }
    }
}

impl Backend for Redis {
    fn effect_format(&self) -> &'static dyn EffectFormat {
        &Commands
    }

    fn local_format(&self) -> Option<&'static dyn LocalFormat> {
        // Turn off local writes (outside the home) if the store has the Search module. Local writes
        // flush a database of their own, and any flush drops all search indexes.
        let has_search = Modules::split_rank(self.rank).1.has(Module::Search);
        (!self.is_before_redis_7 && !has_search).then_some(&Commands)
    }

    fn recipient(&self) -> Recipient {
        self.recipient
    }

    fn phase(&self) -> StorePhase {
        self.phase
    }

    fn is_idle(&self) -> bool {
        self.feed.is_idle()
            && self.sizes.is_idle()
            && !matches!(self.expected.front(), Some(Expected::AppliedPosition))
    }

    fn applied(&self) -> u64 {
        self.feed.applied()
    }

    fn rank(&self) -> u64 {
        self.rank
    }

    fn is_copied(&self) -> bool {
        self.is_copied
    }

    fn syncing(&self) -> Syncing {
        self.syncs.state()
    }

    fn stuck_after_ticks(&self) -> u32 {
        SECOND
    }

    fn tick(&mut self, links: &mut StoreLinks, ticks: u32, _: bool) {
        if std::mem::take(&mut self.was_busy) {
            self.ask(links, &["PING"], Expected::Awake);
        }
        self.ask_for_rejections(links);
        self.watch_copies(links);
        if self.strays == Strays::Postponed {
            self.strays = Strays::Possible;
        }
        if ticks.is_multiple_of(SECOND) && !self.awaits(|it| matches!(it, Expected::Check { .. })) {
            self.check(links);
        }
        let has_news = self.acknowledged != self.stream.offset();
        let period = if has_news { SECOND / 4 } else { SECOND };
        if ticks.is_multiple_of(period) && self.stream.flows() {
            self.acknowledged = self.stream.offset();
            links.send_on_stream(&["REPLCONF", "ACK", &self.stream.offset().to_string()]);
        }
        // Each keep-alive also reads the store's count of rejected commands. Send keep-alives more
        // often while the count is above 0, so that the engine notices a reset before the count
        // rises again.
        let has_rejected = self.rejected_effects > 0;
        let period = if has_rejected {
            SECOND
        } else {
            KEEP_ALIVE_INTERVAL_TICKS
        };
        if ticks.is_multiple_of(period) && self.phase == StorePhase::Following && self.is_idle() {
            self.feed
                .send(Vec::new(), self.feed.applied(), links.outputs());
        }
    }

    /// Makes the store a replica of this engine. The store already has the log entries up to
    /// `applied`.
    fn attach(&mut self, links: &mut StoreLinks, applied: u64) {
        self.attached_at = applied;

        links.tell(&["CLIENT", "NO-EVICT", "on"]);
        // Keep the store running when its disk is full, because a Redis replica exits by default.
        // Redis 6.2 does not have this setting.
        let setting = ["CONFIG", "SET", "replica-ignore-disk-write-errors", "yes"];
        links.tell(&setting);
        // Override the store's settings: only the leader may evict, and a follower must answer
        // reads.
        for name in ["replica-ignore-maxmemory", "replica-serve-stale-data"] {
            links.tell(&["CONFIG", "SET", name, "yes"]);
        }
        self.ask_for_syncs(links);
        self.follow_engine(links);
        role::end_earlier_pause(links);
        self.ask(links, &["INFO"], Expected::Attached);
    }

    fn promote(&mut self, links: &mut StoreLinks) {
        self.phase = StorePhase::Promoting;
        self.ask(links, &["PING"], Expected::Awake);
    }

    fn demote(&mut self, links: &mut StoreLinks) {
        (self.phase, self.last_offset) = (StorePhase::Demoting, None);
        self.owes_pause = true;
        // Send a `PING`, because its answer wakes the engine. Otherwise the demotion of an idle
        // store would wait for the next tick.
        links.tell(&["PING"]);
    }

    fn finish_demotion(&mut self, links: &mut StoreLinks, now: Now, last: u64) {
        if std::mem::take(&mut self.owes_pause) {
            self.ask(links, &["PING"], Expected::Awake);
        }
        if self
            .last_offset
            .is_some_and(|it| self.stream.offset() >= it)
        {
            links.close_stream();
            self.attached_at = last;
            self.follow_engine(links);
            self.unpause(links, now);
            self.put_limit_back(links);
            self.ask(links, &["INFO"], Expected::Attached);
        }
    }

    /// Makes the store an independent primary again, for leaderless (classical) replication.
    fn release(&mut self, links: &mut StoreLinks) {
        self.phase = StorePhase::Releasing;
        self.put_limit_back(links);
        role::end_earlier_pause(links);
        self.ask(links, &["REPLICAOF", "NO", "ONE"], Expected::Released);
    }

    fn reset(&mut self, links: &mut StoreLinks) {
        self.feed.stop(links.outputs());
        let old = std::mem::take(self);
        (self.feed, self.usual_limit, self.rank) = (old.feed, old.usual_limit, old.rank);
        self.is_before_redis_7 = old.is_before_redis_7;
        (self.ignores_faults, self.has_damaged_file) = (old.ignores_faults, old.has_damaged_file);
    }

    /// Sends a follower's store the commands of the log entries up to index `number`.
    fn feed(
        &mut self,
        links: &mut StoreLinks,
        mut effects: Vec<Bytes>,
        number: u64,
        marking: Marking,
    ) {
        effects.retain(|bytes| !bytes.is_empty());
        for effects in &mut effects {
            self.recipient.adapt_effects(effects);
        }
        let effects = marked(effects, marking);
        if effects.is_empty() {
            self.feed.skip_to(number);
        } else {
            self.feed.send(effects, number, links.outputs());
            self.ask_for_rejections(links);
        }
    }

    fn read_position(&mut self, links: &mut StoreLinks) {
        self.ask_for_position(links);
    }

    fn rewind_to(&mut self, number: u64) {
        self.feed.rewind_to(number);
    }

    fn dump(&mut self, links: &mut StoreLinks, ticket: u64, keys: Vec<Bytes>, limit: DumpLimit) {
        self.ask_for_sizes(
            links,
            Dump {
                ticket,
                keys,
                limit,
            },
        );
    }

    /// Asks an idle store for its replication offset, for the cutover of another node's warm-up. At
    /// that offset the store has exactly the log entries up to `position`, except that keys may
    /// expire meanwhile. That is harmless, because the next entry deletes those keys too.
    fn cut(&mut self, links: &mut StoreLinks, id: CutId, position: OrderPosition) {
        self.ask(links, &["INFO"], Expected::Cut(id, Box::new(position)));
    }

    fn refusal_of(&self, write: &Bytes) -> Option<&'static [u8]> {
        if self.has_other_databases && is_named(write, &["ft.create"]) {
            return Some(error_text::OTHER_DATABASES);
        }
        let bytes = write.len();
        (bytes > STORE_BYTES && self.largest_write.is_some_and(|it| bytes as u64 > it))
            .then_some(error_text::NO_ROOM)
    }

    fn reading_rules(&self) -> Option<ReadingRules> {
        let has_field_lifetimes = self.format?.has_field_lifetimes();
        Some(ReadingRules::new(has_field_lifetimes, self.evicts_by_use))
    }

    fn reads_have_effects(&self) -> bool {
        true
    }

    /// Whether the store may hide expired data from a read without deleting it. A read deletes an
    /// expired key, but not always an expired hash field. Valkey deletes such a field only in the
    /// background, and so does Redis after `HGETALL`, `HTTL` and some other commands.
    fn hides_expired_data(&self) -> bool {
        self.stream.has_field_lifetimes()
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
        self.take_expected(links, now, expected, answer)
    }

    fn read_effects(
        &mut self,
        links: &mut StoreLinks,
        now: Now,
        bytes: BytesMut,
    ) -> Result<(), String> {
        self.stream.read(now, bytes, links.marker_channel())?;
        if self.stream.take_flush() {
            links.report(StoreEvent::PositionErased);
        }
        if self.phase == StorePhase::Promoting && self.stream.flows() {
            self.phase = StorePhase::Leading;
            self.unpause(links, now);
        }
        Ok(())
    }

    fn take_marked(&mut self) -> Option<Bytes> {
        self.stream.take_marked()
    }

    fn take_unmarked(&mut self) -> Option<Bytes> {
        self.stream.take_unmarked()
    }

    fn written_keys(&self) -> &WrittenKeys {
        self.stream.written_keys()
    }

    fn open_bytes(&self) -> usize {
        self.stream.open_bytes()
    }

    fn strays(&self) -> Strays {
        self.strays
    }

    fn settle_strays(&mut self, links: &mut StoreLinks) {
        self.ask_about_strays(links);
    }

    fn note_write(&mut self, payload: &[u8]) {
        self.stream.corrector().note_write(payload);
    }

    fn has_doubts(&self) -> bool {
        self.stream.has_doubts()
    }

    fn marked_batches(&self) -> usize {
        self.stream.marked_batches()
    }

    fn restate(&mut self, links: &mut StoreLinks) {
        self.ask_for_restatement(links);
    }

    fn disable_corrections(&mut self) {
        self.ignores_faults = true;
    }

    fn feed_bytes(&mut self, links: &mut StoreLinks, caller: SessionId, bytes: &[u8]) {
        self.feed.read(caller, bytes, links.outputs());
        self.ask_for_rejections(links);
    }

    fn feed_closed(&mut self, links: &mut StoreLinks, caller: SessionId) {
        if self.feed.closed(caller) {
            self.check(links);
        }
    }

    fn is_left_attached(&self) -> bool {
        self.phase == StorePhase::Detached && self.feed.has_stray_caller()
    }
}
