//! Interprets the dry run of a pod and the state of the Kubernetes nodes.

mod amounts;
mod growth;
mod neighbours;
mod quota;
mod refusal;
mod room;

pub(crate) use amounts::disk_limit;
pub use growth::{Growth, Packing, PackingStep};
pub use neighbours::{has_right_neighbours, requires_neighbours};
pub use quota::{QuotaSeen, quota_remedy};
pub(crate) use refusal::remedy_for_warning;
pub use refusal::{Judgement, judge, judge_addition};
pub(crate) use room::zone_without_nodes;
pub use room::{CandidateNode, candidates, lacks_room};

/// Why a pod cannot be created or scheduled, and how to fix that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// The cause. The text stays the same from one dry run to the next.
    pub why: String,
    /// The fix, such as the field to change.
    pub remedy: String,
}

impl Obstacle {
    pub(crate) fn new(why: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            why: why.into(),
            remedy: remedy.into(),
        }
    }
}

/// The field of the spec that sets a container's resources.
pub(crate) fn field_of(container: &str) -> &'static str {
    match container {
        "store" => "spec.store.resources",
        "dynomite" => "spec.dynomite.resources",
        "sidecar" => "spec.pod.sidecarResources",
        _ => "the resources of the added container",
    }
}
