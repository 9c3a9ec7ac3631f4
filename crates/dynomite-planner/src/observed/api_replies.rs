//! Remembers how the API server replied to the operator's earlier actions. If a remembered reply is
//! lost, the operator tries the action once more.
//!
//! ```text
//! a pod is to be replaced --Action::TrySuccessor--> a dry run, capacity check -----> Replies::trials
//!                         --Action::Evict--> a disruption budget refuses ----------> Replies::evictions
//! the operator writes an object, and another party reverts a field ---------------> Replies::contested
//! ```

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::ResourceRequirements;
use serde::Serialize;

use super::trial::Obstacle;
use crate::helpers::digest;

/// How many times another party may revert a field before the operator stops writing that field.
pub const CONTEST_LOST: u32 = 3;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct LatestReplies {
    /// The latest dry run of each node's replacement pod; `None` in simulations without dry runs.
    pub trials: Option<BTreeMap<String, Trial>>,
    /// The latest dry run of the pods that a rescale would add to the ring.
    pub growth: Option<GrowthTrial>,
    /// Evictions that a disruption budget has refused, by pod.
    pub evictions: BTreeMap<String, EvictionRefused>,
    /// How often another party, such as another controller, has reverted a field that the operator
    /// wrote. The outer key is the object, as [`Action::target`](crate::Action::target) names it.
    /// The inner key is the field.
    pub contested: BTreeMap<String, BTreeMap<String, Contest>>,
    /// The name of the last temporary helper pod (scratch pod) that the API server refused to
    /// create, and the reason.
    pub refused_pod: Option<(String, String)>,
    /// Digests of recently written Events, so that the operator does not repeat an Event that must
    /// appear only once.
    pub written_events: BTreeSet<String>,
}

/// The result of a dry run of a node's next pod.
#[derive(Clone, Debug, PartialEq)]
pub struct Trial {
    /// UID of the pod that would be replaced.
    pub pod_uid: String,
    /// A digest of the pod in the dry run.
    pub tried: String,
    pub at: Timestamp,
    /// Since when the node's next pod has been refused.
    pub refused_since: Option<Timestamp>,
    pub verdict: TrialVerdict,
}

/// The result of [`Action::TryGrowth`](crate::Action::TryGrowth).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GrowthTrial {
    /// A digest of the new pods and claims that were checked.
    pub tried: String,
    pub at: Timestamp,
    pub obstacle: Option<Obstacle>,
}

/// Whether a pod could be created and scheduled.
#[derive(Clone, Debug, PartialEq)]
pub enum TrialVerdict {
    /// The pod could be created and scheduled. It would get these resources, including the
    /// namespace's defaults; `None` if the API server did not return them.
    Comes(Option<Resources>),
    Refused {
        why: String,
        /// The fix, such as the field to change.
        remedy: String,
    },
    /// The operator could not do the dry run, for example because it has no permission. Holds the
    /// reason.
    NotPossible(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvictionRefused {
    pub pod_uid: String,
    pub at: Timestamp,
    pub why: String,
}

/// A conflict over one field of an object that the operator manages, which another party keeps
/// reverting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contest {
    /// How often the other party has reverted the field.
    pub times: u32,
    pub at: Timestamp,
}

/// The name and the resources of each container. They are in the same order as in the pod, because
/// the API server refuses a patch that seems to reorder containers.
pub type ByContainer = Vec<(String, ResourceRequirements)>;

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Resources {
    /// The resources of the init containers, including native sidecars.
    pub init: ByContainer,
    pub main: ByContainer,
}

impl Resources {
    /// A digest of these resources. It is stored with a refused resize, to recognise the same
    /// request later.
    pub fn digest(&self) -> String {
        digest(self)
    }
}
