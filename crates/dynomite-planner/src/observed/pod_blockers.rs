//! Finds the external causes that keep a pod from running, and says how to fix them. Also decides
//! when a `StatefulSet` should retry creating its missing pods.

use dynomite_api::annotations::ANNOTATION_TRY_AGAIN;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{ContainerStatus, PersistentVolumeClaim, Pod};
use kube::ResourceExt;

use super::{Observed, pod_status, trial};
use crate::reason;
use crate::spec::DeclaredRack;

/// How often the operator touches a `StatefulSet` that cannot create its pods, to make its
/// controller retry.
const POD_CREATION_RETRY_INTERVAL: SignedDuration = SignedDuration::from_secs(20);

const NO_ADDRESS: &str =
    "its pod is starting, and has no address yet: if this lasts, see the pod's Events";

/// An external cause that keeps a pod from running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocker {
    /// The reason, in `CamelCase`.
    pub reason: &'static str,
    /// The problem and how to fix it.
    pub message: String,
}

fn blocker(reason: &'static str, message: String) -> Blocker {
    Blocker { reason, message }
}

/// The external cause that keeps a pod from running, if any.
pub fn of_pod(
    rack: &DeclaredRack,
    pod: &Pod,
    claim: Option<&PersistentVolumeClaim>,
    observed: &Observed,
) -> Option<Blocker> {
    if pod.metadata.deletion_timestamp.is_some() {
        return None;
    }
    unschedulable(rack, pod, claim, observed).or_else(|| container(pod))
}

/// Why a pod does not start, according to a warning Event about the pod or its volume claim. An
/// Event may be outdated, so the result is used only in messages and never for decisions.
pub(crate) fn of_events(
    pod: &Pod,
    claim: Option<&PersistentVolumeClaim>,
    observed: &Observed,
) -> Option<Blocker> {
    if pod_status::awaits_setup(pod) {
        let (host, warning) = (pod_status::host(pod)?, observed.warnings.get(&pod.uid()?)?);
        let message = format!("Kubernetes node {host} cannot start the pod: {warning}");
        return Some(blocker(reason::POD_NOT_STARTED, message));
    }
    let claim = claim.filter(|claim| pod_status::claim_phase(claim) != Some("Bound"))?;
    let warning = observed.warnings.get(&claim.uid()?)?;
    let message = format!("volume claim {} is not bound: {warning}", claim.name_any());
    Some(blocker(reason::VOLUME_NOT_BOUND, message))
}

/// Describes the state of a pod that is not running. The scheduler reports nothing while it waits
/// for a volume to be provisioned, so this message is the only sign of a broken provisioner.
pub(crate) fn why_not_running(pod: &Pod, claim: Option<&PersistentVolumeClaim>) -> String {
    let unbound = claim.filter(|claim| pod_status::claim_phase(claim) != Some("Bound"));
    match (pod_status::host(pod), unbound) {
        _ if pod_status::has_ended(pod) => {
            let said = pod.status.as_ref().and_then(|it| it.message.as_deref());
            let why = said.unwrap_or("the kubelet gives no cause");
            format!("its pod has terminated ({why}), and Kubernetes creates another")
        }
        (Some(_), _) => NO_ADDRESS.into(),
        (None, None) => "its pod waits for the scheduler".into(),
        (None, Some(claim)) => format!(
            "its pod waits, and volume claim {} is not bound yet: if this lasts, see the claim's Events",
            claim.name_any()
        ),
    }
}

/// Why a rack's `StatefulSet` cannot create its pods, if an Event reports that.
pub fn of_set(set: &str, observed: &Observed) -> Option<Blocker> {
    let warning = observed.warnings.get(set)?;
    let seen = observed.stateful_sets.get(set);
    let remedy = seen
        .and_then(|it| trial::remedy_for_warning(warning, pod_status::template(it)?))
        .map_or_default(|remedy| format!(". {remedy}"));
    Some(blocker(
        reason::POD_NOT_CREATED,
        format!("StatefulSet {set} cannot create its pods: {warning}{remedy}"),
    ))
}

/// Why the pod cannot be scheduled.
fn unschedulable(
    rack: &DeclaredRack,
    pod: &Pod,
    claim: Option<&PersistentVolumeClaim>,
    observed: &Observed,
) -> Option<Blocker> {
    let scheduled = pod_status::condition(pod, "PodScheduled").filter(|it| it.status == "False")?;
    let said = scheduled.message.as_deref().unwrap_or("it did not say why");
    if let Some(zone) = &rack.zone
        && zone_is_empty(zone, observed)
    {
        return Some(blocker(
            reason::ZONE_WITHOUT_NODES,
            format!(
                "zone {zone} has no nodes: add a Kubernetes node there, or change the zone of rack {} in the spec",
                rack.name
            ),
        ));
    }
    if let Some(claim) = claim
        && pod_status::claim_phase(claim) != Some("Bound")
        && is_about_volumes(said)
    {
        let class = claim
            .spec
            .as_ref()
            .and_then(|s| s.storage_class_name.as_deref());
        let class = class.map_or("the default StorageClass".to_owned(), |c| {
            format!("StorageClass {c}")
        });
        return Some(blocker(
            reason::VOLUME_NOT_BOUND,
            format!(
                "volume claim {} is not bound: check that {class} exists and can provision volumes in this zone",
                claim.metadata.name.as_deref().unwrap_or_default()
            ),
        ));
    }
    (scheduled.reason.as_deref() == Some("Unschedulable")).then(|| {
        blocker(
            reason::UNSCHEDULABLE,
            format!("no Kubernetes node can run the pod: {said}"),
        )
    })
}

/// Whether the scheduler's message is about volumes. The match is loose, because the wording
/// differs between versions.
fn is_about_volumes(said: &str) -> bool {
    let said = said.to_ascii_lowercase();
    said.contains("volume") || said.contains("storageclass")
}

/// Whether it is known that a zone has no node at all.
fn zone_is_empty(zone: &str, observed: &Observed) -> bool {
    let nodes = observed.kubernetes_nodes.known();
    nodes.is_some_and(|all| all.values().all(|it| it.zone.as_deref() != Some(zone)))
}

/// Why a container does not start.
pub(crate) fn container(pod: &Pod) -> Option<Blocker> {
    let status = pod.status.as_ref()?;
    let init = status.init_container_statuses.iter().flatten();
    let main = status.container_statuses.iter().flatten();
    init.chain(main).find_map(|container| {
        let waiting = container.state.as_ref()?.waiting.as_ref()?;
        let said = waiting.message.as_deref().unwrap_or_default();
        container_blocker(container, waiting.reason.as_deref()?, said)
    })
}

fn last_end(container: &ContainerStatus) -> Option<&str> {
    let end = container.last_state.as_ref()?.terminated.as_ref()?;
    end.reason.as_deref()
}

fn container_blocker(container: &ContainerStatus, reason: &str, said: &str) -> Option<Blocker> {
    let name = &container.name;
    let found = match reason {
        "ErrImagePull" | "ImagePullBackOff" | "InvalidImageName" | "ErrImageNeverPull" => blocker(
            reason::IMAGE_NOT_PULLED,
            // Do not quote the runtime's message: it alternates between two texts, which would keep
            // changing the status.
            format!(
                "image {} of container {name} cannot be pulled: correct the image, or give a secret in pod.imagePullSecrets",
                container.image
            ),
        ),
        "CreateContainerConfigError" | "CreateContainerError" | "RunContainerError" => blocker(
            reason::CONTAINER_NOT_CREATED,
            format!("container {name} cannot be created: {said}"),
        ),
        "CrashLoopBackOff" if last_end(container) == Some("OOMKilled") => blocker(
            reason::CRASH_LOOP,
            format!("container {name} keeps running out of memory: raise its memory limit"),
        ),
        "CrashLoopBackOff" => blocker(
            reason::CRASH_LOOP,
            format!("container {name} keeps crashing: see its log"),
        ),
        _ => return None,
    };
    Some(found)
}

/// The value of an annotation that makes a `StatefulSet` retry creating its pods. The value is a
/// time, which is updated regularly while pods are missing. The `StatefulSet` controller backs off
/// for up to 15 minutes after failures, but retries at once when the object changes. So the pods
/// appear soon after a quota is raised, for example.
pub(crate) fn try_again(observed: &Observed, name: &str, now: Timestamp) -> Option<String> {
    let existing = observed.stateful_sets.get(name)?;
    let last = existing.annotations().get(ANNOTATION_TRY_AGAIN);
    let lacking = observed.warnings.contains_key(name);
    let at = last.and_then(|at| at.parse::<Timestamp>().ok());
    let recent = at.is_some_and(|at| now.duration_since(at).abs() < POD_CREATION_RETRY_INTERVAL);
    if lacking && !recent {
        return Some(now.to_string());
    }
    last.cloned()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::fake_cluster::FakeCluster;
    use crate::observed::{KubernetesNode, Seen};

    fn found(status: Value, bound: bool, zones: &[&str]) -> Option<Blocker> {
        let mut world = FakeCluster::settled(3, 1);
        let mut pod = world.observed.pods["ring-a-0"].clone();
        pod.status = serde_json::from_value(status).expect("a status");
        let mut claim = world.observed.claims["data-ring-a-0"].clone();
        if !bound {
            claim.status = None;
        }
        let nodes = zones.iter().map(|zone| {
            let node = KubernetesNode {
                zone: Some((*zone).to_owned()),
                schedulable: true,
                ..KubernetesNode::default()
            };
            (format!("node-{zone}"), node)
        });
        world.observed.kubernetes_nodes = Seen::Known(nodes.collect());
        let cluster = world.cluster();
        of_pod(&cluster.racks[0], &pod, Some(&claim), &world.observed)
    }

    fn unschedulable(message: &str) -> Value {
        json!({"conditions": [{"type": "PodScheduled", "status": "False",
            "reason": "Unschedulable", "message": message}]})
    }

    fn waiting(reason: &str) -> Value {
        json!({"containerStatuses": [{"name": "store", "image": "nowhere:1", "imageID": "",
            "ready": false, "restartCount": 0, "state": {"waiting": {"reason": reason}}}]})
    }

    #[test]
    fn each_blocker_has_a_reason_and_a_remedy() {
        let none = "0/3 nodes are available: insufficient memory";
        let volumes = "pod has unbound immediate PersistentVolumeClaims";
        let class = "storageclass.storage.k8s.io \"fast\" not found";
        let here = &["zone-a"][..];
        for (status, bound, zones, reason, remedy) in [
            (
                unschedulable(none),
                true,
                &["zone-b"][..],
                "ZoneWithoutNodes",
                "add a Kubernetes node",
            ),
            (
                unschedulable(none),
                true,
                here,
                "Unschedulable",
                "insufficient memory",
            ),
            (
                unschedulable(volumes),
                false,
                here,
                "VolumeNotBound",
                "StorageClass exists",
            ),
            (
                unschedulable(class),
                false,
                here,
                "VolumeNotBound",
                "StorageClass exists",
            ),
            (
                unschedulable(volumes),
                true,
                here,
                "Unschedulable",
                "unbound",
            ),
            (
                waiting("ImagePullBackOff"),
                true,
                here,
                "ImageNotPulled",
                "nowhere:1",
            ),
            (
                waiting("ErrImagePull"),
                true,
                here,
                "ImageNotPulled",
                "correct the image",
            ),
            (
                waiting("CreateContainerConfigError"),
                true,
                here,
                "ContainerNotCreated",
                "store",
            ),
            (waiting("CrashLoopBackOff"), true, here, "CrashLoop", "log"),
        ] {
            let found = found(status, bound, zones).expect(reason);
            assert_eq!(found.reason, reason);
            assert!(found.message.contains(remedy), "{}", found.message);
        }
        assert_eq!(found(waiting("PodInitializing"), true, here), None);
        assert_eq!(found(json!({}), true, here), None);
    }

    #[test]
    fn a_rule_of_the_namespace_that_refuses_pods_is_named_with_its_remedy() {
        let mut world = FakeCluster::settled(3, 1);
        for (warning, remedy) in [
            (
                "pods \"a\" is forbidden: exceeded quota: q",
                "ResourceQuota",
            ),
            (
                "maximum memory usage per Pod is 1Gi, but limit is 2Gi",
                "LimitRange",
            ),
            ("something else", "something else"),
        ] {
            let warnings = &mut world.observed.warnings;
            warnings.insert("ring-a".to_owned(), warning.to_owned());
            let found = of_set("ring-a", &world.observed).expect("it is told");
            assert!(found.message.contains(remedy), "{}", found.message);
        }
    }

    #[test]
    fn zones_that_cannot_be_read_are_not_called_empty() {
        let mut world = FakeCluster::settled(3, 1);
        world.observed.kubernetes_nodes = Seen::Unknown("forbidden".to_owned());
        let mut pod = world.observed.pods["ring-a-0"].clone();
        pod.status = serde_json::from_value(unschedulable("no place")).expect("a status");
        let cluster = world.cluster();
        let found = of_pod(&cluster.racks[0], &pod, None, &world.observed);
        assert_eq!(found.map(|b| b.reason), Some("Unschedulable"));
    }
}
