//! Simulates the scheduler and the kubelet, which schedule, run and probe the pods that the
//! controllers create.

use dynomite_lifecycle::Event;
use dynomite_planner::imitation::{Change, Kubernetes};
use dynomite_planner::{Cluster, KubernetesNode, Seen, VolumeFacts};
use k8s_openapi::api::core::v1::{
    ContainerState, ContainerStateRunning, ContainerStatus, Pod, PodCondition, PodStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::api_server::Server;
use crate::mutation::Without;
use crate::ring::{Disk, Freeze};
use crate::store::NEWER_IMAGE;
use crate::time::{moment, ms};
use crate::world::{EARLIER_IMAGE, World};

/// The shortest interval between two runs of the Kubernetes controllers, in milliseconds.
const CONTROLLER_INTERVAL_MS: u64 = 100;
/// The interval between two readiness probes, in milliseconds.
const PROBE_INTERVAL_MS: u64 = 1000;
/// The termination grace period, in milliseconds. A pod that has not exited by then is killed.
const TERMINATION_GRACE_PERIOD_MS: u64 = 120_000;

/// How Kubernetes learns that a machine (a Kubernetes node) is permanently dead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Death {
    /// The node object is removed.
    Removed,
    /// An administrator adds the out-of-service taint.
    Tainted,
    /// Kubernetes is not told, so the node might come back.
    Unreported,
}

/// What the simulated kubelet tracks for a pod, in addition to the Pod object.
#[derive(Clone, Debug, Default)]
pub struct PodRuntime {
    /// The earliest time at which the pod is scheduled and its containers start, in milliseconds.
    pub starts_at: u64,
    /// The time of the next readiness probe, in milliseconds.
    probe_at: u64,
    /// Whether the pod's Kubernetes node is dead, so that no kubelet starts or stops the pod.
    dead: bool,
}

/// The zone of a node's rack. It is derived from the pod's name, because a rack that is being
/// removed is not in the spec.
fn zone_of(name: &str) -> Option<String> {
    Some(format!("zone-{}", name.rsplit('-').nth(1)?))
}

impl World {
    /// Does the work of Kubernetes for one step of the simulation.
    pub(crate) fn kubernetes(&mut self) {
        if self.now >= self.controller_at {
            self.controller_at =
                self.now + CONTROLLER_INTERVAL_MS + self.random.below(CONTROLLER_INTERVAL_MS);
            self.run_controller();
        }
        let names: Vec<String> = self.server.objects.pods.keys().cloned().collect();
        for name in names {
            self.attend(&name);
        }
        self.attend_scratch();
    }

    fn run_controller(&mut self) {
        // Skip the controllers if no object has changed, because they copy the `StatefulSet`s,
        // which is slow.
        if self.controller_saw == self.server.version {
            return;
        }
        self.controller_saw = self.server.version;
        self.call_kubernetes(|it| {
            it.run_controllers();
        });
    }

    /// Calls the API server, and then applies the resulting changes to the simulated pods and
    /// disks.
    pub(crate) fn call_kubernetes<T>(&mut self, call: impl FnOnce(&mut Kubernetes<'_>) -> T) -> T {
        let Server {
            objects,
            resource,
            version,
        } = &mut self.server;
        let mut kubernetes = Kubernetes::new(objects, resource, version, moment(self.now));
        let result = call(&mut kubernetes);
        for change in kubernetes.into_changes() {
            match change {
                Change::ClaimMade(pod) => {
                    self.node_mut(&pod).disk = Disk::default();
                    self.homes.remove(&pod);
                }
                Change::PodMade(pod, ordinal) => {
                    self.check_new_pod(&pod, ordinal);
                    self.say(format!("pod {pod} is created"));
                    let starts_at = self.now + self.random.between(200, 1200);
                    self.runtimes.insert(
                        pod,
                        PodRuntime {
                            starts_at,
                            ..PodRuntime::default()
                        },
                    );
                }
                Change::ScaledAway(pod) => self.check_scaled_away(&pod),
                Change::PodDeleted(pod) => self.say(format!("pod {pod} is deleted")),
                Change::PodGone(_) | Change::ClaimGone(_) => {}
            }
        }
        result
    }

    fn pods_where(&self, wanted: impl Fn(&Pod) -> bool) -> Vec<String> {
        let pods = self.server.objects.pods.iter();
        let found = pods.filter(|(_, pod)| wanted(pod));
        found.map(|(name, _)| name.clone()).collect()
    }

    /// An administrator deletes a pod gracefully.
    pub(crate) fn begin_deletion(&mut self, name: &str) {
        self.call_kubernetes(|it| it.delete_pod(name));
        self.node_mut(name).is_deleted_by_person = self.node(name).is_some();
    }

    /// Does the work of the scheduler and the kubelet for one pod.
    fn attend(&mut self, name: &str) {
        let Some(runtime) = self.runtimes.get(name) else {
            return;
        };
        if runtime.dead {
            return;
        }
        let (starts_at, probe_at) = (runtime.starts_at, runtime.probe_at);
        let pod = self.server.objects.pods.get(name);
        let leaving = pod.is_some_and(|pod| pod.metadata.deletion_timestamp.is_some());
        if self.node(name).is_none() {
            if leaving {
                self.remove_pod(name);
            } else if self.now >= starts_at {
                self.start_pod(name);
            }
            return;
        }
        if leaving && self.end_gracefully(name) {
            return;
        }
        if self.now >= probe_at {
            if let Some(runtime) = self.runtimes.get_mut(name) {
                runtime.probe_at = self.now + PROBE_INTERVAL_MS;
            }
            self.probe(name);
        }
    }

    fn start_pod(&mut self, name: &str) {
        let Some(host) = self.find_host(name) else {
            self.unschedulable(name);
            return;
        };
        if self.config.local {
            self.homes.insert(name.to_owned(), host.clone());
        }
        let pod = &self.server.objects.pods[name];
        let uid = pod.metadata.uid.clone().unwrap_or_default();
        let [has_newer_image, is_earlier_release] = [NEWER_IMAGE, EARLIER_IMAGE].map(|image| {
            let mut containers = pod.spec.iter().flat_map(|it| &it.containers);
            containers.any(|it| it.image.as_deref() == Some(image))
        });
        self.addresses += 1;
        let address = format!(
            "10.{}.{}.{}",
            self.config.datacenter,
            self.addresses / 250,
            self.addresses % 250 + 1
        );
        // A claim is bound to its volume when its first pod is scheduled.
        if let Some(claim) = self
            .server
            .objects
            .claims
            .get_mut(&Cluster::claim_name(name))
        {
            claim.spec.get_or_insert_default().volume_name = Some(format!("volume-{name}"));
        }
        let (has_claim, without) = (self.server.claim_of(name).is_some(), self.config.without);
        let disk = &mut self.node_mut(name).disk;
        if !has_claim {
            *disk = Disk::default();
        } else if without == Without::Accounts {
            disk.record.account = None;
            // This mutation removes the node's saved list of the writes that it has received. A
            // recovery can then only compare the times until which the nodes served. Make that
            // comparison go wrong with a fast clock in rack a.
            let fast = if name.contains("-dc1-a-") { 600_000 } else { 0 };
            disk.record.served_until = disk.record.served_until.map(|_| moment(fast));
        }
        self.ring
            .start_pod(self.index(name), uid, address.clone(), 1500);
        self.node_mut(name).has_newer_image = has_newer_image;
        self.node_mut(name).is_earlier_release = is_earlier_release;
        if let Some(runtime) = self.runtimes.get_mut(name) {
            runtime.probe_at = self.now + self.random.below(PROBE_INTERVAL_MS);
        }
        let version = self.server.bump();
        if let Some(pod) = self.server.objects.pods.get_mut(name) {
            pod.metadata.resource_version = Some(version);
            pod.spec.get_or_insert_default().node_name = Some(host);
            pod.status = Some(PodStatus {
                phase: Some("Running".to_owned()),
                pod_ip: Some(address),
                conditions: Some(scheduled(false)),
                ..PodStatus::default()
            });
        }
    }

    /// A schedulable Kubernetes node in the zone of the pod's rack.
    fn find_host(&self, name: &str) -> Option<String> {
        let zone = zone_of(name)?;
        let Seen::Known(nodes) = &self.server.objects.kubernetes_nodes else {
            return Some(format!("host-{zone}"));
        };
        let claim = self.server.claim_of(name);
        let status = claim.and_then(|claim| claim.status.as_ref());
        if status.and_then(|status| status.phase.as_deref()) == Some("Lost") {
            return None;
        }
        let home = self.homes.get(name);
        let fits = |node: &KubernetesNode| node.zone.as_ref() == Some(&zone) && node.schedulable;
        let mut nodes = nodes
            .iter()
            .filter(|(host, node)| fits(node) && home.is_none_or(|home| home == *host));
        nodes.next().map(|(name, _)| name.clone())
    }

    fn unschedulable(&mut self, name: &str) {
        let said = PodCondition {
            reason: Some("Unschedulable".to_owned()),
            message: Some("no nodes match".to_owned()),
            ..condition("PodScheduled", false)
        };
        self.write_conditions(name, vec![said]);
        if let Some(home) = self.homes.get(name) {
            // Provide the volume's node affinity, because the operator looks up the volume of an
            // unschedulable pod.
            let facts = VolumeFacts {
                hosts: vec![("kubernetes.io/hostname".to_owned(), home.clone())],
            };
            let volumes = &mut self.server.objects.volumes;
            volumes.insert(Cluster::claim_name(name), Seen::Known(facts));
        }
        if let Some(runtime) = self.runtimes.get_mut(name) {
            runtime.starts_at = self.now + 1000;
        }
    }

    /// Updates a pod's conditions and container statuses, unless they are unchanged.
    fn write_conditions(&mut self, name: &str, mut conditions: Vec<PodCondition>) {
        let containers = self.node(name).map(|node| {
            let both = ["store", "dynomite"].iter().zip(node.containers());
            both.map(|(name, runs)| container(name, runs)).collect()
        });
        let seen = self.server.objects.pods.get(name);
        let Some(status) = seen.and_then(|pod| pod.status.as_ref()) else {
            return;
        };
        for new in &mut conditions {
            let mut earlier = status.conditions.iter().flatten();
            let same = earlier.find(|it| (&it.type_, &it.status) == (&new.type_, &new.status));
            let since = same.and_then(|it| it.last_transition_time.clone());
            new.last_transition_time = since.or(Some(Time(moment(self.now))));
        }
        if status.conditions.as_ref() == Some(&conditions)
            && status.container_statuses == containers
        {
            return;
        }
        let version = self.server.bump();
        if let Some(pod) = self.server.objects.pods.get_mut(name) {
            pod.metadata.resource_version = Some(version);
            let status = pod.status.get_or_insert_default();
            status.conditions = Some(conditions);
            status.container_statuses = containers;
        }
    }

    /// Whether the Service sends clients to a pod.
    pub fn in_endpoints(&self, pod: &str) -> bool {
        let Some(pod) = self.server.objects.pods.get(pod) else {
            return false;
        };
        let status = pod.status.as_ref();
        let conditions = status.and_then(|status| status.conditions.as_ref());
        let ready = conditions.is_some_and(|list| {
            list.iter()
                .any(|c| c.type_ == "Ready" && c.status == "True")
        });
        ready && pod.metadata.deletion_timestamp.is_none()
    }

    fn probe(&mut self, name: &str) {
        let Some(node) = self.node(name) else {
            return;
        };
        let answers = node.freeze() != Freeze::Pod;
        let ready = answers && node.is_ready() && node.containers() == [true, true];
        if !ready && answers {
            self.ring.tell(self.index(name), Event::NotReadySeen);
        }
        self.write_conditions(name, scheduled(ready));
    }

    /// Terminates a pod's containers gracefully. Returns whether the pod is gone.
    fn end_gracefully(&mut self, name: &str) -> bool {
        let over = self
            .ring
            .terminate_pod(self.index(name), ms(TERMINATION_GRACE_PERIOD_MS));
        if over {
            self.remove_pod(name);
        }
        over
    }

    /// Kills a Kubernetes node permanently, and returns the names of its pods. The pod objects stay
    /// in the API server, and the node's local volumes are lost.
    pub(crate) fn host_dies(&mut self, host: &str, death: Death) -> Vec<String> {
        self.say(format!("Kubernetes node {host} dies for good: {death:?}"));
        if let Seen::Known(nodes) = &mut self.server.objects.kubernetes_nodes {
            if death == Death::Removed {
                nodes.remove(host);
            } else if let Some(node) = nodes.get_mut(host) {
                node.schedulable = false;
                node.out_of_service = death == Death::Tainted;
            }
        }
        let on_host = |pod: &Pod| {
            let spec = pod.spec.as_ref();
            spec.and_then(|spec| spec.node_name.as_deref()) == Some(host)
        };
        let names = self.pods_where(on_host);
        for name in &names {
            self.power_off(name);
            if let Some(runtime) = self.runtimes.get_mut(name) {
                runtime.dead = true;
            }
            self.write_conditions(name, scheduled(false));
        }
        names
    }

    /// Whether the zone of a node's rack has two live Kubernetes nodes.
    pub(crate) fn has_spare_host(&self, name: &str) -> bool {
        let Seen::Known(hosts) = &self.server.objects.kubernetes_nodes else {
            return false;
        };
        let zone = zone_of(name);
        let lives = |host: &&KubernetesNode| host.schedulable && host.zone == zone;
        hosts.values().filter(lives).count() > 1
    }

    fn power_off(&mut self, name: &str) {
        self.ring.remove_pod(self.index(name));
        if self.config.local {
            self.node_mut(name).disk = Disk::default();
        }
    }

    /// A volume is lost, and the pod that used it goes down.
    pub(crate) fn volume_is_lost(&mut self, name: &str) {
        self.say(format!("the volume of {name} is lost"));
        self.server.bump();
        let claims = &mut self.server.objects.claims;
        if let Some(claim) = claims.get_mut(&Cluster::claim_name(name)) {
            claim.status.get_or_insert_default().phase = Some("Lost".to_owned());
        }
        self.remove_pod(name);
        self.node_mut(name).disk = Disk::default();
    }

    /// Removes a pod at once, and kills everything that ran in it.
    pub(crate) fn remove_pod(&mut self, name: &str) {
        self.ring.remove_pod(self.index(name));
        self.runtimes.remove(name);
        self.server.bump();
        if self.server.objects.pods.remove(name).is_some() {
            self.say(format!("pod {name} is gone"));
        }
    }
}

/// The conditions of a pod that is scheduled.
fn scheduled(ready: bool) -> Vec<PodCondition> {
    vec![condition("PodScheduled", true), condition("Ready", ready)]
}

fn condition(kind: &str, holds: bool) -> PodCondition {
    PodCondition {
        type_: kind.to_owned(),
        status: if holds { "True" } else { "False" }.to_owned(),
        ..PodCondition::default()
    }
}

fn container(name: &str, runs: bool) -> ContainerStatus {
    ContainerStatus {
        name: name.to_owned(),
        ready: runs,
        state: Some(ContainerState {
            running: runs.then(ContainerStateRunning::default),
            ..ContainerState::default()
        }),
        ..ContainerStatus::default()
    }
}
