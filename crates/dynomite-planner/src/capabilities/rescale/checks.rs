//! Checks whether a rescale may begin. If a check fails, the ring stays as it is.
//!
//! ```text
//! can this ring move keys? -> do all nodes answer? -> consent -> memory, volumes -> quota, placement
//! ```
//!
//! The last two checks are estimates, so an administrator can skip them.

use dynomite_api::contract::NodeDesired;
use dynomite_api::crd::WriteOrder;
use dynomite_protocol::ring_map::Owners;
use dynomite_protocol::store::{Ability, Module};
use jiff::SignedDuration;

use super::capacity;
use super::readiness::facts;
use crate::helpers::{digest, quantity};
use crate::observed::trial::{Growth, Obstacle};
use crate::plan::{Action, Pass, Step};
use crate::ring::Node;
use crate::ring::rescale::hint_at_keys;
use crate::spec::Cluster;
use crate::wait::Notice;
use crate::{objects, reason};

/// How long the result of a dry run of the new pods stays valid. Other pods use and free resources
/// meanwhile.
const DRY_RUN_TTL: SignedDuration = SignedDuration::from_secs(30);
const BY_BACKUP: &str = "stop the writes, take a backup, and start a ring of the new size from it";

/// Whether the rescale to the assignment of key ranges in `goal` may begin. If not, the reason is
/// added to `step`.
pub(super) fn allows(pass: &Pass<'_>, present: &Owners, goal: &Owners, step: &mut Step) -> bool {
    let nodes = goal.list().len();
    let notice = unsupported(pass)
        .or_else(|| linked(pass.cluster))
        .or_else(|| loss_of_first_group(pass, goal))
        .map(|it| refusal(nodes, reason::RESCALE_UNSUPPORTED, &it))
        .or_else(|| unknown_node(pass, nodes))
        .or_else(|| request_for_consent(pass, present.list().len(), nodes))
        .or_else(|| {
            lack_of_room(
                pass,
                nodes,
                || capacity::obstacle(pass, present, goal),
                step,
            )
        });
    notice.map(|it| step.wait(it)).is_none()
}

/// Reports whether the ring could grow to the size in its annotation, without changing anything.
/// Rings in linked datacenters are unlinked for a rescale, so the answer is needed beforehand.
pub(super) fn rehearse(pass: &Pass<'_>, step: &mut Step) {
    let present = pass.ring.tokens.by_ordinal.len();
    let asked = pass.cluster.size_to_check.map(usize::from);
    let is_steady = present == pass.cluster.tokens.len() && !pass.ring.rescale.is_changing();
    let Some(nodes) = asked.filter(|it| *it > present && is_steady) else {
        return;
    };
    let obstacle = unsupported(pass)
        .map(|it| refusal(nodes, reason::RESCALE_UNSUPPORTED, &it))
        .or_else(|| unknown_node(pass, nodes))
        .or_else(|| request_for_consent(pass, present, nodes))
        .or_else(|| lack_of_room(pass, nodes, || None, step));
    step.wait(match obstacle {
        Some(it) => Notice::informs(it.reason, it.message),
        None => Notice::informs(
            reason::SIZE_FITS,
            format!("nodesPerRack {nodes} has passed its checks"),
        ),
    });
}

fn refusal(nodes: usize, reason: &'static str, Obstacle { why, remedy }: &Obstacle) -> Notice {
    Notice::asks_person(
        reason,
        format!("the change to nodesPerRack {nodes} does not begin: {why}. {remedy}"),
    )
}

pub(super) fn refusal_of_follower(pass: &Pass<'_>) -> Notice {
    let obstacle = unsupported(pass).unwrap_or_else(|| same_map(pass.cluster));
    refusal(
        pass.cluster.tokens.len(),
        reason::RESCALE_UNSUPPORTED,
        &obstacle,
    )
}

fn linked(cluster: &Cluster) -> Option<Obstacle> {
    let is_linked = cluster.spec.home.is_some() && !cluster.spec.remote_datacenters.is_empty();
    is_linked.then(|| same_map(cluster))
}

fn same_map(cluster: &Cluster) -> Obstacle {
    Obstacle::new(
        format!(
            "the ring has a home, and must keep the same ring map as {}",
            cluster.remote_list()
        ),
        "Set nodesPerRack back. To grow, run `kubectl dynomite scale` for the home, and name each follower ring in --with, as docs/guides/datacenters.md shows",
    )
}

fn unsupported(pass: &Pass<'_>) -> Option<Obstacle> {
    let spec = &pass.cluster.spec;
    if let Err(missing) = spec.store.kind.require(Ability::Resharding) {
        let remedy =
            "Set nodesPerRack back. Give the nodes more memory or storage, or create a second ring";
        return Some(Obstacle::new(missing.to_string(), remedy));
    }
    let mut modules = pass.ring.all().filter_map(Node::modules);
    if modules.any(|it| it.has(Module::Search)) {
        let remedy = "Set nodesPerRack back, and give the nodes more memory. Or drop all indexes, and remove the module";
        return Some(Obstacle::new(
            "the stores have the module Search, which needs all keys on one node",
            remedy,
        ));
    }
    if spec.consistency.order == Some(WriteOrder::Classical) {
        let why = "a classical ring has no leaders that could move keys";
        return Some(Obstacle::new(
            why,
            format!("Set spec.consistency.order to One. Or {BY_BACKUP}"),
        ));
    }
    pass.ring.all().find_map(|node| {
        let name = &node.name;
        if !node.heard()?.has_feature(NodeDesired::FEATURE_RESCALE) {
            let why = format!("the sidecar of node {name} is too old to move keys");
            return Some(Obstacle::new(why, "Upgrade the ring's pods to the operator's image, as docs/guides/upgrade.md shows"));
        }
        (node.engine().is_some() && facts(node).is_none()).then(|| Obstacle::new(
            format!("node {name} runs Netflix's engine or an outdated engine, which cannot move keys"),
            format!("Run the engine of the operator's image by removing spec.dynomite.image. Or {BY_BACKUP}"),
        ))
    })
}

/// Refuses a shrink that would remove the nodes that hold databases 1 to 15. Those nodes may have
/// any ordinal in a ring that has followed a home datacenter, because the home chose them.
fn loss_of_first_group(pass: &Pass<'_>, goal: &Owners) -> Option<Obstacle> {
    let group = pass.ring.databases.chosen_group()?;
    let ordinal = pass.ring.replicas(group).next()?.ordinal;
    (ordinal >= goal.list().len()).then(|| {
        Obstacle::new(
            format!("node {ordinal} of each rack holds databases 1 to 15, which cannot move"),
            format!(
                "Set nodesPerRack to {} or more. Or {BY_BACKUP}",
                ordinal + 1
            ),
        )
    })
}

/// Delays the checks until every node that owns keys serves. Nodes without keys are ignored, so
/// that a ring whose new pods never start can return to its old size.
fn unknown_node(pass: &Pass<'_>, nodes: usize) -> Option<Notice> {
    let node = pass.ring.nodes.iter().find(|node| {
        let is_known = node.proven() && node.engine().is_some() && node.store().is_some();
        pass.ring.rescale.owns_keys(node.token) && !is_known
    })?;
    let message = format!(
        "the change to nodesPerRack {nodes} is checked when node {} serves",
        node.name
    );
    Some(Notice::waits(reason::CHECKING_SIZE, message))
}

/// Asks for consent before a ring grows beyond one node per rack, because multi-key requests may
/// then fail. Consent is needed even if the engines have counted no such request: the count misses
/// rare jobs, and keys that a script does not declare.
fn request_for_consent(pass: &Pass<'_>, present: usize, nodes: usize) -> Option<Notice> {
    let Cluster { id, spec, .. } = pass.cluster;
    let has_consent = spec
        .rescale
        .as_ref()
        .is_some_and(|it| it.allow_separate_keys);
    if has_consent || present > 1 || nodes == 1 {
        return None;
    }
    let separable = || pass.ring.all().filter_map(facts).map(|it| &it.separable);
    let count = match separable().map(|it| it.count).fold(0, u64::saturating_add) {
        count @ ..100 => count.to_string(),
        // Round a large count down, because an exact count would rewrite the status in every
        // reconcile.
        count => format!("at least {}", count - count % 10_u64.pow(count.ilog10())),
    };
    let rule = match &pass.ring.tokens.hash_tag {
        Some(tag) => format!("unless their keys share a hash tag in {tag}"),
        None => "if they have several keys. This ring has no hash tag that could keep keys together; only a new ring from a backup can get one".to_owned(),
    };
    let why = format!(
        "on several nodes, transactions, scripts and commands such as RENAME can fail with CROSSSLOT {rule}. \
         The engines' count of such requests since their start is {count}, but they cannot count keys that a script does not declare"
    );
    let example = separable().find(|it| it.count > 0).map(|it| {
        format!(
            " One of the requests was {}, and {}.",
            it.example,
            hint_at_keys(pass.cluster)
        )
    });
    // Keep the words "To go on", because released versions of the kubectl plugin split the message
    // there.
    let remedy = format!(
        r#"To go on, run `kubectl patch dyn {} --namespace {} --type merge -p '{{"spec":{{"rescale":{{"allowSeparateKeys":true}}}}}}'`.{}"#,
        id.name,
        id.namespace,
        example.unwrap_or_default()
    );
    Some(refusal(
        nodes,
        reason::KEYS_WOULD_SEPARATE,
        &Obstacle { why, remedy },
    ))
}

fn lack_of_room(
    pass: &Pass<'_>,
    nodes: usize,
    lack_of_capacity: impl FnOnce() -> Option<Obstacle>,
    step: &mut Step,
) -> Option<Notice> {
    if pass.cluster.skips_checks() {
        return None;
    }
    let refuse = |Obstacle { why, remedy }| {
        let remedy = format!(
            "{remedy}. To begin anyway, although a full store with an eviction policy loses keys: {}",
            pass.cluster.skip_checks_command()
        );
        refusal(nodes, reason::SIZE_DOES_NOT_FIT, &Obstacle { why, remedy })
    };
    if let Some(obstacle) = lack_of_capacity() {
        return Some(refuse(obstacle));
    }
    let replies = &pass.observed.replies;
    let growth = growth(pass, nodes).filter(|_| replies.trials.is_some())?;
    let last = replies
        .growth
        .as_ref()
        .filter(|it| it.tried == digest(&growth));
    let refused = last.and_then(|it| it.obstacle.clone()).map(refuse);
    let expiry = last.and_then(|it| it.at.checked_add(DRY_RUN_TTL).ok());
    if let Some(expiry) = expiry.filter(|it| *it > pass.now) {
        step.wake(expiry);
        return refused;
    }
    step.act(
        Action::TryGrowth(Box::new(growth)),
        "the ring grows only if all new pods fit",
    );
    step.poll(pass.now);
    let message = format!(
        "a dry run checks the new pods for nodesPerRack {nodes} against quotas, policies and the free resources on Kubernetes nodes"
    );
    refused.or_else(|| Some(Notice::waits(reason::CHECKING_SIZE, message)))
}

/// The new pods and claims that the new size needs, for a dry run. `None` if it needs no new pods.
fn growth(pass: &Pass<'_>, nodes: usize) -> Option<Growth> {
    let Pass {
        cluster,
        ring,
        observed,
        ..
    } = pass;
    let ordinals = ring.tokens.by_ordinal.len()..nodes;
    let first_nodes = || ring.nodes.iter().filter(|node| node.ordinal == 0);
    let new_nodes = cluster
        .racks
        .iter()
        .flat_map(|rack| ordinals.clone().map(|it| cluster.node_name(&rack.name, it)));
    let needs_claim = |node: &String| {
        cluster.has_volumes() && !observed.claims.contains_key(&Cluster::claim_name(node))
    };
    (!ordinals.is_empty()).then(|| Growth {
        pods: first_nodes()
            .filter_map(|node| objects::additional_pod(node.set?, ordinals.start))
            .collect(),
        claims: new_nodes.filter(needs_claim).count(),
        claim_bytes: quantity::bytes(&cluster.storage.size.0).unwrap_or(0),
        // Read the class from an existing claim, which has it even if the spec relies on the
        // default class.
        storage_class: first_nodes()
            .find_map(|node| node.claim?.spec.as_ref()?.storage_class_name.clone()),
        ordinals: ordinals.clone(),
    })
}

#[cfg(test)]
mod tests;
