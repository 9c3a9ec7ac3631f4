//! Handles the deletion of a cluster. Its volumes are kept, unless `storage.retention` is `Delete`.

use dynomite_api::crd::Retention;
use kube::ResourceExt;

use crate::capabilities::backup;
use crate::objects::metadata::selector;
use crate::observed::ownership::obstacle;
use crate::observed::{controller_uid, owned_by};
use crate::plan::{Action, Pass, Step};
use crate::reason;
use crate::ring::home::journals;
use crate::spec::{Cluster, ObjectKind};
use crate::wait::{Notice, Wait};

pub(crate) fn clears_volumes(cluster: &Cluster) -> bool {
    cluster.has_volumes() && cluster.storage.retention == Retention::Delete
}

/// Deletes the objects that have no owner reference, then removes the finalizer. Kubernetes'
/// garbage collector deletes the rest.
pub(crate) fn delete(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    if !pass.cluster.deleting {
        return step;
    }
    step.stop = true;
    if let Some(scratch) = &pass.observed.scratch {
        backup::end_scratch(&scratch.pod, &mut step);
    }
    if !pass.cluster.has_finalizer {
        return step;
    }
    if let Some(notice) = pending_writes(pass) {
        step.wait(notice);
        step.poll(pass.now);
        // Let the rest of the reconcile run if it can. The nodes still need new configuration, to
        // stop accepting writes in this datacenter or to get a repaired link to the home.
        step.stop = pass.ring.tokens.problem.is_some() || pass.ring.rescale.is_outdated();
        return step;
    }
    if clears_volumes(pass.cluster) && !volumes_are_gone(pass, &mut step) {
        return step;
    }
    step.act(
        Action::SetFinalizer { present: false },
        "the cleanup has finished",
    );
    step
}

/// Delays the deletion while this ring has acknowledged writes that have not reached the home
/// datacenter. The delay ends when Kubernetes deletes the racks anyway, for example together with
/// the namespace.
fn pending_writes(pass: &Pass<'_>) -> Option<Notice> {
    let (cluster, ring) = (pass.cluster, pass.ring);
    let mut sets = ring.all().filter_map(|node| Some(&node.set?.metadata));
    let has_racks = sets.any(|it| it.deletion_timestamp.is_none() && owned_by(it, &cluster.id.uid));
    if !has_racks || !journals::has_pending(cluster, ring) {
        return None;
    }
    let command = journals::missing_consent(cluster)?;
    let wait = "the deletion waits until the home has this ring's pending local writes";
    let is_stuck =
        cluster.spec.hibernated || journals::last_status(cluster).is_some_and(|it| it.pending > 0);
    Some(if is_stuck {
        let message = format!(
            "{wait}, which no other datacenter has. status.home.localWrites counts them. Repair the link or the home. If that is impossible, and to lose these writes: {command}"
        );
        Notice::asks_person(reason::LOCAL_WRITES_PENDING, message)
    } else {
        Notice::waits(reason::LOCAL_WRITES_PENDING, wait)
    })
}

/// Deletes the `StatefulSets` first, because they would recreate their volume claims. Then deletes
/// the claims, and the ConfigMap with the nodes' tokens. Returns whether all are gone.
fn volumes_are_gone(pass: &Pass<'_>, step: &mut Step) -> bool {
    let mut pods = Vec::new();
    for set in pass.observed.stateful_sets.values() {
        if obstacle(pass.cluster, ObjectKind::StatefulSet, &set.metadata).is_some() {
            continue;
        }
        pods.extend(set.metadata.name.clone());
        if set.metadata.deletion_timestamp.is_none() {
            let why = "the cluster is being deleted";
            step.delete(ObjectKind::StatefulSet, &set.metadata, false, why);
        }
    }
    pods.extend(pass.observed.pods.keys().cloned());
    if !pods.is_empty() {
        step.wait(Wait::PodsLeaving { pods });
        return false;
    }
    let mut gone = true;
    for claim in pass.observed.claims.values() {
        // Delete only claims created from our claim template: they carry its labels and have no
        // controller.
        let from_template = selector(pass.cluster, None)
            .iter()
            .all(|(key, value)| claim.labels().get(key) == Some(value));
        if !from_template || controller_uid(&claim.metadata).is_some() {
            continue;
        }
        gone = false;
        if claim.metadata.deletion_timestamp.is_none() {
            let kind = ObjectKind::PersistentVolumeClaim;
            step.delete(kind, &claim.metadata, false, "storage.retention is Delete");
        }
    }
    if let Some(record) = pass.observed.token_record(pass.cluster)
        && obstacle(pass.cluster, ObjectKind::ConfigMap, &record.metadata).is_none()
    {
        gone = false;
        let why = "the volumes that it describes are being deleted";
        step.delete(ObjectKind::ConfigMap, &record.metadata, false, why);
    }
    gone
}

/// Adds or removes the cluster's finalizer. It is needed only if volumes must be deleted, or if
/// writes may still have to reach the home datacenter. Otherwise it would needlessly block the
/// deletion of a namespace.
pub(super) fn finalizer(pass: &Pass<'_>, step: &mut Step) {
    let writes_locally =
        pass.ring.home.journal_bytes().is_some() || journals::has_pending(pass.cluster, pass.ring);
    let wanted = clears_volumes(pass.cluster) || writes_locally;
    if wanted != pass.cluster.has_finalizer {
        let why = if writes_locally {
            "local writes must reach the home before the cluster is deleted"
        } else if wanted {
            "storage.retention is Delete: volumes are deleted with the cluster"
        } else {
            "storage.retention is Retain: no volumes have to be deleted"
        };
        step.act(Action::SetFinalizer { present: wanted }, why);
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::*;
    use crate::fake_cluster::{FakeCluster, targets};
    use crate::plan::StepName;
    use crate::{status, steps};

    fn deleted(retention: Retention) -> FakeCluster {
        let mut world = FakeCluster::settled(3, 1);
        world.edit(|spec| spec.storage.retention = retention);
        world.settle();
        world.resource.metadata.deletion_timestamp = Some(Time(world.now));
        world
    }

    #[test]
    fn data_stays_by_default_and_nothing_holds_the_resource() {
        let world = deleted(Retention::Retain);
        assert!(!world.cluster().has_finalizer);
        assert!(world.plan().actions.is_empty());
    }

    #[test]
    fn a_spec_that_cannot_be_carried_out_holds_up_no_deletion() {
        use crate::fake_cluster::defaults;
        use crate::observed::Observed;
        use crate::spec::Cluster;
        use crate::status::Outcome;

        let mut world = FakeCluster::settled(3, 2);
        world.edit(|spec| spec.storage.retention = Retention::Delete);
        world.settle();
        let mut resource = world.resource.clone();
        let spec = &mut resource.spec;
        spec.racks.push(spec.racks[0].clone());
        spec.racks[1].tokens = Some(vec![dynomite_api::Token(3); 3]);
        spec.nodes_per_rack = 0;
        spec.consistency.write = Some(dynomite_api::contract::ConsistencyLevel::DcQuorum);
        assert!(Cluster::new(&resource, &defaults()).is_err());
        assert_eq!(Cluster::leaving(&resource, &defaults()), None);
        resource.metadata.deletion_timestamp = Some(Time(world.now));
        let cluster = Cluster::leaving(&resource, &defaults()).expect("it leaves");
        let plan = steps::plan(&cluster, &world.observed, world.now);
        let sets = targets(&plan, StepName::Delete);
        assert_eq!(sets.len(), 3, "{sets:?}");
        let (seen, outcome) = (&world.observed, Outcome::default());
        let status = status::status(&cluster, seen, &plan, None, &outcome, world.now);
        assert_eq!(
            status.phase,
            Some(dynomite_api::crd::ClusterPhase::Deleting)
        );
        let plan = steps::plan(&cluster, &Observed::default(), world.now);
        let finalizer = Action::SetFinalizer { present: false };
        assert!(plan.actions.iter().any(|p| p.action == finalizer));
    }

    #[test]
    fn volumes_go_after_the_pods_when_asked() {
        let mut world = deleted(Retention::Delete);
        assert!(world.cluster().has_finalizer);
        let mut foreign = world.observed.claims["data-ring-a-0"].clone();
        foreign.metadata.labels = None;
        world
            .observed
            .claims
            .insert("data-ring-a-7".to_owned(), foreign);
        let first = world.plan();
        assert!(first.actions.iter().all(|p| matches!(
            p.action,
            Action::Delete {
                kind: ObjectKind::StatefulSet,
                ..
            }
        )));
        for _ in 0..5 {
            world.pass();
        }
        let left: Vec<&String> = world.observed.claims.keys().collect();
        assert_eq!(left, ["data-ring-a-7"], "what is not ours stays");
        assert!(!world.observed.config_maps.contains_key("ring-tokens"));
        assert!(!world.cluster().has_finalizer);
    }
}
