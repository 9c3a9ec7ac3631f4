//! Drives the local store under leader-based replication. This module groups requests into batches,
//! and pairs each batch's answers with its *effects*, the commands that the store replicates. A
//! [`Backend`] does everything that depends on the kind of store.
//!
//! The module `seam` implements the methods that the consensus calls. This file handles the events
//! of the connections.

mod backend;
mod backlog_read;
mod batches;
mod changed_keys;
mod deletion;
mod dialect;
mod growth;
pub(super) mod limits;
mod links;
mod local_writes;
mod moves;
mod pace;
mod rack_reads;
mod replies;
mod request_window;
mod restatement;
mod seam;
mod transaction;
mod written_keys;

use bytes::Bytes;
use dynomite_order::{Requester, Store, StoreEvent, StorePhase};
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::database::QualifiedKey;
use dynomite_protocol::order::DesiredOrder;
use dynomite_protocol::store::StoreKind;

use self::backlog_read::BacklogRead;
use self::batches::Batches;
use self::limits::LARGE_BYTES;
use self::links::Arrival;
use self::local_writes::Databases;
use self::moves::Moves;
use self::pace::StorePace;
use self::replies::Expected;
use self::request_window::RequestWindow;
use crate::error_text;
use crate::interface::{Attempt, LinkId, Now, Output, SessionId, StoreTraffic};
use crate::store::StoreProfile;
use crate::store::fence::Fence;
use crate::store::side_connection::SideEvent;
use crate::store::side_reads::SideReads;

pub(super) use self::backend::{Backend, Strays};
pub(crate) use self::changed_keys::ChangedKeys;
pub(crate) use self::dialect::{commands, is_any};
pub(super) use self::links::StoreLinks;
pub(super) use self::rack_reads::ReadingRules;
pub(super) use self::replies::{has_settings, refusal};
pub(super) use self::written_keys::WrittenKeys;

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct OwnStore {
    links: StoreLinks,
    backend: Box<dyn Backend>,
    batches: Batches,
    window: RequestWindow,
    /// The large `XREADGROUP` that is being executed in pieces. All later requests wait until it
    /// has finished.
    backlog_read: Option<BacklogRead>,
    side_reads: SideReads<Requester>,
    /// The value of `ticks` when the store last stopped being the leader's store.
    demoted_at: u32,
    /// A counter that increases whenever entries that the store had executed may have been dropped
    /// from the log.
    rewinds: u64,
    ticks: u32,
    pace: StorePace,
    /// A counter that increases whenever bytes arrive from the store.
    arrivals: u64,
    /// Whether the store refuses writes because it cannot save to disk.
    cannot_save: bool,
    /// Whether another replica could take over as the leader, and accept the writes that this store
    /// refuses.
    has_substitute: bool,
    refuses_growth: bool,
    defers_watches: bool,
    /// Whether requests are deliberately left unanswered, so that their senders resend them to the
    /// next leader.
    declines: bool,
    moves: Moves,
    databases: Databases,
    /// Whether the store is writing data again that a known bug may have replicated incorrectly.
    /// See [`restatement`].
    is_restating: bool,
    /// The keys that follower reads have used here, kept until the leader is told. The leader needs
    /// them for LRU or LFU eviction.
    used_keys: Vec<QualifiedKey>,
    /// Whether follower reads also use answers that report a missing key. That is unsafe, and only
    /// tests set it.
    trusts_misses: bool,
}

impl OwnStore {
    pub(crate) fn new(kind: StoreKind, endpoint: Endpoint, id: u64, fence: Fence) -> Self {
        Self {
            side_reads: SideReads::new(endpoint.clone(), LinkId::FIRST_ORDER_READ),
            demoted_at: 0,
            links: StoreLinks::new(kind, endpoint, id, fence),
            backend: StoreProfile::of(kind).new_backend(),
            batches: Batches::default(),
            window: RequestWindow::default(),
            backlog_read: None,
            rewinds: 0,
            ticks: 0,
            pace: StorePace::default(),
            arrivals: 0,
            cannot_save: false,
            has_substitute: false,
            refuses_growth: false,
            defers_watches: false,
            declines: false,
            moves: Moves::default(),
            databases: Databases::default(),
            is_restating: false,
            used_keys: Vec::new(),
            trusts_misses: false,
        }
    }

    /// Whether the store is working on a slow request, or a large request, answer or replicated
    /// command is in flight.
    fn has_heavy_work(&self) -> bool {
        self.pace.is_slow()
            || self
                .backlog_read
                .as_ref()
                .is_some_and(BacklogRead::has_several_pieces)
            || self.batches.are_large(self.links.unread_bytes())
            || self.backend.open_bytes() >= LARGE_BYTES
    }

    fn note_arrival(&mut self) {
        self.arrivals += 1;
        self.pace.note_answer();
    }

    pub(crate) fn disable_corrections(&mut self) {
        self.backend.disable_corrections();
    }

    pub(crate) fn set_desired(&mut self, desired: DesiredOrder) {
        self.links.set_desired(desired);
    }

    pub(crate) fn set_feed_address(&mut self, address: (String, u16)) {
        self.links.set_feed_address(address);
    }

    /// Whether the engine listens on an address at which the store can connect as its replica.
    pub(crate) fn can_follow(&self) -> bool {
        self.links.feed_address().is_some()
    }

    /// Whether an answer has been outstanding for so long that the store may be busy.
    pub(crate) fn is_awaited(&self) -> bool {
        self.pace.is_awaited()
    }

    /// Records a sign that the store is making progress on its request.
    pub(crate) fn note_work(&mut self) {
        self.pace.note_work();
    }

    pub(crate) fn moves_mut(&mut self) -> &mut Moves {
        &mut self.moves
    }

    /// How many connections were closed because their answers were out of sync.
    pub(crate) fn faults(&self) -> u64 {
        self.links.faults() + self.side_reads.faults()
    }

    pub(crate) fn traffic(&self) -> StoreTraffic {
        self.links.traffic()
    }

    pub(crate) fn rewinds(&self) -> u64 {
        self.rewinds
    }

    /// Whether the store is still configured as the replica of a previous engine process, and waits
    /// for its replication stream.
    pub(crate) fn is_left_attached(&self) -> bool {
        self.backend.is_left_attached()
    }

    pub(crate) fn has_written(&self, key: &QualifiedKey) -> Option<bool> {
        let leads = self.phase() == StorePhase::Leading;
        self.backend.written_keys().contains(key).filter(|_| leads)
    }

    pub(crate) fn take_changed_keys(&mut self) -> ChangedKeys {
        self.backend.take_changed_keys()
    }

    fn lose(&mut self, why: String) {
        let overrun = !self.batches.is_empty() || !self.side_reads.is_empty();
        self.reset();
        self.links.report(StoreEvent::Lost { why, overrun });
    }

    /// The error for a write that must not be executed, for example because the stores have too
    /// little disk space or memory.
    fn refusal_of(&self, write: &Bytes) -> Option<&'static [u8]> {
        if self.refuses_growth && growth::may_add_data(write) {
            return Some(error_text::VOLUME_FULL);
        }
        self.backend.refusal_of(write)
    }

    fn refuse(&mut self, requester: Requester, error: &'static [u8]) {
        let answer = error_text::reply(error);
        self.links.ping(Expected::Substitute(requester, answer));
    }

    /// Adds the finished reads from separate connections, such as search queries, to the open batch
    /// of requests. The batch's log entry then comes after all writes that these reads can have
    /// seen. The commit of that entry proves that this replica is still the leader.
    fn join_side_reads(&mut self) {
        while let Some((requester, answer)) = self.side_reads.pop_answer() {
            self.batches
                .add(b"read", None, self.backend.reads_have_effects());
            self.window.note_request();
            self.links.ping(Expected::Substitute(requester, answer));
        }
    }

    /// Executes a write in a batch of its own, so that the commands that the store replicates for
    /// it (its effects) can be added to its answer.
    fn execute_alone(&mut self, write: &Bytes, is_for_quorum: bool, requester: Requester) {
        // End the open batch first, so that earlier expiries do not count as effects of this write.
        self.end_batch();
        self.batches.add(write, Some(is_for_quorum), true);
        self.links
            .send(write, Expected::AnswerWithEffects(requester));
        self.end_batch();
    }

    fn ask_for_piece(&mut self, read: BacklogRead, requester: Requester) {
        self.links
            .send(&read.next_piece(), Expected::Piece(requester));
        self.backlog_read = Some(read);
    }

    /// Handles an event on a connection to the store. Returns whether that connection is still
    /// needed.
    pub(crate) fn handle(
        &mut self,
        now: Now,
        link: LinkId,
        attempt: Attempt,
        event: SideEvent,
    ) -> bool {
        if self.side_reads.owns(link) {
            return self.side_reads.handle(link, attempt, event);
        }
        let arrival = self.links.handle(link, attempt, event);
        let is_answer = !matches!(&arrival, Arrival::Effects(it) if self.backend.is_keep_alive(it));
        let read = match arrival {
            Arrival::Stale => return false,
            Arrival::Nothing => return true,
            Arrival::Replies => self.read_replies(now),
            Arrival::Effects(bytes) => self.backend.read_effects(&mut self.links, now, bytes),
            Arrival::Closed => Err("the store has closed its connection".to_owned()),
        };
        if is_answer {
            self.note_arrival();
        }
        match read {
            Ok(()) => self.report_batches(),
            Err(why) => self.lose(why),
        }
        true
    }

    fn report_batches(&mut self) {
        if self.holds_batches() {
            self.settle_doubts();
        }
        if self.holds_batches() {
            return;
        }
        while let Some(event) = self.batches.finish(|| self.backend.take_marked()) {
            self.links.report(event);
        }
        if self.is_idle()
            && let Some(effects) = self.backend.take_unmarked()
        {
            self.links.report(StoreEvent::Executed(effects, Vec::new()));
        }
    }

    pub(crate) fn feed_bytes(&mut self, caller: SessionId, bytes: &[u8]) {
        self.note_arrival();
        self.backend.feed_bytes(&mut self.links, caller, bytes);
    }

    pub(crate) fn feed_closed(&mut self, caller: SessionId) {
        self.backend.feed_closed(&mut self.links, caller);
    }

    pub(crate) fn take_outputs(&mut self) -> Vec<Output> {
        let mut outputs = self.links.take_outputs();
        outputs.extend(self.side_reads.take_outputs());
        outputs
    }
}
