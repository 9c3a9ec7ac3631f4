//! Builds the status of a cluster from the observed state, the plan and its outcome.

mod backups;
mod conditions;
mod forwarding;
pub(crate) mod grace;
mod losses;
mod nodes;
mod outage_cause;
mod phase;
mod plan_entries;
mod refusals;
mod replicas;
mod rescale;
mod token_availability;

use dynomite_api::contract::PORT_CLIENT;
use dynomite_api::crd::{
    ClusterPhase, ConditionType, DynomiteCluster, DynomiteClusterStatus, PlanStatus, RackStatus,
    SharedPlace,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::capabilities::provisioning::volume_size;
use crate::capabilities::{access, hibernation, restore};
use crate::observed::Observed;
use crate::plan::{Plan, StepName, Waiting};
use crate::ring::{Node, Ring, home, remotes};
use crate::spec::{Cluster, DeclaredRack, Violations};
use crate::wait::Notice;
use crate::{objects, reason};
use conditions::ConditionValue;
use grace::{Calm, GracePeriods};
use nodes::keep_remedies;

/// Builds the status at the end of a reconcile.
///
/// The function is pure and stable. Given the same facts and its own result as `previous`, it
/// returns an equal status, whatever `now` is. So an idle ring causes no status writes.
pub fn status(
    cluster: &Cluster,
    observed: &Observed,
    plan: &Plan,
    previous: Option<&DynomiteClusterStatus>,
    outcome: &Outcome,
    now: Timestamp,
) -> DynomiteClusterStatus {
    let ring = Ring::new(cluster, observed);
    let calm = Calm::new(&ring, previous, outcome.grace_periods.as_ref(), now);
    let mut view = StatusInput {
        cluster,
        observed,
        ring: &ring,
        plan,
        waits: calm.waits(&plan.waits),
        calm,
        previous,
        outcome,
        now,
    };
    view.adjust_waits();
    let ready = ring.nodes.iter().filter(|node| view.serves(node)).count();
    let mut racks: Vec<RackStatus> = cluster.racks.iter().map(|rack| view.rack(rack)).collect();
    if let Some(previous) = previous {
        keep_remedies(&ring, previous, &mut racks);
    }
    view.tell_of_shared_place(&racks);
    let complete = |rack: &&DeclaredRack| ring.of_rack(&rack.name).all(|node| view.serves(node));
    let racks_ready = cluster.racks.iter().filter(complete).count();
    let mut conditions = previous.map_or_default(|p| p.conditions.clone());
    let spec = &cluster.spec;
    for (of, applies) in [
        (ConditionType::DatacentersLevel, spec.home.is_some()),
        (ConditionType::Durable, cluster.is_durable()),
        (ConditionType::BackupHealthy, spec.backup.is_some()),
        (ConditionType::LogArchived, spec.backup_log().is_some()),
        (ConditionType::LogReplayed, spec.backup_log().is_some()),
        (
            ConditionType::RemotesKnown,
            !spec.remote_datacenters.is_empty(),
        ),
    ] {
        conditions.retain(|c| applies || c.type_ != of.name());
    }
    for (of, value) in view.conditions() {
        value.set(of, &mut conditions, Some(cluster.generation), now);
    }
    let missed_writes = forwarding::count(&ring, previous);
    let forwarded = forwarding::condition(cluster, &ring, &missed_writes);
    for (of, value) in [
        (ConditionType::WritesForwarded, forwarded),
        (ConditionType::RequestsAccepted, refusals::condition(&ring)),
        (
            ConditionType::FailoverSafe,
            conditions::risk_of_failover(cluster),
        ),
    ] {
        match value {
            Some(value) => value.set(of, &mut conditions, Some(cluster.generation), now),
            None => conditions.retain(|c| c.type_ != of.name()),
        }
    }
    DynomiteClusterStatus {
        observed_generation: Some(cluster.generation),
        operator_version: Some(env!("CARGO_PKG_VERSION").to_owned()),
        phase: Some(view.phase()),
        nodes: format!("{ready}/{}", ring.nodes.len()),
        racks_ready: format!("{racks_ready}/{}", cluster.racks.len()),
        nodes_per_rack: ring.tokens.by_ordinal.len().try_into().ok(),
        selector: scale_selector(cluster),
        rescale: view.rescale(),
        ranges: view.ranges(),
        endpoint: Some(format!("{}:{PORT_CLIENT}", cluster.client_host())),
        binding: access::condition::binding(cluster, observed),
        effective: Some(cluster.effective.clone()),
        access: access::condition::access(cluster, observed, &ring),
        served_since: ring.served_since.map(Time),
        volume_size: volume_size::reached(
            &ring,
            &cluster.storage.size,
            previous.and_then(|status| status.volume_size.as_ref()),
        ),
        store_release: (ring.oldest_store().map(|it| it.to_string()))
            .or_else(|| previous?.store_release.clone()),
        conditions,
        racks,
        tokens: view.tokens(),
        hash_tag: ring.tokens.hash_tag.clone(),
        quorum_racks: crate::safety::quorum_racks(cluster, &ring, now),
        home: home::status::status(
            cluster,
            &ring,
            previous.and_then(|it| it.home.as_ref()),
            now,
        ),
        remote_datacenters: remotes::statuses(cluster, observed),
        backup: view.backups(),
        missed_writes,
        lost_writes: view.lost_writes(),
        refresh: restore::refresh_status(cluster, observed, now),
        plan: view.plan_entries(),
    }
}

/// The selector for the `scale` subresource. A horizontal autoscaler treats the number of selected
/// pods as `nodesPerRack`, so it must see one rack. A vertical autoscaler resizes only the selected
/// pods, so it must see all racks.
fn scale_selector(cluster: &Cluster) -> Option<String> {
    let rack = match cluster.autoscaler.as_deref() {
        Some("vertical") => None,
        _ => Some(cluster.racks.first()?.name.as_str()),
    };
    let labels = objects::selector(cluster, rack);
    let terms = labels.iter().map(|(key, value)| format!("{key}={value}"));
    Some(terms.collect::<Vec<_>>().join(","))
}

/// The status of a resource that fails validation. The operator does not touch such a ring, so most
/// of the previous status is kept.
pub fn invalid_status(
    resource: &DynomiteCluster,
    violations: &Violations,
    now: Timestamp,
) -> DynomiteClusterStatus {
    let mut status = resource.status.clone().unwrap_or_default();
    let generation = resource.metadata.generation;
    status.observed_generation = generation;
    status.operator_version = Some(env!("CARGO_PKG_VERSION").to_owned());
    status.phase = Some(ClusterPhase::Stalled);
    let message = format!("the spec is invalid: {violations}");
    let mut set = |of, value, message: &str| {
        let verdict = ConditionValue::new(value, reason::INVALID_SPEC, message);
        verdict.set(of, &mut status.conditions, generation, now);
    };
    set(ConditionType::Ready, Some(false), &message);
    set(ConditionType::Reconciling, Some(false), &message);
    set(ConditionType::Stalled, Some(true), &message);
    if status.served_since.is_some() {
        let unwatched =
            "the operator neither changes nor checks the nodes until the spec is corrected";
        set(ConditionType::Available, None, unwatched);
    }
    if status.access.is_some() {
        let unread = "no change of access is applied until the spec is corrected, so every user keeps its old permissions";
        set(ConditionType::Closed, None, unread);
    }
    status.plan = vec![PlanStatus {
        step: StepName::Provision.name().to_owned(),
        reason: reason::INVALID_SPEC.to_owned(),
        message,
    }];
    status
}

struct StatusInput<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) observed: &'a Observed,
    pub(crate) ring: &'a Ring<'a>,
    pub(crate) plan: &'a Plan,
    /// What the plan is waiting for, after [`Calm`] has hidden or toned down the entries that are
    /// within their grace period.
    waits: Vec<Waiting>,
    calm: Calm<'a>,
    previous: Option<&'a DynomiteClusterStatus>,
    outcome: &'a Outcome,
    now: Timestamp,
}

impl StatusInput<'_> {
    /// Adjusts the list of what the operator waits for. Drops the notices about briefly lagging
    /// replicas, and adds a notice if a token has no majority. No planner step reports a missing
    /// majority, because it must also show while the steps are paused or stopped.
    fn adjust_waits(&mut self) {
        let mut waits = std::mem::take(&mut self.waits);
        waits.retain(|it| !self.is_about_short_lag(&it.wait));
        if hibernation::wait(self.plan).is_none()
            && let Some(notice) = self.wait_for_majority()
        {
            let (step, wait) = (StepName::WarmUp, notice.into());
            waits.insert(0, Waiting { step, wait });
        }
        self.waits = waits;
    }

    /// Adds a notice if replicas of one token share a Kubernetes node or a zone. This is done here,
    /// because only the status has the nodes' zones. A shared zone is reported only if the spec
    /// assigns zones to racks, because the Kubernetes cluster may have just one zone.
    fn tell_of_shared_place(&mut self, racks: &[RackStatus]) {
        let names_zones = self.cluster.racks.iter().any(|it| it.zone.is_some());
        if let Some(shared) = SharedPlace::find(racks).filter(|it| it.is_machine || names_zones) {
            let message = format!(
                "racks {} run replicas of one token in {}, whose loss can stop the token and lose writes: give each rack a zone of its own",
                shared.racks.join(", "),
                shared.place
            );
            let wait = Notice::informs(reason::RACKS_TOGETHER, message).into();
            let step = StepName::Provision;
            self.waits.push(Waiting { step, wait });
        }
    }

    /// Whether a node is ready, or was ready and has only briefly been unreachable.
    fn serves(&self, node: &Node<'_>) -> bool {
        node.ready() || self.calm.kept(node).is_some()
    }

    fn all_serve(&self) -> bool {
        self.ring.nodes.iter().all(|node| self.serves(node))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    pub failures: Vec<Failure>,
    /// The grace periods during which the status hides short problems, such as an unreachable node.
    /// With `None`, everything is reported at once.
    pub grace_periods: Option<GracePeriods>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub step: StepName,
    /// The object or node at which the action failed: see
    /// [`Action::target`](crate::Action::target).
    pub target: String,
    /// The reason in `CamelCase`, such as `Forbidden` or `QuotaExceeded`.
    pub reason: String,
    /// The error message, without details that change from one attempt to the next.
    pub message: String,
}

#[cfg(test)]
mod tests;
