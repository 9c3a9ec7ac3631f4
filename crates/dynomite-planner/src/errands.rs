//! Orders errands in a bucket: which node carries them, and when a failed errand is retried.
//!
//! ```text
//! order --> Action::RunErrand --> Observed::errands --next pass--> ErrandProgress
//! ```
//!
//! Every pass repeats its orders in [`Plan::errands`](crate::Plan::errands). The operator stops and
//! forgets all other errands, so a changed order never acts on old facts. Errands go through nodes
//! because the nodes have the cloud identity.

use dynomite_api::contract::{BackupPlace, BucketAction, NodeReport};
use dynomite_snapshot::errand::{Errand, ErrandError, ErrandOutput};
use dynomite_snapshot::layout::BackupObject;
use jiff::{SignedDuration, Timestamp};

use crate::choose_backup_store::opens;
use crate::digest;
use crate::observed::Observed;
use crate::plan_types::Action;
use crate::ring::{Node, Ring};
use crate::spec_validation::Cluster;
use crate::step::Step;

/// The pause after a transient failure.
const RETRY: SignedDuration = SignedDuration::from_secs(5);
/// The pause after any other failure: a person may have helped by then.
const RETRY_REFUSED: SignedDuration = SignedDuration::from_mins(1);

/// The state of an errand in the operator's memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ErrandState {
    pub running: bool,
    /// The result of the last attempt.
    result: Option<Result<ErrandOutput, ErrandError>>,
    ended_at: Timestamp,
    /// Failed attempts in a row. Each leads to the next node, which may have newer credentials.
    failures: usize,
    failing_since: Option<Timestamp>,
}

impl ErrandState {
    pub fn end(&mut self, result: Result<ErrandOutput, ErrandError>, now: Timestamp) {
        if result.is_err() {
            self.failures += 1;
            self.failing_since.get_or_insert(now);
        }
        (self.running, self.result, self.ended_at) = (false, Some(result), now);
    }
}

pub(crate) enum ErrandProgress<'a> {
    /// The first attempt has not ended.
    Running,
    /// The last attempt has failed, and the errand is retried. The duration is the time from the first
    /// failure to the last, so a restarted operator tries again before it gives up.
    Failing(ErrandError, SignedDuration),
    Done(&'a ErrandOutput),
}

/// A pod through which errands can run.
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

/// The nodes of a ring through which errands in a place can run.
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

/// The pause before a node tries a transfer again: 5 s, doubled `doublings` times, at most 5 min.
pub(crate) fn transfer_pause(doublings: u32) -> SignedDuration {
    SignedDuration::from_secs(5 << doublings.min(10)).min(SignedDuration::from_mins(5))
}

pub(crate) fn read_manifest(directory: &str) -> Errand {
    let key = format!("{directory}{}", BackupObject::Manifest);
    Errand::Request(BucketAction::Get { key })
}

/// Orders an errand. Its result stays for as long as every pass orders the same errand.
pub(crate) fn order<'a>(
    observed: &'a Observed,
    carriers: &[Carrier<'_>],
    place: &BackupPlace,
    errand: Errand,
    now: Timestamp,
    step: &mut Step,
) -> ErrandProgress<'a> {
    let id = digest(&(place, format!("{errand:?}")));
    step.errands.insert(id.clone());
    let state = observed.errands.get(&id);
    let mut progress = ErrandProgress::Running;
    if let Some(state) = state {
        match &state.result {
            Some(Ok(output)) => return ErrandProgress::Done(output),
            Some(Err(error)) => {
                let since = state.failing_since.unwrap_or(state.ended_at);
                progress =
                    ErrandProgress::Failing(error.clone(), state.ended_at.duration_since(since));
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
        let error = ErrandError::no_answer("no node of the ring can be asked");
        return ErrandProgress::Failing(error, SignedDuration::ZERO);
    };
    carrier.hand_credentials(step, place);
    let run = Action::RunErrand {
        id,
        node: carrier.name.to_owned(),
        pod_uid: carrier.pod_uid.to_owned(),
        address: carrier.address.to_owned(),
        place: Box::new(place.clone()),
        errand: Box::new(errand),
    };
    step.act_once(run, "an errand in the bucket is due");
    progress
}
