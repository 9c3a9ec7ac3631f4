//! The commands that inspect and control nodes which another `dynomite-local` process runs.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::recovery::{Replicas, Verdict};
use crate::{NodeDir, Request, report};
use anyhow::{Result, bail, ensure};
use dynomite_api::contract::{Grant, NodeReport};
use dynomite_protocol::seeds::endpoint;
use jiff::Timestamp;

use crate::credentials::expiry_warning;
use crate::foreground::say;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long to wait for the supervisor (the process that runs the nodes) to carry out a request, or
/// for nodes to respond after they start.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// How long to wait for a supervisor that was launched a moment ago to start running.
const SUPERVISOR_START_TIMEOUT: Duration = Duration::from_secs(3);

/// Polls the condition until it is true or `limit` has passed. Returns whether it became true.
fn holds_within(limit: Duration, mut holds: impl FnMut() -> bool) -> bool {
    let begun = Instant::now();
    while !holds() {
        if begun.elapsed() >= limit {
            return false;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    true
}

/// The nodes of the ring in `dir`. Fails if `must_run_here` is true for all nodes, and no node runs.
fn running(dir: &Path, must_run_here: fn(&NodeDir) -> bool) -> Result<Vec<NodeDir>> {
    let (nodes, shown) = (NodeDir::all_in(dir)?, dir.display());
    ensure!(
        !nodes.is_empty(),
        "there is no ring in {shown}: run `dynomite-local start`, or name its directory with --dir"
    );
    ensure!(
        nodes.iter().any(|it| it.is_running() || !must_run_here(it)),
        "the ring in {shown} does not run on this machine: start it with `dynomite-local {}`",
        if nodes[0].site().is_on_loopback() {
            "start"
        } else {
            "node"
        }
    );
    Ok(nodes)
}

pub(crate) fn status(dir: &Path, wait_seconds: u32) -> Result<()> {
    let look = || -> Result<Vec<(NodeDir, Option<NodeReport>)>> {
        let with_report = |node| {
            let report = report::of(&node);
            (node, report)
        };
        let nodes = running(dir, |it| it.site().is_on_loopback())?;
        Ok(nodes.into_iter().map(with_report).collect())
    };
    let all_serve = |nodes: &[(NodeDir, Option<NodeReport>)]| {
        let whole = nodes[0].0.desired().peers.len() < nodes.len();
        let serves = |it: &Option<NodeReport>| it.as_ref().is_some_and(report::serves);
        // Require a directory for every node, because some may be missing while a new ring is being
        // written. A single directory is fine too: in a ring on several machines, each machine has
        // only its own node.
        (whole || nodes.len() == 1) && nodes.iter().all(|(_, it)| serves(it))
    };
    let mut nodes = look();
    holds_within(Duration::from_secs(wait_seconds.into()), || {
        nodes = look();
        nodes.as_ref().is_ok_and(|it| all_serve(it))
    });
    let nodes = nodes?;
    say(&format!(
        "{:<9} {:<21} {:>9}  STATE",
        "NODE", "ADDRESS", "KEYS"
    ));
    for (node, report) in &nodes {
        let store = report.as_ref().and_then(|it| it.store.as_ref());
        let keys = store.map_or("?".to_owned(), |it| it.keys.to_string());
        let address = endpoint(&node.desired().node.host, node.site().ports.client);
        let state = report::state(node, report.as_ref());
        say(&format!(
            "{:<9} {address:<21} {keys:>9}  {state}",
            node.name()
        ));
    }
    for (node, report) in &nodes {
        for (_, text) in report::troubles(node, report.as_ref()) {
            say(&format!("{}: {text}", node.name()));
        }
        if let Some(warning) = expiry_warning(node, Timestamp::now()) {
            say(&warning);
        }
    }
    let risks = nodes
        .iter()
        .flat_map(|(node, _)| Replicas::of(node).writes_in_trouble(node));
    for text in risks.collect::<BTreeSet<_>>() {
        say(&text);
    }
    let unready = nodes
        .iter()
        .filter(|(_, it)| it.as_ref().is_none_or(|it| !it.ready));
    let waits = unready.filter_map(|(node, _)| Replicas::of(node).verdict(node, false).wait());
    for wait in waits.collect::<BTreeSet<_>>() {
        say(&wait);
    }
    ensure!(all_serve(&nodes), "not all nodes serve");
    Ok(())
}

/// The nodes that `name` selects: all nodes of a rack, or one node.
fn chosen(dir: &Path, name: &str) -> Result<Vec<NodeDir>> {
    let mut nodes = running(dir, |_| true)?;
    let mut racks: Vec<_> = nodes.iter().map(|it| it.rack().to_owned()).collect();
    racks.dedup();
    nodes.retain(|it| it.rack() == name || it.name() == name);
    ensure!(
        !nodes.is_empty(),
        "the ring has no rack {name:?}: choose one of {}",
        racks.join(", ")
    );
    Ok(nodes)
}

/// Sets or withdraws a request to the process that runs the nodes, once for each node. Then waits
/// until `is_done` is true for all nodes.
fn ask(
    nodes: &[NodeDir],
    (request, is_asked): (Request, bool),
    is_done: impl Fn(&NodeDir) -> bool,
) -> Result<()> {
    for node in nodes {
        node.set_asked(request, is_asked)?;
    }
    ensure!(
        holds_within(REQUEST_TIMEOUT, || nodes.iter().all(&is_done)),
        "the ring has not carried out the request: see the output of `dynomite-local start`"
    );
    Ok(())
}

pub(crate) fn off(dir: &Path, rack: &str) -> Result<()> {
    let is_silent = |node: &NodeDir| report::of(node).is_none();
    ask(&chosen(dir, rack)?, (Request::Off, true), is_silent)
}

pub(crate) fn on(dir: &Path, rack: &str) -> Result<()> {
    let answers = |node: &NodeDir| report::of(node).is_some();
    ask(&chosen(dir, rack)?, (Request::Off, false), answers)
}

pub(crate) fn kill_store(dir: &Path, rack: &str) -> Result<()> {
    let nodes = chosen(dir, rack)?;
    let run = |node: &NodeDir| Some(report::of(node).filter(|it| it.ready)?.proof.since);
    let before: Vec<_> = nodes.iter().map(run).collect();
    // Wait until the sidecar has noticed the kill, so that a later `status` does not show the node
    // as still ready.
    let has_noticed = |node: &NodeDir| {
        let now = run(node);
        !node.is_asked(Request::KillStore) && (now.is_none() || !before.contains(&now))
    };
    ask(&nodes, (Request::KillStore, true), has_noticed)
}

pub(crate) fn may_stop(node: &NodeDir, wait_seconds: u32) -> Result<()> {
    let (name, mut obstacle) = (node.name(), None);
    holds_within(Duration::from_secs(wait_seconds.into()), || {
        obstacle = Replicas::of(node).obstacle_to_stop(name);
        obstacle.is_none()
    });
    if let Some(obstacle) = obstacle {
        bail!("{name} must not stop now, because {obstacle}");
    }
    say(&format!("{name} may stop: all its replicas serve."));
    Ok(())
}

pub(crate) fn serve(node: &NodeDir, accepts_loss: bool) -> Result<()> {
    let name = node.name();
    ensure!(
        holds_within(SUPERVISOR_START_TIMEOUT, || node.is_running()),
        "{name} does not run here: start it with `dynomite-local node`"
    );
    let mut replicas = Replicas::of(node);
    let has_all = |it: &Replicas| !matches!(it.verdict(node, false), Verdict::Missing(_));
    if !has_all(&replicas) {
        // Wait even with `--accept-loss`, because the replicas may still be starting.
        eprintln!(
            "Waiting up to {} s for all replicas.",
            REQUEST_TIMEOUT.as_secs()
        );
        holds_within(REQUEST_TIMEOUT, || {
            replicas = Replicas::of(node);
            has_all(&replicas)
        });
    }
    let verdict = replicas.verdict(node, accepts_loss);
    let wait = verdict.wait().unwrap_or_default();
    match verdict {
        Verdict::Settled(other) => say(&format!(
            "{other} serves already, and its replicas copy it."
        )),
        Verdict::New(chosen) | Verdict::Freshest(chosen) if chosen == name => {
            replicas.grant(node, |pod_uid| Grant::AcceptLocal { pod_uid })?;
            let is_ready = || report::of(node).is_some_and(|it| it.ready);
            ensure!(
                holds_within(REQUEST_TIMEOUT, is_ready),
                "{name} has the permission, but does not serve yet: see its log"
            );
            say(&format!("{name} serves, and its replicas copy it."));
            if !has_all(&replicas) {
                say(&format!("But {}.", report::NO_MAJORITY));
            }
        }
        Verdict::Missing(_) => bail!(
            "{wait}. Start them, and try again. Only if they will never return, add --accept-loss: \
             the writes that only they have are then lost"
        ),
        _ => bail!(wait),
    }
    Ok(())
}
