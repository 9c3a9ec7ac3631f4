//! The record of lost writes. Engines and steps report each loss under an id, so it counts once, whichever of them
//! restarts.

use dynomite_api::contract::ConsistencyLevel;
use dynomite_api::crd::{LossReason, LossStatus, LostWritesStatus};
use dynomite_protocol::order::{Loss, LossCause};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::StatusInput;
use crate::ring::Node;
use crate::ring::write_order::facts;

const KEPT: usize = 32;

impl StatusInput<'_> {
    pub(super) fn lost_writes(&self) -> Option<LostWritesStatus> {
        let previous = self.previous.and_then(|it| it.lost_writes.as_ref());
        let mut record = previous.cloned().unwrap_or_default();
        // Engines go on reporting the losses that a full list has dropped.
        let oldest = record.last.first().filter(|_| record.last.len() >= KEPT);
        let forgotten = oldest.map(|it| it.at.clone());
        let of_engines = self.ring.all().flat_map(|node| {
            let losses = facts(node).and_then(|it| it.losses.as_ref());
            losses
                .into_iter()
                .flatten()
                .filter_map(|it| self.loss(node, it))
        });
        for mut loss in of_engines.chain(self.plan.losses.iter().cloned()) {
            // The API server keeps whole seconds.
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

    /// A loss that the engine of `reporter` knows of.
    fn loss(&self, reporter: &Node<'_>, loss: &Loss) -> Option<LossStatus> {
        use LossReason::{WritesConflicted, WritesDropped, WritesPossiblyLost};
        let node = self.cluster.node_name(&loss.rack, reporter.ordinal);
        let writes = loss.writes;
        let (reason, what) = match loss.cause {
            LossCause::Conflict => (
                WritesConflicted,
                format!(
                    "{writes} writes at DC_ONE are lost, because both sides of a partition wrote their keys, and the values of node {node} stayed"
                ),
            ),
            LossCause::Unmerged => (
                WritesDropped,
                format!(
                    "up to {writes} writes at DC_ONE are lost, because only node {node} had them, and no leader could merge them"
                ),
            ),
            LossCause::Unshared => (
                WritesPossiblyLost,
                format!(
                    "up to {writes} writes at DC_ONE may be lost, because node {node} stopped or lost its store before another replica was known to have them"
                ),
            ),
            LossCause::Ended if self.cluster.consistency.write != ConsistencyLevel::DcOne => {
                return None;
            }
            LossCause::Ended => (
                WritesPossiblyLost,
                format!(
                    "the last writes at DC_ONE may be lost, because node {node} ended without passing them on"
                ),
            ),
            LossCause::GivenUp => (
                WritesPossiblyLost,
                format!(
                    "the last writes may be lost, because node {node} went on without the replicas that may have had them"
                ),
            ),
            LossCause::Rejected => (
                WritesPossiblyLost,
                format!(
                    "the keys of one command may be wrong, because the store of node {node} rejected it, and the leader failed before their repair"
                ),
            ),
            LossCause::Other => (
                WritesPossiblyLost,
                format!("node {node} reports lost writes: see its engine's log"),
            ),
        };
        Some(LossStatus {
            id: format!("{:016x}", loss.id),
            at: Time(Timestamp::from_millisecond(loss.at.try_into().ok()?).ok()?),
            node,
            reason,
            writes,
            message: what,
        })
    }
}
