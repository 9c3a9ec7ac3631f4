//! Decides when the operator first sends `spec.home` to the nodes. From then on it keeps sending it
//! whatever the nodes report, because without it a follower datacenter would elect its own leaders.

use dynomite_api::contract::{DesiredHome, DesiredLog, NodeDesired, NodeReport};

use super::{begins_here, takeover};
use crate::reason;
use crate::ring::provenance::LastHome;
use crate::ring::{Feature, Node, Ring, write_order};
use crate::spec::Cluster;
use crate::wait::Notice;

/// Why the operator does not send `spec.home` to the nodes yet. This applies only when `spec.home`
/// is first set on a ring that has already served.
pub(super) fn obstacle(
    cluster: &Cluster,
    ring: &Ring<'_>,
    desired: DesiredHome,
    last: Option<&LastHome>,
) -> Option<Notice> {
    let mut logs = ring.all().filter_map(|node| node.document()?.log);
    if ring.served_since.is_none() || last.is_some() || logs.any(|it| it.home.is_some()) {
        return None;
    }
    let waits = |until: String| {
        Notice::waits(
            reason::HOME_HELD_BACK,
            format!("spec.home takes effect when {until}"),
        )
    };
    let is_unknown = |node: &&Node<'_>| {
        let is_heard = node.engine().is_some() && node.store().is_some_and(|it| !it.loading);
        !is_heard && !ring.counted.is_dispensable(node)
    };
    if ring.rescale.is_changing() {
        Some(waits(
            "the rescale has ended: see status.rescale".to_owned(),
        ))
    } else if let Some(notice) = too_old(ring) {
        Some(notice)
    } else if let Some(node) = ring.all().find(is_unknown) {
        Some(waits(format!(
            "the engine and the store of node {} answer",
            node.name
        )))
    } else if !write_order::is_wanted(cluster, ring) {
        Some(waits(
            "one order can begin: see the condition OneOrder".to_owned(),
        ))
    } else {
        request_for_consent(cluster, ring, desired)
    }
}

pub(super) fn too_old(ring: &Ring<'_>) -> Option<Notice> {
    let node = ring.node_without(Feature::Home)?;
    let message = format!(
        "the sidecar or the engine of node {} is too old for spec.home: run the sidecar and engine of the operator's image on every node",
        node.name
    );
    Some(Notice::waits(reason::HOME_HELD_BACK, message))
}

fn request_for_consent(cluster: &Cluster, ring: &Ring<'_>, desired: DesiredHome) -> Option<Notice> {
    let would_depose = desired.epoch().number > 1 && !cluster.spec.remote_datacenters.is_empty();
    if begins_here(cluster, desired) && would_depose && !takeover::may_erase(cluster) {
        return Some(takeover::request_for_consent(cluster));
    }
    if begins_here(cluster, desired)
        || cluster.accepts_loss()
        || ring.all().all(|node| node.keys() == 0)
    {
        return None;
    }
    let own = &cluster.spec.datacenter;
    let home = cluster
        .remote_name(desired.epoch().home)
        .unwrap_or("the present home");
    let files = if cluster.persistent() {
        "Each node keeps its files in kept-aside for up to a week, if its volume has enough free space"
    } else {
        "This ring keeps no files, so take a backup first"
    };
    let message = format!(
        "spec.home would replace all keys of datacenter {own} with the data of {home}, and keys that only {own} has would be gone. {files}. To keep the data, remove spec.home. To continue: {}",
        cluster.acceptance_command()
    );
    Some(Notice::asks_person(reason::DATA_WOULD_BE_REPLACED, message))
}

/// Removes from a node's desired state the fields that its older sidecar does not support. A
/// sidecar that would ignore the home also gets no donors and no permission to start serving. So it
/// never serves data that is not replicated from the home.
pub(crate) fn fit_to_sidecar(desired: &mut NodeDesired, report: &NodeReport) {
    if !report.has_feature(DesiredLog::FEATURE_LOCAL_WRITES) {
        desired.log.local_writes = None;
    }
    if !report.has_feature(DesiredLog::FEATURE_HOME) && desired.log.home.take().is_some() {
        (desired.donors, desired.grant) = (Vec::new(), None);
    }
}
