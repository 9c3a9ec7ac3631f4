//! Orders tasks in a bucket: which node carries them, and when a failed task is retried.
//!
//! ```text
//! order --> Action::RunBucketTask --> Observed::bucket_tasks --next pass--> TaskProgress
//! ```
//!
//! Every pass repeats its orders in [`Plan::bucket_tasks`](crate::Plan::bucket_tasks). The operator stops and
//! forgets all other tasks, so a changed order never acts on old facts. Bucket tasks go through nodes
//! because the nodes have the cloud identity.

use dynomite_api::contract::{BackupPlace, BucketAction, NodeReport};
use dynomite_snapshot::layout::BackupObject;
use dynomite_snapshot::task::{BucketTask, TaskError, TaskOutput};
use jiff::{SignedDuration, Timestamp};

use super::Action;
use super::step::Step;
use crate::helpers::digest;
use crate::observed::Observed;
use crate::ring::backup_store::opens;
use crate::ring::{Node, Ring};
use crate::spec::Cluster;

/// The pause after a transient failure.
const RETRY: SignedDuration = SignedDuration::from_secs(5);
/// The pause after any other failure: a person may have helped by then.
const RETRY_REFUSED: SignedDuration = SignedDuration::from_mins(1);

pub(crate) enum TaskProgress<'a> {
    /// The first attempt has not ended.
    Running,
    /// The last attempt has failed, and the task is retried. The duration is the time from the first
    /// failure to the last, so a restarted operator tries again before it gives up.
    Failing(TaskError, SignedDuration),
    Done(&'a TaskOutput),
}

/// A pod through which tasks can run.
pub(crate) struct Carrier<'a> {
    pub(crate) name: &'a str,
    pub(crate) pod_uid: &'a str,
    pub(crate) address: &'a str,
    pub(crate) report: &'a NodeReport,
}

impl<'a> Carrier<'a> {
    pub(crate) fn of(node: &'a Node<'_>) -> Option<Self> {
        Some(Self {
            name: &node.name,
            pod_uid: node.pod_uid(),
            address: node.address()?,
            report: node.heard()?,
        })
    }

    /// Hands the pod the credentials of a place, unless it has them.
    pub(crate) fn hand_credentials(&self, step: &mut Step, place: &BackupPlace) {
        if place.credentials.is_empty() || self.report.credentials.contains(&place.credentials) {
            return;
        }
        let hand = Action::HandCredentials {
            node: self.name.to_owned(),
            pod_uid: self.pod_uid.to_owned(),
            address: self.address.to_owned(),
        };
        step.act_once(hand, "the node lacks the credentials of the store");
    }
}

/// The nodes of a ring through which tasks in a place can run.
pub(crate) fn carriers<'a>(
    cluster: &Cluster,
    ring: &'a Ring<'_>,
    place: &BackupPlace,
) -> Vec<Carrier<'a>> {
    let staying = ring.nodes.iter().filter(|node| !node.terminating());
    staying
        .filter(|node| opens(cluster, node, &place.store))
        .filter_map(Carrier::of)
        .collect()
}

pub(crate) fn read_manifest(directory: &str) -> BucketTask {
    let key = format!("{directory}{}", BackupObject::Manifest);
    BucketTask::Request(BucketAction::Get { key })
}

pub(super) fn id(place: &BackupPlace, task: &BucketTask) -> String {
    digest(&(place, format!("{task:?}")))
}

/// Orders a task. Its result stays for as long as every pass orders the same task.
pub(crate) fn order<'a>(
    observed: &'a Observed,
    carriers: &[Carrier<'_>],
    place: &BackupPlace,
    task: BucketTask,
    now: Timestamp,
    step: &mut Step,
) -> TaskProgress<'a> {
    let id = id(place, &task);
    step.bucket_tasks.insert(id.clone());
    let state = observed.bucket_tasks.get(&id);
    let mut progress = TaskProgress::Running;
    if let Some(state) = state {
        match &state.result {
            Some(Ok(output)) => return TaskProgress::Done(output),
            Some(Err(error)) => {
                let since = state.failing_since.unwrap_or(state.ended_at);
                progress =
                    TaskProgress::Failing(error.clone(), state.ended_at.duration_since(since));
                let pause = if error.is_transient() {
                    RETRY
                } else {
                    RETRY_REFUSED
                };
                let retry_at = state.ended_at.checked_add(pause).unwrap_or(Timestamp::MAX);
                if now < retry_at {
                    step.wake(retry_at);
                    return progress;
                }
            }
            None => {}
        }
        if state.running {
            return progress;
        }
    }
    let turn = state.map_or(0, |state| state.failures) % carriers.len().max(1);
    let Some(carrier) = carriers.get(turn) else {
        let error = TaskError::no_answer("no node of the ring can be asked");
        return TaskProgress::Failing(error, SignedDuration::ZERO);
    };
    carrier.hand_credentials(step, place);
    let run = Action::RunBucketTask {
        id,
        node: carrier.name.to_owned(),
        pod_uid: carrier.pod_uid.to_owned(),
        address: carrier.address.to_owned(),
        place: Box::new(place.clone()),
        task: Box::new(task),
    };
    step.act_once(run, "a task in the bucket is due");
    progress
}
