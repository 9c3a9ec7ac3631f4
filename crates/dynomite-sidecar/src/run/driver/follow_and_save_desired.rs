//! A new desired document: the node follows it at once, whether or not it can be saved.

use std::sync::Arc;

use dynomite_api::contract::{DesiredMark, NodeDesired};
use dynomite_lifecycle::{Event, accept, keep_access};
use tokio::time::Instant;

use super::Driver;
use crate::driver_channels::RefusedDesired;
use crate::run::save_state_task::{DesiredReply, WriteRequest, reply};

impl Driver {
    /// Follows a new document at once, because a stalled disk must not hide a crash. The sender
    /// gets its reply after the save. If the save fails, the node still follows the document: after
    /// a restart it reports the older one, and the operator sends the newest again.
    pub(super) fn take_desired(&mut self, mut desired: Box<NodeDesired>, sender: DesiredReply) {
        let held = self.desired.as_deref();
        if let Err(why) = accept(&self.site.pod_uid, held, &desired) {
            let report = self.view.borrow().report.clone();
            reply(sender, Err(RefusedDesired { why, report }));
            return;
        }
        keep_access(held, &mut desired);
        // Queue the document before any record that results from it.
        let unkept = match self.disk_requests.try_reserve() {
            Ok(place) => {
                place.send(WriteRequest::Desired(desired.clone(), sender));
                None
            }
            Err(_) => Some(sender),
        };
        self.mark = Some(DesiredMark::of(&desired));
        self.desired = Some(Arc::new((*desired).clone()));
        self.operator_heard_at = Some(Instant::now());
        tracing::info!(
            generation = desired.generation,
            "accepted a desired document"
        );
        self.refresh_access();
        // A direct load that was prepared for another attempt is no longer valid.
        self.poll_restore_data();
        self.handle(Event::Desired(desired));
        if let Some(sender) = unkept {
            tracing::warn!("the disk is too slow to save the desired document");
            reply(sender, Ok(self.view.borrow().report.clone()));
        }
    }
}
