//! Chooses the default images of a ring. An existing ring keeps the images that are recorded on its
//! `StatefulSet`s, so that an upgrade of the operator restarts no pod.

use dynomite_api::annotations::ANNOTATION_IMAGES;
use dynomite_api::crd::Durability;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt;
use serde::{Deserialize, Serialize};

use super::placement::affinity;
use crate::observed::{Observed, owned_by};
use crate::spec::Cluster;

/// The images that come from the operator's installation and not from the spec.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Images {
    pub(crate) sidecar: String,
    /// The engine's image, used if `spec.dynomite.image` is not set.
    pub(crate) engine: String,
    /// The `imagePullPolicy` of both images.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pull_policy: Option<String>,
    /// Whether the probes have the longer timeouts that tolerate a slow sidecar. Pods of older
    /// releases keep their short timeouts: changing a probe would change the template, and the pods
    /// could then not be resized in place.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) patient_probes: bool,
    /// Whether the pod anti-affinity applies only to replicas of the same token. Pods of older
    /// releases keep their anti-affinity to all pods of the ring.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) repels_replicas_only: bool,
    /// Whether the images are of release 0.7 or later. A ring gets the defaults of that release,
    /// such as `Disk` and the spread over zones, together with its images.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) safe_defaults: bool,
}

impl Images {
    /// The images a new ring gets.
    pub(crate) fn of_installation(cluster: &Cluster) -> Self {
        let defaults = &cluster.defaults;
        Self {
            sidecar: defaults.sidecar_image.clone(),
            engine: defaults.engine_image.clone(),
            pull_policy: defaults.image_pull_policy.clone(),
            patient_probes: true,
            repels_replicas_only: true,
            safe_defaults: true,
        }
    }

    /// The timeout of the startup and readiness probes, in seconds. It is a compromise. A long
    /// timeout keeps a pod in service when only its sidecar is slow. But a frozen pod also stays in
    /// the Services for this long.
    pub(super) fn probe_timeout(&self) -> i32 {
        if self.patient_probes { 5 } else { 2 }
    }

    /// The timeout of the liveness probe, in seconds. It can be long, because the launcher (the
    /// sidecar's parent process) restarts a hung sidecar much sooner. Unlike the kubelet, the
    /// launcher does not kill a sidecar that is only starved of CPU.
    pub(super) fn liveness_timeout(&self) -> i32 {
        if self.patient_probes { 30 } else { 5 }
    }

    /// The images that a rack should run. These are the images recorded on its `StatefulSet`, or
    /// else those of another rack, or else the defaults of the installed operator. Once an
    /// administrator has approved the upgrade, they are always those defaults.
    pub(crate) fn of_rack(cluster: &Cluster, observed: &Observed, rack: &str) -> Self {
        let fresh = Self::of_installation(cluster);
        if cluster.approves_upgrade() {
            return fresh;
        }
        let own = observed.rack_set(cluster, rack);
        let others = observed.stateful_sets.values();
        let sets = own.into_iter().chain(others);
        let mut sets = sets.filter(|set| owned_by(&set.metadata, &cluster.id.uid));
        let found = sets.clone().find_map(recorded);
        found
            .or_else(|| sets.find_map(|set| in_template(cluster, set)))
            .unwrap_or(fresh)
    }
}

/// Reads the images from the pod template, for a ring whose annotation with the images is missing
/// or unreadable. Falling back to the operator's default images would replace every pod without an
/// administrator's approval.
fn in_template(cluster: &Cluster, set: &StatefulSet) -> Option<Images> {
    let pod = set.spec.as_ref()?.template.spec.as_ref()?;
    let container = |name: &str| {
        let mut all = pod.init_containers.iter().flatten().chain(&pod.containers);
        all.find(|container| container.name == name)
    };
    let mut images = Images::of_installation(cluster);
    images.sidecar = container("sidecar")?.image.clone()?;
    let probe = container("sidecar")?.readiness_probe.as_ref();
    images.patient_probes = probe.and_then(|it| it.timeout_seconds) == Some(images.probe_timeout());
    let has_affinity = |spreads| pod.affinity == Some(affinity(cluster, true, spreads));
    images.repels_replicas_only = has_affinity(false) || has_affinity(true);
    images.safe_defaults = images.sidecar == cluster.defaults.sidecar_image
        || cluster.status_durability == Some(Durability::Disk)
        || has_affinity(true) && !has_affinity(false);
    if cluster.spec.dynomite.image.is_none() {
        images.engine = container("dynomite")?.image.clone()?;
    }
    Some(images)
}

/// The images recorded in a `StatefulSet`'s annotation. The annotation has priority over the
/// template, so manual edits of the template are reverted.
fn recorded(set: &StatefulSet) -> Option<Images> {
    let text = set.annotations().get(ANNOTATION_IMAGES)?;
    serde_json::from_str(text).ok()
}

#[cfg(test)]
mod tests {
    use dynomite_api::annotations::ANNOTATION_SHAPE;

    use super::*;
    use crate::fake_cluster::{FakeCluster, resource};
    use crate::objects::pod;
    use crate::observed::pod_status::annotation;

    #[test]
    fn earlier_images_keep_the_shape_of_their_pods() {
        let mut resource = resource(3, 2);
        resource.spec.store.image = "docker.io/valkey/valkey:8".to_owned();
        let cluster = FakeCluster::new(resource).cluster();
        let images = serde_json::from_str(r#"{"sidecar":"operator:1","engine":"operator:1"}"#)
            .expect("a record of images");
        let template = pod::template(&cluster, &cluster.racks[0], &images, &[]);
        let shape = annotation(template.metadata.as_ref(), ANNOTATION_SHAPE);
        assert_eq!(shape.expect("a shape"), "8bef4001eed6dddf16812636af951f1c");
    }

    #[test]
    fn a_damaged_record_of_images_approves_no_upgrade() {
        let mut world = FakeCluster::settled(3, 1);
        let pods = world.uids();
        world.defaults.sidecar_image = "operator:next".to_owned();
        world.defaults.engine_image = "operator:next".to_owned();
        for set in world.observed.stateful_sets.values_mut() {
            set.annotations_mut()
                .insert(ANNOTATION_IMAGES.to_owned(), "{".to_owned());
        }
        world.settle();
        assert_eq!(world.uids(), pods);
    }
}
