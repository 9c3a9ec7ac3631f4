//! Implements `detach`, which unlinks a ring from the home that it follows. The ring first delivers
//! its pending writes and closes its connections to the home. Then the plugin removes the ring from
//! the home's spec.

use anyhow::{Result, ensure};
use dynomite_api::contract::HomeRole;
use dynomite_api::crd::{ConditionType, condition};
use serde_json::json;

use super::links;
use crate::arguments::{Consent, HomeRing, Waiting};
use crate::output;
use crate::progress::{self, Progress};
use crate::ring::Ring;

pub(super) async fn detach(
    ring: &Ring,
    from: &HomeRing,
    consent: Consent,
    waiting: Waiting,
) -> Result<()> {
    let home = &links::find(
        ring,
        &from.name,
        from.namespace.as_deref(),
        from.context.as_deref(),
    )
    .await?;
    detach_from(ring, home, consent, waiting).await
}

pub(super) fn ensure_follows(ring: &Ring, home: &Ring) -> Result<()> {
    let (own, theirs) = (&ring.spec().datacenter, &home.spec().datacenter);
    for (side, role) in [(ring, HomeRole::Following), (home, HomeRole::Home)] {
        side.ensure_active()?;
        let status = side.status().and_then(|it| it.home.as_ref());
        ensure!(
            status.is_some_and(|it| it.role == role && it.datacenter == *theirs),
            "datacenter {own} does not follow {theirs}: `kubectl dynomite status` shows the home"
        );
    }
    Ok(())
}

pub(super) async fn detach_from(
    ring: &Ring,
    home: &Ring,
    consent: Consent,
    waiting: Waiting,
) -> Result<()> {
    ensure_follows(ring, home)?;
    let (own, theirs) = (&ring.spec().datacenter, &home.spec().datacenter);
    let stake = format!(
        "Datacenter {own} delivers its pending writes. Until it joins again, it refuses writes and quorum reads, answers DC_ONE reads with old data, and gets no writes of {theirs}."
    );
    output::confirm(&stake, consent.yes)?;
    let changed = ring
        .patch(json!({"spec": {"home": {"detached": true}}}))
        .await?;
    // Check that the patch took effect, because the API server silently drops a field that the
    // installed CRD does not have.
    ensure!(
        changed["spec"]["home"]["detached"] == true,
        "this operator cannot detach a ring: upgrade it and its CRDs"
    );
    output::note(
        "The home keeps its link until the writes are delivered. If this command is interrupted before that, run it again.",
    );
    progress::follow("the detachment", waiting, async || {
        let now = ring.read_again().await?;
        let level = now
            .current_status()
            .and_then(|it| condition(&it.conditions, ConditionType::DatacentersLevel));
        if level.is_none_or(|it| it.reason != "Detached") {
            let message = level.map_or("waiting for the operator", |it| &it.message);
            return Ok(Progress::of(0, 1, message.to_owned()));
        }
        let mut remotes = home.read_again().await?.spec().remote_datacenters.clone();
        remotes.retain(|it| it.name != *own);
        home.patch(json!({"spec": {"remoteDatacenters": remotes}}))
            .await?;
        Ok(Progress::Done(format!(
            "Datacenter {own} is detached. `kubectl dynomite join` lets it follow {theirs} again."
        )))
    })
    .await
}
