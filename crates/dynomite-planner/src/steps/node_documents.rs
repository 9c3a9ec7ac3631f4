//! Builds each node's desired document (the configuration for its sidecar), and sends it to the
//! nodes whose document is outdated.

use dynomite_api::contract::{
    ArchiveOrder, DesiredLog, NodeDesired, NodeIdentity, NodeReport, Peer,
};
use dynomite_api::settings::{EffectiveSettings, shown_name};
use dynomite_protocol::store::Modules;

use super::overridden_settings::override_notice;
use super::{comparison, write_conflicts};
use crate::capabilities::access::links;
use crate::capabilities::backup::{BackupView, archive, snapshot};
use crate::capabilities::repair::renewal;
use crate::capabilities::restore::{self, Terms};
use crate::capabilities::roll::pod_resources;
use crate::capabilities::warm_up::donors::donors;
use crate::capabilities::warm_up::queue::turn;
use crate::capabilities::warm_up::{self, grant};
use crate::capabilities::{removed_racks, rescale};
use crate::objects::mesh;
use crate::observed::store_kind;
use crate::plan::{Pass, Step};
use crate::ring::{Node, hash_tag, home, remotes, write_order};
use crate::safety;
use crate::spec::settings::{InvalidSetting, without_values};
use crate::wait::Wait;

/// Sends each node its desired document (its sidecar's configuration), if the node's copy is
/// outdated. An unreachable node is skipped, because its current document is unknown.
pub(crate) fn configure(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    step.wait_all(remotes::waits(pass.cluster, pass.observed));
    step.wait_all(remotes::unreached(pass.cluster, pass.observed, pass.ring));
    step.wait_all(pass.ring.counted.notice(pass.cluster, pass.ring));
    step.wait_all(home::notices::all(pass.cluster, pass.ring));
    step.wait_all(write_conflicts::notices(pass.ring));
    for message in refused_settings(pass) {
        step.wait(Wait::SettingRefused { message });
    }
    for node in &pass.ring.nodes {
        step.wait_all(override_notice(pass.cluster, pass.ring, node));
    }
    // Include the nodes of removed racks. They still accept and forward writes, so they must know
    // their peers.
    for node in pass.ring.all() {
        // Configure a terminating pod only if it has lost contact with a replica. If that replica
        // has restarted, the pod needs the replica's new address to pass on its last writes.
        let misses_replica =
            (node.order()).is_some_and(|it| it.unheard_seconds.is_some() || !it.is_in_step());
        let address = node.address().filter(|_| misses_replica);
        let Some(address) = address.or(node.live_address()) else {
            continue;
        };
        let report = match &node.report {
            Ok(report) => *report,
            Err(why) => {
                step.wait(Wait::ReportUnknown {
                    node: node.name.clone(),
                    why: mesh::explain(pass.ring, node, why),
                });
                continue;
            }
        };
        if !is_known(pass, node, report) {
            step.wait_all(store_kind::old_sidecar(pass.cluster, report));
            // Leave the node's configuration as it is, because something that the new one needs is
            // still unknown.
            continue;
        }
        let desired = desired(pass, node, report);
        if holds(pass, node, report, &desired) {
            continue;
        }
        if let Some(why) = pass.observed.documents_refused.get(&node.name) {
            step.wait(Wait::DocumentRefused {
                node: node.name.clone(),
                why: why.clone(),
                remedy: remedy_for_refusal(pass, node),
            });
        }
        let renews =
            desired.distrust.is_some() && desired.distrust == renewal::distrust(pass, node, report);
        step.assign(address, desired, "its document is not what it should be");
        if renews {
            renewal::tell(pass, node, &mut step);
        }
    }
    step
}

fn remedy_for_refusal(pass: &Pass<'_>, node: &Node<'_>) -> String {
    match safety::risk_of_reviving(pass.cluster, pass.ring, node, "sidecar") {
        Some(risk) => format!("Keep the pod, because {risk}; see docs/runbooks/node-fails.md"),
        None => format!(
            "A new pod accepts it; once the node's replicas are ready: kubectl delete pod {} --namespace {}",
            node.name, pass.cluster.id.namespace
        ),
    }
}

/// Sends a node its configuration if only the result of the ring's last backup or restore has
/// changed. The status does not show this as a change of the ring.
pub(crate) fn histories(pass: &Pass<'_>, step: &mut Step) {
    for node in pass.ring.all() {
        let (Ok(report), Some(address)) = (&node.report, node.live_address()) else {
            continue;
        };
        // Compare the last backup and restore first, because that is cheap. In most reconciles they
        // are unchanged, and no configuration has to be built.
        let held = report.desired.as_ref().and_then(|held| held.history);
        if held.is_none_or(|held| held == pass.history) || !is_known(pass, node, report) {
            continue;
        }
        let desired = desired(pass, node, report);
        if holds(pass, node, report, &desired) && lacks_history(report, &desired) {
            let why = "the ring's last backup or restore has changed";
            step.assign(address, desired, why);
        }
    }
}

/// Sends a node its configuration if only the request for a backup snapshot has changed. The status
/// does not show this as a change of the ring.
pub(crate) fn orders(pass: &Pass<'_>, step: &mut Step) {
    for node in &pass.ring.nodes {
        let (Ok(report), Some(address)) = (&node.report, node.live_address()) else {
            continue;
        };
        if !is_known(pass, node, report) {
            continue;
        }
        let desired = desired(pass, node, report);
        let held = report.desired.as_ref().map(|held| held.digest.as_str());
        let is_sent = !holds_undigested(report, &desired) || lacks_history(report, &desired);
        let is_current = is_sent || held == Some(&desired.digest());
        // Do not resend a configuration that has `distrust`, the instruction to leave service and
        // resync. Sending it again would count as another disruption.
        let is_leaving = desired.distrust.is_some() && desired.snapshot.is_none();
        if is_current || is_leaving || !only_order_differs(pass, node, &desired, held) {
            continue;
        }
        let why = "its snapshot request has changed";
        step.assign(address, desired, why);
    }
}

/// Whether the operator has everything that it needs to build a node's configuration, and the
/// node's sidecar can handle that configuration.
fn is_known(pass: &Pass<'_>, node: &Node<'_>, report: &NodeReport) -> bool {
    let access = &pass.ring.access;
    // In a rescaled ring, send nothing to a sidecar of an older release. That sidecar would drop
    // the ring map, which assigns hash ranges to the nodes. Its engine would then derive the ranges
    // from the tokens, and route keys to the wrong nodes.
    let takes_map =
        pass.ring.rescale.desired().is_none() || report.has_feature(NodeDesired::FEATURE_RESCALE);
    restore_terms(pass, node, report).is_some()
        && takes_map
        && store_kind::old_sidecar(pass.cluster, report).is_none()
        && !remotes::are_unknown(pass.cluster, pass.observed)
        && links::are_known(pass)
        && !access.holds_back(pass.cluster, pass.observed, report)
}

/// Whether a node has the desired values of `quorum_racks`, `order`, `log` and `access`. They are
/// compared separately, because the configuration's digest does not cover them. A field that the
/// sidecar does not know counts as up to date, to avoid resending it for ever.
fn holds_undigested(report: &NodeReport, desired: &NodeDesired) -> bool {
    let held = report.desired.as_ref();
    let known = held.and_then(|held| held.quorum_racks.as_ref());
    let order = held.and_then(|held| held.order);
    let access = held.and_then(|held| held.access.as_ref());
    let access = access.zip(desired.access.as_ref());
    known.is_none_or(|racks| *racks == desired.quorum_racks)
        && access.is_none_or(|(held, wanted)| *held == wanted.id)
        && order.is_none_or(|order| order == desired.order)
        && held
            .and_then(|held| held.log)
            .is_none_or(|log| log == desired.log)
}

/// Whether a node's configuration must be resent to update the result of the ring's last backup and
/// restore. No other planner step waits for that update. A configuration with `distrust` (leave
/// service and resync) is not resent for this, because that would count as a disruption.
fn lacks_history(report: &NodeReport, desired: &NodeDesired) -> bool {
    let held = report.desired.as_ref().and_then(|held| held.history);
    held.is_some_and(|held| held != desired.history) && desired.distrust.is_none()
}

/// Whether a node's configuration, whose digest is `held`, matches `desired` apart from two fields:
/// the request for a backup snapshot, and `archive.may_idle`.
fn only_order_differs(
    pass: &Pass<'_>,
    node: &Node<'_>,
    desired: &NodeDesired,
    held: Option<&str>,
) -> bool {
    let before = snapshot::earlier_orders(pass.cluster, pass.observed, node);
    let other_rest = desired.archive.clone().map(|it| ArchiveOrder {
        may_idle: !it.may_idle,
        ..it
    });
    let mut candidates = before.into_iter().map(Some).chain([None]);
    candidates.any(|snapshot| {
        let mut other = NodeDesired {
            snapshot,
            ..desired.clone()
        };
        held == Some(&other.digest())
            || other_rest.is_some() && {
                other.archive.clone_from(&other_rest);
                held == Some(&other.digest())
            }
    })
}

/// The messages about ignored settings, from validation and from the nodes, without duplicates.
fn refused_settings(pass: &Pass<'_>) -> Vec<String> {
    let known = pass.cluster.faults.iter().map(|fault| {
        let InvalidSetting { of, name, why } = fault;
        let name = shown_name(name);
        format!("{of} {name} is left out (correct it in the resource, or take it out): {why}")
    });
    let reported = pass.ring.nodes.iter().filter_map(Node::refused_setting);
    let mut messages: Vec<String> = Vec::new();
    for message in known.chain(reported.map(without_values)) {
        if !messages.contains(&message) {
            messages.push(message);
        }
    }
    messages
}

pub(crate) fn desired(pass: &Pass<'_>, node: &Node<'_>, report: &NodeReport) -> NodeDesired {
    let cluster = pass.cluster;
    let held = report.desired.as_ref().map_or(0, |held| held.generation);
    let terms = restore_terms(pass, node, report).unwrap_or_default();
    let mut donors = [links::remote_donors(pass, node), donors(pass.ring, node)].concat();
    if let Some(whole) = &terms.donors {
        donors.retain(|donor| whole.contains(&donor.name));
    }
    let (grant, distrust) = if terms.decides {
        let accepted = terms.may_accept.then(|| grant(pass, node)).flatten();
        (accepted, terms.distrust)
    } else {
        let behind = renewal::distrust(pass, node, report);
        let left = || restore::left_held(pass.ring, node, report);
        (grant(pass, node), behind.or_else(left))
    };
    let mut store = pod_resources::store_settings(cluster, pass.ring, node);
    store.settings = EffectiveSettings::of(&store).settings;
    let mut desired = NodeDesired {
        cluster: cluster.id.clone(),
        cluster_generation: cluster.generation,
        generation: held.saturating_add(1),
        node: NodeIdentity {
            name: node.name.clone(),
            pod_uid: node.pod_uid().to_owned(),
            datacenter: cluster.spec.datacenter.clone(),
            rack: node.rack.name.clone(),
            token: node.token,
            host: node.host.clone(),
        },
        peers: peers(pass, node),
        links: links::for_node(pass, node, report),
        donors,
        copy_not_before: turn(pass, node),
        snapshot: snapshot::order(cluster, pass.observed, node),
        restore: terms.order,
        compare: comparison::order(pass, node),
        grant,
        distrust,
        hold: terms.hold,
        // Tell all nodes of a new ring to serve at the same time, and only after the ConfigMap with
        // the tokens has recorded that the ring serves.
        serve: warm_up::gate_is_open(pass),
        majority_elsewhere: pass.ring.is_served_elsewhere(cluster, node),
        consistency: cluster.consistency,
        quorum_racks: safety::quorum_racks(pass.cluster, pass.ring, pass.now),
        order: write_order::desired(cluster, pass.ring),
        log: write_order::desired_log(cluster, pass.ring, node),
        rescale: pass.ring.rescale.desired().cloned(),
        save_copy: rescale::save_copy(pass.ring, node),
        leaving_modules: leaving_modules(pass, node, report),
        archive: archive::order(&BackupView::of(pass), node),
        access: pass.ring.access.for_node(report),
        history: pass.history,
        engine: hash_tag::engine_settings(cluster, pass.ring),
        store,
        health: cluster.health.clone(),
    };
    // Leave out the fields that a sidecar of an older release would drop. Otherwise its
    // configuration would never match, and would be resent in every reconcile.
    desired.log.is_durable &= report.has_feature(DesiredLog::FEATURE_DURABILITY);
    if !report.has_feature(DesiredLog::FEATURE_DATABASES) {
        desired.log.first_group = None;
    }
    home::naming::fit_to_sidecar(&mut desired, report);
    desired
}

fn leaving_modules(pass: &Pass<'_>, node: &Node<'_>, report: &NodeReport) -> Modules {
    let own = node
        .modules()
        .filter(|_| report.has_feature(NodeDesired::FEATURE_MODULES));
    own.unwrap_or_default()
        .without(pass.cluster.spec.modules().iter().collect())
}

/// The desired configuration and the address of a node; `None` unless the node already has that
/// configuration, apart from the instruction to compare keys.
pub(crate) fn if_up_to_date<'n>(
    pass: &Pass<'_>,
    node: &'n Node<'_>,
) -> Option<(NodeDesired, &'n str)> {
    let report = node.heard()?;
    let address = node.live_address()?;
    restore_terms(pass, node, report)?;
    let desired = desired(pass, node, report);
    let held = report.desired.as_ref()?;
    let holds = held.digest == desired.digest() && holds_undigested(report, &desired);
    (holds && !lacks_history(report, &desired)).then_some((desired, address))
}

/// The instructions that a running restore adds to a node's configuration. `None` while they are
/// unknown.
fn restore_terms(pass: &Pass<'_>, node: &Node<'_>, report: &NodeReport) -> Option<Terms> {
    let view = restore::RestoreView {
        cluster: pass.cluster,
        observed: pass.observed,
        ring: pass.ring,
        underway: pass.underway,
        now: pass.now,
        holds_desired: &|_| false,
        is_lost: &|_| false,
    };
    restore::terms(&view, node, report)
}

/// Whether a node is reachable and has its desired configuration.
pub(crate) fn holds_desired(pass: &Pass<'_>, node: &Node<'_>) -> bool {
    node.heard().is_some_and(|report| {
        is_known(pass, node, report) && holds(pass, node, report, &desired(pass, node, report))
    })
}

/// Whether a node already has the configuration `desired`, apart from the request for a backup
/// snapshot.
fn holds(pass: &Pass<'_>, node: &Node<'_>, report: &NodeReport, desired: &NodeDesired) -> bool {
    let held = report.desired.as_ref().map(|held| held.digest.as_str());
    let holds = held == Some(&desired.digest()) || only_order_differs(pass, node, desired, held);
    holds && holds_undigested(report, desired)
}

/// All other nodes, sorted: the nodes of the spec, nodes that are being removed but still have
/// pods, and the nodes of other datacenters.
fn peers(pass: &Pass<'_>, node: &Node<'_>) -> Vec<Peer> {
    let cluster = pass.cluster;
    let declared = pass.ring.nodes.iter().map(|other| {
        let last = cluster.status_addresses.get(&other.name);
        other.as_peer(cluster, other.address().or(last.map(String::as_str)))
    });
    let local = declared
        .chain(removed_racks::leaving_peers(pass))
        .chain(rescale::draining_peers(pass));
    let mut peers: Vec<Peer> = local.filter(|peer| peer.host != node.host).collect();
    if pass.ring.home.desired().is_none() {
        peers.extend(remotes::peers(cluster, pass.observed).unwrap_or_default());
    }
    peers.sort_by_key(|it| {
        (
            it.datacenter.clone(),
            it.rack.clone(),
            it.token,
            it.host.clone(),
        )
    });
    peers
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::*;
    use crate::fake_cluster::{self, FakeCluster, targets};
    use crate::observed::Seen;
    use crate::plan::{Action, StepName};

    #[test]
    fn a_silent_node_is_not_written_to_and_does_not_stop_the_others() {
        let mut world = FakeCluster::settled(3, 1);
        world.mute.push("ring-a-0".to_owned());
        world.tick();
        world.edit(|spec| spec.health.failure_threshold = 5);
        let plan = world.plan();
        let told: Vec<String> = plan.actions.iter().map(|p| p.action.target()).collect();
        assert_eq!(told, ["node ring-b-0", "node ring-c-0"]);
        assert!(world.reasons().contains(&"NodeUnknown"));
    }

    #[test]
    fn a_directive_that_the_engine_would_not_start_with_is_told_and_goes_to_no_node() {
        let mut world = FakeCluster::settled(3, 1);
        let before = world.uids();
        let settings = |world: &mut FakeCluster, all: &[(&str, &str)]| {
            let all = all.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
            let all = all.collect();
            world.edit(|spec| spec.dynomite.settings = all);
        };
        settings(&mut world, &[("max_mgs", "300000"), ("mbuf_size", "1")]);
        for _ in 0..10 {
            world.pass();
        }
        assert_eq!(world.reasons(), ["SettingRefused", "SettingRefused"]);
        let said = world.waits()[0].message() + &world.waits()[1].message();
        for words in ["max_mgs", "unknown", "mbuf_size", "from 512", "take it out"] {
            assert!(said.contains(words), "{words}: {said}");
        }
        assert_eq!(world.uids(), before);
        for life in world.lives.values() {
            let held = &life.desired.as_ref().expect("it has one").engine.settings;
            assert!(held.keys().eq(["hash_tag"]), "{held:?}");
        }
        // With another engine image, values are not checked, because that engine may accept a value
        // that ours rejects. An unknown key is still refused, because sidecars do not write it to
        // the engine's configuration file.
        world.defaults.engine_image = "netflix:1".to_owned();
        let told = world.waits().into_iter().filter_map(|wait| match wait {
            Wait::SettingRefused { message } => Some(message),
            _ => None,
        });
        let told: Vec<String> = told.collect();
        assert!(told.len() == 1 && told[0].contains("max_mgs"), "{told:?}");
        world.defaults.engine_image = world.defaults.sidecar_image.clone();
        settings(&mut world, &[]);
        world.settle();
        assert!(world.reasons().is_empty());
        assert_eq!(world.uids(), before);
    }

    #[test]
    fn a_document_that_is_refused_again_and_again_is_told_and_tried_on() {
        let mut world = FakeCluster::settled(3, 1);
        let refused = &mut world.observed.documents_refused;
        refused.insert("ring-a-0".to_owned(), "of another cluster".to_owned());
        assert!(world.reasons().is_empty(), "it holds what it should");
        world.edit(|spec| spec.health.failure_threshold = 5);
        let plan = world.plan();
        assert_eq!(targets(&plan, StepName::Configure).len(), 3);
        let told = plan
            .waits
            .iter()
            .find(|w| w.wait.reason() == "DocumentRefused");
        let message = told.expect("it is told").wait.message();
        assert!(message.contains("of another cluster"), "{message}");
        assert!(message.contains("kubectl delete pod ring-a-0"), "{message}");
    }

    /// Tests that a cluster takes over its pods after it is deleted with `--cascade=orphan` and
    /// applied again.
    #[test]
    fn a_cluster_made_again_around_its_pods_takes_them_over() {
        let mut world = FakeCluster::settled(3, 2);
        world.edit(|spec| spec.health.failure_threshold += 1);
        world.settle();
        let pods = world.uids();
        let meta = &mut world.resource.metadata;
        meta.uid = Some("cluster-uid-2".to_owned());
        // The new resource's generation starts at 1 again. The operator must not mistake that for a
        // stale view of the spec.
        meta.generation = Some(1);
        let made = jiff::SignedDuration::from_hours(1);
        let made = world.now.checked_add(made).expect("in range");
        meta.creation_timestamp = Some(Time(made));
        world.resource.status = None;
        let o = &mut world.observed;
        let services = o.services.values_mut().map(|o| &mut o.metadata);
        let sets = o.stateful_sets.values_mut().map(|o| &mut o.metadata);
        let budgets = o
            .pod_disruption_budgets
            .values_mut()
            .map(|o| &mut o.metadata);
        for meta in services.chain(sets).chain(budgets) {
            meta.owner_references = None;
        }
        for secret in [&mut o.ca_secret, &mut o.node_secret, &mut o.admin_secret] {
            if let Seen::Known(Some(facts)) = secret {
                facts.owner_uid = None;
            }
        }
        world.settle();
        assert_eq!(world.uids(), pods);
        for life in world.lives.values() {
            let held = &life.desired.as_ref().expect("it has one").cluster;
            assert_eq!(held.uid, "cluster-uid-2");
            assert_eq!(held.created, Some(made));
        }
    }

    #[test]
    fn a_report_of_another_pod_is_not_taken() {
        let mut world = FakeCluster::settled(3, 1);
        let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-a-0") else {
            panic!("it was heard");
        };
        report.pod_uid = "somebody".to_owned();
        assert!(world.reasons().contains(&"NodeUnknown"));
        assert!(
            world
                .plan()
                .actions
                .iter()
                .all(|p| p.action.target() != "node ring-a-0")
        );
    }

    #[test]
    fn an_older_view_moves_no_node_back() {
        let mut world = FakeCluster::settled(3, 1);
        world.edit(|spec| spec.health.failure_threshold = 5);
        world.settle();
        world.resource.metadata.generation = Some(1);
        world.resource.spec.health.failure_threshold = 2;
        let plan = world.plan();
        assert!(
            !plan
                .actions
                .iter()
                .any(|p| matches!(p.action, Action::Assign { .. }))
        );
        assert!(world.reasons().contains(&"NewerDocument"));
    }

    #[test]
    fn an_older_view_takes_no_rack_away_and_changes_no_template() {
        let mut world = FakeCluster::settled(3, 1);
        world.edit(|spec| spec.consistency = crate::fake_cluster::at_one());
        world.edit(|spec| drop(spec.racks.pop()));
        let older = world.resource.clone();
        world.resource.spec.racks = fake_cluster::resource(3, 1).spec.racks;
        world.edit(|spec| {
            let setting = ("max_msgs".to_owned(), "300000".to_owned());
            spec.dynomite.settings.extend([setting]);
        });
        world.settle();
        world.resource = older;
        assert_eq!(world.plan().actions, []);
        let reasons = world.reasons();
        assert!(reasons.iter().all(|r| *r == "NewerDocument"), "{reasons:?}");
        // Once the cluster is being deleted, the operator must stop waiting with the reason
        // `NewerDocument`.
        let now = k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(world.now);
        world.resource.metadata.deletion_timestamp = Some(now);
        assert!(!world.reasons().contains(&"NewerDocument"));
    }

    #[test]
    fn a_node_that_is_away_keeps_its_place() {
        let mut world = FakeCluster::settled(3, 1);
        let pod = world.observed.pods.remove("ring-a-0").expect("it is there");
        let address = pod.status.and_then(|s| s.pod_ip);
        let peers = world.in_pass(|pass| peers(pass, &pass.ring.nodes[1]));
        let away = peers
            .iter()
            .find(|peer| peer.rack == "a")
            .expect("it is a peer");
        assert_eq!(away.address, address);
    }
}
