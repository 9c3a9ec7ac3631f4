//! Adds the user's containers, volumes, variables and security contexts from `spec.pod` to the
//! ring's pods. Entries that are invalid, or clash with the operator's own, are left out.
//!
//! Other mistakes are found later, when the operator submits a new pod to the API server as a dry
//! run.

use std::path::Path;

use dynomite_api::contract::{
    DIR_DATA, DIR_IDENTITY, DIR_RUN, DIR_TLS, PORT_CLIENT, PORT_ENGINE_ADMIN, PORT_PEER,
    PORT_PLAIN, PORT_REPLICATION, PORT_SECURE, PORT_STORE_FEED, env,
};
use dynomite_api::crd::{DynomiteClusterSpec, PodPart};
use k8s_openapi::DeepMerge;
use k8s_openapi::api::core::v1::{
    Container, EnvVar, PodSecurityContext, PodSpec, SecurityContext, Volume, VolumeMount,
};
use serde::de::DeserializeOwned;

use super::CLAIM;
use super::cluster::{Violation, push};
use super::pod_names::{BACKUPS, DIR_BACKUPS, IDENTITY, OWN_CONTAINERS, RUN, TLS};

const PORTS: [u16; 7] = [
    PORT_CLIENT,
    PORT_PEER,
    PORT_PLAIN,
    PORT_SECURE,
    PORT_ENGINE_ADMIN,
    PORT_REPLICATION,
    PORT_STORE_FEED,
];
const DIRECTORIES: [&str; 5] = [DIR_RUN, DIR_DATA, DIR_TLS, DIR_IDENTITY, DIR_BACKUPS];
const VARIABLES: [&str; 6] = [
    env::POD_NAME,
    env::POD_NAMESPACE,
    env::POD_UID,
    env::POD_IP,
    env::POD_IPS,
    env::NODE_NAME,
];
/// The sidecar and the engine read their options from environment variables with this prefix.
const VARIABLE_PREFIX: &str = "DYNOMITE_";

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PodExtension {
    containers: Vec<Container>,
    init_containers: Vec<Container>,
    volumes: Vec<Volume>,
    mounts: Vec<VolumeMount>,
    variables: Vec<EnvVar>,
    pod_security: Option<PodSecurityContext>,
    container_security: Option<SecurityContext>,
    lacks_entries: bool,
}

impl PodExtension {
    pub(crate) fn of(ring: &str, spec: &DynomiteClusterSpec, found: &mut Vec<Violation>) -> Self {
        let (pod, before) = (&spec.pod, found.len());
        let ports = [
            spec.store.kind.client_protocol().name,
            "peer",
            "rest",
            "sidecar",
        ];
        let allows_root = pod
            .security_context
            .as_ref()
            .is_some_and(|it| it.0["runAsNonRoot"] == false);
        let pod_user = |it: &PodSecurityContext| root(it.run_as_user, allows_root);
        let container_user = |it: &SecurityContext| {
            root(
                it.run_as_user,
                it.run_as_non_root.map_or(allows_root, |it| !it),
            )
        };
        let container = |it: &Container| {
            clash_of_container(it, &ports).or_else(|| container_user(it.security_context.as_ref()?))
        };
        let volume = |it: &Volume| clash_of_volume(it, ring);
        let (of_pod, of_containers) = (&pod.security_context, &pod.container_security_context);
        Self {
            containers: read_all("containers", &pod.containers, container, found),
            init_containers: read_all("initContainers", &pod.init_containers, container, found),
            volumes: read_all("volumes", &pod.volumes, volume, found),
            mounts: read_all("volumeMounts", &pod.volume_mounts, clash_of_mount, found),
            variables: read_all("env", &pod.env, clash_of_variable, found),
            pod_security: read("securityContext", of_pod.as_ref(), pod_user, found),
            container_security: read(
                "containerSecurityContext",
                of_containers.as_ref(),
                container_user,
                found,
            ),
            lacks_entries: found.len() > before,
        }
    }

    /// Whether an entry of `spec.pod` was left out as invalid, so that pods would not have
    /// everything that the spec asks for.
    pub(crate) fn lacks_entries(&self) -> bool {
        self.lacks_entries
    }

    /// Merges the spec's security contexts into a pod. The pod must have only the operator's
    /// containers so far.
    pub(crate) fn secure(&self, pod: &mut PodSpec) {
        pod.security_context.merge_from(self.pod_security.clone());
        for container in containers(pod) {
            container
                .security_context
                .merge_from(self.container_security.clone());
        }
    }

    /// Like [`Self::secure`], and also adds the spec's environment variables and mounts to the
    /// operator's containers, which may need them to reach a backup bucket.
    pub(crate) fn equip(&self, pod: &mut PodSpec) {
        self.secure(pod);
        for container in containers(pod) {
            append(&mut container.env, &self.variables);
            append(&mut container.volume_mounts, &self.mounts);
        }
        append(
            &mut pod.volumes,
            self.volumes.iter().filter(|it| self.mounts(it)),
        );
    }

    /// Adds everything from `spec.pod` to the pod of a node, including the user's own containers.
    pub(crate) fn extend(&self, pod: &mut PodSpec) {
        self.equip(pod);
        append(
            &mut pod.volumes,
            self.volumes.iter().filter(|it| !self.mounts(it)),
        );
        pod.containers.extend_from_slice(&self.containers);
        // Put the user's init containers first, because the sidecar may need a proxy or a file that
        // they provide.
        let init = pod.init_containers.get_or_insert_default();
        init.splice(..0, self.init_containers.iter().cloned());
    }

    fn mounts(&self, volume: &Volume) -> bool {
        self.mounts.iter().any(|mount| mount.name == volume.name)
    }
}

fn containers(pod: &mut PodSpec) -> impl Iterator<Item = &mut Container> {
    let init = pod.init_containers.iter_mut().flatten();
    init.chain(&mut pod.containers)
}

fn append<'a, T: Clone + 'a>(list: &mut Option<Vec<T>>, more: impl IntoIterator<Item = &'a T>) {
    for entry in more {
        list.get_or_insert_default().push(entry.clone());
    }
}

fn read_all<T: DeserializeOwned>(
    field: &str,
    parts: &[PodPart],
    clash: impl Fn(&T) -> Option<String>,
    found: &mut Vec<Violation>,
) -> Vec<T> {
    let one = |(at, part)| read(&format!("{field}[{at}]"), Some(part), &clash, found);
    parts.iter().enumerate().filter_map(one).collect()
}

fn read<T: DeserializeOwned>(
    field: &str,
    part: Option<&PodPart>,
    clash: impl Fn(&T) -> Option<String>,
    found: &mut Vec<Violation>,
) -> Option<T> {
    let mut unknown = None;
    let typed = serde_ignored::deserialize(&part?.0, |path| {
        // Remove the `?` that `serde_ignored` puts into the field's path for each `Option`.
        unknown.get_or_insert(path.to_string().replace(".?", ""));
    });
    let message = match (typed, unknown) {
        (Err(error), _) => {
            format!("is not as in a pod's spec ({error}): see `kubectl explain pod.spec`")
        }
        (_, Some(name)) => format!("has the unknown field {name}: see `kubectl explain pod.spec`"),
        (Ok(typed), None) => match clash(&typed) {
            Some(message) => message,
            None => return Some(typed),
        },
    };
    push(found, format!("spec.pod.{field}"), message);
    None
}

/// Rejects `runAsUser: 0` together with `runAsNonRoot`. The API server would accept such a pod even
/// in a dry run, and only the kubelet would refuse it.
fn root(user: Option<i64>, is_allowed: bool) -> Option<String> {
    (user == Some(0) && !is_allowed).then(|| {
        "has runAsUser 0, which is root: choose another user, or add runAsNonRoot: false".to_owned()
    })
}

fn is_own_volume(name: &str) -> bool {
    [RUN, TLS, CLAIM, IDENTITY].contains(&name) || name.starts_with(BACKUPS)
}

fn own_volume(name: &str) -> Option<String> {
    is_own_volume(name).then(|| {
        format!("names the ring's volume {name}, which only its own containers may use: add a volume of another name")
    })
}

fn clash_of_container(container: &Container, port_names: &[&str]) -> Option<String> {
    let name = container.name.as_str();
    if OWN_CONTAINERS.contains(&name) {
        return Some(format!(
            "has the name of the ring's container {name}: choose another"
        ));
    }
    for port in container.ports.iter().flatten() {
        let number = port.container_port;
        if PORTS.map(i32::from).contains(&number) {
            return Some(format!(
                "uses port {number}, at which the node listens: choose another"
            ));
        }
        if let Some(name) = port.name.as_deref().filter(|it| port_names.contains(it)) {
            return Some(format!(
                "has the name of the node's port {name}: choose another"
            ));
        }
    }
    let mounted = container.volume_mounts.iter().flatten().map(|it| &it.name);
    let devices = container.volume_devices.iter().flatten().map(|it| &it.name);
    mounted.chain(devices).find_map(|it| own_volume(it))
}

fn clash_of_volume(volume: &Volume, ring: &str) -> Option<String> {
    let claim = volume
        .persistent_volume_claim
        .as_ref()
        .map(|it| &it.claim_name);
    if let Some(claim) = claim.filter(|it| it.starts_with(&format!("{CLAIM}-{ring}-"))) {
        return Some(format!(
            "names the claim {claim}, which may hold a node's data: use another"
        ));
    }
    let sources = volume.projected.iter().flat_map(|it| &it.sources).flatten();
    let mut tokens = sources.filter_map(|it| it.service_account_token.as_ref());
    let is_for_api =
        |audience: &str| audience.is_empty() || audience.contains("kubernetes.default");
    if tokens.any(|it| is_for_api(it.audience.as_deref().unwrap_or_default())) {
        return Some("projects a token for the API server, and pods of a ring carry none: name the audience of another service".to_owned());
    }
    own_volume(&volume.name)
}

fn clash_of_mount(mount: &VolumeMount) -> Option<String> {
    let path = Path::new(&mount.mount_path);
    let overlaps = |own: &&str| path.starts_with(own) || Path::new(own).starts_with(path);
    let covered = DIRECTORIES.into_iter().find(overlaps);
    let covered =
        covered.map(|own| format!("overlaps the node's directory {own}: choose another mountPath"));
    own_volume(&mount.name).or(covered)
}

fn clash_of_variable(variable: &EnvVar) -> Option<String> {
    let name = variable.name.as_str();
    (VARIABLES.contains(&name) || name.starts_with(VARIABLE_PREFIX))
        .then(|| format!("sets {name}, which belongs to the operator: remove it"))
}
