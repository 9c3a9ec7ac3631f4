//! The default images of a ring. A ring keeps them, so that an upgrade of the operator restarts no pod.

use dynomite_api::annotations::ANNOTATION_IMAGES;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt;
use serde::{Deserialize, Serialize};

use crate::observed::Observed;
use crate::owners_and_name_conflicts::owned_by;
use crate::spec_validation::Cluster;

/// The images that come from the operator's installation and not from the spec.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Images {
    pub(crate) sidecar: String,
    /// The engine's, where the spec names none.
    pub(crate) engine: String,
    /// `imagePullPolicy` of both.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pull_policy: Option<String>,
}

impl Images {
    /// The images a new ring gets.
    pub(crate) fn of_installation(cluster: &Cluster) -> Self {
        let defaults = &cluster.defaults;
        Self {
            sidecar: defaults.sidecar_image.clone(),
            engine: defaults.engine_image.clone(),
            pull_policy: defaults.image_pull_policy.clone(),
        }
    }

    /// The images of a rack: its recorded images, else those of another rack, else the
    /// installation's. An approved upgrade selects the installation's images.
    pub(crate) fn of_rack(cluster: &Cluster, observed: &Observed, rack: &str) -> Self {
        let fresh = Self::of_installation(cluster);
        if cluster.approves_upgrade() {
            return fresh;
        }
        let own = observed.stateful_sets.get(&cluster.rack_name(rack));
        let others = observed.stateful_sets.values();
        own.into_iter()
            .chain(others)
            .filter(|set| owned_by(&set.metadata, &cluster.id.uid))
            .find_map(recorded)
            .unwrap_or(fresh)
    }
}

/// The images that a `StatefulSet` records. Reading the annotation instead of the template reverts
/// manual edits.
fn recorded(set: &StatefulSet) -> Option<Images> {
    let text = set.annotations().get(ANNOTATION_IMAGES)?;
    serde_json::from_str(text).ok()
}

impl Cluster {
    /// Whether a person has approved that this operator replaces the pods of an earlier operator.
    pub(crate) fn approves_upgrade(&self) -> bool {
        self.approved_image.as_deref() == Some(self.defaults.sidecar_image.as_str())
    }
}
