//! Publishes the node's report and view for the servers, and the polling pace for the tasks.

use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::NodeReport;
use dynomite_lifecycle::Lifecycle;

use super::Driver;
use crate::driver_channels::SidecarView;
use crate::run::tasks::Pace;
use crate::store::sockets;

/// The polling timeout until the node has a desired document.
const FIRST_TIMEOUT: Duration = Duration::from_secs(1);
/// The view is published at least this often, so that its time shows whether the driver is alive.
const SHOW_AT_LEAST: Duration = Duration::from_secs(1);

impl Driver {
    /// Publishes the view and the pace, if they have changed.
    pub(super) fn show(&mut self) {
        let pace = pace_of(&self.life);
        self.pace
            .send_if_modified(|shown| std::mem::replace(shown, pace) != pace);
        let view = SidecarView {
            report: self.report(),
            desired: self.desired.clone(),
            started: self.life.is_prepared(),
            ready: self.life.is_ready(),
            live: true,
            donor: self.life.donor().cloned(),
            donates: self.life.donates(),
            store_socket: sockets::current(&self.site),
            operator_heard_at: self.operator_heard_at,
        };
        let is_new = differs(&self.view.borrow(), &view);
        if is_new {
            self.view.send_replace(view);
        }
    }

    fn report(&mut self) -> NodeReport {
        let now = self.clock.now();
        let outline = self.life.outline(now);
        if outline.phase != self.phase.0 {
            tracing::info!(from = ?self.phase.0, to = ?outline.phase, "the node's phase changed");
            self.phase = (outline.phase, now);
        }
        let desired = self.desired.as_deref();
        let node = desired.map_or(&self.site.node, |desired| &desired.node.name);
        let mut report = NodeReport {
            desired: self.mark.clone(),
            phase: outline.phase,
            since: self.phase.1,
            reason: outline.reason.to_owned(),
            message: outline.message,
            ready: self.life.is_ready(),
            proof: outline.proof,
            unproven: outline.unproven,
            awaiting: outline.awaiting,
            store: outline.store,
            engine: outline.engine,
            store_process: outline.store_process,
            engine_process: outline.engine_process,
            warm_up: outline.warm_up,
            copies: self.life.donor().map(|donor| donor.name.clone()),
            restart_required: self.life.restart_required(),
            findings: outline.findings,
            remedies: outline.remedies,
            restore: outline.restore,
            ..NodeReport::new(node, &self.site.pod_uid, env!("CARGO_PKG_VERSION"), now)
        };
        self.services.snapshots.add_to(&mut report);
        self.services.comparer.add_to(&mut report, desired);
        report
    }
}

pub(super) fn pace_of(life: &Lifecycle) -> Pace {
    let timeout = life.desired().map_or(FIRST_TIMEOUT, |desired| {
        Duration::from_millis(u64::from(desired.health.timeout_ms))
    });
    Pace {
        interval: life.interval(),
        timeout,
        client_port: life.asks_client_port(),
    }
}

/// Whether the view has changed, or is due for its periodic update.
fn differs(shown: &SidecarView, view: &SidecarView) -> bool {
    let age = view.report.at.duration_since(shown.report.at);
    if Duration::try_from(age).is_ok_and(|age| age >= SHOW_AT_LEAST) {
        return true;
    }
    let at = shown.report.at;
    let same_report = shown.report
        == NodeReport {
            at,
            ..view.report.clone()
        };
    let address = |view: &SidecarView| view.desired.as_ref().map(Arc::as_ptr);
    !(same_report
        && address(shown) == address(view)
        && shown.started == view.started
        && shown.ready == view.ready
        && shown.donor == view.donor
        && shown.donates == view.donates
        && shown.store_socket == view.store_socket
        && shown.operator_heard_at == view.operator_heard_at)
}
