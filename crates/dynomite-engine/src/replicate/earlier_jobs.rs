//! Tracks the jobs (requests) that were routed before a given moment. A rescale waits for these
//! jobs to finish, because they were routed by the old assignment of keys to nodes.

use super::{Context, Replication};
use crate::error_text;
use crate::job::Jobs;
use crate::link::JobId;

#[derive(Debug)]
pub(crate) enum EarlierJobs {
    /// Some of the jobs may still be queued behind earlier jobs of their connections. The value is
    /// the highest queue number that they can have.
    Waiting(u64),
    Started(Vec<JobId>),
}

impl Replication {
    pub(crate) fn earlier_jobs(&self) -> EarlierJobs {
        EarlierJobs::Waiting(self.lanes.last_number())
    }

    pub(crate) fn has_finished(&self, jobs: &Jobs, earlier: &mut EarlierJobs) -> bool {
        if matches!(earlier, EarlierJobs::Waiting(last) if !self.lanes.has_waiting_up_to(*last)) {
            *earlier = EarlierJobs::Started(jobs.ids());
        }
        let EarlierJobs::Started(open) = earlier else {
            return false;
        };
        while open.pop_if(|it| jobs.get(*it).is_none()).is_some() {}
        open.is_empty()
    }

    /// Fails every unanswered request, so that no client gets an answer from a node that has ceased
    /// to own the keys.
    pub(crate) fn fail_all_jobs(&mut self, cx: &mut Context<'_>) {
        for (id, sequence, plan) in self.lanes.take_all() {
            cx.jobs.refuse(id, sequence, plan, error_text::MOVING);
        }
        for job in cx.jobs.ids() {
            for part in cx.jobs.part_ids(job) {
                cx.fail_part(part, error_text::UNKNOWN_OUTCOME);
            }
        }
    }
}
