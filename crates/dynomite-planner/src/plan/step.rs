//! Defines the input (`Pass`) and the output (`Step`) of each step of the planner. One reconcile
//! runs all steps in order.

use dynomite_api::Token;
use dynomite_api::contract::BackupPlace;
use dynomite_api::contract::{NodeDesired, RingHistory};
use dynomite_api::crd::{DynomiteBackup, DynomiteBackupStatus, LossReason, LossStatus};
use dynomite_snapshot::future_times::is_ahead;
use dynomite_snapshot::task::BucketTask;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};

use super::{Action, AsSeen, Object, Plan, Planned, StepName, Waiting};
use crate::helpers::digest;
use crate::observed::Observed;
use crate::ring::{Node, Ring};
use crate::safety::GivenUp;
use crate::spec::{Cluster, ObjectKind};
use crate::turns::Underway;
use crate::wait::Wait;

/// How often a running backup, restore, verification or task is checked.
const POLL_INTERVAL: SignedDuration = SignedDuration::from_secs(1);

pub(crate) struct Pass<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) observed: &'a Observed,
    pub(crate) ring: &'a Ring<'a>,
    pub(crate) underway: &'a Underway<'a>,
    pub(crate) now: Timestamp,
    /// The decisions that the earlier steps of this reconcile have made.
    pub(crate) earlier: &'a Plan,
    /// The comparison of the replicas' keys that should run now, or when the next is due. It is
    /// computed once per reconcile, because it is costly and the same for every node.
    pub(crate) compared: &'a NextComparison,
    /// The last backup and the last restore, also computed once per reconcile.
    pub(crate) history: RingHistory,
}

impl Pass<'_> {
    /// Whether an earlier step of this reconcile takes a node down, changes a `StatefulSet`, or
    /// dry-runs a changed pod template.
    pub(crate) fn is_moving(&self) -> bool {
        self.earlier.actions.iter().any(|planned| {
            planned.action.disrupts()
                || matches!(planned.action, Action::Orphan { .. })
                || planned.step == StepName::Provision && matches!(planned.action, Action::TrySuccessor { .. })
                || matches!(&planned.action, Action::Apply(o) if matches!(**o, Object::StatefulSet(_)))
        })
    }

    /// Whether a pod is being resized in place.
    pub(crate) fn is_resizing(&self) -> bool {
        let acts = |planned: &Planned| matches!(planned.action, Action::Resize { .. });
        let waits = |waiting: &Waiting| matches!(waiting.wait, Wait::Resizing { .. });
        self.earlier.actions.iter().any(acts) || self.earlier.waits.iter().any(waits)
    }
}

#[derive(Default)]
pub(crate) struct Step {
    pub(crate) actions: Vec<(Action, String)>,
    pub(crate) waits: Vec<Wait>,
    pub(crate) wake_at: Option<Timestamp>,
    pub(crate) held_racks: Vec<String>,
    /// The IDs of the object storage tasks that the step requests.
    pub(crate) bucket_tasks: std::collections::BTreeSet<String>,
    pub(crate) losses: Vec<LossStatus>,
    pub(crate) stop: bool,
}

impl Step {
    pub(crate) fn act(&mut self, action: Action, why: impl Into<String>) {
        self.actions.push((action, why.into()));
    }

    /// Adds an action unless the step has it already.
    pub(crate) fn act_once(&mut self, action: Action, why: impl Into<String>) {
        if self.actions.iter().all(|(earlier, _)| *earlier != action) {
            self.act(action, why);
        }
    }

    /// Records for the status that the step loses writes. The ID of this loss record is derived
    /// from the pod and the proof of `node`, so that a later loss gets another ID.
    pub(crate) fn lose(
        &mut self,
        pass: &Pass<'_>,
        node: &Node<'_>,
        (reason, writes): (LossReason, u64),
        message: String,
    ) {
        let since = node.heard().map(|it| {
            let unproven = it.unproven.as_ref();
            it.proof.since.or(unproven.map(|it| it.since))
        });
        self.losses.push(LossStatus {
            id: digest(&(&node.name, node.pod_uid(), since)),
            at: Time(pass.now),
            node: node.name.clone(),
            reason,
            writes,
            message,
        });
    }

    /// Records for the status the writes that the step will lose, and whose loss the `safety`
    /// module has allowed.
    pub(crate) fn give_up(&mut self, pass: &Pass<'_>, given_up: Vec<GivenUp>) {
        for it in given_up {
            let mut nodes = pass
                .ring
                .nodes
                .iter()
                .chain(pass.ring.leaving_with_returning());
            if let Some(node) = nodes.find(|node| node.name == it.node) {
                self.lose(pass, node, (it.reason, it.writes), it.message);
            }
        }
    }

    /// Like [`Self::give_up`], for writes that are lost through an instruction to a node. The
    /// operator may withdraw the instruction and send it again later. The node accepts more writes
    /// in between, so the second instruction loses more. If the number of lost writes is unknown, a
    /// single loss record would not show that increase. So in that case each instruction gets its
    /// own record.
    pub(crate) fn give_up_by_order(
        &mut self,
        pass: &Pass<'_>,
        node: &Node<'_>,
        given_up: Vec<GivenUp>,
    ) {
        let earlier = self.losses.len();
        self.give_up(pass, given_up);
        let generation = node.document().map(|it| it.generation);
        for loss in self.losses[earlier..]
            .iter_mut()
            .filter(|it| it.writes == 0)
        {
            loss.id = digest(&(&loss.id, generation));
        }
    }

    /// Like [`Self::give_up`], for writes that are lost when the replicas' keys are compared and
    /// repaired. The ID of the loss record also covers which writes were missed. The node's state
    /// alone would not distinguish this loss from a later one, because the replica that the others
    /// copy keeps its proof.
    pub(crate) fn give_up_by_comparison(
        &mut self,
        pass: &Pass<'_>,
        round: &Round,
        given_up: Vec<GivenUp>,
    ) {
        let earlier = self.losses.len();
        self.give_up(pass, given_up);
        for loss in &mut self.losses[earlier..] {
            loss.id = digest(&(&loss.id, loss.reason, &round.gaps));
        }
    }

    /// Answers a request that an administrator has made with an annotation on the cluster: removes
    /// the annotation, and reports the result in an Event.
    pub(crate) fn answer(&mut self, annotation: &'static str, value: &str, event: Action) {
        let value = value.to_owned();
        let take = Action::TakeAnnotation { annotation, value };
        self.act(take, "an Event answers the annotation");
        self.act(event, format!("requested by the annotation {annotation}"));
    }

    /// Withdraws the request for an object storage task. The operator then forgets the result, so
    /// the next request runs the task again.
    pub(crate) fn withdraw(&mut self, place: &BackupPlace, task: &BucketTask) {
        self.bucket_tasks
            .remove(&super::bucket_tasks::id(place, task));
    }

    pub(crate) fn writes_backup(&self, backup: &str) -> bool {
        self.actions.iter().any(
            |(action, _)| matches!(action, Action::WriteBackup { seen, .. } if seen.name == backup),
        )
    }

    pub(crate) fn apply(&mut self, object: Object, why: impl Into<String>) {
        self.act(Action::Apply(Box::new(object)), why);
    }

    pub(crate) fn wait(&mut self, wait: impl Into<Wait>) {
        self.waits.push(wait.into());
    }

    pub(crate) fn wait_all(&mut self, waits: impl IntoIterator<Item: Into<Wait>>) {
        self.waits.extend(waits.into_iter().map(Into::into));
    }

    pub(crate) fn wait_once(&mut self, wait: Wait) {
        if !self.waits.contains(&wait) {
            self.wait(wait);
        }
    }

    /// Asks for another reconcile after [`POLL_INTERVAL`], to check on work whose progress triggers
    /// no Kubernetes watch.
    pub(crate) fn poll(&mut self, now: Timestamp) {
        self.wake_all(now.checked_add(POLL_INTERVAL).ok());
    }

    /// Plans the deletion of the observed object. With `exact`, its resource version is a
    /// precondition too.
    pub(crate) fn delete(&mut self, kind: ObjectKind, seen: &ObjectMeta, exact: bool, why: &str) {
        if let Some(action) = delete_seen(kind, seen, exact) {
            self.act(action, why);
        }
    }

    pub(crate) fn write_backup(
        &mut self,
        backup: &DynomiteBackup,
        status: DynomiteBackupStatus,
        why: &str,
    ) {
        let (seen, status) = (AsSeen::of(&backup.metadata), Box::new(status));
        self.act(Action::WriteBackup { seen, status }, why);
    }

    pub(crate) fn assign(&mut self, address: &str, desired: NodeDesired, why: &str) {
        let assign = Action::Assign {
            node: desired.node.name.clone(),
            address: address.to_owned(),
            desired: Box::new(desired),
        };
        self.act(assign, why);
    }

    pub(crate) fn wake(&mut self, at: Timestamp) {
        self.wake_all([at]);
    }

    pub(crate) fn wake_all(&mut self, times: impl IntoIterator<Item = Timestamp>) {
        self.wake_at = times.into_iter().chain(self.wake_at).min();
    }
}

/// Returns the start time of a wait, as recorded in a status. If no time is recorded, or it lies
/// too far in the future, the wait starts now.
pub(crate) fn wait_start(recorded: &mut Option<Time>, now: Timestamp) -> Timestamp {
    recorded.take_if(|at| is_ahead(at.0, now));
    recorded.get_or_insert(Time(now)).0
}

/// Writes a warning Event about a lasting problem only once, for as long as the operator remembers
/// having written it.
pub(crate) fn warn_once(pass: &Pass<'_>, step: &mut Step, reason: &'static str, message: String) {
    if !pass
        .observed
        .replies
        .written_events
        .contains(&event_digest(reason, &message))
    {
        step.act_once(
            Action::warning(reason, message),
            "this warning has not been written yet",
        );
    }
}

/// The key of an Event in [`LatestReplies::written_events`](crate::LatestReplies::written_events).
pub fn event_digest(reason: &str, message: &str) -> String {
    digest(&(reason, message))
}

/// A deletion with the observed UID as a precondition. With `exact`, the resource version is a
/// precondition too.
pub(crate) fn delete_seen(kind: ObjectKind, metadata: &ObjectMeta, exact: bool) -> Option<Action> {
    Some(Action::Delete {
        kind,
        name: metadata.name.clone()?,
        uid: metadata.uid.clone()?,
        resource_version: exact.then(|| metadata.resource_version.clone()).flatten(),
    })
}

/// Which comparison of the replicas' keys should run now, or when the next comparison is due.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NextComparison {
    pub(crate) round: Option<Round>,
    /// When the next comparison is due, if no comparison is running.
    pub(crate) due: Option<Timestamp>,
}

impl NextComparison {
    pub(crate) fn is_running(&self) -> bool {
        self.round.is_some()
    }
}

/// One run of the comparison of keys among the replicas of a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Round {
    pub(crate) token: Token,
    pub(crate) number: u64,
    pub(crate) basis: String,
    /// A digest of the missed writes that this comparison must repair; `None` for a routine
    /// comparison. If it is set, only the replicas that are ready and vote take part.
    pub(crate) gaps: Option<String>,
}
