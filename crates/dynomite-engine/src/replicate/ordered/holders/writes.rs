//! Tracks the log entries of one connection's acknowledged writes. `WAIT` counts a replica only if
//! it has all these entries.

use std::time::Duration;

use dynomite_order::{Ancestry, Cursor};
use dynomite_protocol::token::Token;
use smallvec::SmallVec;

use super::group::{Group, Reached};
use crate::interface::Now;
use crate::limits::{MAX_UNRELATED_WRITES, MISSING_WRITE_TIMEOUT};
use crate::ring::Ring;

/// Why `WAIT` cannot count the replicas that have a connection's writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Uncounted {
    /// A datacenter other than the home acknowledged a write itself, before the write had a log
    /// entry.
    Local,
    /// A write did not go through a leader, or an engine of an older release answered it.
    Untraced,
    /// The current leader's log is not known to contain one of the writes.
    Missing,
}

#[derive(Debug, Default)]
struct OfToken {
    /// The log entries that a replica of this token must have. Usually there is only one, because a
    /// replica that has an entry also has all earlier entries of that log.
    entries: SmallVec<Cursor, 1>,
    /// Whether a rescale may have moved written keys to this token. Their log entries are unknown,
    /// so the end of the log must be added to `entries`.
    needs_end: bool,
    /// Set while the log seems to be missing a write: the missing entry, if it is known, and since
    /// when.
    missing: Option<(Option<Cursor>, Duration)>,
}

#[derive(Debug, Default)]
pub(super) struct Writes {
    /// The required log entries of each token, sorted by token.
    by_token: Vec<(Token, OfToken)>,
    /// The epoch (version number) of the ring map by which these tokens own the written keys.
    epoch: u64,
    uncounted: Option<Uncounted>,
    /// Whether `WAIT` has returned the error `uncounted` to the client. The client's next write
    /// then starts a new count. The error stays until that write, because a mere retry of `WAIT`
    /// must not succeed.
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

    /// Adjusts the required log entries after a rescale has moved keys. It is not known which of
    /// the written keys have moved, so every token's log up to its current end becomes required. A
    /// token that owns no keys any more is dropped if its entries were committed, because it has
    /// handed over all committed writes.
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

    /// Counts the replicas of `token` that have the connection's writes.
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
        // A report may be older than the write, so wait before declaring the write missing. The
        // timer keeps running between calls of `WAIT`, so that short waits add up.
        of.missing.take_if(|(entry, _)| *entry != lacking);
        let (_, since) = *of.missing.get_or_insert((lacking, now.since_start));
        if now.since_start >= since + MISSING_WRITE_TIMEOUT {
            self.uncounted.get_or_insert(Uncounted::Missing);
        }
        Reached::default()
    }

    pub(super) fn uncounted(&self) -> Option<Uncounted> {
        self.uncounted
    }
}
