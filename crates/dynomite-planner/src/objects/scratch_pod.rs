//! Builds the scratch pod, a temporary pod with a sidecar and a store. It is not a node of the
//! ring. It verifies backups, and creates point-in-time backups by replaying archived writes.
//!
//! The ring's Services and `PodDisruptionBudget`s do not select this pod. But the user's own Services
//! and budgets may select it by `spec.pod.labels`, so the pod is built never to become Ready.
//! Kubernetes deletes it together with its `DynomiteBackup`.

use dynomite_api::annotations::{
    APP_SCRATCH, FIELD_MANAGER, LABEL_COMPONENT, LABEL_INSTANCE, LABEL_MANAGED_BY, LABEL_NAME,
};
use dynomite_api::contract::{PORT_SECURE, env};
use dynomite_api::crd::{DynomiteBackup, GROUP};
use dynomite_protocol::store::{Ability, ModuleFile};
use dynomite_snapshot::tar_stream::room_to_load;
use k8s_openapi::api::core::v1::{
    Container, EmptyDirVolumeSource, EnvVar, EphemeralVolumeSource, PersistentVolumeClaimSpec,
    PersistentVolumeClaimTemplate, Pod, PodReadinessGate, PodSpec, Probe, TCPSocketAction, Volume,
    VolumeResourceRequirements,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt;

use super::pod::{self, identity_of, pod_security, some, store, volumes, words};
use super::{Images, pairs};
use crate::helpers::quantity;
use crate::spec::{CLAIM, Cluster};

/// The pod's `activeDeadlineSeconds`. It matters only if the operator is not running to delete the
/// pod.
const POD_TIMEOUT_SECONDS: i64 = 24 * 3600;
/// The `activeDeadlineSeconds` of a pod that creates a point-in-time backup. It is longer, because
/// the pod may have to replay many days of writes.
const REPLAY_POD_TIMEOUT_SECONDS: i64 = 7 * POD_TIMEOUT_SECONDS;
/// The pod's termination grace period in seconds. It is short, because the pod has no data to keep.
const TERMINATION_GRACE_PERIOD_SECONDS: i64 = 5;
/// Extra bytes on the volume, in addition to the downloaded backup object.
const SPARE: u64 = 128 << 20;
/// Annotations that keep autoscalers from evicting the pod. After an eviction the work would start
/// from the beginning, and replaying archived writes can take hours.
const UNDISTURBED: [(&str, &str); 2] = [
    ("karpenter.sh/do-not-disrupt", "true"),
    ("cluster-autoscaler.kubernetes.io/safe-to-evict", "false"),
];

const DISK: &str = "ephemeral-storage";

/// Builds the scratch pod for `backup`. `bytes` is the unpacked size of the largest backup file
/// that the pod loads.
pub(crate) fn scratch(
    cluster: &Cluster,
    images: &Images,
    modules: &[ModuleFile],
    backup: &DynomiteBackup,
    bytes: u64,
) -> Pod {
    // Copy the labels and annotations of the ring's pods, because a cloud identity or a mesh may
    // depend on them.
    let mut labels = cluster.spec.pod.labels.clone();
    labels.retain(|key, _| !repels(cluster, key));
    labels.extend(pairs([
        (LABEL_NAME, APP_SCRATCH),
        (LABEL_INSTANCE, &cluster.id.name),
        (LABEL_MANAGED_BY, FIELD_MANAGER),
        (LABEL_COMPONENT, "scratch"),
    ]));
    let mut annotations = super::mesh::pod_annotations(cluster);
    annotations.extend(pairs(UNDISTURBED));
    Pod {
        metadata: ObjectMeta {
            name: Some(cluster.scratch_pod()),
            namespace: Some(cluster.id.namespace.clone()),
            labels: Some(labels),
            annotations: Some(annotations),
            owner_references: Some(vec![OwnerReference {
                api_version: format!("{GROUP}/v1alpha1"),
                kind: "DynomiteBackup".to_owned(),
                name: backup.name_any(),
                uid: backup.metadata.uid.clone().unwrap_or_default(),
                controller: Some(true),
                block_owner_deletion: None,
            }]),
            ..ObjectMeta::default()
        },
        spec: Some(PodSpec {
            active_deadline_seconds: Some(
                backup
                    .spec
                    .time
                    .as_ref()
                    .map_or(POD_TIMEOUT_SECONDS, |_| REPLAY_POD_TIMEOUT_SECONDS),
            ),
            ..spec(cluster, images, modules, bytes)
        }),
        ..Pod::default()
    }
}

/// Whether the ring's pods have a required anti-affinity that uses this label. The scratch pod must
/// not have such a label. Otherwise it could not be scheduled if every Kubernetes node runs a pod
/// of the ring.
fn repels(cluster: &Cluster, key: &str) -> bool {
    let affinity = cluster.spec.pod.affinity.as_ref();
    let terms = affinity.and_then(|all| {
        all.pod_anti_affinity
            .as_ref()?
            .required_during_scheduling_ignored_during_execution
            .as_ref()
    });
    let terms = terms.into_iter().flatten();
    terms.flat_map(|term| &term.label_selector).any(|selector| {
        let mut labels = selector.match_labels.iter().flatten();
        let mut expressions = selector.match_expressions.iter().flatten();
        labels.any(|(label, _)| label == key) || expressions.any(|it| it.key == key)
    })
}

fn spec(cluster: &Cluster, images: &Images, modules: &[ModuleFile], bytes: u64) -> PodSpec {
    let bytes = if cluster.store.kind.has(Ability::MemoryOnly) {
        bytes
    } else {
        room_to_load(bytes)
    };
    let bytes = bytes.saturating_add(SPARE);
    let (mut store, mut volumes) = (store(cluster, modules), volumes(cluster));
    let data = claim(cluster, bytes).unwrap_or_else(|| {
        request_disk(&mut store, bytes);
        empty_dir(bytes)
    });
    volumes.retain(|volume| volume.name != CLAIM);
    volumes.push(data);
    let mut spec = PodSpec {
        init_containers: Some(vec![sidecar(cluster, images)]),
        containers: vec![store],
        volumes: Some(volumes),
        // Nothing ever sets this condition, so the pod never becomes Ready.
        readiness_gates: Some(vec![PodReadinessGate {
            condition_type: format!("{GROUP}/serves-clients"),
        }]),
        ..placement(cluster)
    };
    cluster.extension.equip(&mut spec);
    spec
}

/// The scheduling rules and the service account of a helper pod, which is not a node of the ring.
pub(super) fn placement(cluster: &Cluster) -> PodSpec {
    let wanted = &cluster.spec.pod;
    // Use the last rack's node selector and tolerations, but not its zone, because this pod may run
    // in any zone.
    let declared = cluster.racks.last();
    let declared = declared.and_then(|rack| cluster.rack_spec(&rack.name));
    let node_selector = declared.map(|rack| rack.node_selector.clone());
    let tolerations = declared.map(|rack| rack.tolerations.clone());
    PodSpec {
        security_context: Some(pod_security(cluster)),
        automount_service_account_token: Some(false),
        service_account_name: identity_of(cluster),
        enable_service_links: Some(false),
        termination_grace_period_seconds: Some(TERMINATION_GRACE_PERIOD_SECONDS),
        node_selector: node_selector.filter(|selector| !selector.is_empty()),
        tolerations: tolerations.filter(|tolerations| !tolerations.is_empty()),
        priority_class_name: wanted.priority_class_name.clone(),
        image_pull_secrets: some(&wanted.image_pull_secrets),
        ..PodSpec::default()
    }
}

/// A data volume on the Kubernetes node's disk, large enough for one backup file at a time.
fn empty_dir(bytes: u64) -> Volume {
    Volume {
        name: CLAIM.to_owned(),
        empty_dir: Some(EmptyDirVolumeSource {
            size_limit: Some(Quantity(bytes.to_string())),
            ..EmptyDirVolumeSource::default()
        }),
        ..Volume::default()
    }
}

/// Requests ephemeral storage. Without a request, the pod may be scheduled onto a full disk, and
/// some platforms evict it when it exceeds their default limit.
fn request_disk(store: &mut Container, bytes: u64) {
    let resources = store.resources.get_or_insert_default();
    let given = resources.requests.as_ref().and_then(|it| it.get(DISK));
    let bytes = bytes.max(
        given
            .and_then(|it| quantity::bytes(&it.0))
            .unwrap_or_default(),
    );
    let wanted = Quantity(bytes.to_string());
    if let Some(limit) = resources.limits.as_mut().and_then(|it| it.get_mut(DISK))
        && quantity::bytes(&limit.0) < Some(bytes)
    {
        *limit = wanted.clone();
    }
    resources
        .requests
        .get_or_insert_default()
        .insert(DISK.to_owned(), wanted);
}

/// The pod's data volume, if `backup.scratchVolume` asks for a volume claim. Kubernetes deletes the
/// claim together with the pod.
fn claim(cluster: &Cluster, bytes: u64) -> Option<Volume> {
    let wanted = cluster.spec.backup.as_ref()?.scratch_volume.as_ref()?;
    // Add 10 % for the file system's overhead.
    let size = Quantity(format!(
        "{}Gi",
        bytes.saturating_add(bytes / 10).div_ceil(1 << 30)
    ));
    let spec = PersistentVolumeClaimSpec {
        access_modes: Some(words(&["ReadWriteOnce"])),
        storage_class_name: wanted
            .class_name
            .clone()
            .or_else(|| cluster.storage.class_name.clone()),
        resources: Some(VolumeResourceRequirements {
            requests: Some([("storage".to_owned(), size)].into()),
            limits: None,
        }),
        ..PersistentVolumeClaimSpec::default()
    };
    Some(Volume {
        name: CLAIM.to_owned(),
        ephemeral: Some(EphemeralVolumeSource {
            volume_claim_template: Some(PersistentVolumeClaimTemplate {
                metadata: None,
                spec,
            }),
        }),
        ..Volume::default()
    })
}

/// A sidecar that only loads backups. It has no health probes.
fn sidecar(cluster: &Cluster, images: &Images) -> Container {
    let mut usual = pod::sidecar(cluster, images);
    // Set the memory allocator's variables here. In a ring's pod the sidecar's parent process (the
    // launcher) sets them, but this pod starts the sidecar directly.
    let allocator = env::ALLOCATOR.map(|(name, value)| EnvVar {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        value_from: None,
    });
    usual.env.get_or_insert_default().extend(allocator);
    Container {
        command: Some(words(&["dynomite-sidecar", "verify"])),
        ports: None,
        // Hold back the store's container until the sidecar listens on its port, because by then
        // the sidecar has written the files that the store needs.
        startup_probe: Some(Probe {
            tcp_socket: Some(TCPSocketAction {
                port: IntOrString::Int(i32::from(PORT_SECURE)),
                ..TCPSocketAction::default()
            }),
            period_seconds: Some(1),
            failure_threshold: Some(300),
            ..Probe::default()
        }),
        readiness_probe: None,
        liveness_probe: None,
        ..usual
    }
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::{DIR_DATA, DIR_RUN};
    use serde_json::{Value, json};

    use super::*;
    use crate::fake_cluster::FakeCluster;
    use crate::objects;

    #[test]
    fn nothing_that_selects_nodes_selects_it_and_it_goes_with_its_backup() {
        let cluster = FakeCluster::settled(3, 1).cluster();
        let images = Images::of_installation(&cluster);
        let mut backup = DynomiteBackup::default();
        backup.metadata.name = Some("nightly".to_owned());
        backup.metadata.uid = Some("uid".to_owned());
        let pod = scratch(&cluster, &images, &[], &backup, 1000);
        let labels = pod.metadata.labels.expect("it has some");
        for (key, value) in objects::selector(&cluster, None) {
            if key == LABEL_NAME {
                assert_ne!(labels[&key], value);
            }
        }
        let annotations = pod.metadata.annotations.expect("it has some");
        assert_eq!(annotations["karpenter.sh/do-not-disrupt"], "true");
        assert_eq!(
            annotations["cluster-autoscaler.kubernetes.io/safe-to-evict"],
            "false"
        );
        let owners = pod.metadata.owner_references.expect("it has one");
        assert_eq!(
            (owners[0].kind.as_str(), owners[0].uid.as_str()),
            ("DynomiteBackup", "uid")
        );
        let spec = pod.spec.expect("it has one");
        let gates = spec.readiness_gates.as_deref().unwrap_or_default();
        assert_eq!(gates.len(), 1, "a Service of people may select its labels");
        // Each container meets the restricted Pod Security level.
        let security = spec.security_context.expect("it has one");
        assert_eq!(security.run_as_non_root, Some(true));
        let init = spec.init_containers.expect("the sidecar");
        for container in init.iter().chain(&spec.containers) {
            let security = container.security_context.as_ref().expect("it has one");
            assert_eq!(security.allow_privilege_escalation, Some(false));
            assert_eq!(security.read_only_root_filesystem, Some(true));
        }
        // The store's container mounts no Secret with keys, and the pod has no token for the
        // Kubernetes API.
        let mounts = spec.containers[0].volume_mounts.iter().flatten();
        let mut paths: Vec<&str> = mounts.map(|mount| mount.mount_path.as_str()).collect();
        paths.sort_unstable();
        assert_eq!(paths, [DIR_DATA, DIR_RUN]);
        assert_eq!(spec.automount_service_account_token, Some(false));
        let volumes = spec.volumes.expect("it has some");
        let data = volumes.iter().find(|volume| volume.name == CLAIM);
        let limit = data.and_then(|v| v.empty_dir.as_ref()?.size_limit.clone());
        assert_eq!(limit, Some(Quantity((1000 + SPARE).to_string())));
    }

    #[test]
    fn it_requests_its_disk_or_gets_a_claim() {
        let spec_with = |volume: Value| {
            let mut world = FakeCluster::with_log(3, 1);
            let mut spec = json!(world.resource.spec);
            spec["store"]["resources"] = json!({"limits": {DISK: "1Gi"}});
            spec["backup"]["scratchVolume"] = volume;
            world.resource.spec = serde_json::from_value(spec).unwrap();
            let cluster = world.cluster();
            let images = Images::of_installation(&cluster);
            json!(super::spec(&cluster, &images, &[], 5 << 30))
        };
        let resources = &spec_with(Value::Null)["containers"][0]["resources"];
        let bytes = json!(((5 << 30) + SPARE).to_string());
        assert_eq!(
            [&resources["requests"][DISK], &resources["limits"][DISK]],
            [&bytes; 2]
        );

        let spec = spec_with(json!({"className": "fast"}));
        assert_eq!(
            spec["containers"][0]["resources"]["requests"][DISK],
            Value::Null
        );
        let data = spec["volumes"].as_array().unwrap().last().unwrap();
        let claim = &data["ephemeral"]["volumeClaimTemplate"]["spec"];
        assert_eq!(claim["storageClassName"], "fast");
        assert_eq!(claim["resources"]["requests"]["storage"], "6Gi");
    }
}
