//! Implements `promote`, which makes this ring's datacenter the home. It writes the datacenter into
//! `spec.home` with a higher *epoch*, the number that increases each time the home moves.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use dynomite_api::annotations::ANNOTATION_ACCEPT_LOSS;
use dynomite_api::contract::HomeRole;
use dynomite_api::crd::{ConditionType, HomeStatus, condition};
use kube::ResourceExt as _;
use serde_json::json;

use crate::arguments::{Consent, Waiting};
use crate::progress::{self, Progress, activity};
use crate::ring::Ring;
use crate::{output, text};

/// How long after the home has moved the old home's status may still show it as the home.
const MAX_STATUS_AGE: Duration = Duration::from_secs(10);

pub(super) async fn promote(
    ring: &Ring,
    force: bool,
    consent: Consent,
    waiting: Waiting,
) -> Result<()> {
    ring.ensure_active()?;
    let timeout = if force {
        Duration::ZERO
    } else {
        waiting
            .timeout
            .map_or(MAX_STATUS_AGE, |it| it.min(MAX_STATUS_AGE))
    };
    let ring = &unless_just_deposed(ring, timeout).await?;
    let own = &ring.spec().datacenter;
    let named = ring.spec().home.as_ref().context(
        "the ring has no spec.home: docs/guides/datacenters.md shows how to link datacenters",
    )?;
    let home = ring
        .status()
        .and_then(|it| it.home.as_ref())
        .context("spec.home is not in force yet: `kubectl dynomite status` says why")?;
    ensure_data(ring, home, force)?;
    if ring.spec().racks.len() < 3 && home.role != HomeRole::Home {
        output::note(
            "WARNING: this ring has fewer than three racks. While it is the home, one lost node can stop or lose the writes of all datacenters, also at DC_QUORUM. Add racks, or switch back soon.",
        );
    }
    if force {
        output::confirm(&stake(own, home), consent.yes)?;
    } else if home.role == HomeRole::Home {
        return output::sentence(&format!("Datacenter {own} is the home already."));
    } else {
        ensure!(
            !named.detached,
            "this ring is detached: run `kubectl dynomite join` first"
        );
        // Without `--force`, require that the current home is reachable. The request cannot be
        // withdrawn, so otherwise the home would move at whatever time the current home returns.
        ensure!(
            is_reachable(home) || home.role == HomeRole::TakingOver,
            "no home is reachable that could hand over: wait for it, or add --force if it is lost for good, which loses the writes that have not arrived"
        );
        match &home.promotion_risk {
            Some(risk) if risk.starts_with(HomeStatus::STORE_RISK) => {
                output::confirm(&format!("WARNING: {risk}."), consent.yes)?;
            }
            Some(risk) => bail!("this ring is not fit to be the home, because {risk}"),
            None => {}
        }
    }
    let is_requested = !force && home.role == HomeRole::TakingOver && named.datacenter == *own;
    let epoch = named.epoch.max(home.epoch) + u16::from(!is_requested);
    if !is_requested {
        ring.patch(json!({"spec": {"home": {"datacenter": own, "epoch": epoch, "forceEpoch": force.then_some(epoch), "detached": null}}})).await?;
    }
    progress::follow("the promotion", waiting, async || {
        look(&ring.read_again().await?, epoch)
    })
    .await
}

/// Fails if this ring has not yet copied the home's data. The operator would block that promotion
/// too, but only after the plugin has raised `spec.home.epoch`, which cannot be lowered again.
fn ensure_data(ring: &Ring, home: &HomeStatus, force: bool) -> Result<()> {
    if !home.lacks_data || !force && is_reachable(home) {
        return Ok(());
    }
    let refusal = format!(
        "this ring has not copied the home {}, so nothing was changed: repair the link, and wait until the ring is ready",
        home.datacenter
    );
    ensure!(force, "{refusal}");
    let consent = HomeStatus::consent_to_erase(&ring.resource().uid().unwrap_or_default());
    ensure!(
        ring.resource().annotations().get(ANNOTATION_ACCEPT_LOSS) == Some(&consent),
        "{refusal}. A promotion would ERASE ALL KEYS that this ring does not have, in every datacenter. It needs the annotation {ANNOTATION_ACCEPT_LOSS}={consent} on this ring"
    );
    Ok(())
}

/// Reads the ring, and polls for up to `timeout` while its status still shows it as the home. That
/// status may be stale, if the user moves the home back right after moving it away.
async fn unless_just_deposed(ring: &Ring, timeout: Duration) -> Result<Ring> {
    let end = Instant::now() + timeout;
    loop {
        let ring = ring.read_again().await?;
        let home = ring.status().and_then(|it| it.home.as_ref());
        if home.is_none_or(|it| matches!(it.role, HomeRole::Following | HomeRole::TakingOver))
            || Instant::now() >= end
        {
            return Ok(ring);
        }
        tokio::time::sleep(MAX_STATUS_AGE / 20).await;
    }
}

fn is_reachable(home: &HomeStatus) -> bool {
    home.remotes
        .iter()
        .any(|it| it.name == home.datacenter && it.reachable)
}

fn stake(own: &str, home: &HomeStatus) -> String {
    let last = match &home.last_write_at {
        Some(at) => format!(
            "The last write that arrived here was executed at {} ({}).",
            at.0,
            text::ago(at.0)
        ),
        None if is_reachable(home) => {
            "THE HOME IS REACHABLE: if it serves, leave out --force to lose nothing.".to_owned()
        }
        None => "The time of the last write that arrived here is unknown.".to_owned(),
    };
    let risk = home
        .promotion_risk
        .as_ref()
        .map_or_default(|it| format!(" WARNING: {it}."));
    format!(
        "Datacenter {own} becomes the home without a handover, and all datacenters get its data. Writes that it has not received are lost. {last}{risk}"
    )
}

fn look(ring: &Ring, epoch: u16) -> Result<Progress> {
    let own = &ring.spec().datacenter;
    let Some((status, home)) = ring
        .current_status()
        .and_then(|it| Some((it, it.home.as_ref()?)))
    else {
        return Ok(Progress::of(0, 1, activity(ring)?));
    };
    ensure!(
        home.epoch < epoch || home.datacenter == *own,
        "another datacenter has become the home in epoch {}: see `kubectl dynomite status`",
        home.epoch
    );
    let serves = condition(&status.conditions, ConditionType::Available)
        .is_some_and(|it| it.status == "True");
    if home.epoch >= epoch && home.role == HomeRole::Home && serves {
        return Ok(Progress::Done(format!(
            "Datacenter {own} is the home, in epoch {}. If a tool applies this ring from Git, copy spec.home there.",
            home.epoch
        )));
    }
    Ok(Progress::of(
        home.tokens_at_home,
        status.tokens.len(),
        activity(ring)?,
    ))
}
