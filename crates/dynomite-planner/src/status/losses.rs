//! Builds `status.lostWrites`. The engines and the planner report each loss of writes with an ID.
//! So a loss is counted once, even if an engine or the operator restarts.

use dynomite_api::crd::{LossStatus, LostWritesStatus};
use jiff::Timestamp;

use super::StatusInput;
use crate::ring::write_order::facts;

const KEPT: usize = 32;

impl StatusInput<'_> {
    pub(super) fn lost_writes(&self) -> Option<LostWritesStatus> {
        let previous = self.previous.and_then(|it| it.lost_writes.as_ref());
        let mut record = previous.cloned().unwrap_or_default();
        // If the list is full, ignore unlisted losses that are no newer than its oldest entry.
        // Engines keep reporting losses that were already dropped from the list, and those must not
        // be counted again.
        let oldest = record.last.first().filter(|_| record.last.len() >= KEPT);
        let forgotten = oldest.map(|it| it.at.clone());
        let of_engines = self.ring.all().flat_map(|node| {
            let losses = facts(node).and_then(|it| it.losses.as_ref());
            losses.into_iter().flatten().filter_map(|loss| {
                let name = self.cluster.node_name(&loss.rack, node.ordinal);
                LossStatus::of(loss, name, self.cluster.consistency.write)
            })
        });
        for mut loss in of_engines.chain(self.plan.losses.iter().cloned()) {
            // Round down to whole seconds, because the API server stores no fractions.
            loss.at.0 = Timestamp::from_second(loss.at.0.as_second()).unwrap_or(loss.at.0);
            let known = record.last.iter().position(|it| it.id == loss.id);
            let counted = known.map(|at| record.last[at].writes);
            if counted.map_or(Some(&loss.at) > forgotten.as_ref(), |it| it < loss.writes) {
                let more = loss.writes - counted.unwrap_or(0);
                record.writes = record.writes.saturating_add(more);
                record.last.retain(|it| it.id != loss.id);
                record.last.push(loss);
            }
        }
        record.last.sort_by(|a, b| a.at.cmp(&b.at));
        record.last.drain(..record.last.len().saturating_sub(KEPT));
        (!record.last.is_empty()).then_some(record)
    }
}
