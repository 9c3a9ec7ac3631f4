//! Detects which racks are being removed, are stopped for hibernation, or are waking from
//! hibernation.

use dynomite_api::annotations::{ANNOTATION_STOPPED, LABEL_RACK};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt;

use crate::observed::owned_by;
use crate::spec::Cluster;

/// The values of [`ANNOTATION_STOPPED`]. The annotation is removed when the `StatefulSet` gets the
/// spec's pod template.
pub(crate) const STOPPED: &str = "true";

pub(crate) const WAKING: &str = "waking";

pub(crate) fn is_stopped(set: &StatefulSet) -> bool {
    mark(set) == Some(STOPPED)
}

/// Whether a `StatefulSet` is scaled up again, but still has the pod template with which it
/// hibernated.
pub(crate) fn is_waking(set: &StatefulSet) -> bool {
    mark(set) == Some(WAKING)
}

pub(crate) fn mark(set: &StatefulSet) -> Option<&str> {
    set.annotations()
        .get(ANNOTATION_STOPPED)
        .map(String::as_str)
}

/// Whether an object is owned by this cluster, and belongs to a rack that was removed from the
/// spec.
pub(crate) fn is_leaving(cluster: &Cluster, metadata: &ObjectMeta) -> bool {
    let rack = metadata.labels.as_ref().and_then(|l| l.get(LABEL_RACK));
    owned_by(metadata, &cluster.id.uid)
        && rack.is_some_and(|rack| cluster.rack_spec(rack).is_none())
}
