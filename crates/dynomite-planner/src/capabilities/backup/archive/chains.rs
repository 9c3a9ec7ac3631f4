//! Tells the nodes to upload their writes to the archive for point-in-time recovery, and checks
//! their progress. A *chain* is an unbroken sequence of archived writes of one *group* (the
//! replicas of a token).

use dynomite_api::Token;
use dynomite_api::contract::{ArchiveOrder, ArchiveReport, ChainEnd};
use dynomite_api::crd::{BackupCompression, BackupLog, RestorePhase};
use jiff::{SignedDuration, Timestamp};

use super::windows;
use crate::capabilities::backup::BackupView;
use crate::reason;
use crate::ring::backup_store::{awaited_roll, needs_secrets, place_with};
use crate::ring::{Feature, Node, Ring};
use crate::turns::backups::is_being_made;
use crate::turns::racks::is_stopped;

/// The placeholder for the id of the bucket's credentials in an [`ArchiveOrder`]. It means that a
/// node uses the newest credentials that it has.
const CURRENT_CREDENTIALS: &str = "current";
/// How far the archive may lag in addition to two upload intervals. This covers an election and a
/// slow upload.
const LAG_MARGIN: SignedDuration = SignedDuration::from_secs(40);

/// Builds the instruction that tells a node to archive its writes. It does not depend on any
/// Secret, on whether the ring serves clients, or on the health of other nodes. Withdrawing it even
/// briefly would leave a gap in the archived log.
pub(crate) fn order(view: &BackupView<'_>, node: &Node<'_>) -> Option<ArchiveOrder> {
    let (cluster, ring) = (view.cluster, view.ring);
    let backup = cluster.spec.backup.as_ref()?;
    let store = cluster.spec.backup_log_store()?;
    if !node.heard()?.has_feature(ArchiveOrder::FEATURE) || ring.home.is_followed_by(node.token) {
        return None;
    }
    let credentials = needs_secrets(cluster, store).then(|| CURRENT_CREDENTIALS.to_owned());
    Some(ArchiveOrder {
        place: place_with(cluster, store, credentials.unwrap_or_default()).ok()?,
        interval_seconds: backup.log.as_ref()?.interval_seconds,
        compress: backup.compression == BackupCompression::Zstd,
        encryption_key: backup.encryption.as_ref().map(|it| it.key_id.clone()),
        may_idle: node.heard()?.has_feature(ArchiveOrder::FEATURE_REST) && !awaits_heads(view),
    })
}

/// Whether the nodes must keep recording in the bucket how far their archived logs reach, even if
/// no client writes. That is needed during a backup or a restore, and until the archive reaches
/// beyond the newest backup.
fn awaits_heads(view: &BackupView<'_>) -> bool {
    view.underway.restore().is_some()
        || view.observed.backups.values().any(is_being_made)
        || windows::awaits_upload(view)
}

fn report<'a>(node: &Node<'a>) -> Option<&'a ArchiveReport> {
    node.heard()?.archive.as_ref()
}

/// The end of the newest unbroken sequence of a token's archived writes. If its replicas report
/// different ends, the latest is used.
pub(crate) fn newest<'a>(ring: &Ring<'a>, group: Token) -> Option<&'a ChainEnd> {
    let chains = ring
        .holders(group)
        .filter_map(|it| report(it)?.chain.as_ref());
    chains.max_by_key(|&it| (&it.name, it.last.entry.number, it.reach()))
}

/// Why some token's writes are not being archived, as reason and message. Until all tokens archive
/// their writes, a new backup would not make point-in-time recovery possible.
pub(super) fn obstacle(view: &BackupView<'_>, log: &BackupLog) -> Option<(&'static str, String)> {
    let ring = view.ring;
    if is_stopping(view) {
        let message = "nothing is written while the ring hibernates";
        return Some((reason::HIBERNATED, message.to_owned()));
    }
    if ring.home.is_followed() {
        let message = "this datacenter archives nothing until it is the home";
        return Some((reason::FOLLOWS_HOME, message.to_owned()));
    }
    if let Some(node) = ring.node_without(Feature::Archive) {
        let message = format!(
            "the sidecar or the engine of node {} cannot archive: use this release's engine, and renew the pods with the annotation dynomite.io/update-images",
            node.name
        );
        return Some((reason::ENGINE_UNAWARE, message));
    }
    if ring.rescale.is_changing() {
        let message = "nothing is archived during a rescale; a new window opens afterwards";
        return Some((reason::RESCALING, message.to_owned()));
    }
    let tolerated = LAG_MARGIN + SignedDuration::from_secs(2 * i64::from(log.interval_seconds));
    let last_break = last_break(view);
    ring.tokens.by_ordinal.iter().find_map(|&group| {
        let until = newest(ring, group).map(ChainEnd::reach);
        let (reason, state) = match until.filter(|it| Some(*it) > last_break) {
            Some(until) if view.now.duration_since(until) <= tolerated => return None,
            Some(_) => (
                reason::ARCHIVE_LAGS,
                format!("lags by more than {} s", tolerated.as_secs()),
            ),
            None => (reason::AWAITING_ARCHIVE, "reports no upload yet".to_owned()),
        };
        let cause =
            cause(view, group).unwrap_or_else(|| "see docs/runbooks/archive-lags.md".to_owned());
        let message = format!("the archive of token {group} {state}: {cause}");
        Some((reason, message))
    })
}

/// Whether the nodes stop or have stopped for `spec.hibernated`.
pub(super) fn is_stopping(view: &BackupView<'_>) -> bool {
    view.cluster.spec.hibernated && view.observed.stateful_sets.values().any(is_stopped)
}

/// When the last restore or rescale ended. Both leave a gap in the archived log, so uploads from
/// before that time must not count, however recent they are.
pub(super) fn last_break(view: &BackupView<'_>) -> Option<Timestamp> {
    let statuses = view.observed.restores.values().flat_map(|it| &it.status);
    let restored = statuses
        .filter(|it| {
            matches!(
                it.phase,
                Some(RestorePhase::Completed | RestorePhase::RolledBack)
            )
        })
        .filter_map(|it| Some(it.completed_at.as_ref()?.0));
    let rescaled = view.ring.rescale.record().and_then(|it| it.swept_at);
    restored.chain(rescaled).filter(|it| *it <= view.now).max()
}

fn cause(view: &BackupView<'_>, group: Token) -> Option<String> {
    let store = view.cluster.spec.backup_log_store()?;
    awaited_roll(view.cluster, view.ring, store).or_else(|| {
        view.ring.holders(group).find_map(|node| {
            let failure = report(node)?.failure.as_ref()?;
            Some(format!(
                "node {}: {}: {}",
                node.name, failure.reason, failure.message
            ))
        })
    })
}
