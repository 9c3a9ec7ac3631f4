//! Implements `restart`, `replace` and `maintenance`. Each only sets an annotation, and the
//! operator decides when it is safe to delete a pod.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_api::annotations::{
    ANNOTATION_MAINTENANCE_UNTIL, ANNOTATION_REPLACE, ANNOTATION_RESTARTED_AT,
};
use dynomite_api::crd::{ClusterPhase, NodeStatus};
use jiff::Timestamp;
use kube::ResourceExt as _;
use serde_json::json;

use crate::arguments::{Consent, Waiting};
use crate::kubernetes::CORE;
use crate::output;
use crate::progress::{self, Progress, activity};
use crate::ring::Ring;
use crate::text;
use crate::view::View;

pub(super) async fn restart(ring: &Ring, waiting: Waiting) -> Result<()> {
    ring.ensure_active()?;
    ring.annotate(
        ANNOTATION_RESTARTED_AT,
        Some(format!("{:.0}", Timestamp::now())),
    )
    .await?;
    progress::follow("the restart", waiting, async || {
        let now = ring.read_again().await?;
        let mut plan = now.status().into_iter().flat_map(|it| &it.plan);
        if let Some(wait) = plan.find(|it| it.reason == "OutsideWindow")
            && !is_window_opened(&now)
        {
            return Ok(Progress::Done(format!(
                "The restart is deferred: {}",
                wait.message
            )));
        }
        let done = now.nodes().filter(|node| has_new_pod(ring, node)).count();
        let all = now.nodes().count();
        Ok(if done == all && now.is_in(ClusterPhase::Ready) {
            Progress::Done(format!("All {all} nodes have restarted."))
        } else {
            Progress::of(done, all, activity(&now)?)
        })
    })
    .await
}

pub(super) async fn replace(
    ring: &Ring,
    name: &str,
    force: bool,
    consent: Consent,
    waiting: Waiting,
) -> Result<()> {
    ring.ensure_active()?;
    let node = ring.node(name)?;
    let uid = node
        .pod_uid
        .as_ref()
        .with_context(|| format!("node {name} has no pod: `kubectl dynomite status` says why"))?;
    output::confirm(&stake(&View::gather(ring).await, node, force)?, consent.yes)?;
    let value = if force {
        format!("{uid},force")
    } else {
        uid.clone()
    };
    let patch = json!({"metadata": {"uid": uid, "annotations": {ANNOTATION_REPLACE: value}}});
    ring.api()
        .patch(CORE, &format!("pods/{name}"), &patch)
        .await?;
    progress::follow(&format!("the replacement of {name}"), waiting, async || {
        let now = ring.read_again().await?;
        let node = now.node(name)?;
        if has_new_pod(ring, node) {
            return Ok(Progress::Done(format!("Node {name} serves again.")));
        }
        let percent = node.warm_up.as_ref().and_then(|it| it.percent).unwrap_or(0);
        // Keep waiting even if the ring is stalled, because a replacement is often the fix for a
        // stall.
        let message = activity(&now).unwrap_or_else(|stall| stall.to_string());
        Ok(Progress::Going { percent, message })
    })
    .await
}

fn stake(view: &View, node: &NodeStatus, force: bool) -> Result<String> {
    let name = &node.name;
    let keys = text::keys(
        view.nodes
            .iter()
            .find(|it| it.name == *name)
            .and_then(|it| it.keys),
    );
    let others = view
        .replicas(node.token)
        .filter(|it| it.name != *name && it.ready);
    let others = others
        .map(|it| it.name.as_str())
        .collect::<Vec<_>>()
        .join(", ");
    ensure!(
        force || !others.is_empty(),
        "no replica of node {name} is ready, so its {keys} may be the only copy: wait for a replica, or bring one back. If none can return, see docs/runbooks/lost-zone.md"
    );
    let outcome = if others.is_empty() {
        "No replica is ready, so ALL THESE KEYS MAY BE LOST.".to_owned()
    } else if force {
        format!("With --force, writes that only this node has are lost. Ready replicas: {others}.")
    } else {
        format!(
            "The operator waits until the replicas have all its data. Ready replicas: {others}."
        )
    };
    Ok(format!(
        "The volume of node {}/{name} is deleted with its {keys}. {outcome}",
        view.namespace
    ))
}

/// Whether the annotation from `kubectl dynomite maintenance` allows restarts now. The status
/// cannot tell that, because it reports a wait for a maintenance window until the operator has seen
/// the annotation.
fn is_window_opened(ring: &Ring) -> bool {
    let end = ring
        .resource()
        .annotations()
        .get(ANNOTATION_MAINTENANCE_UNTIL);
    end.and_then(|it| it.parse().ok()) > Some(Timestamp::now())
}

fn has_new_pod(before: &Ring, node: &NodeStatus) -> bool {
    node.ready && before.nodes().all(|old| old.pod_uid != node.pod_uid)
}

pub(super) async fn open_window(ring: &Ring, length: Duration) -> Result<()> {
    if length.is_zero() {
        ring.annotate(ANNOTATION_MAINTENANCE_UNTIL, None).await?;
        return output::sentence("Rolls follow spec.maintenanceWindows again.");
    }
    if ring.spec().maintenance_windows.is_empty() {
        return output::sentence(
            "The ring has no maintenance windows, so pods may roll at any time.",
        );
    }
    let end = Timestamp::now()
        .checked_add(length)
        .ok()
        .context("--for is too long")?;
    ring.annotate(ANNOTATION_MAINTENANCE_UNTIL, Some(format!("{end:.0}")))
        .await?;
    output::sentence(&format!("Pods may roll until {end:.0}."))
}
