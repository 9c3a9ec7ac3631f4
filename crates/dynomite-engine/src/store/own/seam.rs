//! What the replica asks of the local store, as commands of Redis.

use bytes::Bytes;
use dynomite_order::{
    CutId, Marking, Now, Operation, Requester, Store, StoreEvent, StoreHealth, StorePhase,
};
use dynomite_protocol::order::OrderPosition;
use dynomite_protocol::resp::Request;

use super::OwnStore;
use super::backlog_read::BacklogRead;
use super::bookmark::marked;
use super::dialect::{LIBRARIES, Redis};
use super::limits::{SECOND, STORE_BYTES};
use super::replies::Expected;
use crate::error_text;
use crate::store::effect_request::write_in;
use crate::store::stamp::Stamp;

impl Store for OwnStore {
    type Dialect = Redis;

    fn health(&self) -> StoreHealth {
        StoreHealth {
            rank: self.rank.into(),
            silent_ticks: self.pace.silent_ticks(),
            is_stuck: self.pace.is_stuck(),
            has_heavy_work: self.has_heavy_work(),
            is_endless: self.pace.is_endless(),
            cannot_save: self.cannot_save,
            declines: self.declines,
            is_copied: self.is_copied || self.moves.has_task(),
        }
    }

    fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    fn poll_event(&mut self) -> Option<StoreEvent> {
        let event = self.events.pop_front()?;
        if let StoreEvent::Executed(effects, _) = &event {
            self.moves.note_effects(effects);
        }
        Some(event)
    }

    fn phase(&self) -> StorePhase {
        self.phase
    }

    /// Whether the store has executed all that it was sent, and the log has all of its effects.
    fn is_idle(&self) -> bool {
        self.feed.is_idle() && self.batches.is_empty() && self.open.is_none()
    }

    fn tick(&mut self) {
        self.window.tick();
        self.repeat_markers();
        if std::mem::take(&mut self.was_busy) {
            self.ask(&["PING"], Expected::Awake);
        }
        let owes = !self.expected.is_empty() || !self.is_idle();
        let waits = owes || matches!(self.phase, StorePhase::Attaching | StorePhase::Promoting);
        self.pace.tick(waits);
        self.ask_for_rejections();
        self.watch_copies();
        self.ticks = self.ticks.wrapping_add(1);
        if self.ticks.is_multiple_of(SECOND)
            && !self.awaits(|it| matches!(it, Expected::Check { .. }))
        {
            self.check();
        }
        if self.ticks.is_multiple_of(SECOND / 4) && self.stream.flows() && self.effects.up.is_some()
        {
            let offset = self.stream.offset().to_string();
            self.effects
                .out
                .push(Request::from_args(&["REPLCONF", "ACK", &offset]).raw());
        }
        if self.ticks.is_multiple_of(SECOND)
            && self.phase == StorePhase::Following
            && self.is_idle()
        {
            self.feed
                .send(Vec::new(), self.feed.applied(), &mut self.outputs);
        }
    }

    /// Makes the store a replica of this engine. It has the entries up to `applied`.
    fn attach(&mut self, applied: u64) {
        self.reset();
        self.attached_at = applied;
        self.commands.connect(&self.endpoint, &mut self.outputs);
        self.ask(&["CLIENT", "NO-EVICT", "on"], Expected::Anything);
        // By default a replica with a full disk ends itself. Redis 6.2 has no such setting.
        let setting = ["CONFIG", "SET", "replica-ignore-disk-write-errors", "yes"];
        self.ask(&setting, Expected::Anything);
        // Whatever the store's settings say, only the leader evicts, and a follower answers reads.
        for name in ["replica-ignore-maxmemory", "replica-serve-stale-data"] {
            self.ask(&["CONFIG", "SET", name, "yes"], Expected::Anything);
        }
        self.follow_engine();
        self.ask(&["INFO"], Expected::Attached);
    }

    fn promote(&mut self) {
        self.phase = StorePhase::Promoting;
        self.declines = false;
        self.ask(&["PING"], Expected::Awake);
    }

    fn demote(&mut self) {
        // The pause would hold up the next piece.
        if self.backlog_read.is_some() {
            return;
        }
        self.end_batch();
        (self.phase, self.last_offset) = (StorePhase::Demoting, None);
        self.ask(&["PING"], Expected::Awake);
    }

    /// Ends a demotion once the log, which ends at `last`, has all effects.
    fn finish_demotion(&mut self, now: Now, last: u64) {
        let (StorePhase::Demoting, Some(offset)) = (self.phase, self.last_offset) else {
            return;
        };
        if self.stream.offset() >= offset && self.batches.is_empty() && self.events.is_empty() {
            self.effects.disconnect(&mut self.outputs);
            self.pipe.end_watches();
            self.attached_at = last;
            self.follow_engine();
            self.unpause(now);
            self.put_limit_back();
            self.ask(&["INFO"], Expected::Attached);
        }
    }

    /// Makes the store a primary for writes that coordinators distribute.
    fn release(&mut self) {
        if self.commands.up.is_none() {
            self.commands.connect(&self.endpoint, &mut self.outputs);
        }
        self.effects.disconnect(&mut self.outputs);
        self.phase = StorePhase::Releasing;
        self.put_limit_back();
        self.ask(&["REPLICAOF", "NO", "ONE"], Expected::Released);
    }

    /// Lets go of the store as it is.
    fn reset(&mut self) {
        self.commands.disconnect(&mut self.outputs);
        self.effects.disconnect(&mut self.outputs);
        self.feed.stop(&mut self.outputs);
        let fresh = Self::new(self.endpoint.clone(), 0, self.pipe.fence().clone());
        let old = std::mem::replace(self, fresh);
        (self.feed_at, self.marker, self.feed) = (old.feed_at, old.marker, old.feed);
        (self.commands, self.effects, self.pipe) = (old.commands, old.effects, old.pipe);
        (self.usual_limit, self.rank, self.moves) = (old.usual_limit, old.rank, old.moves);
        self.rewinds = old.rewinds + 1;
        self.pipe.reset();
        (self.events, self.outputs) = (old.events, old.outputs);
    }

    /// Sends a following store the effects of the entries up to `number`.
    fn feed(&mut self, mut effects: Vec<Bytes>, number: u64, marking: Marking) {
        effects.retain(|bytes| !bytes.is_empty());
        let effects = marked(effects, marking);
        if effects.is_empty() {
            self.feed.skip_to(number);
        } else {
            self.feed.send(effects, number, &mut self.outputs);
        }
    }

    /// The last entry that the store has executed, while it follows.
    fn applied(&self) -> Option<u64> {
        (self.phase == StorePhase::Following).then_some(self.feed.applied())
    }

    fn read_bookmark(&mut self) {
        self.reset();
        self.ask_for_bookmark();
    }

    fn rewind_to(&mut self, number: u64) {
        self.rewinds += 1;
        self.feed.rewind_to(number);
    }

    /// Whether the leader's store takes another request now.
    fn has_room(&self) -> bool {
        let open = self.open.map_or(0, |(bytes, _)| bytes);
        let used = self.batches.iter().sum::<usize>() + open;
        self.phase == StorePhase::Leading
            && used < STORE_BYTES
            && self.window.has_room()
            && self.backlog_read.is_none()
            && !self.declines
    }

    fn execute(&mut self, operation: &Operation, requester: Requester) {
        // An entry has the writes of one level only: after a partition, those at `DC_ONE` are
        // repeated as a whole, and the others are sent again by their coordinators.
        let level = operation.write.then_some(operation.quorum);
        if level.is_some()
            && self
                .open
                .is_some_and(|(_, open)| open == level.map(|it| !it))
        {
            self.end_batch();
        }
        self.add_to_batch(&operation.payload, level);
        self.window.note_request();
        let bytes = operation.payload.len();
        if operation.write
            && bytes > STORE_BYTES
            && self.largest_write.is_some_and(|it| bytes as u64 > it)
        {
            return self.ask(&["PING"], Expected::Refused(requester, error_text::NO_ROOM));
        }
        if let Some(write) = write_in(&operation.payload) {
            return self.execute_alone(
                &operation.payload.slice_ref(write),
                operation.quorum,
                requester,
            );
        }
        if operation.write
            && let Some(read) = BacklogRead::of(&operation.payload)
        {
            return self.ask_for_piece(read, requester);
        }
        match Stamp::take_off(&operation.payload) {
            None => self.pipe.push(&operation.payload, &mut self.commands.out),
            Some((stamp, write)) if self.moves.accepts(stamp) => {
                self.pipe.push(&write, &mut self.commands.out);
            }
            Some(_) => {
                return self.ask(
                    &["PING"],
                    Expected::Refused(requester, error_text::OLD_STAMP),
                );
            }
        }
        self.expected.push_back(Expected::Answer(requester));
    }

    /// Executes an effect of another replica.
    fn repeat(&mut self, effect: &Bytes) {
        self.add_to_batch(effect, None);
        // The effect may stand between `MULTI` and `EXEC`, where a fence would abort the transaction.
        self.pipe.push_unfenced(effect, &mut self.commands.out);
        self.expected.push_back(Expected::Repeated);
    }

    fn end_batch(&mut self) {
        if let Some((bytes, _)) = self.open.take_if(|_| self.backlog_read.is_none()) {
            self.batches.push_back(bytes);
            self.send_marker();
        }
    }

    /// Reads the present values of these keys; [`StoreEvent::Dumped`] names the ticket.
    fn dump(&mut self, ticket: u64, keys: impl Iterator<Item = Bytes>) {
        for key in keys {
            if key == LIBRARIES {
                self.ask(&["FUNCTION", "DUMP"], Expected::Libraries);
            }
            self.ask(&[&b"PEXPIRETIME"[..], &key], Expected::ExpiryTime);
            self.ask(&[&b"PTTL"[..], &key], Expected::TimeToLive(None));
            self.ask(&[&b"DUMP"[..], &key], Expected::Value(key.clone(), 0));
        }
        self.ask(&["PING"], Expected::Dumped(ticket));
    }

    /// Asks an idle store for its offset. It has exactly the entries up to `position`, apart from
    /// keys that expire meanwhile; the next entry deletes those again.
    fn cut(&mut self, id: CutId, position: OrderPosition) {
        self.ask(&["INFO"], Expected::Cut(id, Box::new(position)));
    }

    fn set_substitute(&mut self, exists: bool) {
        self.has_substitute = exists;
    }
}
