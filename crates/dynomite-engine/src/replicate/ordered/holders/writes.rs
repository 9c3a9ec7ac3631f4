//! The entries that stand for the acknowledged writes of one connection.

use std::time::Duration;

use dynomite_order::{Ancestry, Cursor};
use dynomite_protocol::token::Token;
use smallvec::SmallVec;

use super::group::{Group, Reached};
use crate::interface::Now;
use crate::limits::{MAX_UNRELATED_WRITES, WRITE_MISSING};
use crate::ring::Ring;

/// Why the replicas of a connection's writes cannot be counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Uncounted {
    /// A following datacenter has answered a write before that write had an entry.
    Local,
    /// A write has passed no leader, or an earlier engine has answered it.
    Untraced,
    /// The present log is not known to have a write.
    Missing,
}

#[derive(Debug, Default)]
struct OfToken {
    /// Mostly one entry, because an entry stands for all entries before it in its log.
    entries: SmallVec<Cursor, 1>,
    /// A move may have brought writes into this token's log, at unknown entries.
    needs_end: bool,
    /// The entry that the log has seemed to lack, if it is known, and since when.
    missing: Option<(Option<Cursor>, Duration)>,
}

#[derive(Debug, Default)]
pub(super) struct Writes {
    /// Sorted by token.
    by_token: Vec<(Token, OfToken)>,
    /// The epoch of the ring map by which these tokens own the written keys.
    epoch: u64,
    uncounted: Option<Uncounted>,
    /// The client has had the error, so its next write begins a new count. A mere retry of `WAIT` must not succeed.
    is_told: bool,
}

impl Writes {
    fn of(&mut self, token: Token) -> &mut OfToken {
        let found = self.by_token.binary_search_by_key(&token, |it| it.0);
        let at = found.unwrap_or_else(|at| {
            self.by_token.insert(at, (token, OfToken::default()));
            at
        });
        &mut self.by_token[at].1
    }

    pub(super) fn note(&mut self, epoch: u64, token: Token, entry: Cursor, ancestry: &Ancestry) {
        if self.is_told {
            *self = Self::default();
        }
        if self.by_token.is_empty() {
            self.epoch = epoch;
        }
        self.add(token, entry, ancestry);
    }

    fn add(&mut self, token: Token, entry: Cursor, ancestry: &Ancestry) {
        let entries = &mut self.of(token).entries;
        if entries.iter().any(|it| ancestry.includes(*it, entry)) {
            return;
        }
        entries.retain(|it| !ancestry.includes(entry, *it));
        entries.push(entry);
        if entries.len() > MAX_UNRELATED_WRITES {
            self.give_up(Uncounted::Missing);
        }
    }

    pub(super) fn give_up(&mut self, why: Uncounted) {
        *self = Self {
            uncounted: Some(why),
            ..Self::default()
        };
    }

    pub(super) fn note_told(&mut self) {
        self.is_told = true;
    }

    /// Nothing says which keys a move has taken, so all that each owner had after the move counts as written.
    /// A group without a range has handed over all that it had committed.
    pub(super) fn follow_moves(
        &mut self,
        ring: &Ring,
        is_committed: impl Fn(Token, Cursor) -> bool,
    ) {
        if !self.by_token.is_empty() && self.epoch != ring.changed_at() {
            self.epoch = ring.changed_at();
            for segment in 0..ring.topology().segments() {
                self.of(ring.topology().segment(segment).group).needs_end = true;
            }
        }
        self.by_token.retain(|(token, of)| {
            ring.has_keys(*token) || !of.entries.iter().all(|it| is_committed(*token, *it))
        });
    }

    pub(super) fn tokens(&self) -> Vec<Token> {
        self.by_token.iter().map(|it| it.0).collect()
    }

    /// The replicas that have the writes of this token.
    pub(super) fn count(&mut self, now: Now, ring: &Ring, token: Token, group: &Group) -> Reached {
        if self.by_token.is_empty() {
            return group.count(&[]);
        }
        if self.of(token).needs_end
            && let Some(end) = group.end(ring.voters().needed)
        {
            self.of(token).needs_end = false;
            self.add(token, end, group.ancestry());
        }
        let of = self.of(token);
        let is_beyond_proof = !ring.has_keys(token) || of.needs_end && group.follows_home();
        let lacking = group.first_lacking(&of.entries);
        if lacking.is_none() && !is_beyond_proof {
            return if of.needs_end {
                Reached::default()
            } else {
                group.count(&of.entries)
            };
        }
        // A report may be older than the write. The timer outlasts a wait, so that short waits add up.
        of.missing.take_if(|(entry, _)| *entry != lacking);
        let (_, since) = *of.missing.get_or_insert((lacking, now.since_start));
        if now.since_start >= since + WRITE_MISSING {
            self.uncounted.get_or_insert(Uncounted::Missing);
        }
        Reached::default()
    }

    pub(super) fn uncounted(&self) -> Option<Uncounted> {
        self.uncounted
    }
}
