//! Decides when a request has timed out, and which error its client gets.

use dynomite_protocol::limits::ENDLESS_SCRIPT_THRESHOLD;

use super::Replication;
use super::context::Context;
use crate::error_text;
use crate::interface::LinkId;
use crate::job::{JobPart, Vote};
use crate::link::{JobId, Leg, PartId};

impl Replication {
    pub(super) fn expire(&mut self, cx: &mut Context<'_>) {
        let Some(limit) = cx.now.since_start.checked_sub(cx.timeout) else {
            return;
        };
        self.classical
            .expire_held(cx, self.ordered.replica(), limit);
        while let Some(job) = cx.jobs.next_overdue(limit) {
            if self.waits_for_slow_request(cx, job) {
                cx.jobs.extend(cx.now, job);
                continue;
            }
            for id in cx.jobs.part_ids(job) {
                self.expire_part(cx, id);
            }
        }
    }

    /// Whether a request's timeout is extended, because its store has been busy with a slow
    /// request. A client of a standalone Redis would keep waiting too.
    fn waits_for_slow_request(&self, cx: &Context<'_>, job: JobId) -> bool {
        let now = cx.now.since_start;
        let has_worked = |id: LinkId| {
            let link = cx.links.get(id);
            link.is_some_and(|link| link.has_worked_within(now, cx.timeout))
        };
        let waits = |part: &JobPart| {
            if part.is_submitted() {
                let target = part.group.and_then(|token| self.ordered.target_of(token));
                return target.is_some_and(has_worked);
            }
            let mut asked = part.votes().iter().zip(&part.targets);
            asked
                .any(|(vote, id)| matches!(vote, Vote::Pending | Vote::Doubtful) && has_worked(*id))
        };
        cx.jobs.get(job).is_some_and(|job| {
            let mut open = job.parts().iter().filter(|part| part.is_open());
            now < job.started() + ENDLESS_SCRIPT_THRESHOLD && open.any(waits)
        })
    }

    fn expire_part(&mut self, cx: &mut Context<'_>, id: PartId) {
        let Some(part) = cx.jobs.part(id).filter(|part| part.is_open()) else {
            return;
        };
        if part.is_submitted() || part.deciding().is_some() {
            cx.counters.peer_timedout_requests += 1;
            return cx.fail_part(id, error_text::UNKNOWN_OUTCOME);
        }
        let asked: Vec<(Vote, LinkId)> = part
            .votes()
            .iter()
            .cloned()
            .zip(part.targets.clone())
            .collect();
        for (place, (vote, target)) in asked.into_iter().enumerate() {
            let text = match (&vote, target) {
                (Vote::Unsent, _) => error_text::PEER_NOT_CONNECTED,
                (Vote::Pending | Vote::Doubtful, LinkId::STORE) => {
                    cx.counters.server_timedout_requests += 1;
                    error_text::STORE_REFUSED
                }
                (Vote::Pending | Vote::Doubtful, _) => {
                    cx.counters.peer_timedout_requests += 1;
                    error_text::PEER_REFUSED
                }
                _ => continue,
            };
            if vote != Vote::Unsent {
                cx.links.count_timeout(target);
            }
            cx.jobs.set_vote(Leg::new(id, place), Vote::gone(text));
        }
        self.classical.settle_part(cx, self.ordered.replica(), id);
    }
}
