//! The local store under one order. It is always a replica of this engine, or a primary that
//! streams its effects to this engine. So the log has every change of the store.
//!
//! `seam` has the calls of the replica, and this file has the events of the connections.

mod backlog_read;
mod bookmark;
mod dialect;
mod effect_stream;
mod feed;
mod info;
mod limits;
mod moves;
mod pace;
mod replica_buffer;
mod replies;
mod request_window;
mod role;
mod seam;
mod stream_claims;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_order::{Requester, Store, StoreEvent, StorePhase};
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::resp::Request;
use dynomite_protocol::store::lifted_limits::UnreadLimit;

use self::backlog_read::BacklogRead;
use self::effect_stream::EffectStream;
use self::feed::Feed;

use self::limits::LARGE_BYTES;
use self::moves::Moves;
use self::pace::StorePace;
use self::replies::Expected;
use self::request_window::RequestWindow;
use crate::interface::Now;
use crate::interface::{Attempt, LinkId, Output, SessionId};
use crate::store::effect_request::with_effects;
use crate::store::fence::Fence;
use crate::store::pipe::StorePipe;
use crate::store::side_connection::{SideEvent, SideLink};

pub(crate) use self::dialect::{commands, is_any};

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct OwnStore {
    endpoint: Endpoint,
    /// Where the store connects to this engine.
    feed_at: Option<(String, u16)>,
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
    /// A demotion reads the effects up to this offset, once it is known.
    last_offset: Option<u64>,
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
    /// Whether the batch of `answers` is a write that asks for its effects.
    reports_effects: bool,
    answered: VecDeque<(Vec<(Requester, Bytes)>, bool)>,
    /// How often entries that the store had executed may have been dropped.
    rewinds: u64,
    dumped: BytesMut,
    /// The limit to put back when the store no longer leads.
    usual_limit: Option<UnreadLimit>,
    /// From the store's last `INFO`.
    rejected_effects: u64,
    largest_write: Option<u64>,
    rank: u32,
    ticks: u32,
    pace: StorePace,
    /// It refuses writes because it cannot save.
    cannot_save: bool,
    /// Whether another replica could take the writes that this store refuses.
    has_substitute: bool,
    /// Whether answers are left out of entries, so that their requests go to the next leader.
    declines: bool,
    /// Other stores or a backup replicate it.
    is_copied: bool,
    moves: Moves,
    events: VecDeque<StoreEvent>,
    outputs: Vec<Output>,
}

impl OwnStore {
    pub(crate) fn new(endpoint: Endpoint, id: u64, fence: Fence) -> Self {
        Self {
            pipe: StorePipe::new(endpoint.clone(), LinkId::FIRST_ORDER_WATCH, fence),
            endpoint,
            commands: SideLink::new(LinkId::COMMANDS),
            effects: SideLink::new(LinkId::EFFECTS),
            marker: Request::from_args(&["PUBLISH", &format!("dynomite:{id:x}"), "x"]),
            ..Self::default()
        }
    }

    /// Whether the store works on a slow request, or a large request, answer or effect is on its way.
    fn has_heavy_work(&self) -> bool {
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

    pub(crate) fn set_feed_address(&mut self, address: (String, u16)) {
        self.feed_at = Some(address);
    }

    /// Whether the store has an address at which it can be fed.
    pub(crate) fn can_follow(&self) -> bool {
        self.feed_at.is_some()
    }

    /// Whether the store has owed an answer for so long that it may be busy.
    pub(crate) fn is_awaited(&self) -> bool {
        self.pace.is_awaited()
    }

    /// The store has shown that it works on its request.
    pub(crate) fn note_work(&mut self) {
        self.pace.note_work();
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
    pub(crate) fn is_left_attached(&self) -> bool {
        self.phase == StorePhase::Detached && self.feed.has_stray_caller()
    }

    fn lose(&mut self, why: String) {
        let overrun = !self.batches.is_empty() || self.open.is_some();
        self.reset();
        self.events.push_back(StoreEvent::Lost { why, overrun });
    }

    pub(crate) fn moves_mut(&mut self) -> &mut Moves {
        &mut self.moves
    }

    pub(crate) fn rewinds(&self) -> u64 {
        self.rewinds
    }

    /// Executes a write in a batch of its own, whose effects go into the write's answer.
    fn execute_alone(&mut self, write: &Bytes, is_for_quorum: bool, requester: Requester) {
        // The open batch takes the expiries that came before the write.
        self.end_batch();
        self.add_to_batch(write, Some(is_for_quorum));
        self.pipe.push(write, &mut self.commands.out);
        self.expected
            .push_back(Expected::AnswerWithEffects(requester));
        self.end_batch();
    }

    fn ask_for_piece(&mut self, read: BacklogRead, requester: Requester) {
        self.pipe
            .push(read.next_piece().raw(), &mut self.commands.out);
        self.expected.push_back(Expected::Piece(requester));
        self.backlog_read = Some(read);
    }

    fn add_to_batch(&mut self, payload: &Bytes, level: Option<bool>) {
        let (bytes, open_level) = self.open.get_or_insert_default();
        *bytes += payload.len();
        *open_level = level.or(*open_level);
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
    pub(crate) fn handle(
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
            && let Some(effects) = self.stream.take_marked()
        {
            self.batches.pop_front();
            let (mut answers, reports_effects) = self.answered.pop_front().unwrap_or_default();
            // After a refused marker, a batch may have the effects of other requests too.
            if reports_effects && let [(_, answer)] = &mut answers[..] {
                *answer = with_effects(answer, &effects);
            }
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
        if self.phase == StorePhase::Promoting && self.stream.flows() {
            self.phase = StorePhase::Leading;
            self.unpause(now);
        }
        Ok(())
    }

    pub(crate) fn feed_bytes(&mut self, caller: SessionId, bytes: &[u8]) {
        self.pace.note_answer();
        self.feed.read(caller, bytes, &mut self.outputs);
        self.ask_for_rejections();
    }

    pub(crate) fn feed_closed(&mut self, caller: SessionId) {
        if self.feed.closed(caller) {
            self.check();
        }
    }

    pub(crate) fn take_outputs(&mut self) -> Vec<Output> {
        self.commands.flush(&mut self.outputs);
        self.effects.flush(&mut self.outputs);
        self.outputs.extend(self.pipe.take_outputs());
        std::mem::take(&mut self.outputs)
    }
}
