//! Decides a cluster's phase, such as Ready, Updating, Degraded or Unavailable.

use dynomite_api::crd::ClusterPhase;

use super::StatusInput;
use crate::wait_reasons::Wait;

impl StatusInput<'_> {
    pub(super) fn phase(&self) -> ClusterPhase {
        let all_ready = self.all_serve();
        let rolling = |wait: &Wait| {
            matches!(
                wait,
                Wait::MayNotLeave { .. }
                    | Wait::RackStays { .. }
                    | Wait::RevisionPending { .. }
                    | Wait::Resizing { .. }
            )
        };
        if self.cluster.deleting {
            ClusterPhase::Deleting
        } else if self.cluster.paused() {
            ClusterPhase::Paused
        } else if self.stalling().is_some() {
            ClusterPhase::Stalled
        } else if self.ring.served_since.is_none() {
            ClusterPhase::Provisioning
        } else if self.available() == Some(false) || self.writes_refused().is_some() {
            ClusterPhase::Unavailable
        } else if all_ready && self.settled() {
            ClusterPhase::Ready
        } else if all_ready
            || self.obstacles().any(rolling)
            || self.changes().any(|p| p.action.disrupts())
        {
            ClusterPhase::Updating
        } else {
            ClusterPhase::Degraded
        }
    }
}
