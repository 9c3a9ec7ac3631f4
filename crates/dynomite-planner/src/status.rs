//! Builds the status of a cluster from the observed state, the plan and its outcome.

pub(crate) mod grace_periods;
mod refused_writes;
mod softening;

use std::collections::BTreeMap;

use dynomite_api::Token;
use dynomite_api::contract::{
    NodePhase, NodeReport, PORT_CLIENT, Remedy, WarmUpProgress, WarmUpStage,
};
use dynomite_api::crd::{
    ClusterPhase, ConditionType, DynomiteCluster, DynomiteClusterStatus, FindingStatus, NodeStatus,
    PlanStatus, RackStatus, RemedyStatus, TokenStatus, WarmUpStatus, set_condition,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

use crate::access;
use crate::observed::Observed;
use crate::plan::{Action, Outcome, Plan, StepName, Waiting};
use crate::pod_status;
use crate::racks::quorum::Headroom;
use crate::remotes::Remote;
use crate::ring::{Node, Ring};
use crate::spec_validation::{Cluster, DeclaredRack, Violations};
use crate::wait_reasons::Wait;

use softening::Calm;

/// How many entries `status.plan` has at most; a ring of many nodes may wait for each.
const PLAN_LIMIT: usize = 32;
/// How many findings a node has in its status at most.
const FINDINGS_LIMIT: usize = 16;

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

/// Keeps the remedies of silent nodes. Otherwise they would be reported again when the nodes
/// answer.
fn keep_remedies(ring: &Ring<'_>, previous: &DynomiteClusterStatus, racks: &mut [RackStatus]) {
    let nodes = racks.iter_mut().flat_map(|rack| &mut rack.nodes);
    for (status, node) in nodes.zip(&ring.nodes) {
        let mut before = previous.racks.iter().flat_map(|rack| &rack.nodes);
        let before = before.find(|before| before.name == status.name);
        if let (Err(_), Some(before)) = (&node.report, before) {
            status.remedies.clone_from(&before.remedies);
        }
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

/// The content of one condition.
struct ConditionValue {
    status: Option<bool>,
    reason: String,
    message: String,
}

impl ConditionValue {
    fn new(status: Option<bool>, reason: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            status,
            reason: reason.into(),
            message: message.into(),
        }
    }

    fn set(
        &self,
        of: ConditionType,
        all: &mut Vec<Condition>,
        generation: Option<i64>,
        now: Timestamp,
    ) {
        let (reason, message) = (&self.reason, &self.message);
        set_condition(all, of, self.status, reason, message, generation, now);
    }
}

fn yes(reason: impl Into<String>, message: impl Into<String>) -> ConditionValue {
    ConditionValue::new(Some(true), reason, message)
}

fn no(reason: &str, message: impl Into<String>) -> ConditionValue {
    ConditionValue::new(Some(false), reason, message)
}

fn unknown(reason: &str, message: impl Into<String>) -> ConditionValue {
    ConditionValue::new(None, reason, message)
}

/// Everything a status is made from.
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

    /// The conditions to set. Every other condition keeps its value.
    fn conditions(&self) -> impl Iterator<Item = (ConditionType, ConditionValue)> {
        let (cluster, observed, ring) = (self.cluster, self.observed, self.ring);
        let value = |(status, reason, message)| ConditionValue::new(status, reason, message);
        // A short silence of a replica does not change this condition.
        let level = (!self.calm.keeps_any()).then(|| self.level());
        let order = crate::one_order::condition(cluster, ring);
        let order = order.map(|(status, reason, message)| (Some(status), reason, message));
        let closed = observed
            .access
            .is_some()
            .then(|| access::status::condition(cluster, observed, ring));
        let backups = crate::backup::health(cluster, observed, self.now);
        let all = [
            (ConditionType::Ready, Some(self.ready())),
            (ConditionType::Reconciling, Some(self.reconciling())),
            (ConditionType::Stalled, Some(self.stalled())),
            (ConditionType::Available, Some(self.availability())),
            (ConditionType::TokensAssigned, Some(self.tokens_assigned())),
            (ConditionType::Paused, Some(self.paused())),
            (ConditionType::ReplicasLevel, level),
            (ConditionType::OneOrder, order.map(value)),
            (ConditionType::Closed, closed.map(value)),
            (ConditionType::BackupHealthy, backups.map(value)),
            (ConditionType::RemotesKnown, self.remotes_known()),
        ];
        all.into_iter().filter_map(|(of, value)| Some((of, value?)))
    }

    fn ready(&self) -> ConditionValue {
        let nodes = self.ring.nodes.len();
        let all = self.all_serve();
        if self.cluster.paused() && all {
            let message = format!("all {nodes} nodes are ready, and spec.paused is true");
            return yes("Paused", message);
        }
        if all && self.settled() {
            return yes("AllNodesReady", format!("all {nodes} nodes are ready"));
        }
        let nodes = self.ring.nodes.iter();
        let down: Vec<&Node<'_>> = nodes.filter(|node| !self.serves(node)).collect();
        let unheard = |n: &&Node<'_>| n.pod_ready() && n.report.is_err();
        let only_unheard = !down.is_empty() && down.iter().all(unheard);
        let status = (!only_unheard).then_some(false);
        let (reason, message) = self.explanation().unwrap_or_else(|| {
            let message = down.first().map_or_else(String::new, |node| {
                format!("node {}: {}", node.name, self.calm.lacks(node))
            });
            ("NodesNotReady".to_owned(), message)
        });
        ConditionValue::new(status, reason, message)
    }

    fn reconciling(&self) -> ConditionValue {
        if self.cluster.paused() && !self.cluster.deleting {
            return no("Paused", "spec.paused is true");
        }
        if let Some(wait) = self.stalling() {
            return no("Stalled", wait.message());
        }
        match self.explanation() {
            Some((reason, message)) => yes(reason, message),
            None => no("Settled", "the cluster is as declared"),
        }
    }

    fn stalled(&self) -> ConditionValue {
        match self.stalling() {
            Some(wait) => yes(wait.reason(), wait.message()),
            None => no("NotStalled", "nothing waits for a person"),
        }
    }

    fn availability(&self) -> ConditionValue {
        if self.ring.served_since.is_none() {
            let message = "the ring has not begun to serve";
            return no("NeverServed", message);
        }
        let poor = self.tokens().into_iter().find(|token| token.headroom < 0);
        let message = poor.map(|token| {
            format!(
                "token {}: {} replicas are ready, the consistency needs {}",
                token.token, token.ready, token.required
            )
        });
        match (self.available(), self.writes_refused()) {
            (Some(true) | None, Some(refused)) => no("WritesRefused", refused),
            (Some(true), None) => yes(
                "EveryTokenServed",
                "every token can be served at the configured consistency",
            ),
            (Some(false), _) => no("TooFewReplicas", message.unwrap_or_default()),
            (None, None) => unknown("NodeUnknown", message.unwrap_or_default()),
        }
    }

    fn level(&self) -> ConditionValue {
        let levels = &self.ring.levels;
        if let Some((node, behind)) = levels.all_behind().next() {
            return no("NodeBehind", behind.describe(node));
        }
        if let Some((node, coordinator)) = levels.all_cut_off().next() {
            let message = levels.describe_cut_off(node, coordinator);
            return no("NodeCutOff", message);
        }
        let differ = |node: &&Node<'_>| crate::repair::comparison::differing_keys(node) > 0;
        let compared = self.cluster.spec.compare.enabled;
        if let Some(node) = self.ring.nodes.iter().find(differ).filter(|_| compared) {
            let keys = crate::repair::comparison::differing_keys(node);
            let message = format!("{keys} keys of node {} and its replicas differ", node.name);
            return no("ReplicasDiffer", message);
        }
        if let Some(node) = levels.unnumbered() {
            let message = format!(
                "the engine of node {node} does not number its writes: missed writes cannot be detected, and a copy may lose or repeat the writes of a moment"
            );
            return unknown("NotNumbered", message);
        }
        if self.ring.nodes.iter().any(|node| !node.proven()) {
            let message = "a node is not compared with its replicas before its data is proven";
            return unknown("NodesNotReady", message);
        }
        let mut leaving = self.ring.leaving.iter();
        if let Some((node, why)) = leaving.find_map(|node| Some((node, node.in_doubt()?))) {
            let message = format!(
                "node {} of a rack that leaves may have writes that the others missed, and cannot be asked: {why}",
                node.name
            );
            return unknown("NodeUnknown", message);
        }
        if let Some((node, other)) = levels.in_doubt() {
            let message = levels.describe_doubt(node, other);
            return unknown("NodeInDoubt", message);
        }
        let message = format!(
            "the nodes of each token in datacenter {} have received the same writes",
            self.cluster.spec.datacenter
        );
        yes("Level", message)
    }

    /// `None` until every datacenter was requested, so that a restarted operator keeps the
    /// condition.
    fn remotes_known(&self) -> Option<ConditionValue> {
        if let Some(notice) = crate::remotes::unreached(self.cluster, self.observed, self.ring) {
            return Some(no(notice.reason, notice.message));
        }
        let remotes = &self.cluster.remotes;
        let asked = |remote: &Remote| self.observed.described.contains_key(&remote.name);
        if remotes.is_empty() && crate::remotes::are_reached(self.cluster, self.ring) {
            let message = "the nodes of every datacenter elsewhere are reached";
            return Some(yes("Reached", message));
        }
        if remotes.is_empty() || !remotes.iter().all(asked) {
            return None;
        }
        let silent = crate::remotes::waits(self.cluster, self.observed).next();
        Some(match silent {
            Some(wait) => no(wait.reason(), wait.message()),
            None => yes(
                "Described",
                "every datacenter elsewhere describes itself, and its nodes are followed",
            ),
        })
    }

    fn tokens_assigned(&self) -> ConditionValue {
        if let Some(problem) = &self.ring.tokens.problem {
            return no(problem.reason(), problem.message());
        }
        let name = self.cluster.token_record();
        if self.observed.config_maps.contains_key(&name) {
            let message =
                format!("every node has its token; they are recorded in ConfigMap {name}");
            yes("TokensAssigned", message)
        } else {
            no("NotRecorded", "the tokens are not recorded yet")
        }
    }

    fn paused(&self) -> ConditionValue {
        if self.cluster.paused() {
            yes("Paused", Wait::Paused.message())
        } else {
            no("NotPaused", "spec.paused is false")
        }
    }

    fn phase(&self) -> ClusterPhase {
        let all_ready = self.all_serve();
        let rolling = |wait: &Wait| {
            matches!(
                wait,
                Wait::MayNotLeave { .. }
                    | Wait::RackStays { .. }
                    | Wait::RevisionPending { .. }
                    | Wait::Resizing { .. }
            )
        };
        if self.cluster.deleting {
            ClusterPhase::Deleting
        } else if self.cluster.paused() {
            ClusterPhase::Paused
        } else if self.stalling().is_some() {
            ClusterPhase::Stalled
        } else if self.ring.served_since.is_none() {
            ClusterPhase::Provisioning
        } else if self.available() == Some(false) || self.writes_refused().is_some() {
            ClusterPhase::Unavailable
        } else if all_ready && self.settled() {
            ClusterPhase::Ready
        } else if all_ready
            || self.obstacles().any(rolling)
            || self.changes().any(|p| p.action.disrupts())
        {
            ClusterPhase::Updating
        } else {
            ClusterPhase::Degraded
        }
    }

    fn rack(&self, rack: &DeclaredRack) -> RackStatus {
        let nodes: Vec<&Node<'_>> = self.ring.of_rack(&rack.name).collect();
        let ready = nodes.iter().filter(|node| self.serves(node)).count();
        let stuck = nodes.iter().find(|node| node.blocker.is_some());
        let down = || nodes.iter().find(|node| !self.serves(node));
        let message = stuck.or_else(down).map_or_else(String::new, |node| {
            format!("node {}: {}", node.name, self.calm.lacks(node))
        });
        RackStatus {
            name: rack.name.clone(),
            ready: format!("{ready}/{}", nodes.len()),
            message,
            nodes: nodes.iter().map(|node| self.node(node)).collect(),
        }
    }

    fn node(&self, node: &Node<'_>) -> NodeStatus {
        if let Some(before) = self.calm.kept(node) {
            return before.clone();
        }
        let report = node.heard();
        let host = node.pod.and_then(pod_status::host).cloned();
        let zone = host.as_ref().and_then(|host| {
            let known = self.observed.kubernetes_nodes.known()?;
            known.get(host)?.zone.clone()
        });
        let (phase, since) = match node.awaits_donor_since() {
            Some(since) => Some((NodePhase::Starting, Time(since))),
            None => report.map(|report| (report.phase, Time(report.since))),
        }
        .unzip();
        NodeStatus {
            name: node.name.clone(),
            token: node.token,
            pod_uid: node.pod.and_then(|pod| pod.metadata.uid.clone()),
            addresses: self.addresses(node),
            kubernetes_node: host,
            zone,
            phase,
            since,
            ready: node.pod_ready(),
            message: self.calm.lacks(node),
            warm_up: report.and_then(warm_up),
            findings: self.findings(node),
            remedies: report.map_or_else(Vec::new, remedies),
        }
    }

    /// The problems of a node, from the waits and from its report. Each reason appears once.
    fn findings(&self, node: &Node<'_>) -> Vec<FindingStatus> {
        let mut found: BTreeMap<String, FindingStatus> = BTreeMap::new();
        let mut add = |reason: &str, message: String, since| {
            let finding = FindingStatus {
                reason: reason.to_owned(),
                message,
                since,
            };
            found.entry(finding.reason.clone()).or_insert(finding);
        };
        for waiting in &self.waits {
            if waiting.wait.wrong_with() == Some(&node.name) {
                add(waiting.wait.reason(), waiting.wait.message(), None);
            }
        }
        let told = node.report.iter().flat_map(|report| &report.findings);
        for finding in told.filter(|finding| !softening::passes(finding, self.now)) {
            let since = Some(Time(finding.since));
            add(&finding.reason, finding.message.clone(), since);
        }
        found.into_values().take(FINDINGS_LIMIT).collect()
    }

    /// The pod's addresses, or its last address while it is absent: the peers keep its place on the
    /// ring by that address.
    fn addresses(&self, node: &Node<'_>) -> Vec<String> {
        let status = node.pod.and_then(|pod| pod.status.as_ref());
        let listed = status.into_iter().flat_map(|it| &it.pod_ips).flatten();
        let mut addresses: Vec<String> = listed.map(|ip| ip.ip.clone()).collect();
        if addresses.is_empty() {
            addresses.extend(node.address().map(str::to_owned));
        }
        if addresses.is_empty() {
            let last = &self.cluster.status_addresses;
            addresses.extend(last.get(&node.name).cloned());
        }
        addresses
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

fn remedies(report: &NodeReport) -> Vec<RemedyStatus> {
    let status = |remedy: &Remedy| RemedyStatus {
        reason: remedy.reason.clone(),
        message: remedy.message.clone(),
        at: Time(remedy.at),
    };
    report.remedies.iter().map(status).collect()
}

fn warm_up(report: &NodeReport) -> Option<WarmUpStatus> {
    let copy = report.warm_up.as_ref()?;
    Some(WarmUpStatus {
        donor: copy.donor.clone(),
        stage: format!("{:?}", copy.stage),
        attempt: copy.attempt,
        percent: percent(copy),
        bytes_per_second: copy.bytes_per_second,
        seconds_left: copy.seconds_left,
        lag_bytes: copy.lag_bytes,
    })
}

/// The progress of the first copy. The size is an estimate, so 100 is shown only in the next stage.
fn percent(copy: &WarmUpProgress) -> Option<u32> {
    match copy.stage {
        WarmUpStage::Connecting => None,
        WarmUpStage::Copying => {
            let total = copy.bytes_total.filter(|total| *total > 0)?;
            let share = copy.bytes_done.saturating_mul(100) / total;
            Some(u32::try_from(share).unwrap_or(99).min(99))
        }
        WarmUpStage::Following | WarmUpStage::Cutting => Some(100),
    }
}

#[cfg(test)]
mod tests;
