//! When a request has timed out, and which error its client gets.

use std::time::Duration;

use dynomite_protocol::limits::ENDLESS_SCRIPT;
use smallvec::SmallVec;

use crate::engine::Engine;
use crate::error_text;
use crate::job_and_merge::{JobId, JobPart};
use crate::now::Now;
use crate::output::LinkId;
use crate::quorum_verdict::Vote;

impl Engine {
    pub fn timeout(&self) -> Duration {
        self.settings.timeout * self.timeout_factor
    }

    /// Changes how long a request may take, before the factor.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.settings.timeout = timeout;
    }

    /// Multiplies the timeout; from 1 to 10, as in Netflix's engine.
    pub fn set_timeout_factor(&mut self, factor: u32) {
        self.timeout_factor = factor.clamp(1, 10);
    }

    pub(crate) fn expire(&mut self, now: Now) {
        let Some(limit) = now.since_start.checked_sub(self.timeout()) else {
            return;
        };
        self.expire_held(now, limit);
        while let Some(&(started, job)) = self.jobs_by_age.front() {
            if started > limit && self.jobs.contains_key(job) {
                return;
            }
            self.jobs_by_age.pop_front();
            if self.waits_for_slow_request(now, job) {
                self.jobs_by_age.push_back((now.since_start, job));
                continue;
            }
            let parts = self.jobs.get(job).map_or(0, |job| job.parts.len());
            for index in 0..parts {
                self.expire_part(now, job, index);
            }
        }
    }

    /// Whether a job gets another timeout, because a store has worked on a slow request meanwhile.
    /// At a plain Redis its client would wait too.
    fn waits_for_slow_request(&self, now: Now, job: JobId) -> bool {
        let now = now.since_start;
        let has_worked = |id: LinkId| {
            let link = self.link(id);
            link.is_some_and(|link| link.has_worked_within(now, self.timeout()))
        };
        let waits = |part: &JobPart| {
            if part.is_submitted {
                let target = part.home.and_then(|token| self.routes.target_of(token));
                return target.is_some_and(has_worked);
            }
            let mut asked = part.votes.iter().zip(&part.targets);
            asked
                .any(|(vote, id)| matches!(vote, Vote::Pending | Vote::Doubtful) && has_worked(*id))
        };
        self.jobs.get(job).is_some_and(|job| {
            let mut open = job.parts.iter().filter(|part| part.answer.is_none());
            now < job.started + ENDLESS_SCRIPT && open.any(waits)
        })
    }

    fn expire_part(&mut self, now: Now, job: JobId, index: usize) {
        let part = self.job_part_mut(job, index);
        let Some(part) = part.filter(|part| part.answer.is_none()) else {
            return;
        };
        if part.is_submitted {
            self.counters.peer_timedout_requests += 1;
            let answer = error_text::reply(error_text::UNKNOWN_OUTCOME);
            return self.finish_part(now, job, index, answer);
        }
        let mut late: SmallVec<[LinkId; 3]> = SmallVec::new();
        for (vote, &target) in part.votes.iter_mut().zip(&part.targets) {
            let text = match (&vote, target) {
                (Vote::Unsent, _) => error_text::PEER_NOT_CONNECTED,
                (Vote::Pending | Vote::Doubtful, LinkId::STORE) => error_text::STORE_REFUSED,
                (Vote::Pending | Vote::Doubtful, _) => error_text::PEER_REFUSED,
                _ => continue,
            };
            if *vote != Vote::Unsent {
                late.push(target);
            }
            *vote = Vote::Gone(error_text::reply(text));
        }
        for target in late {
            if target == LinkId::STORE {
                self.counters.server_timedout_requests += 1;
            } else {
                self.counters.peer_timedout_requests += 1;
            }
            if let Some(link) = self.link_mut(target) {
                link.counters.timeouts += 1;
            }
        }
        self.settle_part(now, job, index);
    }
}
