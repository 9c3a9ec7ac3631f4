//! A blocked client at its coordinator: where it waits, when it tries again, and when its wait ends.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::dnode::OrderState;
use dynomite_protocol::resp::Request;
use dynomite_protocol::token::Token;

use super::nonblocking_form::{AttemptOutcome, BlockingCommand};
use crate::command::{self, Command};
use crate::engine::Engine;
use crate::error_text;
use crate::job_and_merge::Merge;
use crate::limits::{BLOCKED_RETRY, BOOKKEEPING_BYTES};
use crate::now::Now;
use crate::output::{Attempt, LinkId, SessionId};
use crate::parked_clients::Parked;
use crate::peer_notice::Notice;
use crate::request_plan::RequestPlan;

const TIMED_OUT: Bytes = Bytes::from_static(b"*-1\r\n");
const UNBLOCKED: Bytes = Bytes::from_static(b"-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n");

/// A keeper, and the connection to it: a new connection has no lines.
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
    /// As the client sent it.
    request: (&'static Command, Request),
    wanted: BlockingCommand,
    token: Token,
    /// Its share of [`MAX_KEPT_BYTES`](crate::limits::MAX_KEPT_BYTES).
    bytes: usize,
    deadline: Duration,
    at_deadline: Bytes,
    /// When it is looked at without being woken.
    alarm: Duration,
    step: AttemptState,
    /// A key may have changed since the last attempt began.
    is_woken: bool,
    keeper: Option<Keeper>,
}

impl Blocked {
    /// Whether an attempt has found nothing.
    fn has_waited(&self) -> bool {
        !self.alarm.is_zero()
    }
}

#[derive(Debug, Default)]
pub(crate) struct BlockedClients {
    by_ticket: BTreeMap<u64, Blocked>,
    last_ticket: u64,
    alarms: BTreeSet<(Duration, u64)>,
    /// The keeper of each segment at the last tick.
    keepers: Vec<Option<Keeper>>,
}

impl BlockedClients {
    pub(crate) fn count(&self) -> usize {
        self.by_ticket.values().filter(|it| it.has_waited()).count()
    }

    pub(crate) fn has(&self, ticket: u64) -> bool {
        self.by_ticket.contains_key(&ticket)
    }
}

impl Engine {
    /// Parks the client, and plans the first attempt.
    pub(crate) fn plan_blocking(
        &mut self,
        now: Now,
        id: SessionId,
        command: &'static Command,
        request: &Request,
    ) -> Result<RequestPlan, Bytes> {
        let ticket = self.blocked.last_ticket + 1;
        let unique = format!("{}:{ticket}", self.settings.incarnation);
        let wanted = BlockingCommand::new(command, request, &unique)?;
        let keys = command::all_keys_of(command, request).unwrap_or_default();
        let segment = self.common_segment(request, &keys)?;
        let segment = segment.ok_or_else(|| self.cross_slot("this command"))?;
        self.check_decider(command.name, segment)?;
        let bytes = 4 * request.raw().len() + (keys.len() + 4) * BOOKKEEPING_BYTES;
        if !self.may_keep(bytes) {
            return Err(error_text::reply(error_text::OVERLOADED));
        }
        self.kept_bytes += bytes;
        let merge = Merge::Attempt(ticket);
        let plan = self.plan_decided(id, command, wanted.payload(), segment, merge);
        let timeout = wanted.timeout.unwrap_or(Duration::MAX);
        let blocked = Blocked {
            session: id,
            sequence: self.sessions[id].newest(),
            token: self.settings.placement.token(&wanted.keys[0]),
            request: (command, request.copy_from(0)),
            wanted,
            bytes,
            deadline: now.since_start.saturating_add(timeout),
            at_deadline: TIMED_OUT,
            alarm: Duration::ZERO,
            step: AttemptState::Trying,
            is_woken: false,
            keeper: None,
        };
        self.blocked.last_ticket = ticket;
        self.blocked.by_ticket.insert(ticket, blocked);
        self.park(id, Parked::Blocked(ticket));
        Ok(RequestPlan::Ask(plan))
    }

    pub(crate) fn blocked_request(&self, id: SessionId) -> Option<&(&'static Command, Request)> {
        match self.sessions.get(id)?.parked.as_deref()? {
            Parked::Blocked(ticket) => Some(&self.blocked.by_ticket.get(ticket)?.request),
            _ => None,
        }
    }

    pub(crate) fn take_attempt(&mut self, ticket: u64, answer: Bytes) {
        if let Some(blocked) = self.blocked.by_ticket.get_mut(&ticket) {
            blocked.step = AttemptState::Answered(answer);
            self.woken.push_back(blocked.session);
        }
    }

    /// `CLIENT UNBLOCK`. An attempt that is on its way may still give the client an element.
    pub(crate) fn end_wait(&mut self, client: SessionId, with_error: bool) -> bool {
        let parked = self
            .sessions
            .get(client)
            .and_then(|it| it.parked.as_deref());
        let Some(&Parked::Blocked(ticket)) = parked else {
            return false;
        };
        if let Some(blocked) = self.blocked.by_ticket.get_mut(&ticket) {
            blocked.deadline = Duration::ZERO;
            blocked.at_deadline = if with_error { UNBLOCKED } else { TIMED_OUT };
        }
        self.woken.push_back(client);
        true
    }

    pub(crate) fn wake(&mut self, ticket: u64) {
        if let Some(blocked) = self.blocked.by_ticket.get_mut(&ticket) {
            blocked.is_woken = true;
            self.woken.push_back(blocked.session);
        }
    }

    /// Takes the next step for a blocked client. `is_leaving` says that it must not wait any more.
    pub(crate) fn advance_blocked(&mut self, now: Now, ticket: u64, is_leaving: bool) {
        let Some(blocked) = self.blocked.by_ticket.get_mut(&ticket) else {
            return;
        };
        let (id, retry_at) = (blocked.session, now.since_start + BLOCKED_RETRY);
        match std::mem::replace(&mut blocked.step, AttemptState::Waiting) {
            AttemptState::Trying => return blocked.step = AttemptState::Trying,
            AttemptState::Waiting => {}
            AttemptState::Answered(answer) => match blocked.wanted.take(answer) {
                AttemptOutcome::Done(answer)
                    if !(blocked.has_waited() && blocked.wanted.outlasts(&answer)) =>
                {
                    return self.unblock(now, ticket, answer);
                }
                AttemptOutcome::Prepared => return self.try_again(now, ticket),
                AttemptOutcome::Empty | AttemptOutcome::Done(_) => {
                    self.blocked.alarms.remove(&(blocked.alarm, ticket));
                    blocked.alarm = blocked.deadline.min(retry_at);
                    self.blocked.alarms.insert((blocked.alarm, ticket));
                }
            },
        }
        if is_leaving {
            // A client that waits without a timeout expects no nil, but knows a closed connection.
            self.stop_reading(id);
            self.unblock(now, ticket, Bytes::new());
        } else if now.since_start >= blocked.deadline {
            let answer = blocked.at_deadline.clone();
            self.unblock(now, ticket, answer);
        } else if blocked.is_woken {
            self.try_again(now, ticket);
        } else {
            self.stand_in_line(now, ticket);
        }
    }

    fn try_again(&mut self, now: Now, ticket: u64) {
        let Some(blocked) = self.blocked.by_ticket.get_mut(&ticket) else {
            return;
        };
        (blocked.step, blocked.is_woken) = (AttemptState::Trying, false);
        let (id, sequence) = (blocked.session, blocked.sequence);
        let (command, payload) = (blocked.wanted.command, blocked.wanted.payload());
        let segment = self.topology.segment_of(blocked.token);
        if let Err(answer) = self.check_decider(command.name, segment) {
            return self.unblock(now, ticket, answer);
        }
        let plan = self.plan_decided(id, command, payload, segment, Merge::Attempt(ticket));
        self.start_in_lane(now, id, sequence, plan);
    }

    pub(crate) fn unblock(&mut self, now: Now, ticket: u64, answer: Bytes) {
        let Some(blocked) = self.blocked.by_ticket.remove(&ticket) else {
            return;
        };
        self.kept_bytes -= blocked.bytes;
        self.blocked.alarms.remove(&(blocked.alarm, ticket));
        if let Some((keeper, _)) = blocked.keeper {
            self.notify(now, keeper, Notice::Leave(ticket));
        }
        self.answer(blocked.session, blocked.sequence, answer);
        self.unpark(blocked.session);
    }

    /// The first replica in service. All nodes have the racks in the same order.
    fn keeper_of(&self, segment: usize) -> Option<Keeper> {
        let mut replicas = self.topology.segment(segment).local.iter();
        replicas.find_map(|&id| {
            let link = self.link(id).filter(|_| self.is_trusted(id))?;
            let keeps = |state| state != OrderState::Unavailable;
            (id == LinkId::STORE || link.order.is_some_and(keeps)).then_some((id, link.attempt))
        })
    }

    fn stand_in_line(&mut self, now: Now, ticket: u64) {
        let token = self.blocked.by_ticket.get(&ticket).map(|it| it.token);
        let keeper = token.and_then(|token| self.keeper_of(self.topology.segment_of(token)));
        let blocked = self.blocked.by_ticket.get_mut(&ticket);
        let Some(blocked) = blocked.filter(|blocked| blocked.keeper != keeper) else {
            return;
        };
        let (kind, keys) = (blocked.wanted.kind.clone(), blocked.wanted.keys.clone());
        if let Some((former, _)) = std::mem::replace(&mut blocked.keeper, keeper) {
            self.notify(now, former, Notice::Leave(ticket));
        }
        if let Some((keeper, _)) = keeper {
            self.notify(now, keeper, Notice::Join { ticket, kind, keys });
        }
    }

    pub(crate) fn tick_blocked(&mut self, now: Now) {
        self.lines.connect_if_needed();
        self.flush_lines();
        while let Some(&(_, ticket)) = self
            .blocked
            .alarms
            .first()
            .filter(|it| it.0 <= now.since_start)
        {
            self.blocked.alarms.pop_first();
            self.wake(ticket);
        }
        if self.blocked.by_ticket.is_empty() {
            return;
        }
        let keepers = (0..self.topology.segments()).map(|segment| self.keeper_of(segment));
        let keepers: Vec<_> = keepers.collect();
        if keepers != self.blocked.keepers {
            self.blocked.keepers = keepers;
            for ticket in self.blocked.by_ticket.keys().copied().collect::<Vec<_>>() {
                self.stand_in_line(now, ticket);
            }
        }
    }
}

impl BlockingCommand {
    /// Whether a client that waits goes on waiting after this answer. As in Redis, a key that gets
    /// another type ends no wait. With several keys, it would hide the other keys from every attempt.
    fn outlasts(&self, answer: &[u8]) -> bool {
        let ends = matches!(self.command.name, "blmove" | "brpoplpush" | "xreadgroup");
        answer.starts_with(b"-WRONGTYPE") && self.keys.len() == 1 && !ends
    }
}
