//! Describes which log entries a replica has. The engine that has sent a write (its *coordinator*)
//! uses this to check whether a replica has that write's entry.

use std::collections::VecDeque;

use dynomite_protocol::order::{EntryId, Term};

use crate::log::{Cursor, Log};
use crate::wire::fields;

/// How many terms an [`Ancestry`] remembers.
const MAX_TERMS: usize = 64;

/// The entries that a replica holds, as it reports them to a coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the format of the message")]
pub struct Holding {
    /// The last entry that the store has executed. When this is sent together with answers, it is
    /// the last confirmed entry instead, so no answer has come from a later entry.
    pub executed: Cursor,
    /// The last committed entry up to `executed`. No quorum answer has come from a later entry.
    pub committed: Cursor,
    pub is_elected_leader: bool,
    /// Whether the replica is in a datacenter that follows the home.
    pub is_reader: bool,
    /// Whether the replica is a voter that counts towards a majority.
    pub counts: bool,
    /// Whether the executed entries are synced to the replica's disk.
    pub is_synced: bool,
    pub terms: Vec<TermStart>,
}

/// Says where a term began, by the entry before the term's first entry. That entry is the same in
/// every log that has the term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TermStart {
    term: Term,
    after: Cursor,
}

fields! {
    Holding { executed committed is_elected_leader is_reader counts is_synced terms }
    TermStart { term after }
}

/// Where each of the latest terms began. The log itself forgets that when it is compacted.
#[derive(Debug, Clone, Default)]
pub struct Ancestry(VecDeque<TermStart>);

impl Ancestry {
    pub fn learn(&mut self, starts: impl IntoIterator<Item = TermStart>) {
        for start in starts {
            if !self.knows(start) {
                if self.0.len() == MAX_TERMS {
                    self.0.pop_front();
                }
                self.0.push_back(start);
            }
        }
    }

    fn knows(&self, start: TermStart) -> bool {
        self.0.iter().rev().any(|it| *it == start)
    }

    pub(crate) fn learn_from(&mut self, log: &Log) {
        let start = |pair: &[EntryId]| TermStart {
            term: pair[1].term,
            after: Cursor {
                history: log.history(),
                entry: pair[0],
            },
        };
        let starts = log.terms().windows(2).map(start);
        if starts.clone().next_back().is_some_and(|it| !self.knows(it)) {
            self.learn(starts);
        }
    }

    pub(crate) fn last(&self, count: usize) -> Vec<TermStart> {
        let first = self.0.len().saturating_sub(count);
        self.0.range(first..).copied().collect()
    }

    /// Whether a log that ends at `end` is known to have the entry `wanted`. A higher index proves
    /// nothing, because a later leader may have overwritten the entry.
    pub fn includes(&self, mut end: Cursor, wanted: Cursor) -> bool {
        // Entries of different clusters (`history`) never match. The exception is history 0: such
        // entries predate the first election, and become part of the cluster that it creates.
        if wanted.history != end.history && wanted.history != 0 {
            return false;
        }
        while end.entry.term != wanted.entry.term {
            let start = self.0.iter().rev().find(|it| {
                (it.term, it.after.history) == (end.entry.term, end.history)
                    && it.after.entry.number < end.entry.number
            });
            let Some(start) = start else { return false };
            end = start.after;
        }
        end.entry.number >= wanted.entry.number
    }
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::order::LogIndex;

    use super::*;

    #[test]
    fn an_entry_is_included_only_if_all_later_terms_have_kept_it() {
        let at = |history, counter, number| Cursor {
            history,
            entry: EntryId {
                term: Term { counter, leader: 1 },
                number: LogIndex(number),
            },
        };
        let mut ancestry = Ancestry::default();
        let starts = [(2, at(7, 1, 5)), (3, at(7, 1, 4)), (4, at(7, 3, 8))];
        ancestry.learn(starts.map(|(counter, after)| TermStart {
            term: Term { counter, leader: 1 },
            after,
        }));
        for (end, wanted, is_included) in [
            (at(7, 4, 9), at(7, 4, 9), true),
            (at(7, 4, 9), at(7, 4, 10), false),
            (at(7, 4, 9), at(7, 1, 4), true),
            (at(7, 4, 9), at(7, 1, 5), false),
            (at(7, 4, 9), at(7, 2, 6), false),
            (at(7, 5, 20), at(7, 1, 1), false),
            (at(8, 4, 9), at(7, 4, 9), false),
        ] {
            assert_eq!(
                ancestry.includes(end, wanted),
                is_included,
                "{end:?}, {wanted:?}"
            );
        }
    }
}
