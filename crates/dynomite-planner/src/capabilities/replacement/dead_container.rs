//! Replaces a pod if its store or engine has exited and the kubelet does not restart it.
//!
//! This works around a bug in Kubernetes 1.35.0 to 1.35.3. After the kubelet itself has restarted,
//! it restarts no container of a pod that has a sidecar with a startup probe. This module detects
//! the symptom, and does not check the version.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::ContainerStatus;

use super::causes::replica_may_return;
use crate::observed::pod_status;
use crate::plan::{Action, Pass, Step, delete_seen};
use crate::ring::Node;
use crate::spec::ObjectKind;
use crate::wait::Notice;
use crate::{reason, safety};

/// The kubelet's first backoff before a restart, in seconds. It doubles with each restart.
const FIRST_BACKOFF_SECONDS: i64 = 10;
/// The kubelet's longest backoff, in seconds.
const MAX_BACKOFF_SECONDS: i64 = 300;
/// Extra time for a busy kubelet, in seconds.
const KUBELET_MARGIN_SECONDS: i64 = 60;

/// Deletes at most one pod with a dead container per reconcile. The pod's volume is kept.
pub(crate) fn revive(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    for node in pass.ring.all() {
        let Some((container, overdue)) = dead_container(node) else {
            continue;
        };
        if overdue > pass.now {
            step.wake(overdue);
            continue;
        }
        let why = format!(
            "its container {container} has exited, and the kubelet does not restart it, as happens with Kubernetes 1.35.0 to 1.35.3"
        );
        let name = &node.name;
        if let Some(risk) = safety::risk_of_reviving(pass.cluster, pass.ring, node, container) {
            let message = format!("node {name}: {why}. The pod stays, because {risk}");
            let notice = if replica_may_return(pass, node) {
                let message = format!("{message}. Bring its replicas back first");
                Notice::waits(reason::CONTAINER_NOT_RESTARTED, message)
            } else {
                let message = format!(
                    "{message}. To replace it anyway, and lose any data that only this pod has: kubectl delete pod {name} --namespace {}",
                    pass.cluster.id.namespace
                );
                Notice::asks_person(reason::CONTAINER_NOT_RESTARTED, message)
            };
            step.wait(notice.about(name));
        } else if step.actions.is_empty()
            && !pass.is_moving()
            && let Some(delete) = node
                .pod
                .and_then(|pod| delete_seen(ObjectKind::Pod, &pod.metadata, true))
        {
            step.act(delete, &why);
            let message = format!("pod {name} is replaced: {why}");
            step.act(Action::normal(reason::POD_REPLACED, message), why);
        }
    }
    step
}

/// A container that has exited, and the time at which its restart is overdue. The sidecar must
/// confirm that the process is not running, because a pod's status may be stale.
fn dead_container(node: &Node<'_>) -> Option<(&'static str, Timestamp)> {
    let report = node.heard()?;
    let pod = node.pod.filter(|_| !node.terminating())?;
    [
        ("store", &report.store_process),
        ("dynomite", &report.engine_process),
    ]
    .into_iter()
    .filter(|(_, process)| !process.running)
    .find_map(|(name, _)| Some((name, overdue_at(pod_status::container(pod, name)?)?)))
}

fn overdue_at(container: &ContainerStatus) -> Option<Timestamp> {
    let ended = container.state.as_ref()?.terminated.as_ref()?;
    let backoff =
        (FIRST_BACKOFF_SECONDS << container.restart_count.clamp(0, 8)).min(MAX_BACKOFF_SECONDS);
    let delay = SignedDuration::from_secs(backoff + KUBELET_MARGIN_SECONDS);
    ended.finished_at.as_ref()?.0.checked_add(delay).ok()
}
