//! Collects the reports of lost writes that the status has shown, so that each lost write can be
//! matched with a report. `docs/runbooks/lost-writes.md` promises that a report's count is at least
//! the number of lost writes, unless its message says otherwise.

use std::collections::BTreeMap;
use std::time::Duration;

use dynomite_api::Token;
use dynomite_api::crd::{LossReason, LossStatus};

use crate::history::Excuse;

/// A new report of lost writes in the status, or an increase in the count of an earlier report.
#[derive(Clone, Debug)]
struct Record {
    /// The token whose writes were lost. `None` matches every token. Runs with rescales use `None`,
    /// because a key may have belonged to another token when its write was lost.
    token: Option<Token>,
    shown_at: Duration,
    is_conflict: bool,
    /// How many more lost writes this report can cover; `None` if its count is unknown.
    writes: Option<u64>,
}

#[derive(Clone, Default)]
pub(super) struct Records {
    all: Vec<Record>,
    counted: BTreeMap<String, u64>,
}

impl Records {
    /// Adds a report of lost writes from the status. Returns whether the report is new, or its
    /// count has grown.
    pub(super) fn note(&mut self, loss: &LossStatus, token: Option<Token>, now: Duration) -> bool {
        let counted = self.counted.get(&loss.id).copied();
        if counted >= Some(loss.writes) {
            return false;
        }
        self.counted.insert(loss.id.clone(), loss.writes);
        let is_unknown = loss.reason == LossReason::WritesPossiblyLost && loss.writes == 0
            || loss.message.contains("at least");
        self.all.push(Record {
            token,
            shown_at: now,
            is_conflict: loss.reason == LossReason::WritesConflicted,
            writes: (!is_unknown).then(|| loss.writes - counted.unwrap_or(0)),
        });
        true
    }

    /// Matches one lost write with a report of lost writes, and decrements that report's count.
    /// Uses the oldest report that fits any of the excuses, so that newer reports remain for newer
    /// writes. Returns false if every excuse requires a report and none matches.
    pub(super) fn redeem(&mut self, token: Token, excuses: &[Excuse]) -> bool {
        if excuses.iter().any(|it| matches!(it, Excuse::Silent)) {
            return true;
        }
        let found = self.all.iter_mut().find(|it| {
            let fits = |excuse: &Excuse| {
                matches!(*excuse, Excuse::Recorded { since, is_conflict }
                    if it.is_conflict == is_conflict && it.shown_at >= since)
            };
            it.token.is_none_or(|it| it == token)
                && it.writes != Some(0)
                && excuses.iter().any(fits)
        });
        let Some(record) = found else { return false };
        record.writes = record.writes.map(|it| it - 1);
        true
    }
}
