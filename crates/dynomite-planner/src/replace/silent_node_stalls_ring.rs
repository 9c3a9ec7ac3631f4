//! A node that is only silent is not replaced: after a while a person is asked.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;

use super::replace_annotation::command;
use crate::ring::Node;
use crate::step::{Pass, Step};
use crate::wait_reasons::Wait;
use crate::{pod_status, safety};

/// How long a node may be silent before a person is asked.
pub(super) const SILENCE: SignedDuration = SignedDuration::from_mins(5);

pub(super) fn ask_about_silence(pass: &Pass<'_>, node: &Node<'_>, step: &mut Step) {
    let Some(pod) = node.pod.filter(|_| node.report.is_err()) else {
        return;
    };
    let host = pod_status::host(pod).cloned();
    let (Some(host), Some(since)) = (host, not_ready_since(pod)) else {
        return;
    };
    match since.checked_add(SILENCE) {
        Ok(at) if at <= pass.now => step.wait(Wait::Silent {
            node: node.name.clone(),
            host,
            command: if pass.ring.is_leaving(node) {
                safety::do_without(pass.cluster, node)
            } else {
                command(pass, node, false)
            },
        }),
        Ok(at) => step.wake(at),
        Err(_) => {}
    }
}

fn not_ready_since(pod: &Pod) -> Option<Timestamp> {
    let ready = pod_status::condition(pod, "Ready").filter(|it| it.status != "True")?;
    Some(ready.last_transition_time.as_ref()?.0)
}
