//! Implements `WAIT` and `WAITAOF`. The client waits at the node that it is connected to, until
//! enough replicas have its writes.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::resp::Request;
use dynomite_protocol::resp::write::error_reply;

use super::blocking::UNBLOCKED;
use super::context::Context;
use crate::command::{Class, Command};
use crate::error_text::about;
use crate::interface::SessionId;
use crate::job::RequestPlan;
use crate::limits::{CLOSING_WAIT_GRACE_PERIOD, PROMPT_WAIT_WINDOW};
use crate::replicate::{Reached, Uncounted};
use crate::session::Parked;

/// The number (*ticket*) that marks a suspended client as being in `WAIT`. All such clients share
/// it. Clients in blocking commands each get their own number, beginning at 1.
pub(super) const TICKET: u64 = 0;

const NO_LEADERS: &str = "ERR Dynomite: COMMAND needs a ring with leaders, because a classical ring does not track which replicas \
    have a write: to wait for a majority, set spec.consistency.write to DC_QUORUM";
const NO_SYNCS: &str = "ERR Dynomite: COMMAND needs stores that sync each write: set spec.consistency.durability to Disk";
const NOT_AT_HOME: &str = "ERR Dynomite: COMMAND cannot count the disks of the home from a follower datacenter: send the write \
    and this command to the home";

pub(super) fn is_wait(command: &Command) -> bool {
    command.class == Class::Own && matches!(command.name, "wait" | "waitaof")
}

#[derive(Debug, Clone, Copy)]
struct Wanted {
    is_on_disk: bool,
    needs_leader: bool,
    followers: usize,
    timeout: Duration,
}

impl Wanted {
    /// Parses `WAIT` or `WAITAOF`. Fails with the same error as Redis.
    fn parse(cx: &Context<'_>, request: &Request) -> Result<Self, &'static str> {
        let is_on_disk = request.arg_is(0, "waitaof");
        let first = request
            .number(1)
            .ok_or("ERR value is not an integer or out of range")?;
        let followers = match first {
            _ if !is_on_disk => first,
            0 | 1 => request
                .number(2)
                .filter(|it| *it >= 0)
                .ok_or("ERR value is out of range, must be positive")?,
            _ => return Err("ERR value is out of range, value must between 0 and 1"),
        };
        let timeout = match request.number(request.len() - 1) {
            None => return Err("ERR timeout is not an integer or out of range"),
            Some(..0) => return Err("ERR timeout is negative"),
            Some(0) => Duration::MAX,
            Some(millis) if millis.checked_add_unsigned(cx.now.unix_millis).is_none() => {
                return Err("ERR timeout is out of range");
            }
            Some(millis) => Duration::from_millis(millis.unsigned_abs()),
        };
        Ok(Self {
            is_on_disk,
            needs_leader: is_on_disk && first == 1,
            followers: usize::try_from(followers).unwrap_or(0),
            timeout,
        })
    }

    fn is_met_by(self, reached: Reached) -> bool {
        if self.is_on_disk {
            reached.synced_followers >= self.followers
                && (reached.is_leader_synced || !self.needs_leader)
        } else {
            reached.followers >= self.followers
        }
    }

    /// Counts the replicas that have the client's writes. Fails with the reason if this ring cannot
    /// count them.
    fn count(
        self,
        cx: &mut Context<'_>,
        id: SessionId,
        listens: bool,
    ) -> Result<Reached, &'static str> {
        let order = cx.replication.order();
        if self.is_on_disk && order.follows_home() {
            return Err(NOT_AT_HOME);
        } else if self.is_on_disk && !order.is_durable() {
            return Err(NO_SYNCS);
        } else if !order.has_leaders() {
            let has_no_followers = cx.ring.topology().racks().len() == 1;
            return has_no_followers.then(Reached::default).ok_or(NO_LEADERS);
        }
        let (replication, mut cx) = cx.replication();
        replication
            .count_holders(&mut cx, id, listens)
            .map_err(|why| {
                if !self.is_met_by(Reached::default()) {
                    replication.note_uncounted(id);
                }
                reason(why)
            })
    }

    /// Returns the reply with the current number of replicas that have the client's writes. Also
    /// returns whether the reply is final, so that the client need not wait longer.
    fn answer(self, cx: &mut Context<'_>, id: SessionId, listens: bool) -> (Bytes, bool) {
        let reached = match self.count(cx, id, listens) {
            Ok(reached) => reached,
            // Succeed if the client needs no replicas, even in a ring that cannot count them.
            // Client libraries send `WAIT 0 0` to learn whether a server has the command.
            Err(_) if self.is_met_by(Reached::default()) => Reached::default(),
            Err(why) => {
                return (
                    about(if self.is_on_disk { "waitaof" } else { "wait" }, why),
                    true,
                );
            }
        };
        let answer = if self.is_on_disk {
            let leader = u8::from(reached.is_leader_synced);
            format!("*2\r\n:{leader}\r\n:{}\r\n", reached.synced_followers)
        } else {
            format!(":{}\r\n", reached.followers)
        };
        (answer.into(), self.is_met_by(reached))
    }
}

fn reason(why: Uncounted) -> &'static str {
    match why {
        Uncounted::Local => {
            "ERR Dynomite: COMMAND cannot count the replicas of a local write: send the write inside MULTI, or to the home"
        }
        Uncounted::Untraced => {
            "ERR Dynomite: COMMAND cannot count the replicas of a write that an older engine or a ring without leaders has \
             answered: read this connection's writes at DC_QUORUM to check them"
        }
        Uncounted::Missing => {
            "ERR Dynomite: COMMAND cannot find a write of this connection after a change of the leader or of the ring's size, so \
             the write may be lost: read this connection's writes at DC_QUORUM to check them"
        }
    }
}

/// The answer inside a transaction, where `WAIT` and `WAITAOF` do not block.
pub(super) fn answer_at_once(cx: &mut Context<'_>, id: SessionId, request: &Request) -> Bytes {
    match Wanted::parse(cx, request) {
        Ok(wanted) => wanted.answer(cx, id, true).0,
        Err(error) => error_reply(error),
    }
}

#[derive(Debug)]
struct Waiting {
    wanted: Wanted,
    sequence: u64,
    since: Duration,
    deadline: Duration,
    /// Whether `CLIENT UNBLOCK ... ERROR` has ended the wait, so that the client gets an error
    /// instead of a count.
    must_fail: bool,
}

#[derive(Debug, Default)]
pub(super) struct Waits {
    by_client: BTreeMap<SessionId, Waiting>,
}

impl Waits {
    pub(super) fn count(&self) -> usize {
        self.by_client.len()
    }

    pub(super) fn plan(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        request: &Request,
    ) -> RequestPlan {
        let wanted = match Wanted::parse(cx, request) {
            Ok(wanted) => wanted,
            Err(error) => return RequestPlan::Answer(error_reply(error)),
        };
        let waiting = Waiting {
            wanted,
            sequence: cx.sessions.newest(id),
            since: cx.now.since_start,
            deadline: cx.now.since_start.saturating_add(wanted.timeout),
            must_fail: false,
        };
        self.by_client.insert(id, waiting);
        cx.sessions.park(id, Parked::Blocked(TICKET));
        cx.sessions.wake(id);
        RequestPlan::Later
    }

    /// Answers the client if its wait is over. `is_leaving` says that its connection is about to close.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>, id: SessionId, is_leaving: bool) {
        let Some(waiting) = self.by_client.get_mut(&id) else {
            return;
        };
        let now = cx.now.since_start;
        let (answer, is_final) = if waiting.must_fail {
            (UNBLOCKED, true)
        } else {
            waiting
                .wanted
                .answer(cx, id, now < waiting.since + PROMPT_WAIT_WINDOW)
        };
        if is_final || now >= waiting.deadline {
            cx.sessions.answer(id, waiting.sequence, answer);
        } else if is_leaving && now >= waiting.since + CLOSING_WAIT_GRACE_PERIOD {
            // Close the connection without a count. A client that waits without a timeout would
            // treat any count as a success.
            cx.sessions.stop_reading(id);
            cx.sessions.answer(id, waiting.sequence, Bytes::new());
        } else {
            return;
        }
        cx.sessions.unpark(id);
        self.forget(id);
    }

    /// Ends a client's `WAIT` because of `CLIENT UNBLOCK`. Returns whether the client was waiting.
    pub(super) fn end_wait(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        with_error: bool,
    ) -> bool {
        let Some(waiting) = self.by_client.get_mut(&id) else {
            return false;
        };
        (waiting.deadline, waiting.must_fail) = (Duration::ZERO, with_error);
        cx.sessions.wake(id);
        true
    }

    pub(super) fn forget(&mut self, id: SessionId) {
        self.by_client.remove(&id);
    }

    pub(super) fn has_clients(&self) -> bool {
        !self.by_client.is_empty()
    }

    pub(super) fn tick(&self, cx: &mut Context<'_>) {
        for id in self.by_client.keys() {
            cx.sessions.wake(*id);
        }
    }
}
