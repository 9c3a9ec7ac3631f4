//! Implements the replica's side of `WAIT`. The replica reports its log position to the nodes that
//! have recently asked for it.

use std::time::Duration;

use dynomite_order::{Holding, Waiter};

use crate::interface::Now;
use crate::limits::HOLDING_REPORT_WINDOW;
use crate::replicate::ordered::Replica;

#[derive(Debug)]
struct Question {
    from: Waiter,
    epoch: u64,
    until: Duration,
    is_answered: bool,
}

#[derive(Debug, Default)]
pub(super) struct Reports {
    questions: Vec<Question>,
    last: Option<Holding>,
}

impl Reports {
    pub(super) fn take_question(&mut self, now: Now, from: Waiter, epoch: u64) {
        self.questions.retain(|it| it.from != from);
        self.questions.push(Question {
            from,
            epoch,
            until: now.since_start + HOLDING_REPORT_WINDOW,
            is_answered: false,
        });
    }

    pub(super) fn is_asked(&self) -> bool {
        !self.questions.is_empty()
    }

    pub(super) fn has_new_question(&self) -> bool {
        self.questions.iter().any(|it| !it.is_answered)
    }

    /// The log positions to report now. Each comes with its recipient, and with the ring map's
    /// epoch (version number) from the recipient's request.
    pub(super) fn take_due(
        &mut self,
        now: Now,
        replica: &Replica,
    ) -> Vec<(Waiter, u64, Option<Holding>)> {
        let mut due = Vec::new();
        if self.questions.is_empty() {
            return due;
        }
        let holding = replica.applied_holding(1);
        self.questions.retain_mut(|it| {
            if !std::mem::replace(&mut it.is_answered, true) {
                due.push((it.from, it.epoch, replica.applied_holding(usize::MAX)));
            } else if holding != self.last {
                due.push((it.from, it.epoch, holding.clone()));
            }
            now.since_start < it.until
        });
        self.last = holding;
        due
    }
}
