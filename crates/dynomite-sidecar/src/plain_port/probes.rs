//! The answers to kubelet's probes.

use std::time::Duration;

use dynomite_api::contract::PATH_READY;
use hyper::StatusCode;

use super::PlainServer;
use crate::driver_channels::Input;
use crate::http::{self, Answer};

/// How long a restarted sidecar delays a "not ready" answer, because the node may have been ready
/// all along. This plus the time to detect a hung sidecar is less than the probe's timeout.
pub(super) const TAKE_UP: Duration = Duration::from_millis(900);

impl PlainServer {
    /// Delays a readiness probe while a restarted sidecar takes over the node.
    pub(super) async fn take_up(&self, path: &str) {
        if path == PATH_READY {
            let mut view = self.view.clone();
            let ready = view.wait_for(|view| view.ready);
            // The caller reads the view again for its answer.
            let _ = tokio::time::timeout_at(self.taken_up, ready).await;
        }
    }

    pub(super) fn probe(&self, good: bool) -> Answer {
        if good {
            return http::line(StatusCode::OK, "ok");
        }
        let view = self.view.borrow();
        let report = &view.report;
        let why = format!("{:?}: {} {}", report.phase, report.reason, report.message);
        http::line(StatusCode::SERVICE_UNAVAILABLE, why.trim_end())
    }

    pub(super) fn readiness(&self) -> Answer {
        let ready = self.view.borrow().ready;
        if !ready {
            // The driver waits until kubelet has seen "not ready". If the queue is full, the next
            // probe tells it.
            let _ = self.inputs.try_send(Input::NotReadySeen);
        }
        self.probe(ready)
    }

    pub(super) fn liveness(&self) -> Answer {
        // Without a driver the view never changes, so its `live` would be stale.
        let driven = self.view.has_changed().is_ok();
        self.probe(driven && self.view.borrow().live)
    }
}
