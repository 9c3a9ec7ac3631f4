//! Detects that this replica is slow, and then transfers its leadership.

use super::Replica;
use crate::extension::Extension;
use crate::group::RoundTrips;
use crate::interface::{Bottleneck, CpuUsage};
use crate::rules::{handover, slowness};
use crate::state::Role;
use crate::store::Store;

impl<S: Store, E: Extension<S>> Replica<S, E> {
    /// Reports the CPU usage. Call this about once a second. A leader with high CPU usage counts as
    /// loaded and not as slow, so it stays the leader.
    pub fn set_cpu_usage(&mut self, used: CpuUsage) {
        self.meter.set_processor_use(used);
    }

    /// Returns what makes this replica slow (its engine, store or network), or `None` if it does
    /// not count as slow. A slow replica leads only if no other replica can.
    pub fn bottleneck(&self) -> Option<Bottleneck> {
        self.pace.bottleneck()
    }

    /// How often this replica has transferred its leadership because it was slow.
    pub fn slow_handovers(&self) -> u64 {
        self.pace.own_handovers()
    }

    pub(super) fn watch_pace(&mut self) {
        let (now, is_busy) = (self.now.since_start, self.view().is_busy());
        let round_trip = self.group.round_trip_to_majority(RoundTrips::median);
        let Some(reading) = self.meter.tick(now, is_busy, round_trip) else {
            return;
        };
        let slow = slowness::bottleneck(&self.view(), reading).filter(|_| self.view().is_active());
        self.pace
            .note_reading(now, reading, slow, self.role.leader().is_some());
        if let Some((successor, part)) = handover::quicker_successor(&self.view())
            && let Role::Leader(leader) = &mut self.role
        {
            tracing::warn!(
                cause = part.name(),
                delay = ?reading.delays.of(part),
                "this leader is slow, and transfers its leadership: check the node's CPU, disk and network"
            );
            leader.resign_for(successor);
            self.pace.note_own_handover(now, part);
        }
    }
}
