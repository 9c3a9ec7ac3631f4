//! Implements `pause`, `hibernate` and `resume`, which set `spec.paused` and `spec.hibernated`.

use anyhow::{Result, ensure};
use dynomite_api::contract::Persistence;
use dynomite_api::crd::{ClusterPhase, StorageMedium};
use serde_json::json;

use crate::arguments::{Consent, Waiting};
use crate::output;
use crate::progress::{self, Progress, activity};
use crate::ring::Ring;

pub(super) async fn pause(ring: &Ring) -> Result<()> {
    ensure!(
        !ring.spec().hibernated,
        "ring {} is hibernated, so there is nothing to pause",
        ring.name()
    );
    ring.patch(json!({"spec": {"paused": true}})).await?;
    output::sentence(
        "The nodes keep serving, but the operator changes and heals nothing until `kubectl dynomite resume`.",
    )
}

pub(super) async fn hibernate(ring: &Ring, consent: Consent, waiting: Waiting) -> Result<()> {
    if !ring.spec().hibernated {
        request_hibernation(ring, consent).await?;
    }
    progress::follow("the hibernation", waiting, async || {
        let now = ring.read_again().await?;
        ensure!(now.spec().hibernated, "somebody has unset spec.hibernated: if a tool applies this ring from Git, set the field there");
        if now.is_in(ClusterPhase::Hibernated) {
            return Ok(Progress::Done("All pods have stopped. `kubectl dynomite resume` starts them again.".to_owned()));
        }
        let stopped = now.nodes().filter(|node| node.pod_uid.is_none()).count();
        Ok(Progress::of(stopped, now.nodes().count(), activity(&now)?))
    }).await
}

async fn request_hibernation(ring: &Ring, consent: Consent) -> Result<()> {
    ring.ensure_active()?;
    let (name, spec) = (ring.name(), ring.spec());
    let is_persistent = spec.storage.medium == StorageMedium::Volume
        && spec.store.persistence != Some(Persistence::None);
    ensure!(
        is_persistent,
        "ring {name} has no persistence, and would lose all its data: take a backup and delete the ring instead"
    );
    let mut stake = format!(
        "All nodes of ring {}/{name} stop, and no client is served. The volumes keep the data.",
        ring.api().namespace()
    );
    if let Some(home) = ring.status().and_then(|it| it.home.as_ref()) {
        if home.tokens_at_home > 0 && !home.remotes.is_empty() {
            stake.push_str(" This ring is the home, so writes fail in all datacenters, except local writes: promote another ring first.");
        }
        if home.local_writes.as_ref().is_some_and(|it| it.pending > 0) {
            stake.push_str(
                " Its pending local writes reach the home only after the ring has started again.",
            );
        }
    } else if !spec.remote_datacenters.is_empty() {
        stake.push_str(" Writes in the other datacenters are not sent again afterwards.");
    }
    output::confirm(&stake, consent.yes)?;
    let changed = ring.patch(json!({"spec": {"hibernated": true}})).await?;
    // Check that the patch took effect, because the API server silently drops a field that the
    // installed CRD does not have.
    ensure!(
        changed["spec"]["hibernated"] == true,
        "this operator cannot hibernate rings: upgrade it and its CRDs first"
    );
    Ok(())
}

pub(super) async fn resume(ring: &Ring, waiting: Waiting) -> Result<()> {
    if !ring.spec().paused && !ring.spec().hibernated {
        if ring.spec().rescale.as_ref().is_some_and(|it| it.paused) {
            return output::sentence(
                "Only the rescale is paused: set spec.rescale.paused to false to continue.",
            );
        }
        return output::sentence("The ring is neither paused nor hibernated.");
    }
    ring.patch(json!({"spec": {"paused": false, "hibernated": null}}))
        .await?;
    if !ring.spec().hibernated {
        return output::sentence("The operator manages the ring again.");
    }
    progress::follow("the start", waiting, async || {
        let now = ring.read_again().await?;
        // Also accept the phase `Updating`. If the spec was edited during the hibernation, a ring
        // that serves may stay in that phase.
        let serves = now.is_in(ClusterPhase::Ready) || now.is_in(ClusterPhase::Updating);
        if serves && now.nodes().all(|node| node.ready) {
            return Ok(Progress::Done("All nodes serve again.".to_owned()));
        }
        let ready = now.nodes().filter(|node| node.ready).count();
        Ok(Progress::of(ready, now.nodes().count(), activity(&now)?))
    })
    .await
}
