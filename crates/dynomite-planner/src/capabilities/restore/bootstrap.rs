//! Decides when the restore for `spec.bootstrap` is created.
//!
//! A ring that is bootstrapped from a backup adopts the backup's hash tag.
//!
//! Only a node can read the backup's manifest, so the pods exist before the tag is known. Engines
//! read the tag only when they start. So the operator then replaces the pods, which have no data
//! yet.

use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreSpec};

use super::source::NoSource;
use super::{RestoreView, new_restore};
use crate::objects;
use crate::observed::Observed;
use crate::plan::{Object, Step};
use crate::ring::{Node, Ring, hash_tag, home};
use crate::spec::Cluster;

/// The `DynomiteRestore` to create for `spec.bootstrap`, if one is needed. That is so for a new
/// ring, and for a ring whose Kubernetes objects were copied without the data.
///
/// The ring owns this restore. A failed restore stays until an administrator deletes it, and is
/// then created again.
pub(crate) fn first(
    cluster: &Cluster,
    observed: &Observed,
    ring: &Ring<'_>,
    is_blank: impl FnOnce() -> bool,
) -> Option<DynomiteRestore> {
    let request = cluster.spec.bootstrap.as_ref()?.restore_from.as_ref()?;
    let name = cluster.bootstrap_restore()?;
    if ring.serves() || cluster.deleting || observed.restores.contains_key(&name) {
        return None;
    }
    let may_begin = |token: &_| home::data::may_begin(cluster, ring, *token);
    if !ring.tokens.by_ordinal.iter().all(may_begin) || ring.served_since.is_some() && !is_blank() {
        return None;
    }
    let spec = DynomiteRestoreSpec {
        cluster: cluster.id.name.clone(),
        store: request.store.clone(),
        from: request.from.clone(),
        source_cluster: request.source_cluster.clone(),
        remove_expiry: request.remove_expiry,
        ..DynomiteRestoreSpec::default()
    };
    Some(new_restore(cluster, name, spec))
}

/// Makes a new ring adopt the backup's hash tag. Saves the tag in the ConfigMap with the ring's
/// tokens, and waits until the engines run with it.
pub(super) fn take_hash_tag(
    view: &RestoreView<'_>,
    tag: Option<&str>,
    step: &mut Step,
) -> Result<(), NoSource> {
    let (cluster, ring) = (view.cluster, view.ring);
    let is_open = cluster.begins_with_backup() && ring.served_since.is_none();
    if !is_open || hash_tag::declared(cluster).is_some() {
        return Ok(());
    }
    if ring.tokens.hash_tag.as_deref() != tag {
        let record = objects::token_record(cluster, view.observed, ring, None, tag);
        step.apply(
            Object::ConfigMap(record),
            "the ring adopts the backup's hash tag",
        );
        let message = "the ring adopts the hash tag of the backup";
        return Err(NoSource::TakesHashTag(message.to_owned()));
    }
    // A node lists this setting in `restart_required` while its engine runs with another tag.
    let setting = format!("dynomite.{}", hash_tag::SETTING);
    // Do not wait for an unreachable node, because it gets no clients while its engine has another
    // tag.
    let lags = |node: &&Node<'_>| {
        node.heard().is_some_and(|report| {
            let restarts = report.restart_required.contains(&setting);
            restarts || tag.is_some() && !(view.holds_desired)(node)
        })
    };
    match ring.nodes.iter().find(lags) {
        Some(node) => Err(NoSource::TakesHashTag(format!(
            "node {} does not run with the hash tag of the backup yet",
            node.name
        ))),
        None => Ok(()),
    }
}
