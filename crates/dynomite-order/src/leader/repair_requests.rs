//! Answers a follower whose store has rejected a replicated command (a [`rejection`]). The leader
//! appends a *repair entry*, which has its own values of the affected keys.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::order::LogIndex;

use crate::interface::{Incarnation, Now, Recipient};
use crate::limits::{MAX_REPAIR_BACKOFF, REPAIR_BACKOFF_FACTOR};
use crate::log::{Entry, Log, Span};
use crate::message::{Body, RepairRequest};
use crate::output::Outbox;
use crate::rejection;
use crate::store::{DumpLimit, Store};

/// A running read of the leader's store, which fetches the values that one follower has requested.
#[derive(Debug, Clone, Copy)]
struct Dump {
    ticket: u64,
    sender: Recipient,
    request: RepairRequest,
    /// The last log index and the time when the read began.
    last: LogIndex,
    since: Duration,
}

#[derive(Debug, Clone, Default)]
pub(super) struct RepairRequests {
    /// The queued requests, at most one from each sender.
    waiting: Vec<(Recipient, RepairRequest)>,
    dump: Option<Dump>,
    /// Until this time, the leader reads values for a request only if the affected entries have yet
    /// to commit.
    backoff_until: Duration,
    /// The values of the keys that were written after this index were too large to send. A request
    /// that reaches back as far is refused without another read.
    too_large_after: Option<LogIndex>,
}

impl RepairRequests {
    pub(super) fn push(&mut self, sender: Recipient, request: RepairRequest) {
        self.waiting.retain(|(other, _)| *other != sender);
        self.waiting.push((sender, request));
        // Serve first the request that reaches back furthest, because the values for it also cover
        // the other requests.
        self.waiting.sort_by_key(|(_, it)| it.span().after);
    }

    /// Asks the store for the values that the next follower has requested. Returns false while
    /// clients' requests must wait, so that the values are still current when they are appended to
    /// the log.
    pub(super) fn prepare(
        &mut self,
        now: Now,
        log: &Log,
        store: &mut impl Store,
        tickets: &mut Incarnation,
        out: &mut Outbox,
    ) -> bool {
        self.waiting
            .retain(|(_, it)| log.repair_of(it.span()).is_none());
        let is_due = |(_, it): &(_, RepairRequest)| {
            now.since_start >= self.backoff_until || log.committed() < it.last
        };
        while self.dump.is_none()
            && let Some(next) = self.waiting.iter().position(is_due)
        {
            if !store.is_idle() || store.has_events() {
                return false;
            }
            let (sender, request) = self.waiting.remove(next);
            let (after, last) = (request.span().after, log.last());
            let is_known = request.after.history == log.history()
                && log.reaches(request.after.entry)
                && (after + 1..=last).contains(&request.last);
            let keys = || rejection::keys_of(store.effect_format(), log, Span { after, last });
            let Some(keys) = (is_known && Some(after) > self.too_large_after)
                .then(keys)
                .flatten()
            else {
                out.send_to(sender, Body::RepairRefused(request));
                continue;
            };
            let ticket = tickets.unique();
            store.dump(ticket, keys.into_iter(), DumpLimit::Full);
            self.dump = Some(Dump {
                ticket,
                sender,
                request,
                last,
                since: now.since_start,
            });
        }
        self.dump.is_none()
    }

    /// The running read still needs the log entries after this index, so the log must not compact
    /// them.
    pub(super) fn needed(&self) -> LogIndex {
        self.dump.map_or(LogIndex::MAX, |it| it.last)
    }

    pub(super) fn awaits(&self, ticket: u64) -> bool {
        self.dump.is_some_and(|it| it.ticket == ticket)
    }

    /// Builds the log entry that carries the store's `values` to the followers. If they were too
    /// large, refuses the request and returns `None`.
    pub(super) fn finish(
        &mut self,
        now: Now,
        values: Option<Bytes>,
        log: &Log,
        out: &mut Outbox,
    ) -> Option<Entry> {
        let dump = self.dump.take()?;
        let rest = now.since_start.saturating_sub(dump.since) * REPAIR_BACKOFF_FACTOR;
        self.backoff_until = now.since_start + rest.min(MAX_REPAIR_BACKOFF);
        let Some(values) = values else {
            self.too_large_after = Some(dump.request.span().after);
            out.send_to(dump.sender, Body::RepairRefused(dump.request));
            return None;
        };
        // Repeat the entries since the read after the values, because a key may have expired after
        // its value was read. Those entries contain only such deletions.
        let mut effects = vec![values];
        effects.extend(log.after(dump.last).map(|it| it.effects.clone()));
        let (after, effects) = (dump.request.span().after, effects.concat().into());
        Some(Entry::repairing(after, effects, Bytes::new()))
    }
}
