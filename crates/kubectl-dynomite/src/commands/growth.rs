//! Implements `scale --with`, which adds nodes to a home and to the rings that follow it. It checks
//! all rings, detaches the follower rings, scales the home, and joins the rings again.
//!
//! Each step first reads the rings' current state, so the command can be run again after an
//! interruption.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use dynomite_api::annotations::ANNOTATION_CHECK_SIZE;
use dynomite_api::crd::{ConditionType, condition};
use serde_json::json;

use super::{detachment, links, size};
use crate::arguments::{Consent, OtherRing, Waiting};
use crate::output;
use crate::ring::Ring;

const INTERVAL: Duration = Duration::from_millis(500);
const AGREED: Consent = Consent { yes: true };

pub(super) async fn grow(
    home: &Ring,
    with: &[OtherRing],
    nodes: u32,
    allow_separate_keys: bool,
    consent: Consent,
    waiting: Waiting,
) -> Result<()> {
    let mut followers = Vec::new();
    for it in with {
        let ring = links::find(
            home,
            &it.name,
            it.namespace.as_deref(),
            it.context.as_deref(),
        )
        .await?;
        detachment::ensure_follows(&ring, home)?;
        followers.push(ring);
    }
    if home.spec().nodes_per_rack != nodes {
        check_links(home, &followers, nodes)?;
        for ring in followers.iter().chain([home]) {
            check_size(ring, nodes, allow_separate_keys).await?;
        }
        let names: Vec<_> = followers.iter().map(|it| &*it.spec().datacenter).collect();
        let stake = format!(
            "Until the home has grown, writes and quorum reads fail in {}, and DC_ONE reads there get old data. Send those clients to the home.",
            names.join(", ")
        );
        output::confirm(&stake, consent.yes)?;
        output::note("If this command is interrupted, run it again.");
        for ring in &followers {
            detachment::detach_from(ring, home, AGREED, waiting).await?;
        }
    }
    size::scale(
        &home.read_again().await?,
        nodes,
        allow_separate_keys,
        waiting,
    )
    .await?;
    for (at, ring) in followers.iter().enumerate() {
        let earlier = followers[..at].iter().filter(|it| lists(ring, it));
        for other in [home].into_iter().chain(earlier) {
            let (ring, other) = (ring.read_again().await?, other.read_again().await?);
            Box::pin(links::join_to(&ring, &other, false, AGREED, waiting)).await?;
        }
    }
    output::sentence(&format!("All rings have nodesPerRack {nodes}."))
}

fn lists(ring: &Ring, other: &Ring) -> bool {
    let mut remotes = ring.spec().remote_datacenters.iter();
    remotes.any(|it| it.name == other.spec().datacenter)
}

fn check_links(home: &Ring, followers: &[Ring], nodes: u32) -> Result<()> {
    ensure!(
        nodes > home.spec().nodes_per_rack,
        "linked rings cannot shrink, so nothing was changed: docs/guides/datacenters.md shows how to add a region again"
    );
    for remote in &home.spec().remote_datacenters {
        ensure!(
            followers
                .iter()
                .any(|it| it.spec().datacenter == remote.name),
            "nothing was changed: name the ring of datacenter {} in --with too",
            remote.name
        );
    }
    for ring in followers.iter().chain([home]) {
        let name = &ring.spec().datacenter;
        ensure!(
            ring.spec().racks.iter().all(|it| it.tokens.is_none()),
            "nothing was changed, because the ring of datacenter {name} has racks[].tokens, which must change with its size: grow by `detach`, an edit and `join`, as docs/reference/datacenters.md shows"
        );
    }
    for ring in followers {
        let is_detached = ring.spec().home.as_ref().is_some_and(|it| it.detached);
        let level = (ring.status())
            .and_then(|it| condition(&it.conditions, ConditionType::DatacentersLevel));
        if let Some(level) = level.filter(|it| it.status != "True" && !is_detached) {
            let name = &ring.spec().datacenter;
            bail!(
                "nothing was changed, because datacenter {name} is not in sync: {}",
                level.message
            );
        }
    }
    Ok(())
}

/// Asks a ring's operator whether the ring could be scaled to `nodes` per rack. The operator judges
/// by the requests of that ring's own clients, for example by whether they use keys together that
/// would land on different nodes.
async fn check_size(ring: &Ring, nodes: u32, allow_separate_keys: bool) -> Result<()> {
    output::note(&format!("Checking datacenter {}.", ring.spec().datacenter));
    if allow_separate_keys {
        ring.patch(json!({"spec": {"rescale": {"allowSeparateKeys": true}}}))
            .await?;
    }
    ring.annotate(ANNOTATION_CHECK_SIZE, Some(nodes.to_string()))
        .await?;
    let verdict = verdict(ring, nodes).await;
    ring.annotate(ANNOTATION_CHECK_SIZE, None).await?;
    verdict
}

async fn verdict(ring: &Ring, nodes: u32) -> Result<()> {
    let (name, subject) = (&ring.spec().datacenter, format!("nodesPerRack {nodes} "));
    let start = Instant::now();
    loop {
        let now = ring.read_again().await?;
        let mut plan = now.current_status().into_iter().flat_map(|it| &it.plan);
        let told = plan.find(|it| it.message.contains(&subject));
        let state = match told.map(|it| (it.reason.as_str(), &it.message)) {
            Some(("SizeFits", _)) => return Ok(()),
            Some(("CheckingSize", message)) => message,
            Some(("KeysWouldSeparate", message)) => {
                // Drop the operator's advice from the message, because a user of the plugin should
                // pass `--allow-separate-keys` instead.
                let why = message.split(". To go on").next().unwrap_or(message);
                bail!(
                    "no ring was detached, because in datacenter {name} {why}. `kubectl dynomite obstacles` shows an example. Check the clients of datacenter {name}, and then run this command again with --allow-separate-keys"
                )
            }
            Some((_, message)) => {
                bail!("no ring was detached, because in datacenter {name} {message}")
            }
            None => {
                "its operator does not answer: check that it runs, and is as new as this plugin"
            }
        };
        ensure!(
            start.elapsed() < ring.api().request_timeout(),
            "no ring was detached, because datacenter {name} is not checked yet: {state}"
        );
        tokio::time::sleep(INTERVAL).await;
    }
}
