//! The records of lost writes that any status has shown. By `docs/runbooks/lost-writes.md`, a record's number is no
//! less than its loss, unless its message says so.

use std::collections::BTreeMap;
use std::time::Duration;

use dynomite_api::Token;
use dynomite_api::crd::{LossReason, LossStatus};

use crate::history::Excuse;

/// A new record, or the growth of an earlier record.
#[derive(Clone, Debug)]
struct Record {
    /// `None` stands for every token, because a key may have had another owner before a change of size.
    token: Option<Token>,
    shown_at: Duration,
    is_conflict: bool,
    /// `None` if the number is unknown.
    writes: Option<u64>,
}

#[derive(Clone, Default)]
pub(super) struct Records {
    all: Vec<Record>,
    counted: BTreeMap<String, u64>,
}

impl Records {
    /// Returns whether the record is news.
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

    /// Counts one write against the oldest record that fits, so that younger records remain for younger writes.
    pub(super) fn redeem(&mut self, token: Token, excuse: Excuse) -> bool {
        let Excuse::Recorded { since, is_conflict } = excuse else {
            return true;
        };
        let found = self.all.iter_mut().find(|it| {
            it.token.is_none_or(|it| it == token)
                && it.is_conflict == is_conflict
                && it.shown_at >= since
                && it.writes != Some(0)
        });
        let Some(record) = found else { return false };
        record.writes = record.writes.map(|it| it - 1);
        true
    }
}
