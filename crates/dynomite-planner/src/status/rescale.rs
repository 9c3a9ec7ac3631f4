//! Builds the status of a rescale: its progress, its condition, and the resulting hash ranges.

use dynomite_api::Token;
use dynomite_api::crd::{ConditionType, RangeStatus, RescaleStatus, condition};
use dynomite_protocol::rescale::Progress;
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::StatusInput;
use super::conditions::{ConditionValue, no, yes};
use crate::plan::StepName;
use crate::reason;
use crate::ring::rescale::ChangeProgress;
use crate::ring::write_order;

/// The minimum interval between status updates for the progress of a key migration. The numbers
/// differ in every report, and each update is a write to the API server.
const PROGRESS_UPDATE_INTERVAL: SignedDuration = SignedDuration::from_secs(5);

impl StatusInput<'_> {
    pub(super) fn ranges(&self) -> Vec<RangeStatus> {
        let Some(desired) = self.ring.rescale.desired() else {
            // Keep the previous ranges while the stored assignment of hash ranges to tokens is
            // unreadable. An empty list would claim the default assignment, in which each range
            // ends at its token.
            return self.previous.map_or_default(|it| it.ranges.clone());
        };
        desired
            .map
            .owners
            .list()
            .iter()
            .map(|it| RangeStatus {
                end: Token(it.token.0),
                token: Token(it.group.0),
            })
            .collect()
    }

    /// The tokens that own keys. During a rescale, a new or an emptied token owns none, so clients
    /// do not need its replicas.
    pub(super) fn owning_tokens(&self) -> impl Iterator<Item = Token> {
        let ids = self.ring.tokens.by_ordinal.iter().copied();
        ids.filter(|id| self.ring.rescale.owns_keys(*id))
    }

    pub(super) fn rescale(&self) -> Option<RescaleStatus> {
        let state = &self.ring.rescale;
        let (change, present) = (state.progress(), self.ring.tokens.by_ordinal.len());
        let previous = self.previous.and_then(|it| it.rescale.as_ref());
        // Show the deletion of leftover keys only if it follows a rescale that the status already
        // shows. On its own, it is not a rescale.
        let goes_on = change.is_some() || state.is_changing() && previous.is_some();
        if !goes_on && present == self.cluster.tokens.len() {
            return None;
        }
        // Ignore the rescale in progress if the spec already asks for another size than its target.
        // The operator is still checking that new size.
        let change = change.filter(|it| it.to == self.cluster.tokens.len());
        let (reason, message) = self.rescale_activity();
        let mut status = RescaleStatus {
            from: u32::try_from(change.map_or(present, |it| it.from)).ok()?,
            to: self.cluster.spec.nodes_per_rack,
            reason: reason.to_owned(),
            message,
            moves_left: u32::try_from(change.map_or(0, |it| it.moves_left)).ok()?,
            moving: state.moving_range(),
            last_failure: state
                .last_failure()
                .map(|it| format!("The last attempt has failed: {}", it.message)),
            ..RescaleStatus::default()
        };
        let figures = change.map_or_default(|it| Figures::new(&it, self.copy_progress()));
        let kept = previous.filter(|old| {
            let is_recent = old
                .updated_at
                .as_ref()
                .is_some_and(|at| self.now.duration_since(at.0).abs() < PROGRESS_UPDATE_INTERVAL);
            let is_same_copy = old.bytes_per_second.is_some() && old.moving == status.moving;
            Figures::of(old) == figures || is_recent && is_same_copy
        });
        status.updated_at = kept.map_or(Some(Time(self.now)), |it| it.updated_at.clone());
        let figures = kept.map_or(figures, Figures::of);
        Some(RescaleStatus {
            percent: figures.percent,
            bytes_per_second: figures.bytes_per_second,
            seconds_left: figures.seconds_left,
            ..status
        })
    }

    /// The reason and message for what the rescale is waiting for. If the rescale step reports
    /// nothing, returns the problem that has kept that step from running.
    fn rescale_activity(&self) -> (&str, String) {
        let own = self.waits.iter().find(|it| it.step == StepName::Rescale);
        match own.map(|it| &it.wait).or_else(|| self.obstacles().last()) {
            Some(wait) => (wait.reason(), wait.message()),
            None => (reason::RESCALING, "the rescale is in progress".to_owned()),
        }
    }

    fn copy_progress(&self) -> Option<Progress> {
        let state = &self.ring.rescale;
        let ((source, _), map) = (state.moving()?, &state.desired()?.map);
        let reports = self
            .ring
            .holders(source)
            .filter_map(|node| write_order::facts(node)?.rescale.as_ref());
        let leader = reports
            .filter(|it| it.map.as_ref() == Some(map))
            .max_by_key(|it| it.term)?;
        // Ignore progress in which no bytes were sent. Before it begins to migrate keys, the leader
        // may report the progress of deleting leftover keys.
        leader.progress.filter(|it| it.bytes > 0)
    }

    /// The condition `Rescaled`; `None` for a ring that was never rescaled.
    pub(super) fn rescaled(&self) -> Option<ConditionValue> {
        if let Some(change) = self.rescale() {
            return Some(no(&change.reason, change.message));
        }
        let before = self
            .previous
            .and_then(|it| condition(&it.conditions, ConditionType::Rescaled));
        (before.is_some() || self.ring.rescale.desired().is_some()).then(|| {
            let message = format!(
                "the ring has its size: nodesPerRack is {}",
                self.cluster.spec.nodes_per_rack
            );
            yes(reason::SIZE_REACHED, message)
        })
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Figures {
    percent: u32,
    bytes_per_second: Option<u64>,
    seconds_left: Option<u64>,
}

impl Figures {
    /// Estimates the progress, assuming that the data is spread evenly over the hash range.
    fn new(change: &ChangeProgress, copy: Option<Progress>) -> Self {
        let copied = copy
            .and_then(|it| {
                let scanned = scaled(
                    change.width_moving,
                    it.scanned_keys.min(it.total_keys),
                    it.total_keys,
                )?;
                scaled(scanned, it.bytes, it.bytes.saturating_add(it.backlog_bytes))
            })
            .unwrap_or(0);
        let percent = scaled(
            100,
            change.width_done + copied,
            change.width_done + change.width_left,
        );
        let millis_left = copy.and_then(|it| {
            scaled(
                it.elapsed_ms,
                change.width_left.saturating_sub(copied),
                copied,
            )
        });
        Self {
            percent: percent.and_then(|it| it.try_into().ok()).unwrap_or(100),
            bytes_per_second: copy.and_then(|it| scaled(it.bytes, 1000, it.elapsed_ms)),
            seconds_left: millis_left.map(|it| it.div_ceil(1000)),
        }
    }

    fn of(status: &RescaleStatus) -> Self {
        Self {
            percent: status.percent,
            bytes_per_second: status.bytes_per_second,
            seconds_left: status.seconds_left,
        }
    }
}

/// `value * part / whole`; `None` if `whole` is 0.
fn scaled(value: u64, part: u64, whole: u64) -> Option<u64> {
    (u128::from(value) * u128::from(part))
        .checked_div(whole.into())?
        .try_into()
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_current_copy_predicts_the_remaining_moves() {
        let change = ChangeProgress {
            from: 1,
            to: 5,
            started: jiff::Timestamp::UNIX_EPOCH,
            moves_done: 1,
            moves_left: 3,
            width_done: 100,
            width_left: 300,
            width_moving: 100,
        };
        for (total_keys, scanned_keys, backlog_bytes, elapsed_ms, expected) in [
            (80, 40, 0, 10_000, (37, Some(500), Some(50))),
            // Clients have added keys during the scan, so more keys were scanned than expected.
            (80, 999, 0, 10_000, (50, Some(500), Some(20))),
            // The scan is complete, but its large keys are still being sent.
            (80, 80, 45_000, 10_000, (27, Some(500), Some(290))),
            (0, 0, 0, 0, (25, None, None)),
        ] {
            let copy = Progress {
                total_keys,
                scanned_keys,
                elapsed_ms,
                bytes: 5000,
                backlog_bytes,
                ..Progress::default()
            };
            let found = Figures::new(&change, Some(copy));
            assert_eq!(
                (found.percent, found.bytes_per_second, found.seconds_left),
                expected
            );
        }
    }
}
