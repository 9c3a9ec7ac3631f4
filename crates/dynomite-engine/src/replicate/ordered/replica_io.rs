//! Passes events from the IO loop to this node's replica: those of its volume, and those of its
//! connections.

use bytes::Bytes;
use dynomite_order::{CpuUsage, VolumeEvent};

use super::Ordered;
use crate::interface::{Attempt, Conn, LinkId, Now, SessionId};
use crate::link::Notice;
use crate::store::SideEvent;

pub(crate) struct ReplicaIo<'a>(pub(super) &'a mut Ordered);

impl ReplicaIo<'_> {
    /// Lets the replica resume from the store's own files. Returns false, and does nothing, if the
    /// replica is serving or leader-based replication is not configured.
    pub(crate) fn resume(self, now: Now) -> bool {
        let config = self.0.replica.config();
        let may_resume = config.desired.is_some() && !config.serves;
        if may_resume {
            self.0.touch(now);
            self.0.replica.resume();
        }
        may_resume
    }

    pub(crate) fn open_volume(self, hard_state: Bytes) {
        self.0.replica.open_volume(hard_state);
    }

    pub(crate) fn handle_volume_event(self, now: Now, event: VolumeEvent) {
        self.0.touch(now);
        self.0.replica.handle_volume_event(event);
    }

    /// Handles an event on one of the replica's connections to the store. Returns whether the
    /// connection is still needed.
    pub(crate) fn handle_store_link(
        self,
        now: Now,
        id: LinkId,
        attempt: Attempt,
        event: SideEvent,
    ) -> bool {
        self.0.touch(now);
        self.0.replica.store_mut().handle(now, id, attempt, event)
    }

    /// Handles bytes that arrive at the address from which the store reads its replication stream.
    /// They come from the store, or from a replication connection of another datacenter. Returns
    /// each [`Notice`] that the other datacenter has sent.
    pub(crate) fn feed_bytes(self, now: Now, id: SessionId, bytes: &[u8]) -> Vec<Notice> {
        self.0.touch(now);
        if !self.0.channels.recognises(id, bytes) {
            self.0.replica.store_mut().feed_bytes(id, bytes);
            return Vec::new();
        }
        let notices = self.0.channels.read(id, bytes, &mut self.0.replica);
        notices.unwrap_or_else(|why| {
            tracing::warn!(why, "closing a channel to another datacenter");
            self.0.hang_up(id);
            Vec::new()
        })
    }

    /// Sends a notice to a replica in another datacenter, unless the connection `channel` has
    /// closed.
    pub(crate) fn notify(self, channel: SessionId, notice: Notice) {
        self.0.channels.notify(channel, notice);
        self.0.channels.flush(&mut self.0.outputs);
    }

    /// Counts any bytes from a peer as a sign that its replica is alive, because the replica's
    /// status message may be stuck behind a large log entry.
    pub(crate) fn note_peer_bytes(self, id: SessionId) {
        self.0.replica.note_bytes(id.into());
    }

    pub(crate) fn note_direct_read(self) {
        self.0.replica.note_direct_read();
    }

    /// Schedules the replica to run, if the entries that it is batching for its store have waited
    /// long enough.
    pub(crate) fn feed_collected(self, now: Now) {
        if self
            .0
            .replica
            .collects_until()
            .is_some_and(|it| it <= now.since_start)
        {
            self.0.touch(now);
        }
    }

    pub(crate) fn set_processor_use(self, used: CpuUsage) {
        self.0.replica.set_cpu_usage(used);
    }

    /// Counts a large write to a socket as progress: a store that is still reading a large request
    /// is not stuck.
    pub(crate) fn note_store_progress(self, to: Conn, bytes: usize) {
        if bytes >= 64 << 10 && !matches!(to, Conn::Session(id) if self.0.channels.contains(id)) {
            self.0.replica.store_mut().note_work();
        }
    }
}
