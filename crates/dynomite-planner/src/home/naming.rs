//! When the spec's home first goes into the documents. It then stays there, whatever the nodes report:
//! without it, a following datacenter would elect leaders of its own.

use dynomite_api::annotations::ANNOTATION_ACCEPT_LOSS;
use dynomite_api::contract::{DesiredLog, HomeWish, NodeDesired, NodeReport};
use dynomite_api::crd::{DynomiteClusterSpec, WriteOrder};

use super::begins_here;
use crate::cluster::{Cluster, Violation, push};
use crate::ring::{Node, Ring};
use crate::wait::Notice;
use crate::{reason, write_order};

pub(crate) fn check(spec: &DynomiteClusterSpec, found: &mut Vec<Violation>) {
    let Some(home) = &spec.home else { return };
    let remotes = || spec.remote_datacenters.iter();
    let message = if home.wish().is_none() {
        "needs an epoch from 1 to 16383"
    } else if home.datacenter != spec.datacenter && remotes().all(|it| it.name != home.datacenter) {
        "names an unknown datacenter: name this ring's datacenter, or one of spec.remoteDatacenters"
    } else if spec.consistency.order == Some(WriteOrder::Classical) {
        "needs one order: set spec.consistency.order to One"
    } else if remotes().any(|it| it.link_secret.is_none()) {
        "needs a link to every other datacenter: give each of spec.remoteDatacenters a linkSecret"
    } else {
        return;
    };
    push(found, "spec.home", message);
}

/// Why a ring that has served is not told of its first home yet.
pub(super) fn obstacle(cluster: &Cluster, ring: &Ring<'_>, wish: HomeWish) -> Option<Notice> {
    let mut logs = ring.all().filter_map(|node| node.document()?.log);
    if ring.served_since.is_none()
        || cluster.status_home.is_some()
        || logs.any(|it| it.home.is_some())
    {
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
    if let Some(notice) = moved_ranges(ring).or_else(|| too_old(ring)) {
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
        request_for_consent(cluster, ring, wish)
    }
}

/// Linked datacenters match their groups by id, and know nothing of each other's ring maps.
fn moved_ranges(ring: &Ring<'_>) -> Option<Notice> {
    let mut ids = ring.tokens.by_ordinal.iter();
    (ring.rescale.is_changing() || ids.any(|id| ring.rescale.token_of(*id) != Some(*id))).then(|| {
        let message = "spec.home cannot take effect, because a change of size has moved this ring's ranges or still runs. Remove spec.home. To link this data, stop the writes, take a backup, and start a new ring from it";
        Notice::asks_person(reason::HOME_HELD_BACK, message)
    })
}

pub(super) fn too_old(ring: &Ring<'_>) -> Option<Notice> {
    let node = ring.all().find(|node| {
        let knows_homes = write_order::facts(node).is_some_and(|it| it.knows_homes);
        node.engine().is_some() && !knows_homes
            || node
                .heard()
                .is_some_and(|it| !it.has_feature(DesiredLog::FEATURE_HOME))
    })?;
    let message = format!(
        "the sidecar or the engine of node {} is too old for spec.home: run this release's sidecar and engine on every node",
        node.name
    );
    Some(Notice::waits(reason::HOME_HELD_BACK, message))
}

fn request_for_consent(cluster: &Cluster, ring: &Ring<'_>, wish: HomeWish) -> Option<Notice> {
    if begins_here(cluster, wish)
        || cluster.accepts_loss()
        || ring.all().all(|node| node.keys() == 0)
    {
        return None;
    }
    let own = &cluster.spec.datacenter;
    let home = cluster
        .remote_name(wish.epoch().home)
        .unwrap_or("the present home");
    let files = if cluster.persistent() {
        "Each node keeps its files in kept-aside for up to a week, if its volume has room"
    } else {
        "This ring keeps no files, so take a backup first"
    };
    let message = format!(
        "spec.home would replace all keys of datacenter {own} with the data of {home}, and keys that only {own} has would be gone. {files}. To keep the data, remove spec.home. To go on: {}",
        cluster.acceptance_command()
    );
    Some(Notice::asks_person(reason::DATA_WOULD_BE_REPLACED, message))
}

/// A sidecar that would drop the home gets no way to its data, so that it never serves outside the home's order.
pub(crate) fn fit_to_sidecar(desired: &mut NodeDesired, report: &NodeReport) {
    if !report.has_feature(DesiredLog::FEATURE_LOCAL_WRITES) {
        desired.log.local_writes = None;
    }
    if !report.has_feature(DesiredLog::FEATURE_HOME) && desired.log.home.take().is_some() {
        (desired.donors, desired.grant) = (Vec::new(), None);
    }
}

impl Cluster {
    /// The annotation names the UID, so that a manifest cannot accept a loss for a ring that is made again.
    pub(crate) fn accepts_loss(&self) -> bool {
        self.loss_accepted_for.as_ref() == Some(&self.id.uid)
    }

    pub(super) fn acceptance_command(&self) -> String {
        self.annotate_command(ANNOTATION_ACCEPT_LOSS, &self.id.uid)
    }
}
