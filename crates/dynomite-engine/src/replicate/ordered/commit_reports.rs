//! Tells coordinators (the nodes that received the client requests) when writes that this replica
//! has acknowledged at `DC_ONE` are committed. A coordinator sends a write to other datacenters
//! only after its commit.

use dynomite_order::Waiter;

use super::Replica;
use crate::link::{CommitProgress, OrderMessage};
use crate::replicate::context::Context;

#[derive(Debug, Default)]
pub(super) struct CommitReports {
    /// The coordinators that still wait for a commit, each with the last report that was sent to
    /// it.
    waiting: Vec<(Waiter, CommitProgress)>,
    /// The report for this node's own coordinator.
    own: Option<CommitProgress>,
}

impl CommitReports {
    /// Sends a progress report if one is needed. Call it before each reply, so that the coordinator
    /// knows which log entries the reply may depend on.
    pub(super) fn precede_reply(
        &mut self,
        cx: &mut Context<'_>,
        replica: &Replica,
        waiter: Waiter,
    ) {
        if cx.ring.topology().datacenters().len() > 1 {
            let progress = progress_of(replica);
            let waits = self.waiting.iter().any(|(it, _)| *it == waiter);
            if waits || progress.committed < progress.executed {
                self.waiting.retain(|(it, _)| *it != waiter);
                self.send(cx, waiter, progress);
            }
        }
    }

    /// Tells each waiting coordinator if log entries were committed or discarded since its last
    /// report.
    pub(super) fn update(&mut self, cx: &mut Context<'_>, replica: &Replica) {
        for (waiter, last) in std::mem::take(&mut self.waiting) {
            let progress = progress_of(replica);
            if progress.committed == last.committed && progress.continues(&last) {
                self.waiting.push((waiter, last));
            } else {
                self.send(cx, waiter, progress);
            }
        }
    }

    fn send(&mut self, cx: &mut Context<'_>, waiter: Waiter, progress: CommitProgress) {
        match waiter {
            Waiter::Own => self.own = Some(progress),
            Waiter::Caller(id) => cx
                .sessions
                .send_order(id.into(), &OrderMessage::Progress(progress)),
        }
        if progress.committed < progress.executed {
            self.waiting.push((waiter, progress));
        }
    }

    pub(super) fn take_own(&mut self) -> Option<CommitProgress> {
        self.own.take()
    }
}

fn progress_of(replica: &Replica) -> CommitProgress {
    let (executed, committed) = replica.executed_and_committed().unwrap_or_default();
    CommitProgress {
        executed,
        committed,
        rewinds: replica.store().rewinds(),
    }
}
