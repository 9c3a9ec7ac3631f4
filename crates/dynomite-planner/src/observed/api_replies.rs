//! The API server's replies to earlier actions. If a reply is lost, the action is tried once more.
//!
//! ```text
//! a pod is to be replaced --Action::TrySuccessor--> a dry run, room on the nodes --> Replies::trials
//!                         --Action::Evict--> a disruption budget refuses ----------> Replies::evictions
//! an object of ours is written, and a field is changed back ----------------------> Replies::contested
//! ```

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::ResourceRequirements;
use serde::Serialize;

use super::trial::Obstacle;
use crate::helpers::digest;

/// How often a field is changed back until it is left to the party that changes it.
pub const CONTEST_LOST: u32 = 3;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct LatestReplies {
    /// The trials by node; `None` in simulations without dry runs.
    pub trials: Option<BTreeMap<String, Trial>>,
    /// The last trial of the new pods of a growing ring.
    pub growth: Option<GrowthTrial>,
    /// Evictions that a disruption budget has refused, by pod.
    pub evictions: BTreeMap<String, EvictionRefused>,
    /// By object, as [`Action::target`](crate::Action::target) names it, and by field: how often
    /// somebody else has changed back what we wrote.
    pub contested: BTreeMap<String, BTreeMap<String, Contest>>,
    /// Name of the last scratch pod that the API server refused, and why.
    pub refused_pod: Option<(String, String)>,
    /// Digests of recent Events, for Events that are written only once.
    pub written_events: BTreeSet<String>,
}

/// The result of a dry run of a node's next pod.
#[derive(Clone, Debug, PartialEq)]
pub struct Trial {
    /// UID of the pod that would be replaced.
    pub pod_uid: String,
    /// A digest of the pod that was tried.
    pub tried: String,
    pub at: Timestamp,
    /// Since when the node's next pod has been refused.
    pub refused_since: Option<Timestamp>,
    pub verdict: TrialVerdict,
}

/// The result of [`Action::TryGrowth`](crate::Action::TryGrowth).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GrowthTrial {
    /// A digest of the growth that was tried.
    pub tried: String,
    pub at: Timestamp,
    pub obstacle: Option<Obstacle>,
}

/// Whether a pod could be made, and would find a place.
#[derive(Clone, Debug, PartialEq)]
pub enum TrialVerdict {
    /// It can, and would get these resources, defaults of the namespace included; `None` where
    /// the API server did not name them.
    Comes(Option<Resources>),
    Refused {
        why: String,
        /// The field to change, or what else helps.
        remedy: String,
    },
    /// The dry run is not allowed, and why.
    NotPossible(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvictionRefused {
    pub pod_uid: String,
    pub at: Timestamp,
    pub why: String,
}

/// A field of an object of ours that somebody else writes too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contest {
    /// How often it was changed back.
    pub times: u32,
    pub at: Timestamp,
}

/// Names of containers and their resources, in the order of the pod: the API
/// server refuses a patch that seems to reorder containers.
pub type ByContainer = Vec<(String, ResourceRequirements)>;

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Resources {
    /// The init containers, native sidecars among them.
    pub init: ByContainer,
    pub main: ByContainer,
}

impl Resources {
    /// A digest, which ties a refusal to these resources.
    pub fn digest(&self) -> String {
        digest(self)
    }
}
