//! Implements `join`, which links the rings of two datacenters. Each ring publishes a *link Secret*
//! with what another ring needs to connect to it. The command gives each ring the other's link
//! Secret, and sets their home.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use dynomite_api::contract::HomeRole;
use dynomite_api::crd::{ConditionType, HomeSpec, RemoteDatacenter, condition};
use dynomite_protocol::store::{Ability, Release};
use serde_json::{Value, json};

use crate::arguments::{Consent, OtherRing, Waiting};
use crate::kubernetes::{ApiError, CORE};
use crate::output;
use crate::progress::{self, Progress, activity};
use crate::ring::Ring;

/// For this long after two rings were linked, the command does not report that the other ring is
/// unreachable, because that is still normal.
const DIAL_GRACE_PERIOD: Duration = Duration::from_secs(20);
const INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn join(
    ring: &Ring,
    to: &OtherRing,
    local_writes: bool,
    consent: Consent,
    waiting: Waiting,
) -> Result<()> {
    let other = &find(
        ring,
        &to.name,
        to.namespace.as_deref(),
        to.context.as_deref(),
    )
    .await?;
    for side in [ring, other] {
        ensure!(
            to.context.is_none() || side.spec().gateway.is_some(),
            "the ring of datacenter {} cannot be reached from another Kubernetes cluster: set its spec.gateway, for example to {{type: LoadBalancer}}",
            side.spec().datacenter
        );
    }
    Box::pin(join_to(ring, other, local_writes, consent, waiting)).await
}

pub(super) async fn join_to(
    ring: &Ring,
    other: &Ring,
    local_writes: bool,
    consent: Consent,
    waiting: Waiting,
) -> Result<()> {
    let (ring, other) = (
        &after_moves(ring, waiting).await?,
        &after_moves(other, waiting).await?,
    );
    let home = shared_home(ring, other)?;
    if home.datacenter == other.spec().datacenter {
        compare_stores(ring, other)?;
    }
    let takes_map =
        !ring.ranges().is_empty() && !other.ranges().is_empty() && ring.ranges() != other.ranges();
    if takes_map {
        check_map(ring, other, &home)?;
    }
    if ring.spec().home.is_none() {
        let stake = format!(
            "Datacenter {} gets the data of {}, and sends its writes there. A home can be moved, but not removed.",
            ring.spec().datacenter,
            home.datacenter
        );
        output::confirm(&stake, consent.yes)?;
    }
    let (own, theirs) = (published(ring).await?, published(other).await?);
    // Check that both rings shard keys alike. The operator checks this too, but only after
    // `spec.home` is set, which cannot be undone.
    for key in ["tokens", "hash", "hashTag"] {
        ensure!(
            own[key] == theirs[key] || key == "tokens" && takes_map,
            "the rings differ in their {key}, and would place keys on different nodes: create the joining ring with the same nodesPerRack, racks[].tokens, hash and hash_tag, as docs/guides/datacenters.md shows"
        );
    }
    let mut spec = json!({});
    if home.datacenter == other.spec().datacenter
        && ring.spec().home.as_ref().is_some_and(|it| it.detached)
    {
        spec["home"] = json!({"detached": null});
    }
    if is_rebuilt(ring, home.epoch) {
        spec["home"] = json!({"datacenter": home.datacenter, "epoch": home.epoch, "forceEpoch": null, "detached": null});
    }
    if takes_map {
        // Link this ring first, and wait until it has adopted the home's token ranges. The home
        // accepts this ring's link Secret (its connection details) only if that lists the same
        // tokens.
        let tokens = theirs["tokens"].clone();
        spec["nodesPerRack"] = json!(other.ranges().len());
        link(ring, &other.spec().datacenter, theirs, &home, spec).await?;
        let own = published_with(ring, &tokens).await?;
        link(other, &ring.spec().datacenter, own, &home, json!({})).await?;
    } else {
        link(other, &ring.spec().datacenter, own, &home, json!({})).await?;
        link(ring, &other.spec().datacenter, theirs, &home, spec).await?;
    }
    if local_writes {
        let change = json!({"spec": {"home": {"localWrites": true}}});
        let changed = ring.read_again().await?.patch(change).await?;
        // Check that the patch took effect, because the API server silently drops a field that the
        // installed CRD does not have.
        ensure!(
            changed["spec"]["home"]["localWrites"] == true,
            "the rings are linked, but this operator does not support local writes: upgrade it and its CRDs, and join again"
        );
    }
    let mut silent_since = None;
    progress::follow("the link", waiting, async || {
        activity(&other.read_again().await?)?;
        look(
            &ring.read_again().await?,
            &other.spec().datacenter,
            &mut silent_since,
        )
    })
    .await
}

/// Whether the ring was just recreated from outdated YAML. Such a ring has never served, and its
/// `spec.home.epoch`, which increases each time the home moves, is below `epoch`.
fn is_rebuilt(ring: &Ring, epoch: u16) -> bool {
    ring.status().is_none_or(|it| it.served_since.is_none())
        && (ring.spec().home.as_ref()).is_some_and(|it| it.epoch < epoch)
}

/// Waits until the ring has its tokens and has finished any rescale, and returns it.
async fn after_moves(ring: &Ring, waiting: Waiting) -> Result<Ring> {
    let (mut ring, start, mut is_told) = (ring.clone(), Instant::now(), false);
    loop {
        ring.ensure_active()?;
        if ring.ranges().is_empty() && start.elapsed() < ring.api().request_timeout() {
            tokio::time::sleep(INTERVAL).await;
            ring = ring.read_again().await?;
            continue;
        }
        // Do not wait for the rescale of a ring that follows another datacenter. It migrates no
        // keys itself, and gets its size from this join.
        let follows = home_of(&ring).is_some_and(|(home, _)| *home != ring.spec().datacenter);
        let change = ring.status().and_then(|it| it.rescale.as_ref());
        // Do not wait for a rescale that the operator refuses. A linked ring refuses every change
        // of size, and `join` must still be able to renew its link.
        let Some(change) = change.filter(|it| !follows && it.reason != "RescaleUnsupported") else {
            return Ok(ring);
        };
        let state = format!(
            "datacenter {} is being rescaled: {}",
            ring.spec().datacenter,
            change.message
        );
        ensure!(
            !waiting.no_wait
                && activity(&ring).is_ok()
                && waiting.timeout.is_none_or(|it| start.elapsed() < it),
            "nothing was changed, so join again later, because {state}"
        );
        if !std::mem::replace(&mut is_told, true) {
            output::note(&format!("The join waits, because {state}"));
        }
        tokio::time::sleep(INTERVAL).await;
        ring = ring.read_again().await?;
    }
}

/// Fails unless the operator will let `ring` adopt the token ranges (the ring map) of `other`.
fn check_map(ring: &Ring, other: &Ring, home: &HomeSpec) -> Result<()> {
    let differ = "the rings differ in their tokens, and nothing was changed";
    ensure!(
        home.datacenter == other.spec().datacenter
            && (is_rebuilt(ring, home.epoch)
                || home_of(ring).is_none_or(|(named, _)| *named == home.datacenter)),
        "{differ}: only a follower ring can adopt another ring map, so join each ring to the home first"
    );
    let (own, theirs) = (ring.ranges(), other.ranges());
    let is_shared = |token| theirs.iter().any(|it| it.token == token);
    let has_data = ring
        .status()
        .and_then(|it| it.home.as_ref())
        .is_some_and(|it| !it.lacks_data);
    let fits = if has_data && !is_rebuilt(ring, home.epoch) {
        own.len() < theirs.len() && own.iter().all(|it| is_shared(it.token))
    } else {
        ring.nodes().next().is_some_and(|it| is_shared(it.token))
    };
    let tokens: Vec<_> = theirs.iter().map(|it| it.token.0).collect();
    ensure!(
        fits && ring.spec().store.kind.has(Ability::Resharding),
        "{differ}: create the joining ring again, with nodesPerRack {} and racks[].tokens {tokens:?}. First send its clients to the home, and delete its volumes and its token record too, as docs/guides/remove.md shows. That loses the keys that only this ring has",
        tokens.len()
    );
    output::note(&format!(
        "Datacenter {} adopts the ring map of {}, and gets nodesPerRack {}.",
        ring.spec().datacenter,
        home.datacenter,
        tokens.len()
    ));
    Ok(())
}

/// The names of the datacenters that share this ring's home; `None` if there are none.
pub(super) fn linked_names(ring: &Ring) -> Option<String> {
    let remotes = ring.spec().remote_datacenters.iter();
    let names: Vec<&str> = remotes.map(|it| it.name.as_str()).collect();
    (ring.spec().home.is_some() && !names.is_empty()).then(|| names.join(", "))
}

/// The warning, shown before a restore, that the data of linked datacenters is replaced too. Fails
/// if this ring is linked but is not the home.
pub(super) fn stake_of_restore(ring: &Ring) -> Result<String> {
    if let Some(home) = ring.status().and_then(|it| it.home.as_ref()) {
        ensure!(
            home.role == HomeRole::Home,
            "this ring is not the home, whose data would replace the backup again, so nothing was changed: restore the backup in the home {}",
            home.datacenter
        );
    }
    let stake = linked_names(ring)
        .map(|names| format!(" THE DATA OF ALL LINKED DATACENTERS IS REPLACED TOO: {names}."));
    Ok(stake.unwrap_or_default())
}

/// Warns if the ring's store is older than the home's. Fails if a newly joining ring could not load
/// the home's data.
fn compare_stores(ring: &Ring, home: &Ring) -> Result<()> {
    let release = |side: &Ring| Release::parse(side.status()?.store_release.as_ref()?);
    let Some((own, leads)) = release(ring).zip(release(home)) else {
        return Ok(());
    };
    let name = &ring.spec().datacenter;
    if let (Err(why), None) = (own.reads(leads), &ring.spec().home) {
        bail!("datacenter {name} could not copy its home, because {why} as its spec.store.image");
    }
    if !own.can_follow(leads) {
        output::note(&format!(
            "WARNING: datacenter {name} runs {own}, and may be unable to follow the home's {leads}. Give it the same release with its spec.store.image."
        ));
    }
    Ok(())
}

/// Reads another ring, by default in the namespace and the kubeconfig context of this ring.
pub(super) async fn find(
    ring: &Ring,
    name: &str,
    namespace: Option<&str>,
    context: Option<&str>,
) -> Result<Ring> {
    let api = match context {
        Some(context) => ring.api().in_context(context).await?,
        None => ring.api().clone(),
    };
    let namespace = namespace.unwrap_or(ring.api().namespace());
    Ring::read(api.in_namespace(namespace), name).await
}

/// Chooses the home that both rings have after the join. It is the home of `other`, or `other`
/// itself if that has no home yet. Fails if the join would overwrite the wrong ring's data.
fn shared_home(ring: &Ring, other: &Ring) -> Result<HomeSpec> {
    let (own, theirs) = (&ring.spec().datacenter, &other.spec().datacenter);
    ensure!(
        own != theirs,
        "both rings are datacenter {own}: create the joining ring with another spec.datacenter"
    );
    let (datacenter, epoch) = home_of(other).unwrap_or((theirs, 1));
    let is_renewal = other.spec().home.is_some()
        && ring
            .spec()
            .remote_datacenters
            .iter()
            .any(|it| it.name == *theirs);
    match home_of(ring).filter(|_| !is_rebuilt(ring, epoch)) {
        // Refuse rings with different homes. The home with the higher epoch (the count of home
        // changes) would win, and replace the data of the other side.
        Some((named, _)) if named != datacenter && !is_renewal => bail!(
            "this ring has the home {named}, and cannot follow {datacenter}: join a new ring, and name the ring with the data in --to"
        ),
        None if datacenter == own => bail!(
            "the other ring has {own} as its home, and would lose its data to this ring: promote it first"
        ),
        _ => Ok(HomeSpec {
            datacenter: datacenter.clone(),
            epoch,
            force_epoch: None,
            local_writes: false,
            journal_size: None,
            detached: false,
        }),
    }
}

/// The datacenter that is a ring's home, and the home's epoch (a number that increases each time
/// the home moves). Prefers the status, because the spec of a former home may be stale.
fn home_of(ring: &Ring) -> Option<(&String, u16)> {
    let named = ring.spec().home.as_ref()?;
    let in_force = ring
        .status()
        .and_then(|it| it.home.as_ref())
        .filter(|it| it.epoch > 0 && !it.datacenter.is_empty());
    Some(in_force.map_or((&named.datacenter, named.epoch), |it| {
        (&it.datacenter, it.epoch)
    }))
}

/// The entries of a Secret, if it exists.
async fn entries(ring: &Ring, name: &str) -> Result<Option<Value>> {
    match ring
        .api()
        .get::<Value>(CORE, &format!("secrets/{name}"))
        .await
    {
        Ok(mut secret) => Ok(Some(secret["data"].take())),
        Err(error) if matches!(error.downcast_ref(), Some(ApiError::NotFound(_))) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Waits for the ring's link Secret, which has what another ring needs to connect, and returns its
/// entries. Sets `spec.gateway` first if the ring has neither a gateway nor a home.
async fn published(ring: &Ring) -> Result<Value> {
    if ring.spec().home.is_none() && ring.spec().gateway.is_none() {
        ring.patch(json!({"spec": {"gateway": {}}})).await?;
    }
    let (name, start) = (format!("{}-link", ring.name()), Instant::now());
    loop {
        let now = ring.read_again().await?;
        if now.current_status().is_some()
            && let Some(entries) = entries(ring, &name).await?
        {
            // Check that the Secret has the operator's entries, so that a user's unrelated Secret
            // of that name is not copied out of its namespace.
            ensure!(
                entries["serverName"].is_string(),
                "Secret {name} is not a link Secret: rename it, because the operator needs that name"
            );
            return Ok(entries);
        }
        ensure!(
            start.elapsed() < ring.api().request_timeout(),
            "datacenter {} has not published Secret {name} yet, so try again later: {}",
            ring.spec().datacenter,
            activity(&now)?
        );
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Waits until the Secret in which a ring publishes its connection details lists these tokens.
/// Returns the Secret's entries.
async fn published_with(ring: &Ring, tokens: &Value) -> Result<Value> {
    let start = Instant::now();
    loop {
        let now = ring.read_again().await?;
        let entries = published(&now).await?;
        if entries["tokens"] == *tokens {
            return Ok(entries);
        }
        ensure!(
            start.elapsed() < ring.api().request_timeout(),
            "datacenter {} has not adopted the home's ring map, which needs an operator as new as this plugin. Join again after this: {}",
            ring.spec().datacenter,
            activity(&now).unwrap_or_else(|error| error.to_string())
        );
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Copies `data`, the connection details of another datacenter, into a Secret next to `ring`. Adds
/// that datacenter and the Secret to the ring's spec, together with the changes in `spec`.
async fn link(
    ring: &Ring,
    datacenter: &str,
    mut data: Value,
    home: &HomeSpec,
    mut spec: Value,
) -> Result<()> {
    let ring = &ring.read_again().await?;
    let mut remotes = ring.spec().remote_datacenters.clone();
    let place = remotes
        .iter()
        .position(|it| it.name == datacenter)
        .unwrap_or_else(|| {
            remotes.push(RemoteDatacenter {
                name: datacenter.to_owned(),
                describe: None,
                seeds: Vec::new(),
                link_secret: None,
                accept_missed_writes: false,
            });
            remotes.len() - 1
        });
    let name = remotes[place]
        .link_secret
        .get_or_insert_with(|| format!("{}-link-to-{datacenter}", ring.name()));
    if let Some(held) = entries(ring, name).await? {
        ensure!(
            held["datacenter"] == data["datacenter"],
            "Secret {name} is not a link to datacenter {datacenter}: delete it, or set another linkSecret"
        );
        for key in held.as_object().into_iter().flat_map(serde_json::Map::keys) {
            // Set each entry that only the old Secret has to null, so that the patch removes it.
            data[key] = data[key].take();
        }
        ring.api()
            .patch(CORE, &format!("secrets/{name}"), &json!({"data": data}))
            .await?;
    } else {
        let secret =
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data});
        ring.api().create(CORE, "secrets", &secret).await?;
    }
    spec["remoteDatacenters"] = json!(remotes);
    if ring.spec().home.is_none() {
        spec["home"] = json!(home);
    }
    ring.patch(json!({"spec": spec})).await.map(drop)
}

fn look(ring: &Ring, other: &str, silent_since: &mut Option<Instant>) -> Result<Progress> {
    let message = activity(ring)?;
    let Some(status) = ring.current_status() else {
        return Ok(Progress::of(0, 1, message));
    };
    let home = status.home.as_ref();
    let is_linked =
        home.is_some_and(|it| it.remotes.iter().any(|it| it.name == other && it.reachable));
    let has_copied = is_linked && home.is_some_and(|it| !it.lacks_data);
    // Count one step of the progress bar for each ready node. Three more steps are the connection
    // to the other datacenter, the first copy of the home's data, and the completion.
    let (ready, nodes) = (
        ring.nodes().filter(|it| it.ready).count(),
        ring.nodes().count(),
    );
    let done = ready + usize::from(is_linked) + usize::from(has_copied);
    for wanted in [ConditionType::DatacentersLevel, ConditionType::Ready] {
        let message = match (condition(&status.conditions, wanted), &status.rescale) {
            (Some(it), _) if it.status == "True" => continue,
            (Some(it), _)
                if it.reason.ends_with("Unreachable")
                    && silent_since.get_or_insert_with(Instant::now).elapsed()
                        < DIAL_GRACE_PERIOD =>
            {
                format!("the nodes connect to datacenter {other}")
            }
            (Some(it), Some(change)) if it.reason == "AwaitingHome" => change.message.clone(),
            (Some(it), _) => it.message.clone(),
            (None, _) => message,
        };
        return Ok(Progress::of(done, nodes + 3, message));
    }
    Ok(Progress::Done(format!(
        "Datacenters {} and {other} are linked. If a tool applies these rings from Git, copy spec.nodesPerRack, spec.home and spec.remoteDatacenters there.",
        ring.spec().datacenter
    )))
}
