//! Builds the status and the warnings about *local writes*, which a follower datacenter
//! acknowledges itself. They are *pending* in a queue, the *journal*, until the home confirms them.

use std::collections::BTreeMap;

use dynomite_api::Token;
use dynomite_api::annotations::ANNOTATION_ACCEPT_LOSS;
use dynomite_api::contract::{EngineFacts, LocalWriteFacts};
use dynomite_api::crd::LocalWritesStatus;
use jiff::Timestamp;

use super::attachment::Attachment;
use super::lag::LAG_THRESHOLD_SECONDS;
use super::status::{are_figures_due, whole_second};
use crate::reason;
use crate::ring::{Node, Ring};
use crate::spec::Cluster;
use crate::wait::Notice;

const NEARLY_FULL_PERCENT: u64 = 75;
/// The fill level from which a journal counts as full. It is below 100 %, because a journal refuses
/// a write that would not fit, and so may never reach its size.
const FULL_PERCENT: u64 = 98;

const MORE_ROOM: &str = "Repair the link or the home, or raise spec.home.journalSize. If status.home.localWrites.journalBytes stays lower, raise the engine's memory limit or the volume's size";

pub(super) fn is_overdue(facts: &LocalWriteFacts) -> bool {
    facts.pending > 0 && facts.oldest_millis / 1000 >= LAG_THRESHOLD_SECONDS
}

pub(super) fn writes_locally(ring: &Ring<'_>, token: Token) -> bool {
    ring.holders(token)
        .filter_map(Node::local_writes)
        .any(|it| it.is_on)
}

/// Whether a node has locally acknowledged writes that the home has not confirmed, or still
/// acknowledges new writes locally.
pub(crate) fn has_pending(cluster: &Cluster, ring: &Ring<'_>) -> bool {
    let mut reports = ring.all().filter_map(Node::local_writes);
    reports.any(|it| it.is_on || it.pending > 0)
        || last_status(cluster).is_some_and(|it| it.pending > 0)
}

pub(crate) fn last_status(cluster: &Cluster) -> Option<&LocalWritesStatus> {
    cluster.status_home.as_ref()?.local_writes.as_ref()
}

/// The command with which an administrator agrees to discard the writes that the home has not
/// confirmed. `None` once the administrator has run it for the current generation of the spec.
pub(crate) fn missing_consent(cluster: &Cluster) -> Option<String> {
    let consent = format!("pending-writes-{}-{}", cluster.generation, cluster.id.uid);
    (cluster.loss_accepted_for.as_ref() != Some(&consent))
        .then(|| cluster.annotate_command(ANNOTATION_ACCEPT_LOSS, &consent))
}

/// The exact statistics of the writes that a follower ring acknowledges locally. The replicas of a
/// token report the same writes, so the highest value among them is used.
pub fn local_write_figures<'a>(
    engines: impl Iterator<Item = (Token, &'a EngineFacts)>,
    journal_bytes: Option<u64>,
) -> LocalWritesStatus {
    let mut tokens: BTreeMap<Token, Vec<&LocalWriteFacts>> = BTreeMap::new();
    for (token, engine) in engines {
        let facts = engine
            .order
            .as_ref()
            .and_then(|it| it.home.as_ref()?.local_writes.as_ref());
        tokens.entry(token).or_default().extend(facts);
    }
    let by_token = |figure: fn(&LocalWriteFacts) -> u64| {
        tokens
            .values()
            .filter_map(move |reports| reports.iter().copied().map(figure).max())
    };
    let sum = |figure| by_token(figure).fold(0, u64::saturating_add);
    let most = |figure| by_token(figure).max().unwrap_or(0);
    let fullest = most(|it| it.pending_bytes).saturating_mul(100);
    LocalWritesStatus {
        journal_bytes,
        journal_percent: journal_bytes
            .and_then(|size| fullest.checked_div(size))
            .unwrap_or(0),
        pending: sum(|it| it.pending),
        oldest_seconds: most(|it| it.oldest_millis / 1000),
        waiting_keys: sum(|it| it.waiting_keys),
        overwritten: sum(|it| it.overwritten),
        refused: tokens
            .values()
            .flatten()
            .map(|it| it.refused)
            .fold(0, u64::saturating_add),
        changed_at: None,
    }
}

/// The statistics of locally acknowledged writes, for the status. Writes that wait for the home
/// count as zero unless some are overdue, because a few are in flight under any load.
fn figures(ring: &Ring<'_>) -> LocalWritesStatus {
    let exact = local_write_figures(ring.engines(), ring.home.journal_bytes);
    if ring.all().any(Node::has_overdue_writes) {
        return exact;
    }
    LocalWritesStatus {
        journal_percent: 0,
        pending: 0,
        oldest_seconds: 0,
        waiting_keys: 0,
        ..exact
    }
}

/// The status of the writes that this ring acknowledges locally. Updates are rate-limited, except
/// when the home's confirmations become overdue or stop being overdue.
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
        changed_at: shown.changed_at.clone(),
        ..figures(ring)
    };
    // Report zero pending writes only if every token has reported, because a token whose engines
    // are all unreachable may still have some.
    let is_reported = |token: &Token| {
        ring.holders(*token)
            .any(|node| node.local_writes().is_some())
    };
    let is_known = seen.pending > 0 || ring.tokens.by_ordinal.iter().all(is_reported);
    let is_due = (seen.pending > 0) != (shown.pending > 0)
        || are_figures_due(shown.changed_at.as_ref(), now);
    if is_known && is_due && seen != shown {
        shown = LocalWritesStatus {
            changed_at: whole_second(now.as_second()),
            ..seen
        };
    }
    let is_delivering = ring.home.attachment == Attachment::Delivering;
    (shown.journal_bytes.is_some() || shown.pending > 0 || is_delivering).then_some(shown)
}

pub(super) fn full(ring: &Ring<'_>) -> Option<Notice> {
    ring.home.journal_bytes?;
    (figures(ring).journal_percent >= FULL_PERCENT).then(|| {
        let message = format!("writes fail, because a token's journal is full of local writes that the home has not confirmed. {MORE_ROOM}");
        Notice::informs(reason::JOURNAL_FULL, message)
    })
}

pub(super) fn nearly_full(ring: &Ring<'_>) -> Option<Notice> {
    (NEARLY_FULL_PERCENT..FULL_PERCENT).contains(&figures(ring).journal_percent).then(|| {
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
    let message = "the home has not confirmed some local writes, so keep this ring and its volumes. Check the link, and that the home serves and its pods are no older than this ring's. See status.home.localWrites";
    ring.all()
        .any(Node::has_overdue_writes)
        .then(|| Notice::informs(reason::LOCAL_WRITES_PENDING, message))
}
