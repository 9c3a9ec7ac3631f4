//! Creates and repairs a ring's certificates, Services, `PodDisruptionBudgets` and `StatefulSets`,
//! and the ConfigMap with its tokens (the *token record*).

mod approval;
pub(crate) mod certificates;
pub(crate) mod credential_owners;
pub(crate) mod deletion;
pub(crate) mod drift;
mod foreign_changes;
mod recreation;
mod stale_spec;
pub(crate) mod volume_claims;
pub(crate) mod volume_size;

use std::collections::BTreeSet;

use kube::ResourceExt;

use crate::capabilities::roll::{image_check, pod_resources, successor_check};
use crate::capabilities::{hibernation, rescale};
use crate::observed::ownership::{foreign_record, obstacle};
use crate::observed::store_kind;
use crate::plan::{Action, Object, Pass, Step, delete_seen};
use crate::ring::home::last_home;
use crate::ring::{recreated_ring, tokens};
use crate::spec::ObjectKind;
use crate::wait::Notice;
use crate::{objects, reason};
use certificates::certificates;
use deletion::finalizer;
use foreign_changes::ensure;
use recreation::orphan_if_outdated;
use stale_spec::nodes_with_newer_spec;
use volume_claims::{clear_unbound, foreign_volume};

/// Creates missing objects, and updates objects that differ from the spec.
pub(crate) fn provision(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    for node in nodes_with_newer_spec(pass) {
        let message = format!(
            "node {} has a configuration from a newer spec than this operator has seen: the operator waits until its view is current",
            node.name
        );
        step.wait(Notice::waits(reason::NEWER_DOCUMENT, message));
        step.stop = true;
    }
    if step.stop {
        return step;
    }
    let (cluster, observed) = (pass.cluster, pass.observed);
    if let Some(problem) = foreign_record(cluster, observed)
        .or_else(|| store_kind::conflict(cluster, observed))
        .or_else(|| pass.ring.tokens.problem.clone())
    {
        // Stop the reconcile, because no pod may start while the ring's kind of store or its tokens
        // are uncertain.
        step.wait(problem);
        step.stop = true;
        return step;
    }
    finalizer(pass, &mut step);
    certificates(pass, &mut step);

    // A ring that lacks its home gets no pods, and keeps the token record of the earlier ring.
    let lacks_home = last_home::missing(cluster, observed, pass.ring).is_some();
    if !lacks_home
        && token_record(pass, &mut step)
        && recreated_ring::ignores_old_record(cluster, observed)
    {
        // The ConfigMap with the tokens is left from a deleted ring of the same name. Rewrite it
        // before creating anything else, because its old entries would be trusted once a
        // StatefulSet exists.
        return step;
    }
    for service in objects::services(cluster) {
        let seen = &observed.services;
        ensure(pass, &mut step, service, seen, Object::Service);
    }
    step.wait_all(objects::single_stack_notice(cluster, pass.ring));
    disruption_budgets(pass, &mut step);
    step.wait_all(pass.ring.modules.notices());
    // A pod would start with the access settings that its volume has saved.
    let lacks_access = cluster.undecided_access().is_some();
    if lacks_home || lacks_access || !image_check::accepts(pass, &mut step) {
        return step;
    }
    let mut old = None;
    let lacks_memory = pod_resources::keeps_stateful_sets(pass);
    for rack in &cluster.racks {
        let template = objects::Template::of(cluster, observed, rack, pass.ring.modules.files());
        old = old.or_else(|| template.upgrade_awaits(cluster));
        let set = objects::stateful_set(
            cluster,
            observed,
            &pass.ring.tokens,
            rack,
            template,
            pass.now,
        );
        if let Some(notice) = hibernation::delays_template(pass, &rack.name, &set) {
            step.wait(notice);
            continue;
        }
        if !rescale::accepts_engine(pass, rack, &mut step)
            || !lacks_memory && !successor_check::accepts_template(pass, rack, &set, &mut step)
        {
            step.held_racks.push(rack.name.clone());
            continue;
        }
        if let Some((action, why)) = orphan_if_outdated(pass, rack) {
            step.act(action, why);
            continue;
        }
        let seen = observed.stateful_sets.get(&set.name_any());
        if seen.is_some() && (lacks_memory || pass.ring.rescale.is_outdated()) {
            continue;
        }
        if seen.is_none()
            && let Some(wait) = foreign_volume(pass, rack)
        {
            step.wait(wait);
            continue;
        }
        if seen.is_none() && clear_unbound(pass, rack, &mut step) {
            continue;
        }
        let sets = &observed.stateful_sets;
        ensure(pass, &mut step, set, sets, Object::StatefulSet);
    }
    step.wait_all(old.map(|runs| approval::request(cluster, &runs)));
    step
}

/// Stops the reconcile of a ring that was created again without its `spec.home`, before any node
/// gets a configuration. The steps before this one publish the link Secret, which
/// `kubectl dynomite join` needs to name the home again.
pub(crate) fn await_home(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    if let Some(notice) = last_home::missing(pass.cluster, pass.observed, pass.ring) {
        step.wait(notice);
        step.stop = true;
    }
    step
}

/// Reconciles the token record, the `ConfigMap` that stores each node's token. Returns whether an
/// existing record is rewritten.
fn token_record(pass: &Pass<'_>, step: &mut Step) -> bool {
    let (cluster, observed) = (pass.cluster, pass.observed);
    if pass.ring.rescale.is_outdated() {
        // Leave the ConfigMap alone, because it has missed a rescale. Only the nodes know who owns
        // which keys now, and `rescale::rebuild` rebuilds it from their reports.
        return false;
    }
    let exists = tokens::has_record(cluster, observed);
    // Do not rewrite the ConfigMap from a stale read, which would erase the fact that the ring has
    // served. Nodes become ready only after the ConfigMap records that fact. So if nodes serve and
    // our copy does not record it, our copy is stale.
    if exists && pass.ring.served_since.is_none() && pass.ring.serves() {
        return false;
    }
    let tag = pass.ring.tokens.hash_tag.as_deref();
    let record = objects::token_record(cluster, observed, pass.ring, pass.ring.served_since, tag);
    let before = step.actions.len();
    ensure(pass, step, record, &observed.config_maps, Object::ConfigMap);
    if !exists && pass.ring.served_since.is_some() {
        let message = format!(
            "ConfigMap {} was missing, and was rebuilt from the ring's volume claims, pods and status",
            cluster.token_record()
        );
        step.act(
            Action::warning(reason::TOKEN_RECORD_REBUILT, message),
            "the token record was lost",
        );
    }
    exists && step.actions.len() > before
}

/// Creates the wanted `PodDisruptionBudgets` before it deletes obsolete ones. A pod that briefly
/// matches two of them merely cannot be evicted. With none, every eviction would be allowed.
fn disruption_budgets(pass: &Pass<'_>, step: &mut Step) {
    let seen = &pass.observed.pod_disruption_budgets;

    let leaving = pass.underway.leaving_racks().len();
    let wanted = objects::disruption_budgets(pass.cluster, pass.ring, leaving);
    let names: BTreeSet<String> = wanted.iter().map(ResourceExt::name_any).collect();
    for budget in wanted {
        ensure(pass, step, budget, seen, Object::PodDisruptionBudget);
    }
    let kind = ObjectKind::PodDisruptionBudget;
    for (name, seen) in seen {
        let stays = names.contains(name)
            || seen.metadata.deletion_timestamp.is_some()
            || obstacle(pass.cluster, kind, &seen.metadata).is_some();
        if let Some(action) = delete_seen(kind, &seen.metadata, false).filter(|_| !stays) {
            let why = if names.is_empty() {
                "a ring of one rack cannot spare a node: a budget would only block drains"
            } else {
                "other budgets replace it"
            };
            step.act(action, why);
        }
    }
}

#[cfg(test)]
mod tests {
    use jiff::SignedDuration;
    use k8s_openapi::api::core::v1::PersistentVolumeClaim;
    use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

    use super::*;
    use crate::fake_cluster::{FakeCluster, resource, targets};
    use crate::observed::Seen;
    use crate::plan::{Planned, StepName};

    #[test]
    fn everything_is_made_in_one_pass_certificates_first() {
        let world = FakeCluster::new(resource(3, 2));
        let made = targets(&world.plan(), StepName::Provision);
        let expected = [
            "Secret ring-node-tls",
            "ConfigMap ring-tokens",
            "Service ring",
            "Service ring-nodes",
            "Service ring-a",
            "Service ring-b",
            "Service ring-c",
            "PodDisruptionBudget ring-token-0",
            "PodDisruptionBudget ring-token-1",
            "StatefulSet ring-a",
            "StatefulSet ring-b",
            "StatefulSet ring-c",
        ];
        assert_eq!(made, expected);
    }

    #[test]
    fn edited_or_deleted_objects_come_back_without_touching_pods() {
        let mut world = FakeCluster::settled(3, 2);
        let pods = world.uids();
        world.observed.services.remove("ring-b");
        let set = world
            .observed
            .stateful_sets
            .get_mut("ring-a")
            .expect("it is there");
        set.spec.as_mut().expect("a spec").replicas = Some(5);
        let service = world
            .observed
            .services
            .get_mut("ring")
            .expect("it is there");
        service.metadata.owner_references = None;
        let again = targets(&world.plan(), StepName::Provision);
        assert_eq!(
            again,
            [
                "Service ring",
                "Event ChangeTakenBack",
                "Service ring-b",
                "StatefulSet ring-a",
                "Event ChangeTakenBack"
            ]
        );
        world.settle();
        assert_eq!(world.uids(), pods);
    }

    #[test]
    fn foreign_objects_are_left_alone() {
        let mut world = FakeCluster::settled(3, 1);
        let service = world
            .observed
            .services
            .get_mut("ring")
            .expect("it is there");
        let owner = &mut service
            .metadata
            .owner_references
            .as_mut()
            .expect("an owner")[0];
        owner.uid = "another".to_owned();
        assert_eq!(world.reasons(), ["PreviousOwner"]);
        assert!(world.plan().actions.is_empty());
        let service = world
            .observed
            .services
            .get_mut("ring")
            .expect("it is there");
        service.metadata.owner_references = None;
        service.metadata.labels = None;
        assert_eq!(world.reasons(), ["NameTaken"]);
        assert!(world.plan().actions.is_empty());
    }

    #[test]
    fn objects_of_another_ring_are_left_alone_whatever_their_kind() {
        let labelled = |meta: &mut ObjectMeta| {
            meta.owner_references = None;
            let labels = meta.labels.get_or_insert_default();
            let instance = dynomite_api::annotations::LABEL_INSTANCE;
            labels.insert(instance.to_owned(), "other".to_owned());
        };
        let owned = |meta: &mut ObjectMeta| {
            let owners = meta.owner_references.as_mut().expect("an owner");
            owners[0].uid = "other-uid".to_owned();
            owners[0].name = "other".to_owned();
        };
        for change in [&labelled as &dyn Fn(&mut ObjectMeta), &owned] {
            for kind in ["Service", "StatefulSet", "PodDisruptionBudget", "Secret"] {
                let mut world = FakeCluster::settled(3, 1);
                let o = &mut world.observed;
                let meta = match kind {
                    "Service" => &mut o.services.get_mut("ring-b").expect("it is there").metadata,
                    "StatefulSet" => {
                        let set = o.stateful_sets.get_mut("ring-b");
                        &mut set.expect("it is there").metadata
                    }
                    "PodDisruptionBudget" => {
                        let budget = o.pod_disruption_budgets.get_mut("ring-token-0");
                        &mut budget.expect("it is there").metadata
                    }
                    _ => {
                        let meta = o.services["ring"].metadata.clone();
                        let secrets = &mut o.secrets;
                        secrets.insert("ring-ca".to_owned(), meta);
                        secrets.get_mut("ring-ca").expect("it is there")
                    }
                };
                change(meta);
                let plan = world.plan();
                let taken = plan.waits.iter().find(|w| w.wait.reason() == "NameTaken");
                let message = taken.expect(kind).wait.message();
                assert!(
                    message.contains(kind) && message.contains("other"),
                    "{message}"
                );
                assert!(targets(&plan, StepName::Provision).is_empty(), "{kind}");
            }
        }
    }

    #[test]
    fn a_rack_does_not_take_over_the_volumes_another_ring_has_left() {
        let mut world = FakeCluster::new(resource(1, 2));
        let mut claim = PersistentVolumeClaim::default();
        let instance = dynomite_api::annotations::LABEL_INSTANCE;
        let labels = [(instance.to_owned(), "other".to_owned())];
        claim.metadata.labels = Some(labels.into());
        let name = "data-ring-a-1".to_owned();
        world.observed.foreign_claims.insert(name, claim);
        let plan = world.plan();
        let made = targets(&plan, StepName::Provision);
        assert!(!made.contains(&"StatefulSet ring-a".to_owned()), "{made:?}");
        let taken = plan.waits.iter().find(|w| w.wait.reason() == "NameTaken");
        let message = taken.expect("it is told").wait.message();
        assert!(
            message.contains("data-ring-a-1") && message.contains("ring other"),
            "{message}"
        );
        world.observed.foreign_claims.clear();
        let made = targets(&world.plan(), StepName::Provision);
        assert!(made.contains(&"StatefulSet ring-a".to_owned()), "{made:?}");
    }

    #[test]
    fn certificates_are_renewed_in_time_and_never_on_a_guess() {
        let mut world = FakeCluster::settled(3, 1);
        world.observed.ca_secret = Seen::Unknown("forbidden".to_owned());
        assert_eq!(world.reasons(), ["CertificatesUnknown"]);
        assert!(world.plan().actions.is_empty());

        let mut world = FakeCluster::settled(3, 1);
        let at = world.plan().wake_at.expect("certificates end some day");
        world.now = at
            .checked_sub(SignedDuration::from_secs(1))
            .expect("in range");
        assert!(world.plan().actions.is_empty());
        world.now = at;
        assert_eq!(
            targets(&world.plan(), StepName::Provision),
            ["Secret ring-node-tls"]
        );
    }

    #[test]
    fn the_certificate_for_people_is_made_alone_where_only_it_is_missing() {
        let issued = |world: &FakeCluster| {
            let actions = world.plan().actions;
            actions
                .into_iter()
                .find_map(|planned| match planned.action {
                    Action::IssueCertificates(what) => Some(what),
                    _ => None,
                })
        };
        let mut world = FakeCluster::settled(3, 1);
        assert_eq!(issued(&world), None);
        let made = world.observed.admin_secret.clone();
        // Simulate a ring from an older operator release, which created no admin Secret.
        world.observed.admin_secret = Seen::Known(None);
        let what = issued(&world).expect("it is missing");
        assert!(what.new_admin && !what.new_node && !what.new_ca);
        assert_eq!(what.admin_secret, "ring-admin-tls");
        let Seen::Known(Some(mut other)) = made else {
            panic!("it was made");
        };
        other.ca_digest = "another".to_owned();
        world.observed.admin_secret = Seen::Known(Some(other));
        assert!(issued(&world).expect("it opens nothing").new_admin);
        world.observed.admin_secret = Seen::Unknown("forbidden".to_owned());
        assert_eq!(world.reasons(), ["CertificatesUnknown"]);
    }

    #[test]
    fn a_statefulset_that_cannot_make_its_pods_is_touched_now_and_then() {
        let mut world = FakeCluster::settled(3, 1);
        let exceeded = "exceeded quota: pods".to_owned();
        world
            .observed
            .warnings
            .insert("ring-b".to_owned(), exceeded);
        let mut touched = Vec::new();
        for _ in 0..9 {
            let begin = world.now;
            let plan = world.pass();
            if !targets(&plan, StepName::Provision).is_empty() {
                touched.push(begin);
            }
        }
        let pauses = touched
            .windows(2)
            .map(|pair| pair[1].duration_since(pair[0]));
        assert_eq!(touched.len(), 3);
        assert!(pauses.into_iter().all(|pause| pause.as_secs() == 20));
        world.observed.warnings.clear();
        assert!(targets(&world.plan(), StepName::Provision).is_empty());
    }

    #[test]
    fn a_statefulset_is_recreated_for_larger_volumes_only_after_all_claims_have_grown() {
        let mut world = FakeCluster::settled(3, 2);
        let claim = world.observed.claims.get_mut("data-ring-b-1");
        claim.expect("it is there").status = None;
        world.edit(|spec| spec.storage.size = Quantity("20Gi".to_owned()));
        let mut gone = Vec::new();
        for _ in 0..8 {
            let orphaned = |p: &Planned| match &p.action {
                Action::Orphan { name, .. } => Some(name.clone()),
                _ => None,
            };
            gone.extend(world.pass().actions.iter().filter_map(orphaned));
        }
        // A claim that is not bound cannot grow yet.
        assert_eq!(gone, ["ring-a", "ring-c"]);
        let status = world.observed.claims["data-ring-a-0"].status.clone();
        let claim = world.observed.claims.get_mut("data-ring-b-1");
        claim.expect("it is there").status = status;
        let before = world.uids();
        world.settle();
        assert_eq!(world.uids(), before);
        let size = objects::template_size(&world.observed.stateful_sets["ring-b"]);
        assert_eq!(size, Some(Quantity("20Gi".to_owned())));
    }

    /// Leaves all claims `Pending`, as in a new ring that gets no volumes.
    fn unbound(world: &mut FakeCluster) {
        for claim in world.observed.claims.values_mut() {
            claim.status.get_or_insert_default().phase = Some("Pending".to_owned());
        }
    }

    fn asks_for(world: &FakeCluster, node: &str) -> (Option<String>, String) {
        let claim = &world.observed.claims[&format!("data-{node}")];
        let spec = claim.spec.clone().expect("it has one");
        let requests = spec.resources.and_then(|r| r.requests).expect("a size");
        (spec.storage_class_name, requests["storage"].0.clone())
    }

    #[test]
    fn unbound_claims_are_recreated_when_the_spec_is_corrected() {
        // First both the class and the size are wrong, then only the class.
        for size in ["10Pi", "10Gi"] {
            let mut world = FakeCluster::new(resource(3, 2));
            world.edit(|spec| {
                spec.storage.class_name = Some("fsat".to_owned());
                spec.storage.size = Quantity(size.to_owned());
            });
            while world.observed.claims.len() < 6 {
                world.pass();
            }
            unbound(&mut world);
            assert_eq!(asks_for(&world, "ring-c-1").0.as_deref(), Some("fsat"));
            world.edit(|spec| {
                spec.storage.class_name = None;
                spec.storage.size = Quantity("10Gi".to_owned());
            });
            world.settle();
            for node in ["ring-a-0", "ring-b-1", "ring-c-1"] {
                assert_eq!(asks_for(&world, node), (None, "10Gi".to_owned()));
            }
        }
    }

    #[test]
    fn a_cluster_made_again_with_another_class_keeps_its_volumes() {
        let mut world = FakeCluster::settled(3, 1);
        let uid = |world: &FakeCluster| world.observed.claims["data-ring-a-0"].metadata.uid.clone();
        let (before, pods) = (uid(&world), world.uids());
        world.edit(|spec| spec.storage.class_name = Some("fast".to_owned()));
        world.settle();
        assert_eq!((uid(&world), world.uids()), (before, pods));
        assert_eq!(asks_for(&world, "ring-a-0").0, None);
        let set = &world.observed.stateful_sets["ring-a"];
        assert_eq!(objects::template_class(set), Some("fast"));
    }

    #[test]
    fn a_cluster_made_again_with_another_medium_gets_other_statefulsets() {
        let mut world = FakeCluster::settled(3, 1);
        let before = world.observed.stateful_sets["ring-a"].metadata.uid.clone();
        world.edit(|spec| spec.storage.medium = dynomite_api::crd::StorageMedium::None);
        world.settle();
        let set = &world.observed.stateful_sets["ring-a"];
        assert_ne!(set.metadata.uid, before);
        assert_eq!(objects::template_size(set), None);
        assert!(world.observed.claims.contains_key("data-ring-a-0"));
    }

    #[test]
    fn a_volume_that_grows_is_told_of_and_keeps_nothing_waiting() {
        let mut world = FakeCluster::settled(3, 1);
        world.edit(|spec| spec.storage.size = Quantity("20Gi".to_owned()));
        world.settle();
        let claim = world.observed.claims.get_mut("data-ring-a-0");
        let status = claim.and_then(|claim| claim.status.as_mut());
        let capacity = [("storage".to_owned(), Quantity("10Gi".to_owned()))];
        status.expect("it has one").capacity = Some(capacity.into());
        let waits = world.waits();
        assert_eq!(world.reasons(), ["VolumeGrowing"]);
        assert!(waits[0].informs());
        assert!(waits[0].message().contains("from 10Gi to 20Gi"));
    }

    fn budgets(world: &FakeCluster) -> Vec<(String, Option<String>)> {
        let budgets = world.observed.pod_disruption_budgets.iter();
        budgets
            .map(|(name, budget)| {
                let spec = budget.spec.as_ref().expect("a spec");
                let labels = spec.selector.as_ref().and_then(|s| s.match_labels.as_ref());
                let ordinal = labels.and_then(|l| l.get("apps.kubernetes.io/pod-index"));
                (name.clone(), ordinal.cloned())
            })
            .collect()
    }

    #[test]
    fn each_token_has_its_budget() {
        let each = [
            ("ring-token-0".to_owned(), Some("0".to_owned())),
            ("ring-token-1".to_owned(), Some("1".to_owned())),
        ];
        for racks in [2, 3] {
            assert_eq!(budgets(&FakeCluster::settled(racks, 2)), each);
        }
    }

    #[test]
    fn an_outdated_budget_is_deleted_and_foreign_budgets_stay() {
        let mut world = FakeCluster::settled(2, 1);
        // Add a PodDisruptionBudget from an older operator release, and one that has another owner.
        let mut old = world.observed.pod_disruption_budgets["ring-token-0"].clone();
        old.metadata.name = Some("ring".to_owned());
        let mut strange = old.clone();
        strange.metadata.name = Some("theirs".to_owned());
        let owners = strange.metadata.owner_references.as_mut();
        owners.expect("an owner")[0].uid = "another".to_owned();
        let seen = &mut world.observed.pod_disruption_budgets;
        seen.insert("ring".to_owned(), old);
        seen.insert("theirs".to_owned(), strange);
        let gone = targets(&world.plan(), StepName::Provision);
        assert_eq!(gone, ["PodDisruptionBudget ring"]);
        world.settle();
        let left: Vec<String> = budgets(&world).into_iter().map(|(name, _)| name).collect();
        assert_eq!(left, ["ring-token-0", "theirs"]);
    }

    #[test]
    fn a_ring_of_one_rack_has_no_budget() {
        let mut world = FakeCluster::settled(2, 1);
        assert!(!world.observed.pod_disruption_budgets.is_empty());
        world.edit(|spec| drop(spec.racks.pop()));
        world.settle();
        assert!(world.observed.pod_disruption_budgets.is_empty());
    }
}
