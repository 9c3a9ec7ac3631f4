//! The local store under one order. It is always a replica of this engine, or a primary that
//! streams its effects to this engine. So the log has every change of the store.
//!
//! ```text
//!   Detached ─▶ Attaching ─▶ Following ─▶ Promoting ─▶ Leading
//!      ▲            ▲            │                        │
//!      │            └────────────┼──────── Demoting ◀─────┤
//!      └──────── Releasing ◀─────┴────────────────────────┘
//! ```

mod backlog_read;
mod follower_feed;
mod leader_effects;
mod pace;
mod promote_and_demote;
mod refused_or_large_replies;
mod replica_buffer;
mod request_window;
mod stream_claims;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::order::OrderPosition;
use dynomite_protocol::resp::Request;
use dynomite_protocol::store::lifted_limits::UnreadLimit;

use self::backlog_read::BacklogRead;
use self::follower_feed::Feed;
use self::leader_effects::EffectStream;
pub(super) use self::leader_effects::exact;
use self::pace::StorePace;
use self::refused_or_large_replies::Expected;
use self::request_window::RequestWindow;
use super::effects::LIBRARIES;
use super::limits::{LARGE_BYTES, SECOND, STORE_BYTES};
use super::message::Operation;
use crate::cut::CutId;
use crate::now::Now;
use crate::output::{Attempt, LinkId, Output, SessionId};
use crate::script_error_fence::Fence;
use crate::side_connection::{SideEvent, SideLink};
use crate::transaction::StorePipe;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum StorePhase {
    #[default]
    Detached,
    Attaching,
    Following,
    Promoting,
    Leading,
    /// Reads the effects up to this offset, once it is known.
    Demoting(Option<u64>),
    Releasing,
}

/// The sender of a request that the store answers; see [`Operation`].
#[derive(Debug, Clone, Copy)]
pub(super) struct Requester {
    pub(super) origin: u64,
    pub(super) id: u64,
    write: bool,
    pub(super) repeatable: bool,
    /// The attempt of the follower that has forwarded it; `None` for the leader's own request.
    pub(super) attempt: Option<u64>,
}

#[derive(Debug)]
pub(super) enum StoreEvent {
    /// The store has become a replica. `keys` is its key count, unless it deletes keys on its own.
    Attached {
        keys: Option<u64>,
    },
    /// Effects and answers of the leader's store.
    Executed(Bytes, Vec<(Requester, Bytes)>),
    /// The commands that restore the keys of a repair; `None` if they are too large.
    Dumped(u64, Option<Bytes>),
    /// Replication id, offset and keys at this position.
    Cut(CutId, OrderPosition, String, u64, u64),
    CutFailed(CutId),
    /// The store has refused a write from the other side of a partition, with this error.
    NotRepeated(String),
    /// The store may have changed outside the log.
    Deviated(&'static str),
    /// A follower's store has rejected an effect, and is lost next.
    Rejected,
    /// `overrun` says that the store had open requests.
    Lost {
        why: String,
        overrun: bool,
    },
    /// The store is a primary again, and the engine does not read its effects.
    Released,
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct OwnStore {
    endpoint: Endpoint,
    /// Where the store connects to this engine.
    pub(super) feed_at: Option<(String, u16)>,
    phase: StorePhase,
    commands: SideLink,
    /// All requests on `commands` go through it.
    pipe: StorePipe,
    effects: SideLink,
    inbox: BytesMut,
    expected: VecDeque<Expected>,
    feed: Feed,
    stream: EffectStream,
    /// Ends a batch of requests in the replication stream.
    marker: Request,
    replication_id: String,
    /// The last entry that the store has when it begins to follow.
    attached_at: u64,
    paused_at: Duration,
    /// Bytes of the requests since the last marker, and whether their writes are for a quorum.
    open: Option<(usize, Option<bool>)>,
    /// Bytes of the requests of each batch that has no entry yet.
    batches: VecDeque<usize>,
    /// Markers, and the `PING` before a change of role, that the store refused during a long script.
    /// The next tick repeats them.
    refused_markers: usize,
    was_busy: bool,
    window: RequestWindow,
    /// It keeps its batch open, and all later requests wait.
    backlog_read: Option<BacklogRead>,
    answers: Vec<(Requester, Bytes)>,
    answer_bytes: usize,
    answered: VecDeque<Vec<(Requester, Bytes)>>,
    dumped: BytesMut,
    /// The limit to put back when the store no longer leads.
    usual_limit: Option<UnreadLimit>,
    /// From the store's last `INFO`.
    rejected_effects: u64,
    largest_write: Option<u64>,
    rank: u32,
    ticks: u32,
    pub(super) pace: StorePace,
    /// It refuses writes because it cannot save.
    pub(super) cannot_save: bool,
    /// Whether another replica could take the writes that this store refuses.
    pub(super) has_substitute: bool,
    /// Whether answers are left out of entries, so that their requests go to the next leader.
    pub(super) declines: bool,
    /// Other stores or a backup replicate it.
    pub(super) is_copied: bool,
    pub(super) events: VecDeque<StoreEvent>,
    outputs: Vec<Output>,
}

impl OwnStore {
    pub(super) fn new(endpoint: Endpoint, id: u64, fence: Fence) -> Self {
        Self {
            pipe: StorePipe::new(endpoint.clone(), LinkId::FIRST_ORDER_WATCH, fence),
            endpoint,
            commands: SideLink::new(LinkId::COMMANDS),
            effects: SideLink::new(LinkId::EFFECTS),
            marker: Request::from_args(&["PUBLISH", &format!("dynomite:{id:x}"), "x"]),
            ..Self::default()
        }
    }

    pub(super) fn phase(&self) -> StorePhase {
        self.phase
    }

    /// The last entry that the store has executed, while it follows.
    pub(super) fn applied(&self) -> Option<u64> {
        (self.phase == StorePhase::Following).then_some(self.feed.applied)
    }

    /// Whether the store has executed all that it was sent, and the log has all of its effects.
    pub(super) fn is_idle(&self) -> bool {
        self.feed.is_idle() && self.batches.is_empty() && self.open.is_none()
    }

    /// The rank of the store's release; 0 before it was attached.
    pub(super) fn rank(&self) -> u64 {
        self.rank.into()
    }

    /// Whether the store works on a slow request, or a large request, answer or effect is on its way.
    pub(super) fn has_heavy_work(&self) -> bool {
        let requests = self.batches.front().copied().unwrap_or(0);
        let sizes = [
            requests,
            self.inbox.len() + self.answer_bytes,
            self.stream.open_bytes(),
        ];
        self.pace.is_slow()
            || self
                .backlog_read
                .as_ref()
                .is_some_and(BacklogRead::has_several_pieces)
            || sizes.iter().any(|bytes| *bytes >= LARGE_BYTES)
    }

    fn awaits(&self, is_meant: impl Fn(&Expected) -> bool) -> bool {
        self.expected.iter().any(is_meant)
    }

    fn ask<A: AsRef<[u8]>>(&mut self, words: &[A], expected: Expected) {
        self.pipe
            .push(Request::from_args(words).raw(), &mut self.commands.out);
        self.expected.push_back(expected);
    }

    /// Whether the store still waits for the feed of an earlier engine.
    pub(super) fn is_left_attached(&self) -> bool {
        self.phase == StorePhase::Detached && self.feed.has_stray_caller()
    }

    /// Lets go of the store as it is.
    pub(super) fn reset(&mut self) {
        self.commands.disconnect(&mut self.outputs);
        self.effects.disconnect(&mut self.outputs);
        self.feed.stop(&mut self.outputs);
        let fresh = Self::new(self.endpoint.clone(), 0, self.pipe.fence().clone());
        let old = std::mem::replace(self, fresh);
        (self.feed_at, self.marker, self.feed) = (old.feed_at, old.marker, old.feed);
        (self.commands, self.effects, self.pipe) = (old.commands, old.effects, old.pipe);
        (self.usual_limit, self.rank) = (old.usual_limit, old.rank);
        self.pipe.reset();
        (self.events, self.outputs) = (old.events, old.outputs);
    }

    fn lose(&mut self, why: String) {
        let overrun = !self.batches.is_empty() || self.open.is_some();
        self.reset();
        self.events.push_back(StoreEvent::Lost { why, overrun });
    }

    /// Whether the leader's store takes another request now.
    pub(super) fn has_room(&self) -> bool {
        let open = self.open.map_or(0, |(bytes, _)| bytes);
        let used = self.batches.iter().sum::<usize>() + open;
        self.phase == StorePhase::Leading
            && used < STORE_BYTES
            && self.window.has_room()
            && self.backlog_read.is_none()
            && !self.declines
    }

    pub(super) fn execute(&mut self, operation: &Operation, attempt: Option<u64>) {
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
        let Operation {
            origin,
            id,
            write,
            repeatable,
            ..
        } = *operation;
        let requester = Requester {
            origin,
            id,
            write,
            repeatable,
            attempt,
        };
        let bytes = operation.payload.len();
        if write && bytes > STORE_BYTES && self.largest_write.is_some_and(|it| bytes as u64 > it) {
            return self.ask(&["PING"], Expected::NoRoom(requester));
        }
        if write && let Some(read) = BacklogRead::of(&operation.payload) {
            return self.ask_for_piece(read, requester);
        }
        self.pipe.push(&operation.payload, &mut self.commands.out);
        self.expected.push_back(Expected::Answer(requester));
    }

    fn ask_for_piece(&mut self, read: BacklogRead, requester: Requester) {
        self.pipe
            .push(read.next_piece().raw(), &mut self.commands.out);
        self.expected.push_back(Expected::Piece(requester));
        self.backlog_read = Some(read);
    }

    /// Executes an effect of another replica.
    pub(super) fn repeat(&mut self, effect: &Request) {
        self.add_to_batch(effect.raw(), None);
        // The effect may stand between `MULTI` and `EXEC`, where a fence would abort the transaction.
        self.pipe
            .push_unfenced(effect.raw(), &mut self.commands.out);
        self.expected.push_back(Expected::Repeated);
    }

    fn add_to_batch(&mut self, payload: &Bytes, level: Option<bool>) {
        let (bytes, open_level) = self.open.get_or_insert_default();
        *bytes += payload.len();
        *open_level = level.or(*open_level);
    }

    pub(super) fn end_batch(&mut self) {
        if let Some((bytes, _)) = self.open.take_if(|_| self.backlog_read.is_none()) {
            self.batches.push_back(bytes);
            self.send_marker();
        }
    }

    fn send_marker(&mut self) {
        self.pipe.push(self.marker.raw(), &mut self.commands.out);
        self.expected.push_back(Expected::Marker);
    }

    fn repeat_markers(&mut self) {
        // A marker between two pieces would put effects into an entry without their request.
        if self.backlog_read.is_some() {
            return;
        }
        for _ in 0..std::mem::take(&mut self.refused_markers) {
            self.send_marker();
        }
    }

    /// Reads the present values of these keys; [`StoreEvent::Dumped`] names the ticket.
    pub(super) fn dump(&mut self, ticket: u64, keys: impl Iterator<Item = Bytes>) {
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
    pub(super) fn cut(&mut self, id: CutId, position: OrderPosition) {
        self.ask(&["INFO"], Expected::Cut(id, Box::new(position)));
    }

    /// Sends a following store the effects of the entries up to `number`.
    pub(super) fn feed(&mut self, mut effects: Vec<Bytes>, number: u64) {
        effects.retain(|bytes| !bytes.is_empty());
        if effects.is_empty() {
            self.feed.skip_to(number);
        } else {
            self.feed.send(effects, number, &mut self.outputs);
        }
    }

    pub(super) fn rewind_to(&mut self, number: u64) {
        self.feed.rewind_to(number);
    }

    pub(super) fn tick(&mut self) {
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
        if self.ticks.is_multiple_of(SECOND / 4) && self.stream.flows && self.effects.up.is_some() {
            let offset = self.stream.offset.to_string();
            self.effects
                .out
                .push(Request::from_args(&["REPLCONF", "ACK", &offset]).raw());
        }
        if self.ticks.is_multiple_of(SECOND)
            && self.phase == StorePhase::Following
            && self.is_idle()
        {
            self.feed
                .send(Vec::new(), self.feed.applied, &mut self.outputs);
        }
    }

    /// Asks whether the store is still what this engine has made it.
    fn check(&mut self) {
        if matches!(
            self.phase,
            StorePhase::Attaching | StorePhase::Following | StorePhase::Leading
        ) {
            let leads = self.phase == StorePhase::Leading;
            self.ask(&["PING"], Expected::Health);
            self.ask(&["INFO"], Expected::Check { leads });
            self.ask_for_limit();
        }
    }

    /// An event on a connection to the store. Returns whether that connection is still wanted.
    pub(super) fn handle(
        &mut self,
        now: Now,
        link: LinkId,
        attempt: Attempt,
        event: SideEvent,
    ) -> bool {
        let side = match link {
            LinkId::COMMANDS => &mut self.commands,
            LinkId::EFFECTS => &mut self.effects,
            _ => {
                return self
                    .pipe
                    .handle(link, attempt, event, &mut self.commands.out);
            }
        };
        if !side.is(link, attempt) {
            return false;
        }
        match event {
            SideEvent::Up => side.up = Some(true),
            SideEvent::Bytes(bytes) => self.take_bytes(now, link, bytes),
            SideEvent::Down => self.lose("the store has closed its connection".to_owned()),
        }
        true
    }

    fn take_bytes(&mut self, now: Now, link: LinkId, bytes: BytesMut) {
        self.pace.note_answer();
        let read = if link == LinkId::EFFECTS {
            self.read_effects(now, bytes)
        } else {
            self.read_replies(now, bytes)
        };
        if let Err(why) = read {
            return self.lose(why);
        }
        while !self.answered.is_empty()
            && let Some(effects) = self.stream.marked.pop_front()
        {
            self.batches.pop_front();
            let answers = self.answered.pop_front().unwrap_or_default();
            self.events
                .push_back(StoreEvent::Executed(effects, answers));
        }
        if self.is_idle()
            && let Some(effects) = self.stream.take_unmarked()
        {
            self.events
                .push_back(StoreEvent::Executed(effects, Vec::new()));
        }
    }

    fn read_effects(&mut self, now: Now, bytes: BytesMut) -> Result<(), String> {
        self.stream.read(now, bytes, &self.marker)?;
        if self.phase == StorePhase::Promoting && self.stream.flows {
            self.phase = StorePhase::Leading;
            self.unpause(now);
        }
        Ok(())
    }

    pub(super) fn feed_bytes(&mut self, caller: SessionId, bytes: &[u8]) {
        self.pace.note_answer();
        self.feed.read(caller, bytes, &mut self.outputs);
        self.ask_for_rejections();
    }

    pub(super) fn feed_closed(&mut self, caller: SessionId) {
        if self.feed.closed(caller) {
            self.check();
        }
    }

    pub(super) fn take_outputs(&mut self) -> Vec<Output> {
        self.commands.flush(&mut self.outputs);
        self.effects.flush(&mut self.outputs);
        self.outputs.append(self.pipe.outputs());
        std::mem::take(&mut self.outputs)
    }
}
