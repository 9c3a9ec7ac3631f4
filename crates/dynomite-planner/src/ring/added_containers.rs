//! Inspects the containers that an administrator or a service mesh has added to a node's pod. If
//! such a container fails, the pod leaves the Services, but the node still replicates and votes.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::ContainerStatus;

use super::Node;
use crate::spec::pod_names::OWN_CONTAINERS;

/// How long a restarted container must run to count as stable. A container in a crash loop is
/// briefly ready after each restart.
const STABLE_UPTIME_THRESHOLD: SignedDuration = SignedDuration::from_mins(1);

impl Node<'_> {
    fn containers(&self) -> impl Iterator<Item = &ContainerStatus> {
        let status = self.pod.into_iter().flat_map(|pod| &pod.status);
        let lists = status.flat_map(|it| [&it.init_container_statuses, &it.container_statuses]);
        lists.flatten().flatten()
    }

    fn added_containers(&self) -> impl Iterator<Item = &ContainerStatus> {
        self.containers()
            .filter(|it| !OWN_CONTAINERS.contains(&it.name.as_str()))
    }

    /// If the node works but its pod is not ready, the name of the added container that causes
    /// this.
    pub(crate) fn kept_out_by(&self) -> Option<&str> {
        let works = !self.terminating() && self.proven() && self.heard().is_some_and(|it| it.ready);
        let unready = self.added_containers().find(|it| !it.ready)?;
        (works && !self.pod_ready()).then_some(&unready.name)
    }

    /// Why the sidecar has not started, if another container or its own settings are the cause.
    pub(crate) fn why_sidecar_waits(&self) -> Option<String> {
        let sidecar = self.containers().find(|it| it.name == "sidecar")?;
        sidecar.state.as_ref()?.waiting.as_ref()?;
        let runs = |it: &&ContainerStatus| {
            !it.ready && it.state.as_ref().is_some_and(|it| it.running.is_some())
        };
        let awaited = self.added_containers().find(runs).map(|it| format!(
            "the sidecar waits for init container {}: see its log. If it is meant to keep running, give it restartPolicy: Always",
            it.name
        ));
        self.blocker
            .as_ref()
            .map(|it| it.message.clone())
            .or(awaited)
    }

    /// Whether the pod would be ready if it had only the sidecar, the store and the engine. This
    /// needs no report from the sidecar.
    pub(crate) fn passes_own_probes(&self) -> bool {
        let is_own = |it: &&ContainerStatus| OWN_CONTAINERS.contains(&it.name.as_str());
        let ready = self.containers().filter(is_own).filter(|it| it.ready);
        let is_kept_out =
            ready.count() == OWN_CONTAINERS.len() && self.added_containers().any(|it| !it.ready);
        self.pod_ready() || is_kept_out && !self.terminating() && !self.host_is_down
    }

    /// Whether an added container has restarted recently, and so may crash again.
    pub(crate) fn has_unsteady_container(&self, now: Timestamp) -> bool {
        self.added_containers()
            .filter(|it| it.restart_count > 0)
            .any(|container| {
                let running = container.state.as_ref().and_then(|it| it.running.as_ref());
                let since = running.and_then(|it| it.started_at.as_ref());
                since.is_some_and(|it| now.duration_since(it.0) < STABLE_UPTIME_THRESHOLD)
            })
    }
}
