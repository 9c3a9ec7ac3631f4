//! Implements blocking commands such as `BLPOP`. No store ever blocks. Instead the client waits at
//! its *coordinator*, the node that it is connected to, which retries a non-blocking form of the
//! command.
//!
//! ```text
//!   coordinator ── attempt (LPOP) ──▶ the leader or only replica: no element
//!               ── join ────────────▶ keeper: a replica of the key, the same for all coordinators
//!               ◀─ wake ───────────── the keeper's store has reported a change of the key
//!               ── attempt ─────────▶ an element: the client's answer
//! ```
//!
//! Each such *attempt* is an ordinary request, so it is executed exactly once, even if the leader
//! changes. The *keeper* queues the blocked clients of a key, and only tells their coordinators
//! when to try again. If the keeper fails, a client waits longer, but no element is lost.
//!
//! | files | contents |
//! |---|---|
//! | `mod`, `attempt` | the coordinator: waiting clients, and their non-blocking attempts |
//! | `lines`, `sensor` | the keeper: which client is next, and when a key has changed |

mod attempt;
mod lines;
mod sensor;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::database::Database;
use dynomite_protocol::dnode::OrderState;
use dynomite_protocol::resp::Request;
use smallvec::SmallVec;

use self::attempt::{AttemptOutcome, BlockingCommand};
use self::lines::WaitingLines;
use super::context::{Context, Correspondent};
use crate::answer::Merge;
use crate::budget::Charge;
use crate::command::{Catalog, Command, StoreAbility};
use crate::interface::Range;
use crate::interface::{Attempt, LinkId, SessionId};
use crate::job::JobOrAnswer;
use crate::limits::{BLOCKED_RETRY_INTERVAL, BOOKKEEPING_BYTES, UNRESPONSIVE_COORDINATOR_TIMEOUT};
use crate::link::{Asker, Links, Notice};
use crate::ring::Place;
use crate::route::Router;
use crate::session::Parked;
use crate::store::{ChangedKeys, SideEvent};
use crate::{command, error_text};

const TIMED_OUT: Bytes = Bytes::from_static(b"*-1\r\n");

pub(super) const UNBLOCKED: Bytes =
    Bytes::from_static(b"-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n");

/// The replica that queues the blocked clients of a key, and the current connection to that
/// replica. After a reconnect, the clients must join its queues again.
type Keeper = (LinkId, Attempt);

#[derive(Debug)]
enum AttemptState {
    Trying,
    Answered(Bytes),
    Waiting,
}

#[derive(Debug)]
struct Blocked {
    session: SessionId,
    sequence: u64,
    /// The request as the client sent it.
    request: (&'static Command, Request),
    wanted: BlockingCommand,
    database: Database,
    place: Place,
    _charge: Charge,
    deadline: Duration,
    at_deadline: Bytes,
    /// When to retry the command or time it out, even if nothing wakes the client before. Zero
    /// until the client has had to wait.
    alarm: Duration,
    step: AttemptState,
    /// Whether one of the client's keys may have changed since the last try began.
    is_woken: bool,
    keeper: Option<Keeper>,
}

impl Blocked {
    fn is_in(&self, range: &Range) -> bool {
        self.database.is_zero()
            && command::key_args(self.request.0, &self.request.1).any(|key| range.contains(key))
    }

    fn key_places(&self) -> SmallVec<usize, 4> {
        command::all_keys_of(self.request.0, &self.request.1).unwrap_or_default()
    }

    /// Whether the client has had to wait, because a try of its command found nothing.
    fn has_waited(&self) -> bool {
        !self.alarm.is_zero()
    }
}

#[derive(Debug)]
pub(crate) struct Blocking {
    by_ticket: BTreeMap<u64, Blocked>,
    last_ticket: u64,
    alarms: BTreeSet<(Duration, u64)>,
    /// For each range of key hashes, the replica that queued its blocked clients at the last timer
    /// tick. It is kept to notice a change.
    keepers: Vec<Option<Keeper>>,
    /// The queues of blocked clients that this node keeps on behalf of all nodes.
    lines: WaitingLines,
}

impl Blocking {
    pub(crate) fn new(store: Endpoint, catalog: &Catalog) -> Self {
        Self {
            by_ticket: BTreeMap::new(),
            last_ticket: 0,
            alarms: BTreeSet::new(),
            keepers: Vec::new(),
            lines: WaitingLines::new(store, catalog.has(StoreAbility::Tracking)),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.by_ticket.values().filter(|it| it.has_waited()).count()
    }

    /// The blocking request for which the client `id` is waiting, if any.
    pub(super) fn request_of(
        &self,
        cx: &Context<'_>,
        id: SessionId,
    ) -> Option<&(&'static Command, Request)> {
        let ticket = cx.sessions.blocked_ticket(id)?;
        Some(&self.by_ticket.get(&ticket)?.request)
    }

    /// Suspends the client, and plans the first non-blocking try of its command.
    pub(crate) fn plan(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        command: &'static Command,
        request: &Request,
    ) -> JobOrAnswer {
        let ticket = self.last_ticket + 1;
        let unique = format!("{}:{ticket}", cx.settings.incarnation);
        let wanted = BlockingCommand::new(command, request, &unique)?;
        let keys = command::all_keys_of(command, request).unwrap_or_default();
        let router = cx.router();
        let segment = router.common_segment(request, &keys)?;
        let segment = segment.ok_or_else(|| router.cross_slot("this command"))?;
        router.check_decider(command.name, segment)?;
        let bytes = 4 * request.raw().len() + (keys.len() + 4) * BOOKKEEPING_BYTES;
        let charge = cx.sessions.kept().try_charge(bytes);
        let charge = charge.ok_or_else(|| error_text::reply(error_text::OVERLOADED))?;
        let merge = Merge::Attempt(ticket);
        let plan = router.plan_decided(id, command, wanted.payload(), segment, merge);
        let timeout = wanted.timeout.unwrap_or(Duration::MAX);
        let blocked = Blocked {
            session: id,
            sequence: cx.sessions.newest(id),
            database: cx.database,
            place: router.place_of(&wanted.keys[0])?,
            request: (command, request.copy_from(0)),
            wanted,
            _charge: charge,
            deadline: cx.now.since_start.saturating_add(timeout),
            at_deadline: TIMED_OUT,
            alarm: Duration::ZERO,
            step: AttemptState::Trying,
            is_woken: false,
            keeper: None,
        };
        self.last_ticket = ticket;
        self.by_ticket.insert(ticket, blocked);
        cx.sessions.park(id, Parked::Blocked(ticket));
        Ok(plan)
    }

    pub(super) fn take_attempt(&mut self, cx: &mut Context<'_>, ticket: u64, answer: Bytes) {
        if let Some(blocked) = self.by_ticket.get_mut(&ticket) {
            blocked.step = AttemptState::Answered(answer);
            cx.sessions.wake(blocked.session);
        }
    }

    /// Handles `CLIENT UNBLOCK`. If a non-blocking try of the client's command is in flight, the
    /// client may still get an element from it.
    pub(super) fn end_wait(
        &mut self,
        cx: &mut Context<'_>,
        client: SessionId,
        with_error: bool,
    ) -> bool {
        let Some(ticket) = cx.sessions.blocked_ticket(client) else {
            return false;
        };
        if let Some(blocked) = self.by_ticket.get_mut(&ticket) {
            blocked.deadline = Duration::ZERO;
            blocked.at_deadline = if with_error { UNBLOCKED } else { TIMED_OUT };
        }
        cx.sessions.wake(client);
        true
    }

    pub(super) fn wake_in(&mut self, cx: &mut Context<'_>, range: &Range) {
        for blocked in self.by_ticket.values_mut().filter(|it| it.is_in(range)) {
            blocked.is_woken = true;
            cx.sessions.wake(blocked.session);
        }
    }

    pub(crate) fn wake(&mut self, cx: &mut Context<'_>, ticket: u64) {
        if let Some(blocked) = self.by_ticket.get_mut(&ticket) {
            blocked.is_woken = true;
            cx.sessions.wake(blocked.session);
        }
    }

    /// Takes the next step for a blocked client. `is_leaving` means that the client's connection is
    /// closing, so the client must not keep waiting.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>, ticket: u64, is_leaving: bool) {
        let Some(blocked) = self.by_ticket.get_mut(&ticket) else {
            return;
        };
        let (id, retry_at) = (blocked.session, cx.now.since_start + BLOCKED_RETRY_INTERVAL);
        match std::mem::replace(&mut blocked.step, AttemptState::Waiting) {
            AttemptState::Trying => return blocked.step = AttemptState::Trying,
            AttemptState::Waiting => {}
            AttemptState::Answered(answer) => match blocked.wanted.take(answer) {
                AttemptOutcome::Done(answer)
                    if !(blocked.has_waited() && blocked.wanted.outlasts(&answer)) =>
                {
                    return self.unblock(cx, ticket, answer);
                }
                AttemptOutcome::Prepared => return self.try_again(cx, ticket),
                AttemptOutcome::Empty | AttemptOutcome::Done(_) => {
                    self.alarms.remove(&(blocked.alarm, ticket));
                    blocked.alarm = blocked.deadline.min(retry_at);
                    self.alarms.insert((blocked.alarm, ticket));
                }
            },
        }
        if is_leaving {
            // Close the connection without an answer. A client that waits without a timeout does
            // not expect nil, but can handle a closed connection.
            cx.sessions.stop_reading(id);
            self.unblock(cx, ticket, Bytes::new());
        } else if cx.now.since_start >= blocked.deadline {
            let answer = blocked.at_deadline.clone();
            self.unblock(cx, ticket, answer);
        } else if blocked.is_woken {
            self.try_again(cx, ticket);
        } else {
            self.stand_in_line(cx, ticket);
        }
    }

    fn try_again(&mut self, cx: &mut Context<'_>, ticket: u64) {
        let Some(blocked) = self.by_ticket.get_mut(&ticket) else {
            return;
        };
        if let Some(hold) = cx.ring.hold().filter(|it| blocked.is_in(&it.range)) {
            // Do not retry now, because a rescale has paused the requests for these keys. The
            // client is woken when the pause ends. If the pause has outlasted the request timeout,
            // the client gets an error.
            if hold.is_overdue {
                self.unblock(cx, ticket, error_text::reply(error_text::MOVING));
            }
            return;
        }
        (blocked.step, blocked.is_woken) = (AttemptState::Trying, false);
        let (id, sequence) = (blocked.session, blocked.sequence);
        let (command, payload) = (blocked.wanted.command, blocked.wanted.payload());
        let router = Router {
            database: blocked.database,
            ..cx.router()
        };
        // Route the request again, because a rescale may have moved its keys to other nodes.
        let segment = router.common_segment(&blocked.request.1, &blocked.key_places());
        let planned = segment.and_then(|segment| {
            let segment = segment.ok_or_else(|| router.cross_slot("this command"))?;
            router.check_decider(command.name, segment)?;
            let plan = router.plan_decided(id, command, payload, segment, Merge::Attempt(ticket));
            Ok(plan.in_database(router.database))
        });
        match planned {
            Ok(plan) => cx.start(id, sequence, plan),
            Err(answer) => self.unblock(cx, ticket, answer),
        }
    }

    pub(super) fn unblock(&mut self, cx: &mut Context<'_>, ticket: u64, answer: Bytes) {
        let Some(blocked) = self.by_ticket.remove(&ticket) else {
            return;
        };
        self.alarms.remove(&(blocked.alarm, ticket));
        if let Some((keeper, _)) = blocked.keeper {
            self.notify(cx, keeper, Notice::Leave(ticket));
        }
        cx.sessions
            .answer(blocked.session, blocked.sequence, answer);
        cx.sessions.unpark(blocked.session);
    }

    fn stand_in_line(&mut self, cx: &mut Context<'_>, ticket: u64) {
        let place = self.by_ticket.get(&ticket).map(|it| it.place);
        let keeper = place.and_then(|place| keeper_of(cx, cx.ring.segment_at(place).ok()?));
        let blocked = self.by_ticket.get_mut(&ticket);
        let Some(blocked) = blocked.filter(|blocked| blocked.keeper != keeper) else {
            return;
        };
        let keys = blocked
            .wanted
            .keys
            .iter()
            .map(|key| blocked.database.qualify(key));
        let (kind, keys) = (blocked.wanted.kind.clone(), keys.collect());
        if let Some((former, _)) = std::mem::replace(&mut blocked.keeper, keeper) {
            self.notify(cx, former, Notice::Leave(ticket));
        }
        if let Some((keeper, _)) = keeper {
            self.notify(cx, keeper, Notice::Join { ticket, kind, keys });
        }
    }

    pub(crate) fn has_clients(&self) -> bool {
        !self.by_ticket.is_empty()
    }

    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        self.lines.connect_if_needed();
        self.lines.poll_groups(cx.now.since_start);
        // Poll the keys of all blocked clients if neither `CLIENT TRACKING` nor the replicated log
        // reports which keys change.
        if !cx.catalog.has(StoreAbility::Tracking) && !cx.replication.order().holds_store() {
            self.lines.review_all();
        }
        self.lines.flush(cx.links);
        while let Some(&(_, ticket)) = self.alarms.first().filter(|it| it.0 <= cx.now.since_start) {
            self.alarms.pop_first();
            self.wake(cx, ticket);
        }
        if self.by_ticket.is_empty() {
            return;
        }
        let keepers = (0..cx.ring.topology().segments()).map(|segment| keeper_of(cx, segment));
        let keepers: Vec<_> = keepers.collect();
        if keepers != self.keepers {
            self.keepers = keepers;
            for ticket in self.by_ticket.keys().copied().collect::<Vec<_>>() {
                self.stand_in_line(cx, ticket);
            }
        }
    }

    pub(super) fn note_changes(&mut self, links: &mut Links, changed: ChangedKeys) {
        match changed {
            ChangedKeys::None => return,
            ChangedKeys::These(keys) => keys.iter().for_each(|key| self.lines.review_key(key)),
            ChangedKeys::All => self.lines.review_all(),
        }
        self.lines.flush(links);
    }

    /// Handles an event on the store connection that watches the keys of blocked clients, and wakes
    /// those clients. Returns whether that connection is still wanted.
    pub(super) fn handle_sensor(
        &mut self,
        cx: &mut Context<'_>,
        attempt: Attempt,
        event: SideEvent,
    ) -> bool {
        let heard = |asker: Asker| {
            let peer = asker.and_then(|id| cx.sessions.peer(id));
            peer.is_none_or(|it| it.silence(cx.now) < UNRESPONSIVE_COORDINATOR_TIMEOUT)
        };
        let Some(woken) = self.lines.handle(attempt, event, heard) else {
            return false;
        };
        for (asker, ticket) in woken {
            self.notify_back(cx, asker, Notice::Wake(ticket));
        }
        self.lines.flush(cx.links);
        true
    }

    pub(crate) fn forget_peer(&mut self, cx: &mut Context<'_>, peer: SessionId) {
        self.lines.leave_all(Some(peer));
        self.lines.flush(cx.links);
    }
}

impl Correspondent for Blocking {
    fn take_notice(&mut self, cx: &mut Context<'_>, asker: Asker, notice: Notice) {
        match notice {
            Notice::Join { ticket, kind, keys } => self.lines.join((asker, ticket), &kind, &keys),
            Notice::Leave(ticket) => self.lines.leave((asker, ticket)),
            _ => {}
        }
        self.lines.flush(cx.links);
    }

    fn take_notice_back(&mut self, cx: &mut Context<'_>, _: LinkId, notice: Notice) {
        if let Notice::Wake(ticket) = notice {
            self.wake(cx, ticket);
        }
    }
}

/// Chooses the replica that queues the blocked clients for a range of key hashes. It is the range's
/// first replica that is in service. All nodes list the racks in the same order, so they choose the
/// same replica.
fn keeper_of(cx: &Context<'_>, segment: usize) -> Option<Keeper> {
    let mut replicas = cx.ring.topology().segment(segment).local.iter();
    replicas.find_map(|&id| {
        let link = cx.links.get(id).filter(|_| cx.is_trusted(id))?;
        let keeps = |state| state != OrderState::Unavailable;
        (id == LinkId::STORE || link.order_state().is_some_and(keeps))
            .then_some((id, link.attempt()))
    })
}
