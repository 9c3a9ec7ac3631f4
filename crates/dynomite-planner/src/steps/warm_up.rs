//! The planner step for warm-ups. It reports why each unready node is not ready. It also decides
//! when a new ring begins to serve, which the code calls opening the "serve gate".
//!
//! This step does not start a warm-up. `node_documents::desired` gives each node its donors and the
//! earliest time to begin, and the node then starts copying by itself.

use dynomite_api::contract::{NodePhase, OrderFacts};

use super::node_documents;
use crate::capabilities::warm_up::grants::remove_used_acceptances;
use crate::capabilities::warm_up::queue::waits_for_turn;
use crate::capabilities::warm_up::recovery;
use crate::capabilities::warm_up::serve_gate::{Readiness, readiness};
use crate::plan::{Action, Object, Pass, Step};
use crate::ring::{Node, without_hasty_advice};
use crate::spec::settings;
use crate::wait::{Notice, Wait};
use crate::{objects, reason};

/// Reports why nodes are not ready, and lets a new ring begin to serve once enough of its nodes
/// have started.
pub(crate) fn warm_up(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    for node in &pass.ring.nodes {
        progress(pass, node, &mut step);
    }
    // While a new ring is being restored from a backup, do not let it serve. It begins to serve
    // only after the restore.
    let restored = pass.underway.restore_at_nodes().is_some();
    if pass.ring.served_since.is_none() && !restored {
        gate(pass, &mut step);
    }
    recovery::tell(pass, &mut step);
    remove_used_acceptances(pass, &mut step);
    step
}

/// Reports why a node is not ready. Reports nothing for a node that only waits for its new ring to
/// begin serving.
pub(crate) fn progress(pass: &Pass<'_>, node: &Node<'_>, step: &mut Step) {
    if let Some(blocker) = node.external_cause() {
        step.wait(Wait::Blocked {
            rack: node.rack.name.clone(),
            node: node.name.clone(),
            reason: blocker.reason,
            message: blocker.message.clone(),
        });
        return;
    }
    let name = node.name.clone();
    let Ok(report) = &node.report else {
        // Report only a pod that is terminating or has no address. The module `node_documents`
        // reports every other unreachable pod.
        if node.live_address().is_none() {
            step.wait(Wait::Starting {
                node: name,
                message: node.lacks(),
            });
        }
        return;
    };
    match report.phase {
        _ if node.ready() => {}
        NodePhase::WarmingUp | NodePhase::CatchingUp => {
            let message = match node.warm_up().map_or("", |it| &it.donor) {
                "" => format!("node {name} looks for a donor"),
                donor => format!("node {name} copies its data from {donor}"),
            };
            step.wait(Notice::waits(reason::WARMING_UP, message));
        }
        _ if node.held() => {
            let message = format!("node {name} is held out of service: {}", report.message);
            step.wait(Notice::waits(reason::NODE_HELD, message).about(&name));
        }
        NodePhase::Failed if node.awaits_donor_since().is_none() => step.wait(Wait::NodeFailed {
            node: name,
            message: without_hasty_advice(&report.message).to_owned(),
        }),
        _ if pass.ring.served_since.is_none() && node.waits_for_gate() => {}
        _ if waits_for_turn(pass, node) => {
            let message = format!(
                "node {name} waits for its turn to copy its data: {} may at once (spec.warmUp.maxParallel)",
                pass.cluster.max_parallel
            );
            step.wait(Notice::waits(reason::WARM_UP_QUEUED, message));
        }
        _ => step.wait(Wait::Starting {
            node: name,
            message: node.lacks(),
        }),
    }
    if !report.restart_required.is_empty() {
        let remedy = if settings::restart_is_decided(pass.cluster, &report.restart_required) {
            "the operator replaces its pod in turn"
        } else {
            "annotate the cluster with kubectl.kubernetes.io/restartedAt"
        };
        let message = format!(
            "node {} will apply {} only when it restarts: {remedy}",
            node.name,
            settings::field_names(&report.restart_required).join(", ")
        );
        step.wait(Notice::informs(reason::RESTART_REQUIRED, message).about(&node.name));
    }
}

/// Lets a new ring begin to serve. That happens when all nodes have started, or when enough racks
/// have and the other nodes are blocked or late. No node may still have the operator's permission
/// to start with an empty store. Such a node could start empty after the others have accepted
/// writes.
pub(crate) fn gate(pass: &Pass<'_>, step: &mut Step) {
    let ring = pass.ring;
    let missing: Vec<&Node<'_>> = ring
        .nodes
        .iter()
        .filter(|node| !node.waits_for_gate())
        .collect();
    let holding = |node: &&Node<'_>| may_begin_empty(pass, node);
    let opens = match readiness(pass) {
        Readiness::All | Readiness::WithoutMissing => !ring.nodes.iter().any(|n| holding(&n)),
        Readiness::NotBefore(at) => {
            step.wake_all(at);
            false
        }
    };
    if !opens {
        let late = ring
            .nodes
            .iter()
            .filter(|n| !n.waits_for_gate() || holding(n));
        let missing: Vec<&str> = late.map(|node| node.name.as_str()).collect();
        let message = format!(
            "the ring begins to serve when all nodes are ready for it; missing: {}",
            missing.join(", ")
        );
        step.wait(Notice::waits(reason::SERVE_GATE, message));
        return;
    }
    if let Some(node) = ring.nodes.iter().find(|it| misses_first_election(pass, it)) {
        let message = format!(
            "the ring begins to serve when node {} has an elected leader: if this lasts, check the network between the peer ports of its replicas",
            node.name
        );
        step.wait(Notice::waits(reason::SERVE_GATE, message));
        return;
    }
    let tag = ring.tokens.hash_tag.as_deref();
    let record = objects::token_record(pass.cluster, pass.observed, ring, Some(pass.now), tag);
    step.apply(
        Object::ConfigMap(record),
        "the nodes are ready: from now on the ring counts as holding data",
    );
    let message = if missing.is_empty() {
        "every node is ready for the first time: the ring begins to serve"
    } else {
        "enough racks are complete: the ring begins to serve, the other nodes will copy their data"
    };
    let event = Action::normal(reason::RING_SERVES, message);
    step.act(event, "the ring begins to serve");
}

/// Whether a node of a new ring has yet to follow its first leader, although all replicas of its
/// token have started leader-based replication. The ring must not serve until it has. Such a node
/// has no log history. If the other replicas crashed later, they would mistake its empty store for
/// the result of a recovery, and copy it.
fn misses_first_election(pass: &Pass<'_>, node: &Node<'_>) -> bool {
    let has_begun = |it: &Node<'_>| it.waits_for_gate() && it.order().is_some();
    let lacks_history =
        |it: &OrderFacts| !it.majority && it.position.is_some_and(|at| at.history == 0);
    pass.ring.home.desired().is_none()
        && node.order().is_some_and(lacks_history)
        && pass.ring.replicas(node.token).all(has_begun)
}

/// Whether a node may still have the operator's permission to start with an empty store, from an
/// earlier configuration. A pod without an address never got a configuration, and a terminating pod
/// will not use the permission. An unreachable pod is assumed to have it.
fn may_begin_empty(pass: &Pass<'_>, node: &Node<'_>) -> bool {
    if node.live_address().is_none() {
        return false;
    }
    let Ok(report) = node.report else { return true };
    let held = node.document().filter(|it| it.pod_uid == node.pod_uid());
    held.is_some_and(|held| held.digest != node_documents::desired(pass, node, report).digest())
}
