//! Sends client requests towards their leaders. This node, as the requests' coordinator, sends all
//! requests for a token to one replica, the nearest that works. That replica is the route's
//! *target*.
//!
//! When the coordinator fails over to another replica, it resends all unanswered requests, in
//! order. So the leader sees a coordinator's request ids only increase, and executes each request
//! once. The exception is a *local write*, which a replica outside the home datacenter acknowledges
//! without a leader. It is resent only if that replica reports that it has not executed the write.
//!
//! A write at `DC_ONE` fails over only once. Both sides of a partition may execute it, and their
//! merge keeps the result of the later attempt. A third attempt could get the stored answer of the
//! first attempt, and so give the client a result that the merge then replaces.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use dynomite_order::{Operation, Reply, Waiter, in_messages};
use dynomite_protocol::dnode::{ExecutionHints, OrderState};
use dynomite_protocol::token::Token;

use super::Replica;
use crate::command::{Access, split_database};
use crate::error_text;
use crate::interface::{LinkId, SessionId};
use crate::job::Job;
use crate::limits::{BUSY_BYTES, STALL_TIMEOUT};
use crate::link::{Link, Links, OrderMessage, PartId};
use crate::replicate::context::{Context, View};
use crate::ring::Ring;
use crate::store::{ask_for_effects, is_block};

/// How long requests wait for an answer before this node pings their replica.
const PROBE_DELAY: Duration = Duration::from_millis(150);

/// How long a replica may be unresponsive before the coordinator fails over. One second is added
/// for every [`BUSY_BYTES`] in flight.
pub(super) const FAILOVER_TIMEOUT: Duration = Duration::from_millis(500);

/// How long a replica gets no requests after it has refused a request.
const REFUSAL_BACKOFF: Duration = Duration::from_millis(250);

/// See [`Operation::repeatable`], [`Operation::local`] and [`Operation::allows_follower_read`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Handling {
    pub is_repeatable: bool,
    pub is_local: bool,
    pub is_in_rack: bool,
}

#[derive(Debug)]
struct Submitted {
    /// Whether this write cannot be resent to another replica. Either the target may have executed
    /// it without a leader (a local write), or it is a write at `DC_ONE` that has failed over once.
    is_bound: bool,
    operation: Operation,
    part: PartId,
}

#[derive(Debug, Default)]
struct Route {
    requests: VecDeque<Submitted>,
    bytes: usize,
    target: Option<LinkId>,
    /// The replica that was last chosen as the target, even if its connection has closed since.
    chosen: Option<LinkId>,
    /// Whether a failover is pending. The target gets no more requests, but may still answer the
    /// writes that cannot be resent.
    is_leaving: bool,
    /// The id of the last request that was sent to the target.
    sent: u64,
    /// Requests up to this id were sent to an earlier target, which may have forwarded them to a
    /// leader or may still do so.
    in_doubt: u64,
    /// Like `in_doubt`, without the requests that were only resent to the same replica.
    failed_over: u64,
    /// Since when the coordinator has been waiting for an answer from the target.
    since: Duration,
    /// The replicas that were unresponsive or have refused a request, and when.
    silent: Vec<(LinkId, Duration)>,
    refused: Vec<(LinkId, Duration)>,
}

#[derive(Debug, Default)]
pub(crate) struct Routes {
    by_token: BTreeMap<Token, Route>,
    last_id: u64,
    /// Requests up to this id may already have been sent, so their ids must not change.
    fixed_id: u64,
    /// Whether a route has requests to send, or needs another target.
    is_due: bool,
}

impl Routes {
    /// Whether to apply backpressure to clients: many bytes are in flight on routes that still make
    /// progress.
    pub(crate) fn is_busy(&self, now: Duration, share: usize) -> bool {
        let moves = |route: &&Route| now.saturating_sub(route.since) < 3 * STALL_TIMEOUT;
        let bytes: usize = self
            .by_token
            .values()
            .filter(moves)
            .map(|route| route.bytes)
            .sum();
        bytes >= BUSY_BYTES / share
    }

    pub(crate) fn target_of(&self, token: Token) -> Option<LinkId> {
        self.by_token.get(&token)?.target
    }

    /// Called when the connection to a peer has failed, so that requests may be lost. Each token
    /// whose requests went to that peer needs a new target replica.
    pub(super) fn note_broken(&mut self, link: LinkId) {
        for route in self.by_token.values_mut().filter(|_| link != LinkId::STORE) {
            self.is_due |= route.target.take_if(|target| *target == link).is_some();
        }
    }

    pub(super) fn is_due(&self) -> bool {
        self.is_due
    }

    /// Schedules a new choice of the replica that gets each token's requests, because the state of
    /// a replica has changed.
    pub(super) fn review(&mut self) {
        self.is_due = true;
    }

    pub(super) fn has_requests(&self, token: Token) -> bool {
        self.by_token
            .get(&token)
            .is_some_and(|route| !route.requests.is_empty())
    }

    pub(super) fn next_id(&self) -> u64 {
        self.last_id + 1
    }

    /// Queues one part of a client's request for [`send`](Self::send). `origin` identifies this
    /// node in the replicated log.
    pub(super) fn push(
        &mut self,
        cx: &mut Context<'_>,
        origin: u64,
        token: Token,
        part: PartId,
        handling: Handling,
    ) {
        let Some(found) = cx.jobs.launch(part, true) else {
            return;
        };
        self.last_id += 1;
        // Never let a new leader execute a transaction or a similar block of commands again,
        // because the state of its `WATCH` exists in only one store.
        let repeatable = handling.is_repeatable && !is_block(split_database(&found.payload).1);
        let operation = Operation {
            origin,
            id: self.last_id,
            quorum: found.needs_quorum(),
            write: found.question.access == Access::Write,
            local: handling.is_local,
            repeatable,
            allows_follower_read: repeatable
                && handling.is_in_rack
                && found.needs_quorum()
                && !found.needs_decider,
            retries: 0,
            hints: ExecutionHints {
                runs_aside: found.hints.runs_aside && repeatable,
                ..found.hints
            },
            issued_at: if repeatable {
                Duration::ZERO
            } else {
                cx.now.since_start
            },
            payload: if found.needs_effects() {
                ask_for_effects(&found.payload)
            } else {
                found.payload.clone()
            },
        };
        let route = self.by_token.entry(token).or_default();
        if route.requests.is_empty() {
            route.since = cx.now.since_start;
        }
        route.bytes += operation.payload.len();
        route.requests.push_back(Submitted {
            is_bound: false,
            operation,
            part,
        });
        self.is_due = true;
        if route.bytes >= BUSY_BYTES / 8 && self.is_busy(cx.now.since_start, 1) {
            cx.links.note_busy_order();
        }
    }

    /// Sends each token's unsent requests to its best replica, which may be the local replica
    /// `own`.
    pub(super) fn send(&mut self, cx: &mut Context<'_>, own: &mut Replica) {
        if !std::mem::take(&mut self.is_due) {
            return;
        }
        let fixed_id = std::mem::replace(&mut self.fixed_id, self.last_id);
        let no_replica = if own.config().serves {
            error_text::PEER_NOT_CONNECTED
        } else {
            error_text::STATE
        };
        for (&token, route) in self
            .by_token
            .iter_mut()
            .filter(|(_, it)| !it.requests.is_empty())
        {
            route.group_by_database(fixed_id, |part| Some(cx.jobs.get(part.job)?.session()));
            let best = route.best_replica(cx, own, token);
            if best != route.target || route.is_leaving {
                if route.awaits_bound_writes(cx.now.since_start) {
                    continue;
                }
                if !route.has_left_order(cx, own, token) {
                    route.note_doubt(best);
                }
                route.turn_to(cx, best);
            }
            let Some(target) = best else {
                while let Some(request) = route.pop_if(|_| true) {
                    let Operation { id, repeatable, .. } = request.operation;
                    let is_doubtful = id <= route.in_doubt && !repeatable;
                    let error = if is_doubtful {
                        error_text::UNKNOWN_OUTCOME
                    } else {
                        no_replica
                    };
                    cx.fail_part(request.part, error);
                }
                continue;
            };
            let next = route
                .requests
                .partition_point(|it| it.operation.id <= route.sent);
            let unsent = route.requests.range_mut(next..).map(|it| {
                let operation = &it.operation;
                it.is_bound = if operation.local {
                    operation.write
                } else {
                    operation.is_write_at_one() && operation.id <= route.failed_over
                };
                it.operation.clone()
            });
            if target == LinkId::STORE {
                unsent.for_each(|operation| own.submit(Waiter::Own, operation));
            } else {
                let link = cx.links.get(target);
                let their_time = link.and_then(|it| it.their_time(cx.now.since_start));
                let unsent = unsent.map(|it| it.for_clock(cx.now, their_time));
                for some in in_messages(unsent.collect()) {
                    cx.links
                        .send_order(cx.now, target, &OrderMessage::Submit(some));
                }
            }
            route.sent = self.last_id;
        }
    }

    /// Handles a replica's reply to the requests that it was sent. A replica that does not run
    /// leader-based replication hands requests back. Once such requests have waited for
    /// `fallback_timeout`, this returns them, and the caller sends them without a leader.
    pub(super) fn take_reply(
        &mut self,
        cx: &mut Context<'_>,
        from: LinkId,
        reply: Reply,
        fallback_timeout: impl Fn(View<'_>) -> Duration,
        mut note_answered: impl FnMut(&Context<'_>, PartId, &Operation),
    ) -> Option<Vec<PartId>> {
        let route = self.by_token.get_mut(&cx.links.token_of(from)?)?;
        let now = cx.now.since_start;
        match reply {
            Reply::Answers(answers) => {
                route.since = now;
                self.is_due |= route.is_leaving;
                for (id, answer) in answers {
                    if answer == Reply::NOT_EXECUTED {
                        route.take_back(id, from, now);
                        self.is_due = true;
                    } else if !route.is_superseded(id, from)
                        && let Some(request) = route.remove(id)
                    {
                        note_answered(cx, request.part, &request.operation);
                        let answer = if id <= route.in_doubt {
                            error_text::with_doubt(answer)
                        } else {
                            answer
                        };
                        cx.finish_part(request.part, answer);
                    }
                }
            }
            _ if route.target != Some(from) => {}
            Reply::Refused => {
                route.note_refusal(from, now);
                self.is_due = true;
            }
            // Resend the returned requests at the next tick, instead of sending them without a
            // leader. The replica may merely not know yet that all engines have agreed to elect
            // leaders. Other replicas may have switched already, and would never execute a
            // leaderless write.
            Reply::Returned(_) if now.saturating_sub(route.since) < fallback_timeout(cx.view()) => {
                route.give_up_bound_writes(cx, false);
                route.sent = 0;
            }
            Reply::Returned(after) => {
                route.give_up_bound_writes(cx, false);
                let executed = route
                    .requests
                    .partition_point(|it| it.operation.id <= after);
                let returned = route.requests.split_off(executed);
                route.bytes -= returned
                    .iter()
                    .map(|it| it.operation.payload.len())
                    .sum::<usize>();
                // Fail the requests that were first sent to another replica, because their outcome
                // is unknown. That replica may have passed them to a leader, while this replica may
                // have stopped following the log before their entries arrived.
                let is_doubtful =
                    |it: &&Submitted| it.operation.id <= route.in_doubt && !it.operation.repeatable;
                let (doubtful, unexecuted): (Vec<_>, Vec<_>) =
                    returned.iter().partition(is_doubtful);
                for request in doubtful {
                    cx.fail_part(request.part, error_text::UNKNOWN_OUTCOME);
                }
                return Some(unexecuted.iter().map(|it| it.part).collect());
            }
        }
        None
    }

    /// Drops requests that have timed out. Marks unresponsive replicas, so that their requests fail
    /// over to other replicas.
    pub(super) fn watch(&mut self, cx: &mut Context<'_>) {
        for route in self.by_token.values_mut() {
            let has_ended = |it: &mut Submitted| cx.jobs.get(it.part.job).is_none();
            while route.pop_if(has_ended).is_some() {}
            self.is_due |= !route.requests.is_empty();
            let target = route
                .target
                .filter(|it| *it != LinkId::STORE && !route.requests.is_empty());
            let Some((target, link)) = target.and_then(|it| Some((it, cx.links.get(it)?))) else {
                continue;
            };
            let since = route.since.max(link.last_progress());
            let silence = cx.now.since_start.saturating_sub(since);
            let for_size = Duration::from_secs((route.bytes / BUSY_BYTES) as u64);
            if silence >= FAILOVER_TIMEOUT + for_size {
                route.silent.retain(|(who, _)| *who != target);
                route.silent.push((target, cx.now.since_start));
            } else if silence >= PROBE_DELAY && link.in_flight().is_empty() {
                cx.links.probe(cx.now, target, cx.counters);
            }
        }
    }
}

impl Route {
    /// Sorts the unsent requests by database, because each switch of database makes a write wait at
    /// the leader's store. Requests of different clients have no defined order yet, so those after
    /// `fixed_id` may swap places and ids.
    fn group_by_database(
        &mut self,
        fixed_id: u64,
        client_of: impl Fn(PartId) -> Option<SessionId>,
    ) {
        let database = |it: &Submitted| split_database(&it.operation.payload).0;
        let first = self
            .requests
            .partition_point(|it| it.operation.id <= fixed_id);
        let fresh = || self.requests.range(first..);
        let mut last = BTreeMap::new();
        let keeps_order =
            |it: &Submitted| last.insert(client_of(it.part), database(it)) <= Some(database(it));
        if fresh().is_sorted_by_key(database) || !fresh().all(keeps_order) {
            return;
        }
        let ids: Vec<u64> = fresh().map(|it| it.operation.id).collect();
        let mut grouped: Vec<Submitted> = self.requests.drain(first..).collect();
        grouped.sort_by_key(database);
        for (mut request, id) in grouped.into_iter().zip(ids) {
            request.operation.id = id;
            self.requests.push_back(request);
        }
    }

    fn pop_if(&mut self, test: impl FnOnce(&mut Submitted) -> bool) -> Option<Submitted> {
        let request = self.requests.pop_front_if(test)?;
        self.bytes -= request.operation.payload.len();
        Some(request)
    }

    fn remove(&mut self, id: u64) -> Option<Submitted> {
        // Try the oldest request first, because answers mostly come in order.
        self.pop_if(|it| it.operation.id == id).or_else(|| {
            let at = self
                .requests
                .binary_search_by_key(&id, |it| it.operation.id);
            let request = self.requests.remove(at.ok()?)?;
            self.bytes -= request.operation.payload.len();
            Some(request)
        })
    }

    /// Whether a write at `DC_ONE` has been resent to another replica since it was sent to `from`.
    /// The two replicas may be on different sides of a partition, and both may execute the write.
    /// After the partition, the result of the later execution is kept, so only that result may
    /// reach the client.
    fn is_superseded(&self, id: u64, from: LinkId) -> bool {
        let may_differ = |it: &Operation| it.write && !it.quorum && !it.local;
        let find = || {
            self.requests
                .binary_search_by_key(&id, |it| it.operation.id)
        };
        self.target.is_some_and(|it| it != from)
            && id <= self.sent
            && find().is_ok_and(|at| may_differ(&self.requests[at].operation))
    }

    fn note_refusal(&mut self, from: LinkId, now: Duration) {
        self.refused.retain(|(who, _)| *who != from);
        self.refused.push((from, now));
        self.is_leaving = true;
    }

    fn take_back(&mut self, id: u64, from: LinkId, now: Duration) {
        if self.target == Some(from)
            && let Ok(at) = self
                .requests
                .binary_search_by_key(&id, |it| it.operation.id)
        {
            self.requests[at].is_bound = false;
            self.note_refusal(from, now);
        }
    }

    /// Whether the failover must wait for the current replica to answer the writes that cannot be
    /// resent. Without the wait, a graceful shutdown would fail them.
    fn awaits_bound_writes(&mut self, now: Duration) -> bool {
        self.is_leaving = self.target.is_some()
            && now < self.since + FAILOVER_TIMEOUT
            && self.requests.iter().any(|it| it.is_bound);
        self.is_leaving
    }

    /// Records that the requests that were sent may have been executed, before they go to `next`.
    fn note_doubt(&mut self, next: Option<LinkId>) {
        self.in_doubt = self.in_doubt.max(self.sent);
        if next != self.chosen {
            self.failed_over = self.failed_over.max(self.sent);
        }
    }

    /// Fails the writes that cannot be resent. A local write cannot even be resent to the same
    /// replica, because that replica would not detect the duplicate.
    fn give_up_bound_writes(&mut self, cx: &mut Context<'_>, is_other_replica: bool) {
        self.requests.retain(|it| {
            let fails = it.is_bound && (is_other_replica || it.operation.local);
            if fails {
                self.bytes -= it.operation.payload.len();
                cx.fail_part(it.part, error_text::UNKNOWN_OUTCOME);
            }
            !fails
        });
    }

    /// Whether the replica that gets this token's requests is reachable and has switched off
    /// leader-based replication. It has then answered every request that a leader may have
    /// executed.
    fn has_left_order(&self, cx: &Context<'_>, own: &Replica, token: Token) -> bool {
        let is_heard = |id| cx.links.get(id).is_some_and(|link| !self.doubts(id, link));
        replicas_of(cx.ring, cx.links, own, token)
            .any(|(id, state)| Some(id) == self.target && state == OrderState::Off && is_heard(id))
    }

    /// Fails over to the replica `target`. Fails the requests that are older than the request
    /// timeout, instead of resending them, because a replica that was just warmed up from a copy
    /// could not detect them as duplicates. Requests get that old behind a slow request.
    fn turn_to(&mut self, cx: &mut Context<'_>, target: Option<LinkId>) {
        let (now, timeout) = (cx.now.since_start, cx.timeout);
        let is_old = |job: &Job| now > job.started() + timeout;
        while let Some(old) = self.pop_if(|it| cx.jobs.get(it.part.job).is_none_or(is_old)) {
            cx.fail_part(old.part, error_text::UNKNOWN_OUTCOME);
        }
        let is_other = std::mem::replace(&mut self.chosen, target) != target;
        self.give_up_bound_writes(cx, is_other);
        let sent = self.sent;
        for request in self
            .requests
            .iter_mut()
            .take_while(|it| it.operation.id <= sent)
        {
            request.operation.note_other_replica();
        }
        (self.target, self.sent, self.since) = (target, 0, now);
    }

    /// Whether a replica on another node seems unresponsive.
    fn doubts(&self, replica: LinkId, link: &Link) -> bool {
        let is_silent =
            |(who, at): &(LinkId, Duration)| *who == replica && link.last_received() <= *at;
        replica != LinkId::STORE && (link.is_suspect() || self.silent.iter().any(is_silent))
    }

    fn best_replica(&self, cx: &Context<'_>, own: &Replica, token: Token) -> Option<LinkId> {
        let now = cx.now.since_start;
        let usable = replicas_of(cx.ring, cx.links, own, token).filter_map(|(replica, state)| {
            let link = cx.links.get(replica)?;
            let is_own = replica == LinkId::STORE;
            let has_refused =
                |(who, at): &(LinkId, Duration)| *who == replica && now < *at + REFUSAL_BACKOFF;
            let is_open = if is_own {
                own.is_available()
            } else {
                link.takes_requests()
            };
            let rank = (
                self.doubts(replica, link),
                state != OrderState::Serving,
                !is_own && !link.is_serving(),
            );
            (is_open && !self.refused.iter().any(has_refused)).then_some((rank, replica))
        });
        usable
            .min_by_key(|(rank, _)| *rank)
            .map(|(_, replica)| replica)
    }
}

/// The replicas of a token whose engines support leader-based replication, each with its state. The
/// local rack's replica comes first.
pub(super) fn replicas_of(
    ring: &Ring,
    links: &Links,
    own: &Replica,
    token: Token,
) -> impl Iterator<Item = (LinkId, OrderState)> {
    let topology = ring.topology();
    let (before, from) = topology.racks().split_at(topology.local_rack());
    let owners = from.iter().chain(before).map(move |rack| rack.owner(token));
    owners
        .filter(move |owner| links.token_of(*owner) == Some(token))
        .filter_map(|id| match id {
            LinkId::STORE => Some((id, own.state())),
            _ => Some((id, links.get(id)?.order_state()?)),
        })
}
