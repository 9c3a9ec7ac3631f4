//! Builds the status of a cluster from the observed state, the plan and its outcome.

mod brief_disturbances;
mod cluster_phase;
mod conditions;
pub(crate) mod grace_periods;
mod racks_and_nodes;
mod refused_writes;

use std::collections::BTreeMap;

use dynomite_api::Token;
use dynomite_api::contract::PORT_CLIENT;
use dynomite_api::crd::{
    ClusterPhase, ConditionType, DynomiteCluster, DynomiteClusterStatus, PlanStatus, RackStatus,
    TokenStatus,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::access;
use crate::observed::Observed;
use crate::plan::{Action, Outcome, Plan, StepName, Waiting};
use crate::ring::quorum_racks::Headroom;
use crate::ring::{Node, Ring};
use crate::spec_validation::{Cluster, DeclaredRack, Violations};
use crate::wait_reasons::Wait;

use brief_disturbances::Calm;
use conditions::ConditionValue;
use racks_and_nodes::keep_remedies;

/// How many entries `status.plan` has at most; a ring of many nodes may wait for each.
const PLAN_LIMIT: usize = 32;

/// Makes the status after a pass.
///
/// Pure, and quiet: with the same facts and its own result as `previous` it
/// returns an equal status, whatever `now` is.
pub fn status(
    cluster: &Cluster,
    observed: &Observed,
    plan: &Plan,
    previous: Option<&DynomiteClusterStatus>,
    outcome: &Outcome,
    now: Timestamp,
) -> DynomiteClusterStatus {
    let ring = Ring::new(cluster, observed);
    let calm = Calm::new(&ring, previous, outcome.patience.as_ref(), now);
    let view = StatusInput {
        cluster,
        observed,
        ring: &ring,
        plan,
        waits: calm.waits(&plan.waits),
        calm,
        outcome,
        now,
    };
    let ready = ring.nodes.iter().filter(|node| view.serves(node)).count();
    let mut racks: Vec<RackStatus> = cluster.racks.iter().map(|rack| view.rack(rack)).collect();
    if let Some(previous) = previous {
        keep_remedies(&ring, previous, &mut racks);
    }
    let complete = |rack: &&DeclaredRack| ring.of_rack(&rack.name).all(|node| view.serves(node));
    let racks_ready = cluster.racks.iter().filter(complete).count();
    let mut conditions = previous.map(|p| p.conditions.clone()).unwrap_or_default();
    if cluster.spec.backup.is_none() {
        conditions.retain(|c| c.type_ != ConditionType::BackupHealthy.name());
    }
    if cluster.spec.remote_datacenters.is_empty() {
        conditions.retain(|c| c.type_ != ConditionType::RemotesKnown.name());
    }
    for (of, value) in view.conditions() {
        value.set(of, &mut conditions, Some(cluster.generation), now);
    }
    DynomiteClusterStatus {
        observed_generation: Some(cluster.generation),
        phase: Some(view.phase()),
        nodes: format!("{ready}/{}", ring.nodes.len()),
        racks_ready: format!("{racks_ready}/{}", cluster.racks.len()),
        endpoint: Some(format!("{}:{PORT_CLIENT}", cluster.client_host())),
        binding: access::status::binding(cluster, observed),
        access: access::status::access(cluster, observed, &ring),
        served_since: ring.served_since.map(Time),
        volume_size: crate::provision::volume_size::reached(
            &ring,
            &cluster.storage.size,
            previous.and_then(|status| status.volume_size.as_ref()),
        ),
        conditions,
        racks,
        tokens: view.tokens(),
        hash_tag: ring.tokens.hash_tag.clone(),
        quorum_racks: ring.counted.wanted.clone(),
        remote_datacenters: crate::remotes::statuses(cluster, observed),
        backup: crate::backup::cluster_status(cluster, observed, now),
        refresh: crate::restore::refresh_status(cluster, observed, now),
        plan: view.plan_entries(),
    }
}

/// The status of an invalid resource. The ring is left alone, and the rest of the status stays.
pub fn invalid_status(
    resource: &DynomiteCluster,
    violations: &Violations,
    now: Timestamp,
) -> DynomiteClusterStatus {
    let mut status = resource.status.clone().unwrap_or_default();
    let generation = resource.metadata.generation;
    status.observed_generation = generation;
    status.phase = Some(ClusterPhase::Stalled);
    let message = format!("the spec cannot be carried out: {violations}");
    for (of, value) in [
        (ConditionType::Ready, false),
        (ConditionType::Reconciling, false),
        (ConditionType::Stalled, true),
    ] {
        let verdict = ConditionValue::new(Some(value), "InvalidSpec", &message);
        verdict.set(of, &mut status.conditions, generation, now);
    }
    status.plan = vec![PlanStatus {
        step: StepName::Provision.name().to_owned(),
        reason: "InvalidSpec".to_owned(),
        message,
    }];
    status
}

struct StatusInput<'a> {
    cluster: &'a Cluster,
    observed: &'a Observed,
    ring: &'a Ring<'a>,
    plan: &'a Plan,
    /// The waits, softened by [`Calm`].
    waits: Vec<Waiting>,
    calm: Calm<'a>,
    outcome: &'a Outcome,
    now: Timestamp,
}

impl StatusInput<'_> {
    /// Whether a node is ready, or was ready before a short silence.
    fn serves(&self, node: &Node<'_>) -> bool {
        node.ready() || self.calm.kept(node).is_some()
    }

    /// Whether every declared node serves.
    fn all_serve(&self) -> bool {
        self.ring.nodes.iter().all(|node| self.serves(node))
    }

    /// How many replicas of a token serve and how many a quorum needs, among the racks that count.
    fn headroom(&self, token: Token) -> Headroom {
        let serves = |node: &Node<'_>| self.serves(node);
        self.ring.headroom_where(self.cluster, token, None, &serves)
    }

    /// The actions that change something.
    fn changes(&self) -> impl Iterator<Item = &crate::plan::Planned> {
        let actions = self.plan.actions.iter();
        actions.filter(|planned| {
            !leaves_ring_unchanged(planned.step) && !matches!(planned.action, Action::Event { .. })
        })
    }

    /// The failures of those actions.
    fn failures(&self) -> impl Iterator<Item = &crate::plan::Failure> {
        let failures = self.outcome.failures.iter();
        failures.filter(|failure| !leaves_ring_unchanged(failure.step))
    }

    /// The waits that keep the cluster from being as declared.
    fn obstacles(&self) -> impl Iterator<Item = &Wait> {
        let waits = self.waits.iter().map(|waiting| &waiting.wait);
        waits.filter(|wait| !wait.informs())
    }

    fn stalling(&self) -> Option<&Wait> {
        self.obstacles().find(|wait| wait.stalls())
    }

    /// The main reason why the cluster is not as declared. In order: a wait for a person, a
    /// blocker, a failure, any other wait.
    fn explanation(&self) -> Option<(String, String)> {
        let said = |wait: &Wait| (wait.reason().to_owned(), wait.message());
        let rank = |wait: &&Wait| match wait {
            wait if wait.stalls() => 0,
            Wait::Blocked { .. } => 1,
            Wait::NodeFailed { .. }
            | Wait::DocumentRefused { .. }
            | Wait::PreviousOwner { .. }
            | Wait::SettingRefused { .. } => 2,
            Wait::MayNotLeave { .. } | Wait::RackStays { .. } => 4,
            _ => 3,
        };
        let worst = self.obstacles().min_by_key(rank);
        if let Some(wait) = worst.filter(|wait| rank(wait) < 2) {
            return Some(said(wait));
        }
        if let Some(failure) = self.failures().next() {
            let message = format!("{}: {}", failure.target, failure.message);
            return Some((failure.reason.clone(), message));
        }
        if let Some(wait) = worst {
            return Some(said(wait));
        }
        let planned = self.changes().next()?;
        let message = format!("{}: {}", planned.action.target(), planned.why);
        Some(("Changing".to_owned(), message))
    }

    fn settled(&self) -> bool {
        self.changes().next().is_none()
            && self.obstacles().next().is_none()
            && self.failures().next().is_none()
    }

    /// The ready replicas of each token, in order of the tokens.
    fn tokens(&self) -> Vec<TokenStatus> {
        let mut tokens = self.ring.tokens.by_ordinal.clone();
        tokens.sort_unstable();
        tokens
            .into_iter()
            .map(|token| {
                let counted = self.headroom(token);
                let number = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
                let (ready, required) = (number(counted.ready), number(counted.required));
                TokenStatus {
                    token,
                    ready,
                    required,
                    headroom: ready.cast_signed().saturating_sub_unsigned(required),
                }
            })
            .collect()
    }

    /// Whether every token can be served; `None` when too little is known.
    fn available(&self) -> Option<bool> {
        let mut verdict = Some(true);
        for token in &self.ring.tokens.by_ordinal {
            let counted = self.headroom(*token);
            if counted.at_best < counted.required {
                return Some(false);
            }
            if counted.ready < counted.required {
                verdict = None;
            }
        }
        verdict
    }

    /// Names a token with too few stores that take writes, and the remedy. The token still answers
    /// reads.
    fn writes_refused(&self) -> Option<String> {
        let write = self.cluster.consistency.write;
        let required = write.required(self.ring.counted.racks(self.cluster));
        self.ring.tokens.by_ordinal.iter().find_map(|token| {
            let replicas: Vec<_> = self.ring.replicas(*token).collect();
            let why = refused_writes::why(&replicas, required)?;
            Some(format!("token {token}: {why}"))
        })
    }

    /// The failures, actions and waits. Desired documents are left out, because they take no time.
    fn plan_entries(&self) -> Vec<PlanStatus> {
        let mut entries: BTreeMap<(StepName, u8, usize), PlanStatus> = BTreeMap::new();
        let mut add = |step: StepName, class, reason: &str, message: String| {
            let entry = PlanStatus {
                step: step.name().to_owned(),
                reason: reason.to_owned(),
                message,
            };
            let at = entries.len();
            entries.insert((step, class, at), entry);
        };
        for failure in &self.outcome.failures {
            let message = format!("{}: {}", failure.target, failure.message);
            add(failure.step, 0, &failure.reason, message);
        }
        for planned in self.changes() {
            if let Some(reason) = verb(&planned.action) {
                let message = format!("{}: {}", planned.action.target(), planned.why);
                add(planned.step, 1, reason, message);
            }
        }
        for Waiting { step, wait } in &self.waits {
            add(*step, 2, wait.reason(), wait.message());
        }
        entries.into_values().take(PLAN_LIMIT).collect()
    }
}

/// Whether a step leaves the ring unchanged. Backups have their own status, and REST calls get
/// their own answer.
fn leaves_ring_unchanged(step: StepName) -> bool {
    matches!(
        step,
        StepName::Bind | StepName::Snapshot | StepName::Answer | StepName::Compare
    )
}

/// One word for an action that is worth telling.
fn verb(action: &Action) -> Option<&'static str> {
    match action {
        Action::Apply(_) | Action::WriteAccess(_) => Some("Apply"),
        Action::Delete { .. } | Action::DeleteAtOnce { .. } | Action::Evict { .. } => {
            Some("Delete")
        }
        Action::Orphan { .. } => Some("Recreate"),
        Action::Resize { .. } => Some("Resize"),
        Action::IssueCertificates(_) => Some("IssueCertificates"),
        Action::SetFinalizer { .. } => Some("SetFinalizer"),
        Action::Assign { .. }
        | Action::Event { .. }
        | Action::TrySuccessor { .. }
        | Action::HandCredentials { .. }
        | Action::RunErrand { .. }
        | Action::AnswerCall { .. }
        | Action::WriteBackup { .. }
        | Action::MakeBackup(_)
        | Action::TakeAnnotation { .. }
        | Action::TakePodAnnotation { .. }
        | Action::MakeRestore(_)
        | Action::WriteRestore { .. }
        | Action::SetRestoreFinalizer { .. }
        | Action::MakeScratch(_)
        | Action::EndScratch { .. }
        | Action::AnnotateBackup { .. }
        | Action::SetBackupFinalizer { .. } => None,
    }
}

#[cfg(test)]
mod tests;
