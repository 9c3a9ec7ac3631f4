//! Reports why a node is not ready.

use dynomite_api::contract::NodePhase;

use crate::ring::Node;
use crate::step::{Pass, Step};
use crate::wait_reasons::Wait;
use crate::warm_up::parallel_copy_queue::waits_for_turn;

/// Reports why a node is not ready, unless it only waits for the gate.
pub(super) fn progress(pass: &Pass<'_>, node: &Node<'_>, step: &mut Step) {
    if let Some(blocker) = &node.blocker {
        step.wait(Wait::Blocked {
            rack: node.rack.name.clone(),
            node: node.name.clone(),
            reason: blocker.reason,
            message: blocker.message.clone(),
        });
        return;
    }
    let name = node.name.clone();
    let Ok(report) = &node.report else {
        // No other step reports a terminating pod.
        if node.address().is_none() || node.terminating() {
            step.wait(Wait::Starting {
                node: name,
                message: node.lacks(),
            });
        }
        return;
    };
    match report.phase {
        _ if node.ready() => {}
        NodePhase::WarmingUp | NodePhase::CatchingUp => step.wait(Wait::WarmingUp {
            node: name,
            donor: report
                .warm_up
                .as_ref()
                .map(|w| w.donor.clone())
                .unwrap_or_default(),
        }),
        _ if node.held() => step.wait(Wait::NodeHeld {
            node: name,
            message: report.message.clone(),
        }),
        NodePhase::Failed if node.awaits_donor_since().is_none() => step.wait(Wait::NodeFailed {
            node: name,
            message: report.message.clone(),
        }),
        _ if pass.ring.served_since.is_none() && node.poised() => {}
        _ if waits_for_turn(pass, node) => step.wait(Wait::WarmUpQueued {
            node: name,
            limit: pass.cluster.max_parallel,
        }),
        _ => step.wait(Wait::Starting {
            node: name,
            message: node.lacks(),
        }),
    }
    if !report.restart_required.is_empty() {
        step.wait(Wait::RestartRequired {
            node: node.name.clone(),
            settings: report.restart_required.clone(),
        });
    }
}
