//! Implements `scale`, which sets `spec.nodesPerRack` and shows the progress of the key migration.

use anyhow::{Result, bail, ensure};
use serde_json::json;

use crate::arguments::Waiting;
use crate::output;
use crate::progress::{self, Progress, activity};
use crate::ring::Ring;

pub(super) async fn scale(
    ring: &Ring,
    nodes: u32,
    allow_separate_keys: bool,
    waiting: Waiting,
) -> Result<()> {
    ring.ensure_active()?;
    ensure!(
        ring.status().is_some_and(|it| it.nodes_per_rack.is_some()),
        "the operator has not reported the size of ring {}: check that it runs, or upgrade it and its CRDs",
        ring.name()
    );
    let is_change = ring.status().and_then(|it| it.nodes_per_rack) != Some(nodes);
    if let Some(names) = super::links::linked_names(ring).filter(|_| is_change) {
        bail!(
            "the ring is linked to {names}, and linked rings must have the same size, so nothing was changed. To grow, `scale` the home, and name each follower ring in --with"
        );
    }
    if ring.spec().home.is_some() && ring.status().and_then(|it| it.nodes_per_rack) > Some(nodes) {
        output::note(
            "WARNING: a detached ring cannot join a home that has shrunk. You must delete such a ring with its volumes, and add its region again.",
        );
    }
    if is_change && ring.spec().backup_log().is_some() {
        output::note(
            "The archive pauses while keys move, so the moments until the next backup cannot be restored.",
        );
    }
    let mut spec = json!({"nodesPerRack": nodes});
    if allow_separate_keys {
        spec["rescale"] = json!({"allowSeparateKeys": true});
    }
    ring.patch(json!({"spec": spec})).await?;
    progress::follow("the rescale", waiting, async || {
        look(&ring.read_again().await?, nodes)
    })
    .await
}

fn look(ring: &Ring, nodes: u32) -> Result<Progress> {
    ensure!(
        ring.spec().nodes_per_rack == nodes,
        "somebody has changed spec.nodesPerRack again: if a tool applies this ring from Git, set the field there"
    );
    let status = ring.current_status();
    let change = status.and_then(|it| it.rescale.as_ref());
    if change.is_none() && status.is_some_and(|it| it.nodes_per_rack == Some(nodes)) {
        return Ok(Progress::Done(format!(
            "The ring has its new size: nodesPerRack is {nodes}."
        )));
    }
    let activity = activity(ring)?;
    Ok(Progress::Going {
        percent: change.map_or(0, |it| it.percent),
        message: change.map_or(activity, |it| it.message.clone()),
    })
}
