//! Chooses the *decider* of a memcached write. The decider is the replica that executes the write
//! first. All replicas then store its result. Memcached needs this because it does not support
//! leader-based replication.
//!
//! There is no election. Every coordinator (the node that received the write) asks the replicas in
//! the same order. A replica declines while it warms up or has missed writes. So all coordinators
//! switch to another decider at the same moment, unless the network is partitioned. If all replicas
//! decline, the coordinator asks them again and *insists*: a replica must then accept even if it
//! has missed writes.

use dynomite_protocol::resp::reply;

use super::Classical;
use crate::error_text;
use crate::interface::{LinkId, RunState};
use crate::job::{JobPart, Vote};
use crate::link::{Leg, Link, Links, Message, PartId, Purpose};
use crate::replicate::context::Context;
use crate::replicate::ordered::Replica;
use crate::store::memcached::WriteStamp;

impl Classical {
    /// Whether this node's store may act as the decider.
    pub(crate) fn may_decide(&self, links: &Links, insists: bool) -> bool {
        let is_fit =
            || links.get(LinkId::STORE).is_some_and(Link::is_trusted) && !self.lacks_writes();
        self.state == RunState::Normal
            && self.held.len() == 0
            && links.store_has_room()
            && (insists || is_fit())
    }

    /// Sends the write to the next replica that may be its decider, which executes the write first.
    /// Starts with attempt number `first`.
    pub(super) fn ask_decider(&self, cx: &mut Context<'_>, id: PartId, first: usize) {
        let Some((part, deciding)) = cx
            .jobs
            .part(id)
            .and_then(|part| Some((part, part.deciding()?)))
        else {
            return;
        };
        let replicas = part.targets.len();
        let has_quorum = can_reach_quorum(cx.links, part);
        let asked = (first..2 * replicas)
            .filter(|_| has_quorum)
            .find(|&attempt| {
                let (rank, insists) = (attempt % replicas, attempt >= replicas);
                let target = part.targets[rank];
                if !self.is_candidate(cx.links, target, insists) {
                    return false;
                }
                let stamp = WriteStamp::at(cx.now, rank).after(self.newest_stamp);
                let payload = deciding.decision.question(stamp, insists);
                let leg = Leg::to_decider(id, attempt);
                let message = Message::unnumbered(Purpose::Leg(leg), &payload);
                cx.links.send(cx.now, target, message, cx.counters).is_ok()
            });
        let error = match (deciding.is_in_doubt, has_quorum) {
            (true, _) => deciding.decision.doubt(),
            (false, true) => error_text::NO_REPLICA,
            (false, false) => error_text::NO_QUORUM,
        };
        match asked.zip(cx.jobs.deciding_mut(id)) {
            Some((attempt, deciding)) => deciding.attempt = attempt,
            None => cx.fail_part(id, error),
        }
    }

    /// Whether `target` may be asked to execute a write first, as its decider. A peer is asked even
    /// if it last reported that it does not serve, because that report may be a second old.
    fn is_candidate(&self, links: &Links, target: LinkId, insists: bool) -> bool {
        if insists && self.is_stale(target) {
            false
        } else if target == LinkId::STORE {
            self.may_decide(links, insists)
        } else {
            links
                .get(target)
                .is_some_and(|link| link.takes_requests() && (insists || !link.is_suspect()))
        }
    }

    /// Handles the answer of the decider (the replica that executes a write first), or the fact
    /// that the decider is unresponsive.
    pub(super) fn take_decision(
        &mut self,
        cx: &mut Context<'_>,
        replica: &Replica,
        leg: Leg,
        vote: Vote,
    ) {
        let id = leg.part();
        let Some(part) = cx.jobs.part(id) else {
            return;
        };
        let Some(deciding) = part
            .deciding()
            .filter(|it| Some(it.attempt) == leg.attempt())
        else {
            return;
        };
        let (next, rank) = (deciding.attempt + 1, deciding.attempt % part.targets.len());
        let has_successor = || {
            part.targets[rank + 1..]
                .iter()
                .any(|it| self.is_trusted(cx.links, replica, *it))
        };
        match vote {
            Vote::Good(answer) => {
                let Some(decided) = deciding.decision.conclude(cx.now, answer) else {
                    return cx.fail_part(id, error_text::UNKNOWN_OUTCOME);
                };
                self.newest_stamp = self.newest_stamp.max(decided.stamp);
                let Some(write) = decided.write else {
                    return cx.finish_part(id, decided.answer);
                };
                cx.jobs.note_decided(id, write, decided.answer);
                self.distribute(cx, replica, id);
            }
            Vote::Gone(error) if error == error_text::STATE => {
                self.ask_decider(cx, id, next);
            }
            // Do not fail over to the next replica. The overloaded replica still executes the
            // writes of other nodes first, so two replicas would decide results at once.
            Vote::Gone(error) if error == error_text::OVERLOADED => {
                cx.finish_part(id, error);
            }
            Vote::Bad(error) if error == error_text::OUT_OF_STEP => {
                let has_item = cx.jobs.deciding_mut(id).is_some_and(|deciding| {
                    deciding.is_in_doubt = true;
                    deciding.decision.note_out_of_step()
                });
                if has_item {
                    self.ask_decider(cx, id, next);
                } else {
                    cx.finish_part(id, error);
                }
            }
            Vote::Bad(error) => {
                let error = deciding.decision.rejection(error);
                cx.finish_part(id, error);
            }
            Vote::Doubtful if !has_successor() => {}
            Vote::Doubtful | Vote::Gone(_) => {
                abandon_decider(cx, leg, part.targets[rank], &vote);
                self.ask_decider(cx, id, next);
            }
            Vote::Unsent | Vote::Pending => {}
        }
    }

    /// Records the newest write timestamp of a peer, so that new writes get later timestamps even
    /// if this node's clock is slow.
    pub(super) fn take_probe(&mut self, answer: &[u8]) {
        if let Some(stamp) = reply::integer(answer).and_then(|it| it.try_into().ok()) {
            self.newest_stamp = self.newest_stamp.max(WriteStamp(stamp));
        }
    }
}

/// Stops waiting for the replica that was to execute a write first (the decider). Sends that
/// replica an undo request if the write has one, because an unresponsive replica may execute the
/// write much later, on top of newer writes.
fn abandon_decider(cx: &mut Context<'_>, leg: Leg, decider: LinkId, vote: &Vote) {
    // If the node had stopped serving, assume that it has not executed the write. A node enters
    // `STANDBY` before it shuts down, and declines writes from then on. This keeps a rolling
    // restart from failing requests.
    let was_declining = *vote != Vote::gone(error_text::STORE_REFUSED)
        && cx.links.get(decider).is_some_and(|link| !link.is_serving());
    let Some(deciding) = cx.jobs.deciding_mut(leg.part()) else {
        return;
    };
    if !was_declining {
        deciding.is_in_doubt = true;
        deciding.decision.note_doubt();
    }
    if let Some(undo) = deciding.decision.undo() {
        // Ignore a failure to send. An unreachable node also misses the numbered write that
        // follows, so it learns from the gap in the numbers that it needs a warm-up.
        let message = Message::unnumbered(Purpose::Leg(leg), &undo);
        let _ = cx.links.send(cx.now, decider, message, cx.counters);
    }
}

/// Whether enough replicas are connected for a quorum. On the minority side of a partition the
/// write will fail, so it must not change the decider's store first.
fn can_reach_quorum(links: &Links, part: &JobPart) -> bool {
    let voters = part.targets.iter().take(part.question.voters);
    let connected = voters.filter(|it| links.get(**it).is_some_and(Link::takes_requests));
    !part.needs_quorum() || connected.count() >= part.question.needed
}
