//! The status and the warnings about pending local writes.

use dynomite_api::Token;
use dynomite_api::contract::LocalWriteFacts;
use dynomite_api::crd::LocalWritesStatus;
use jiff::Timestamp;

use super::lag::NOTABLE_SECONDS;
use super::status::{are_figures_due, whole_second};
use crate::reason;
use crate::ring::{Node, Ring};
use crate::wait::Notice;

const NEARLY_FULL_PERCENT: u64 = 75;
/// A journal refuses the write that would not fit, so it may never reach its size.
const FULL_PERCENT: u64 = 98;

const MORE_ROOM: &str = "Repair the link or the home, or raise spec.home.journalSize. If status.home.localWrites.journalBytes stays lower, raise the engine's memory limit or the volume's size";

pub(super) fn is_overdue(facts: &LocalWriteFacts) -> bool {
    facts.pending > 0 && facts.oldest_millis / 1000 >= NOTABLE_SECONDS
}

pub(super) fn writes_locally(ring: &Ring<'_>, token: Token) -> bool {
    ring.holders(token)
        .filter_map(Node::local_writes)
        .any(|it| it.is_on)
}

/// A figure of each token. Its replicas report on the same writes, so the highest report counts.
fn by_token(ring: &Ring<'_>, figure: fn(&LocalWriteFacts) -> u64) -> impl Iterator<Item = u64> {
    let highest = move |token: &Token| {
        ring.holders(*token)
            .filter_map(Node::local_writes)
            .map(figure)
            .max()
    };
    ring.tokens.by_ordinal.iter().filter_map(highest)
}

fn fullest_percent(ring: &Ring<'_>) -> u64 {
    let bytes = by_token(ring, |it| it.pending_bytes).max().unwrap_or(0);
    ring.home
        .journal_bytes
        .map_or(0, |size| bytes.saturating_mul(100) / size)
}

fn figures(ring: &Ring<'_>) -> LocalWritesStatus {
    let sum = |figure| by_token(ring, figure).fold(0, u64::saturating_add);
    let reports = ring.all().filter_map(Node::local_writes);
    let counts = LocalWritesStatus {
        overwritten: sum(|it| it.overwritten),
        refused: reports.map(|it| it.refused).fold(0, u64::saturating_add),
        ..LocalWritesStatus::default()
    };
    if !ring.all().any(Node::has_overdue_writes) {
        return counts;
    }
    LocalWritesStatus {
        journal_percent: fullest_percent(ring),
        pending: sum(|it| it.pending),
        oldest_seconds: by_token(ring, |it| it.oldest_millis / 1000)
            .max()
            .unwrap_or(0),
        waiting_keys: sum(|it| it.waiting_keys),
        ..counts
    }
}

/// The beginning and the end of a delay show at once.
pub(super) fn status(
    ring: &Ring<'_>,
    before: Option<LocalWritesStatus>,
    now: Timestamp,
) -> Option<LocalWritesStatus> {
    let mut shown = LocalWritesStatus {
        journal_bytes: ring.home.journal_bytes,
        ..before.unwrap_or_default()
    };
    let seen = LocalWritesStatus {
        journal_bytes: shown.journal_bytes,
        changed_at: shown.changed_at.clone(),
        ..figures(ring)
    };
    // A token whose engines are all silent may still have its pending writes.
    let is_known =
        seen.pending > 0 || by_token(ring, |it| it.pending).count() == ring.tokens.by_ordinal.len();
    let is_due = (seen.pending > 0) != (shown.pending > 0)
        || are_figures_due(shown.changed_at.as_ref(), now);
    if is_known && is_due && seen != shown {
        shown = LocalWritesStatus {
            changed_at: whole_second(now.as_second()),
            ..seen
        };
    }
    (shown.journal_bytes.is_some() || shown.pending > 0).then_some(shown)
}

pub(super) fn full(ring: &Ring<'_>) -> Option<Notice> {
    (fullest_percent(ring) >= FULL_PERCENT).then(|| {
        let message = format!("writes fail, because a token's journal is full of local writes that the home has not confirmed. {MORE_ROOM}");
        Notice::informs(reason::JOURNAL_FULL, message)
    })
}

pub(super) fn nearly_full(ring: &Ring<'_>) -> Option<Notice> {
    (NEARLY_FULL_PERCENT..FULL_PERCENT).contains(&fullest_percent(ring)).then(|| {
        let message = format!("pending local writes take over {NEARLY_FULL_PERCENT} % of a token's journal, and writes fail when it is full. {MORE_ROOM}");
        Notice::informs(reason::JOURNAL_NEARLY_FULL, message)
    })
}

pub(super) fn obstacle(ring: &Ring<'_>) -> Option<Notice> {
    ring.all().find_map(|node| {
        let facts = node.local_writes()?;
        let matters = ring.home.journal_bytes.is_some() || facts.pending > 0;
        (matters && !facts.obstacle.is_empty()).then(|| {
            let message = format!(
                "node {} cannot execute or deliver local writes: {}",
                node.name, facts.obstacle
            );
            Notice::informs(reason::LOCAL_WRITES_BLOCKED, message)
        })
    })
}

pub(super) fn overdue(ring: &Ring<'_>) -> Option<Notice> {
    let message = "the home has not confirmed some local writes, so keep this ring and its volumes. Check the link, and that the home serves and runs this release. See status.home.localWrites";
    ring.all()
        .any(Node::has_overdue_writes)
        .then(|| Notice::informs(reason::LOCAL_WRITES_PENDING, message))
}
