//! The snapshot order in a node's desired document: place, compression, key and bandwidth.

use dynomite_api::contract::{BackupPlace, SnapshotOrder};
use dynomite_api::crd::{
    BackupCompression, BackupSpec, BackupTokenPhase, BackupTokenStatus, DynomiteBackupStatus,
};

use super::{in_order, is_active};
use crate::choose_backup_store::{begun_in, place_with};
use crate::observed::Observed;
use crate::quantity;
use crate::ring::Node;
use crate::spec_validation::Cluster;

/// The snapshot order of a node, from the statuses of the backups.
pub(crate) fn order(
    cluster: &Cluster,
    observed: &Observed,
    node: &Node<'_>,
) -> Option<SnapshotOrder> {
    let spec = cluster.spec.backup.as_ref()?;
    for backup in in_order(observed).into_iter().filter(|b| is_active(b)) {
        let Some(status) = &backup.status else {
            continue;
        };
        let ordered = |token: &&BackupTokenStatus| {
            token.phase == BackupTokenPhase::Running
                && token.node == node.name
                && token.pod_uid == node.pod_uid()
        };
        let Some(token) = status.tokens.iter().find(ordered) else {
            continue;
        };
        if status.cluster_uid == cluster.id.uid {
            return order_of(cluster, spec, status, (&token.pod_uid, token.attempt));
        }
    }
    None
}

/// The orders of ended snapshots that a node may still hold.
pub(crate) fn earlier_orders(
    cluster: &Cluster,
    observed: &Observed,
    node: &Node<'_>,
) -> Vec<SnapshotOrder> {
    let Some(spec) = cluster.spec.backup.as_ref() else {
        return Vec::new();
    };
    let Some(report) = node.heard().and_then(|r| r.snapshot.as_ref()) else {
        return Vec::new();
    };
    let statuses = observed.backups.values().filter_map(|b| b.status.as_ref());
    let of_report = statuses.filter(|status| status.id == report.backup);
    let work = (node.pod_uid(), report.attempt);
    of_report
        .filter_map(|status| order_of(cluster, spec, status, work))
        .collect()
}

fn order_of(
    cluster: &Cluster,
    spec: &BackupSpec,
    status: &DynomiteBackupStatus,
    (pod_uid, attempt): (&str, u32),
) -> Option<SnapshotOrder> {
    // The id comes from the status, so that an unreadable Secret stops no snapshot.
    let credentials = status.credentials.clone();
    let now = place_with(cluster, &status.store, credentials.clone()).ok();
    let place = match begun_in(status) {
        Some(place) => BackupPlace {
            credentials,
            proxy: now.map_or(place.proxy, |now| now.proxy),
            ..place
        },
        None => now?,
    };
    Some(SnapshotOrder {
        pod_uid: pod_uid.to_owned(),
        backup: status.id.clone(),
        attempt,
        place,
        source: spec.source,
        compress: spec.compression == BackupCompression::Zstd,
        encryption_key: spec.encryption.as_ref().map(|with| with.key_id.clone()),
        bytes_per_second: order_limit(cluster),
    })
}

/// The bandwidth limit of a node, in bytes per second.
pub(crate) fn order_limit(cluster: &Cluster) -> Option<u64> {
    let limit = cluster.spec.backup.as_ref()?.bandwidth_limit.as_ref()?;
    quantity::bytes(&limit.0).filter(|bytes| *bytes > 0)
}
