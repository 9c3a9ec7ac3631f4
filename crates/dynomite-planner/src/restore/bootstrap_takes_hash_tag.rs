//! A ring that begins with a backup takes the backup's hash tag.
//!
//! Only a node can read the manifest, so the pods exist before the tag is known. Engines read the
//! tag at their start: `roll` replaces their pods, which have no data yet.

use super::RestoreView;
use super::parts_to_load::NoSource;
use crate::plan_types::Object;
use crate::ring::Node;
use crate::step::Step;
use crate::{hash_tag, objects};

/// Records the tag, and waits until the engines run with it.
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
        step.apply(Object::ConfigMap(record), "it takes the backup's hash tag");
        let message = "the ring takes the hash tag of the backup";
        return Err(NoSource::TakesHashTag(message.to_owned()));
    }
    // A node reports this name while its engine runs with another tag.
    let setting = format!("dynomite.{}", hash_tag::SETTING);
    // A silent node is not waited for: it gets no clients while its engine has another tag.
    let lags = |node: &&Node<'_>| {
        node.report.as_ref().is_ok_and(|report| {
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
