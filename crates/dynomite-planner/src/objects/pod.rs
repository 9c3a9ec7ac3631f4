//! Builds the pod template of a node, with its sidecar, store and engine. The pod meets the
//! restricted Pod Security level.

use std::collections::BTreeMap;

use dynomite_api::annotations::{
    ANNOTATION_PERSISTENCE, ANNOTATION_RESTARTED_AT, ANNOTATION_SETTINGS_HASH, ANNOTATION_SHAPE,
    COMPONENT_NODE, FIELD_MANAGER, LABEL_COMPONENT, LABEL_DATACENTER, LABEL_MANAGED_BY,
};
use dynomite_api::contract::{
    DIR_DATA, DIR_IDENTITY, DIR_RUN, DIR_TLS, FILE_ENGINE_CONF, FILE_LAUNCHER, FILE_STORE_CONF,
    PATH_LIVE, PATH_READY, PATH_STARTUP, PORT_CLIENT, PORT_PEER, PORT_PLAIN, PORT_SECURE, env,
};
use dynomite_api::crd::{BackupStore, S3Identity};
use dynomite_protocol::order::{LOG_DIR_VARIABLE, LOG_FOLDER};
use dynomite_protocol::store::ModuleFile;
use k8s_openapi::api::core::v1::{
    Capabilities, Container, ContainerPort, EmptyDirVolumeSource, EnvVar, EnvVarSource,
    HTTPGetAction, ObjectFieldSelector, PersistentVolumeClaimVolumeSource, PodSecurityContext,
    PodSpec, PodTemplateSpec, Probe, ProjectedVolumeSource, ResourceRequirements, SeccompProfile,
    SecretVolumeSource, SecurityContext, ServiceAccountTokenProjection, Volume, VolumeMount,
    VolumeProjection,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::metadata::{self, selector};
use super::placement::{affinity, node_selector, tolerations};
use super::{Images, Pairs};
use crate::helpers::digest;
use crate::observed::store_kind;
use crate::spec::pod_names::{BACKUPS, DIR_BACKUPS, IDENTITY, OWN_CONTAINERS, RUN, TLS};
use crate::spec::{CLAIM, Cluster, DeclaredRack, settings};

/// The user and group of our image, and the default for all containers.
const USER: i64 = 65_532;
/// The size limit of the in-memory volume that the containers share. It holds sockets, generated
/// configuration files, and the binary of the launcher (the parent process in each container).
const RUN_SIZE: &str = "64Mi";
/// The TTL, in seconds, of the service account token with which the sidecar authenticates to backup
/// storage. The kubelet renews the token long before it expires.
const TOKEN_TTL_SECONDS: i64 = 3600;
/// At shutdown, the launcher (the parent process of the store or the engine) waits for the sidecar.
/// It stops waiting this many seconds before the end of the pod's termination grace period.
const LAUNCHER_MARGIN: i64 = 5;
/// The failure threshold of the startup probe, in effect unlimited. A starting sidecar waits for
/// the operator to send its configuration, and killing the sidecar would not make that arrive
/// sooner.
const STARTUP_FAILURES: i32 = 1_000_000;
/// The default CPU request of each container. On a busy machine, CPU time is shared in proportion
/// to the requests. The data of a warm-up passes through the sidecar, so the sidecar needs the same
/// share as the store.
const CPU_REQUEST: &str = "50m";

pub(crate) fn template(
    cluster: &Cluster,
    rack: &DeclaredRack,
    images: &Images,
    modules: &[ModuleFile],
) -> PodTemplateSpec {
    let mut template = PodTemplateSpec {
        metadata: Some(ObjectMeta {
            labels: Some(labels(cluster, rack)),
            annotations: Some(annotations(cluster)),
            ..ObjectMeta::default()
        }),
        spec: Some(spec(cluster, rack, images, modules)),
    };
    let shape = shape(&template);
    let metadata = template.metadata.get_or_insert_default();
    let annotations = metadata.annotations.get_or_insert_default();
    annotations.insert(ANNOTATION_SHAPE.to_owned(), shape);
    template
}

/// A digest of the fields that cannot change in a running pod.
fn shape(template: &PodTemplateSpec) -> String {
    let mut template = template.clone();
    if let Some(spec) = &mut template.spec {
        let init = spec.init_containers.iter_mut().flatten();
        let all = init.chain(&mut spec.containers);
        for container in all.filter(|it| OWN_CONTAINERS.contains(&it.name.as_str())) {
            container.resources = container.resources.as_ref().and_then(fixed);
        }
    }
    digest(&template)
}

/// The resources that Kubernetes can resize in place.
const RESIZABLE: [&str; 2] = ["cpu", "memory"];

/// The requests and limits that Kubernetes can resize in place.
pub(crate) fn resizable(given: &ResourceRequirements) -> ResourceRequirements {
    amounts_where(given, |name| RESIZABLE.contains(&name))
}

fn amounts_where(given: &ResourceRequirements, keep: fn(&str) -> bool) -> ResourceRequirements {
    let of = |list: Option<&BTreeMap<String, Quantity>>| {
        let mut list = list?.clone();
        list.retain(|name, _| keep(name));
        (!list.is_empty()).then_some(list)
    };
    ResourceRequirements {
        claims: None,
        limits: of(given.limits.as_ref()),
        requests: of(given.requests.as_ref()),
    }
}

/// A container's resources without [`RESIZABLE`].
fn fixed(given: &ResourceRequirements) -> Option<ResourceRequirements> {
    let rest = ResourceRequirements {
        claims: given.claims.clone(),
        ..amounts_where(given, |name| !RESIZABLE.contains(&name))
    };
    (rest != ResourceRequirements::default()).then_some(rest)
}

pub(super) fn labels(cluster: &Cluster, rack: &DeclaredRack) -> Pairs {
    let mut labels = cluster.spec.pod.labels.clone();
    labels.extend(selector(cluster, Some(&rack.name)));
    let ours = [
        (LABEL_MANAGED_BY, FIELD_MANAGER),
        (LABEL_COMPONENT, COMPONENT_NODE),
        (LABEL_DATACENTER, &cluster.spec.datacenter),
    ];
    labels.extend(super::pairs(ours));
    labels
}

pub(super) fn annotations(cluster: &Cluster) -> Pairs {
    // Tell Argo CD not to prune the pod, because the pod has no owner while the operator recreates
    // its StatefulSet.
    let mut annotations = metadata::annotations();
    annotations.extend(super::mesh::pod_annotations(cluster));
    annotations.extend(store_kind::annotation(cluster));
    let hash = settings::restart_digest(cluster);
    annotations.insert(ANNOTATION_SETTINGS_HASH.to_owned(), hash);
    annotations.insert(
        ANNOTATION_PERSISTENCE.to_owned(),
        cluster.store.persistence.name().to_owned(),
    );
    annotations.insert(
        "kubectl.kubernetes.io/default-container".to_owned(),
        "dynomite".to_owned(),
    );
    if let Some(at) = &cluster.restarted_at {
        annotations.insert(ANNOTATION_RESTARTED_AT.to_owned(), at.clone());
    }
    annotations
}

fn spec(
    cluster: &Cluster,
    rack: &DeclaredRack,
    images: &Images,
    modules: &[ModuleFile],
) -> PodSpec {
    let pod = &cluster.spec.pod;
    let declared = cluster.rack_spec(&rack.name);
    let mut spec = PodSpec {
        init_containers: Some(vec![sidecar(cluster, images)]),
        containers: vec![store(cluster, modules), engine(cluster, images)],
        volumes: Some(volumes(cluster)),
        security_context: Some(pod_security(cluster)),
        automount_service_account_token: Some(false),
        service_account_name: identity_of(cluster),
        enable_service_links: Some(false),
        termination_grace_period_seconds: Some(pod.termination_grace_period_seconds),
        node_selector: Some(node_selector(rack, declared)).filter(|s| !s.is_empty()),
        tolerations: Some(tolerations(cluster, declared)).filter(|t| !t.is_empty()),
        affinity: Some(affinity(
            cluster,
            images.repels_replicas_only,
            images.safe_defaults && rack.zone.is_none(),
        )),
        priority_class_name: pod.priority_class_name.clone(),
        image_pull_secrets: some(&pod.image_pull_secrets),
        topology_spread_constraints: some(&pod.topology_spread_constraints),
        ..PodSpec::default()
    };
    cluster.extension.extend(&mut spec);
    spec
}

/// The service account that gives the pods their cloud identity for access to backup storage, if
/// the spec sets one.
pub(super) fn identity_of(cluster: &Cluster) -> Option<String> {
    let backup = cluster.spec.backup.as_ref()?;
    backup.service_account_name.clone()
}

pub(super) fn some<T: Clone>(list: &[T]) -> Option<Vec<T>> {
    (!list.is_empty()).then(|| list.to_vec())
}

pub(super) fn pod_security(cluster: &Cluster) -> PodSecurityContext {
    // `runAsUser: 0` leaves the choice of the user to a platform such as OpenShift, which gives
    // each namespace its own range of IDs.
    let user = Some(cluster.spec.pod.run_as_user.unwrap_or(USER)).filter(|id| *id != 0);
    PodSecurityContext {
        run_as_non_root: Some(true),
        run_as_user: user,
        run_as_group: user,
        fs_group: user,
        fs_group_change_policy: Some("OnRootMismatch".to_owned()),
        seccomp_profile: Some(SeccompProfile {
            type_: "RuntimeDefault".to_owned(),
            ..SeccompProfile::default()
        }),
        ..PodSecurityContext::default()
    }
}

pub(super) fn security() -> SecurityContext {
    SecurityContext {
        allow_privilege_escalation: Some(false),
        read_only_root_filesystem: Some(true),
        capabilities: Some(Capabilities {
            drop: Some(vec!["ALL".to_owned()]),
            ..Capabilities::default()
        }),
        ..SecurityContext::default()
    }
}

pub(super) fn sidecar(cluster: &Cluster, images: &Images) -> Container {
    Container {
        name: "sidecar".to_owned(),
        image: Some(images.sidecar.clone()),
        image_pull_policy: images.pull_policy.clone(),
        restart_policy: Some("Always".to_owned()),
        command: Some(words(&["dynomite-sidecar", "launch", "sidecar"])),
        env: Some(identity()),
        ports: Some(vec![port("rest", PORT_PLAIN), port("sidecar", PORT_SECURE)]),
        startup_probe: Some(probe(
            PATH_STARTUP,
            1,
            images.probe_timeout(),
            STARTUP_FAILURES,
        )),
        // One failed probe is enough, because the sidecar applies its own timeouts before it
        // reports that the node is not ready.
        readiness_probe: Some(probe(
            PATH_READY,
            cluster.spec.health.probe_period_seconds,
            images.probe_timeout(),
            1,
        )),
        liveness_probe: Some(probe(PATH_LIVE, 5, images.liveness_timeout(), 6)),
        resources: Some(resources(
            cluster.spec.pod.sidecar_resources.as_ref(),
            "64Mi",
        )),
        security_context: Some(security()),
        volume_mounts: Some(sidecar_mounts(cluster)),
        ..Container::default()
    }
}

fn sidecar_mounts(cluster: &Cluster) -> Vec<VolumeMount> {
    let mut mounts = vec![
        mount(RUN, DIR_RUN),
        mount(CLAIM, DIR_DATA),
        VolumeMount {
            read_only: Some(true),
            ..mount(TLS, DIR_TLS)
        },
    ];
    let local = local_stores(cluster);
    mounts.extend(local.map(|(store, _)| {
        mount(
            &backup_volume(cluster, store),
            &format!("{DIR_BACKUPS}/{}", store.name),
        )
    }));
    if opened_by_role(cluster).next().is_some() {
        mounts.push(VolumeMount {
            read_only: Some(true),
            ..mount(IDENTITY, DIR_IDENTITY)
        });
    }
    mounts
}

/// The S3 backup stores that are accessed with a cloud role instead of static keys, each with the
/// settings of that role.
fn opened_by_role(cluster: &Cluster) -> impl Iterator<Item = (&BackupStore, &S3Identity)> {
    let backup = cluster.spec.backup.iter();
    let stores = backup.flat_map(|backup| &backup.stores);
    stores.filter_map(|store| Some((store, store.s3.as_ref()?.identity.as_ref()?)))
}

/// Builds the volume with a projected service account token for each backup store that is accessed
/// with a cloud role. The audience of these tokens is not the API server, so they give no access to
/// the Kubernetes API.
fn tokens(cluster: &Cluster) -> Option<Volume> {
    let sources = opened_by_role(cluster).map(|(store, identity)| VolumeProjection {
        service_account_token: Some(ServiceAccountTokenProjection {
            audience: Some(identity.audience.clone()),
            expiration_seconds: Some(TOKEN_TTL_SECONDS),
            path: store.name.clone(),
        }),
        ..VolumeProjection::default()
    });
    let sources: Vec<VolumeProjection> = sources.collect();
    (!sources.is_empty()).then(|| Volume {
        name: IDENTITY.to_owned(),
        projected: Some(ProjectedVolumeSource {
            sources: Some(sources),
            // Readable only by the volume's owner and group.
            default_mode: Some(0o440),
        }),
        ..Volume::default()
    })
}

/// The backup stores that are volumes and not buckets, each with the name of its volume claim.
fn local_stores(cluster: &Cluster) -> impl Iterator<Item = (&BackupStore, &str)> {
    let backup = cluster.spec.backup.iter();
    let stores = backup.flat_map(|backup| &backup.stores);
    stores.filter_map(|store| Some((store, store.local.as_ref()?.claim_name.as_str())))
}

/// The name of the pod's volume for a backup store. The backup store's name is truncated, because
/// it may have 63 characters, and the volume's name may have no more although it adds a prefix. If
/// two truncated names collide, the later one gets a digest appended.
fn backup_volume(cluster: &Cluster, store: &BackupStore) -> String {
    let cut = |store: &BackupStore| {
        let name = format!("{BACKUPS}{:.48}", store.name);
        name.trim_end_matches('-').to_owned()
    };
    let mut earlier = local_stores(cluster).take_while(|(other, _)| other.name != store.name);
    if earlier.any(|(other, _)| cut(other) == cut(store)) {
        format!("{}-{:.6}", cut(store), digest(&store.name))
    } else {
        cut(store)
    }
}

pub(super) fn store(cluster: &Cluster, modules: &[ModuleFile]) -> Container {
    let program = cluster.store.kind.program();
    let configuration = format!("{}{FILE_STORE_CONF}", program.path_prefix);
    let program = [program.command, &[&configuration]].concat();
    Container {
        name: "store".to_owned(),
        image: Some(cluster.spec.store.image.clone()),
        command: Some(launch(cluster, "store", modules, &program)),
        env: Some(identity()),
        resources: Some(resources(cluster.spec.store.resources.as_ref(), "128Mi")),
        security_context: Some(security()),
        volume_mounts: Some(vec![mount(RUN, DIR_RUN), mount(CLAIM, DIR_DATA)]),
        ..Container::default()
    }
}

fn engine(cluster: &Cluster, images: &Images) -> Container {
    let program = ["dynomite", "-c", FILE_ENGINE_CONF];
    let own = cluster.spec.dynomite.image.clone();
    let mut variables = identity();
    variables.push(field_of_pod(env::POD_IPS, "status.podIPs"));
    variables.push(EnvVar {
        name: env::RING.to_owned(),
        // Identify the ring by name and not by UID. A recreated `DynomiteCluster` has a new UID and
        // replaces its pods one by one, so old and new pods must accept each other.
        value: Some(format!("{}/{}", cluster.id.namespace, cluster.id.name)),
        ..EnvVar::default()
    });
    let mut mounts = vec![mount(RUN, DIR_RUN)];
    if cluster.persistent() {
        mounts.push(mount(CLAIM, DIR_DATA));
        variables.push(EnvVar {
            name: LOG_DIR_VARIABLE.to_owned(),
            value: Some(format!("{DIR_DATA}/{LOG_FOLDER}")),
            ..EnvVar::default()
        });
    }
    Container {
        name: "dynomite".to_owned(),
        image_pull_policy: own.is_none().then(|| images.pull_policy.clone()).flatten(),
        image: Some(own.unwrap_or_else(|| images.engine.clone())),
        command: Some(launch(cluster, "dynomite", &[], &program)),
        env: Some(variables),
        ports: Some(vec![
            port(cluster.store.kind.client_protocol().name, PORT_CLIENT),
            port("peer", PORT_PEER),
        ]),
        resources: Some(resources(cluster.spec.dynomite.resources.as_ref(), "96Mi")),
        security_context: Some(security()),
        volume_mounts: Some(mounts),
        ..Container::default()
    }
}

pub(super) fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|&word| word.to_owned()).collect()
}

/// The container command that runs `program` as a child of the launcher, our small supervisor
/// process. At shutdown the launcher waits for the sidecar, but only until shortly before the pod's
/// termination grace period ends.
fn launch(cluster: &Cluster, name: &str, modules: &[ModuleFile], program: &[&str]) -> Vec<String> {
    let pod = cluster.spec.pod.termination_grace_period_seconds;
    let grace = (pod - LAUNCHER_MARGIN).max(pod / 2).max(1).to_string();
    let mut command = words(&[FILE_LAUNCHER, "launch", name, "--grace", &grace]);
    command.extend(
        modules
            .iter()
            .flat_map(|it| [ModuleFile::OPTION.to_owned(), it.to_string()]),
    );
    command.push("--".to_owned());
    command.extend(words(program));
    command
}

/// The pod's identity, from the downward API.
fn identity() -> Vec<EnvVar> {
    [
        (env::POD_NAME, "metadata.name"),
        (env::POD_NAMESPACE, "metadata.namespace"),
        (env::POD_UID, "metadata.uid"),
        (env::POD_IP, "status.podIP"),
        (env::NODE_NAME, "spec.nodeName"),
    ]
    .into_iter()
    .map(|(name, path)| field_of_pod(name, path))
    .collect()
}

fn field_of_pod(name: &str, path: &str) -> EnvVar {
    EnvVar {
        name: name.to_owned(),
        value_from: Some(EnvVarSource {
            field_ref: Some(ObjectFieldSelector {
                field_path: path.to_owned(),
                ..ObjectFieldSelector::default()
            }),
            ..EnvVarSource::default()
        }),
        ..EnvVar::default()
    }
}

/// The declared resources, plus a default request for each resource that has neither a request nor
/// a limit. (If only a limit is set, Kubernetes uses it as the request.) There are no default
/// limits, because the right limits depend on the data.
fn resources(given: Option<&ResourceRequirements>, memory: &str) -> ResourceRequirements {
    let mut all = given.cloned().unwrap_or_default();
    for (name, amount) in [("cpu", CPU_REQUEST), ("memory", memory)] {
        if all.limits.as_ref().is_none_or(|it| !it.contains_key(name)) {
            let request = all.requests.get_or_insert_default().entry(name.to_owned());
            request.or_insert_with(|| Quantity(amount.to_owned()));
        }
    }
    all
}

fn port(name: &str, number: u16) -> ContainerPort {
    ContainerPort {
        name: Some(name.to_owned()),
        container_port: i32::from(number),
        protocol: Some("TCP".to_owned()),
        ..ContainerPort::default()
    }
}

fn probe(path: &str, period: i32, timeout: i32, failures: i32) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.to_owned()),
            port: IntOrString::Int(i32::from(PORT_PLAIN)),
            ..HTTPGetAction::default()
        }),
        period_seconds: Some(period),
        timeout_seconds: Some(timeout),
        failure_threshold: Some(failures),
        ..Probe::default()
    }
}

fn mount(name: &str, path: &str) -> VolumeMount {
    VolumeMount {
        name: name.to_owned(),
        mount_path: path.to_owned(),
        ..VolumeMount::default()
    }
}

pub(super) fn volumes(cluster: &Cluster) -> Vec<Volume> {
    let mut list = vec![
        Volume {
            name: RUN.to_owned(),
            // Keep this volume in memory, because its content describes running processes and must
            // not survive a reboot.
            empty_dir: Some(EmptyDirVolumeSource {
                medium: Some("Memory".to_owned()),
                size_limit: Some(Quantity(RUN_SIZE.to_owned())),
            }),
            ..Volume::default()
        },
        Volume {
            name: TLS.to_owned(),
            secret: Some(SecretVolumeSource {
                secret_name: Some(cluster.node_secret()),
                // Readable only by the volume's owner and group.
                default_mode: Some(0o440),
                ..SecretVolumeSource::default()
            }),
            ..Volume::default()
        },
    ];
    if !cluster.has_volumes() {
        list.push(Volume {
            name: CLAIM.to_owned(),
            empty_dir: Some(EmptyDirVolumeSource::default()),
            ..Volume::default()
        });
    }
    list.extend(local_stores(cluster).map(|(store, claim)| Volume {
        name: backup_volume(cluster, store),
        persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
            claim_name: claim.to_owned(),
            ..PersistentVolumeClaimVolumeSource::default()
        }),
        ..Volume::default()
    }));
    list.extend(tokens(cluster));
    list
}
