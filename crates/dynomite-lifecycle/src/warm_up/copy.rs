//! A running copy: its progress, and whether it continues, starts over, is given up, or is close
//! enough to its donor for the cut.

use std::time::Duration;

use dynomite_api::contract::{EngineState, WarmUpProgress};
use dynomite_protocol::store::Ability;
use jiff::Timestamp;

use crate::effect::Command;
use crate::event::DonorSight;
use crate::lifecycle::Lifecycle;
use crate::reason;
use crate::state::{CopyProgress, State};
use crate::time::{after, elapsed};
use crate::warm_up::attempt::{WarmUp, WarmUpStep};
use crate::warm_up::fill::FillStep;
use crate::warm_up::{FOLLOW_PAUSE, Turn, cut};

/// A copy without progress for this long is given up.
pub(super) const STALL_LIMIT: Duration = Duration::from_secs(30);
/// The stall limit while the store does not answer. A store with data first flushes it, and some
/// stores are silent during that time. With a shorter limit, every attempt would fail there.
const SILENCE_LIMIT: Duration = Duration::from_mins(2);
/// How long a broken stream gets to resume. Resuming costs the donor nothing, but the next donor
/// would have to send everything.
const LINK_PATIENCE: Duration = Duration::from_secs(5);
/// How often a store may restart the full copy in one attempt. A store without room for the copy
/// would retry for ever.
const COPIES: u64 = 2;

/// With a lag this small, the rest arrives while the engine holds writes.
const NEAR_BYTES: u64 = 1 << 20;
/// The assumed size of a record, where offsets count records.
const RECORD_BYTES: u64 = 512;
/// After following for this long, the cut is tried at any lag. Under constant writes, some lag
/// always remains.
const FOLLOW_LIMIT: Duration = Duration::from_secs(20);

impl Lifecycle {
    pub(super) fn donor_turn(&self, now: Timestamp, copy: &mut WarmUp, donor: &DonorSight) -> Turn {
        if !donor.primary {
            let why = "its store is a replica itself".to_owned();
            return Turn::Fail(reason::DONOR_UNAVAILABLE, why);
        }
        if !copy.donor_run.is_empty() && copy.donor_run != donor.run_id {
            let why = "its store started again during the copy".to_owned();
            return Turn::Fail(reason::DONOR_CHANGED, why);
        }
        copy.donor_run.clone_from(&donor.run_id);
        copy.donor_history.clone_from(&donor.replication_id);
        copy.donor_keys = donor.keys;
        copy.donor_seen = now;
        match copy.step.clone() {
            WarmUpStep::Connect => {
                copy.donor_bytes = donor.data_bytes;
                if self.follows_already(donor) {
                    copy.progress.at = now;
                    copy.copies_since = Some(now);
                    return Turn::Advance(WarmUpStep::Copy);
                }
                // A replica begins with `PING`, and after an error it retries for ever.
                if let Some(error) = donor
                    .refuses
                    .as_ref()
                    .filter(|it| it.starts_with("MISCONF"))
                {
                    let why = format!(
                        "its store refuses copies: {error}; if its volume is full, raise spec.storage.size"
                    );
                    return Turn::Fail(reason::DONOR_CANNOT_SAVE, why);
                }
                if self.may_have_more(donor.accepted) {
                    return Turn::KeepFiles;
                }
                Turn::Advance(match self.why_copy() {
                    Some(_) => WarmUpStep::Attach,
                    None => WarmUpStep::Resume { is_asked: false },
                })
            }
            WarmUpStep::Follow { since, .. } => self.may_cut(now, copy, donor, since),
            WarmUpStep::First { until, held_at } => Turn::Advance(WarmUpStep::Second {
                until,
                read_at: after(held_at, cut::SETTLE),
            }),
            WarmUpStep::Second { until, .. } => Turn::Advance(WarmUpStep::Reach {
                until,
                target: donor.offset,
            }),
            _ => Turn::Stay,
        }
    }

    /// Whether the store already replicates this donor's history, as ordered before a sidecar
    /// restart. Then the copy continues: donor and store agree on an offset or on a full copy, and
    /// the cut checks history, offset and keys. After any failure seen by this sidecar, the copy
    /// starts over, because it may be wrong.
    fn follows_already(&self, donor: &DonorSight) -> bool {
        let fresh = self.store.fresh().filter(|_| self.failure.is_none());
        fresh.is_some_and(|sight| {
            sight.link.is_some() && sight.replication_id == donor.replication_id
        })
    }

    /// A donor may hand out a checkpoint that is older than the files that it replaces. A recovery
    /// must then not credit this node with its earlier writes.
    fn note_replaced_files(&mut self) {
        let is_replaced = self
            .store
            .fresh()
            .is_some_and(|it| it.facts.loading || it.link.is_some_and(|link| link.up));
        if is_replaced && self.record.before && !self.store_has(Ability::RedisReplication) {
            (self.record.before, self.record.account) = (false, None);
            self.record.served_until = None;
            self.save();
        }
    }

    pub(super) fn watch_copy(&mut self, now: Timestamp, copy: &mut WarmUp) -> Turn {
        self.note_replaced_files();
        if self.store.is_slow(&self.health_settings()) {
            copy.patience = SILENCE_LIMIT;
        }
        if elapsed(now, copy.progress.at) >= copy.patience {
            let why = format!("no progress for {} s", copy.patience.as_secs());
            return Turn::Fail(reason::COPY_STALLED, why);
        }
        let Some(sight) = self.store.fresh() else {
            return Turn::Stay;
        };
        let Some(link) = sight.link else {
            let why = "the store stopped being a replica".to_owned();
            return Turn::Fail(reason::STORE_CHANGED, why);
        };
        if link.copies > *copy.copies_before.get_or_insert(link.copies) + COPIES {
            let why = "the store keeps restarting the copy: see its log and the donor's log; if \
                       the data volume is full, make it larger; if the donor closed the connection \
                       because its buffer for new writes overflowed, give both more memory";
            return Turn::Fail(reason::COPY_NOT_TAKEN, why.to_owned());
        }
        // The memory of a store also varies while its donor refuses it, which is no progress.
        let receives = link.up || link.copying || sight.facts.loading;
        let memory = if receives {
            sight.facts.used_memory_bytes
        } else {
            0
        };
        let seen = (link.bytes_done, link.offset, memory, link.up);
        if copy.progress.seen != seen {
            copy.progress = CopyProgress { seen, at: now };
            copy.patience = STALL_LIMIT;
        }
        if link.up && !link.copying && !sight.facts.loading {
            copy.followed = true;
            copy.copies_before = None;
            self.warm_ups.not_taken = 0;
            copy.donor_seen = now;
            return Turn::Advance(WarmUpStep::Follow {
                since: now,
                read_at: now,
            });
        }
        let broken = copy.followed && !link.up && !link.copying && !sight.facts.loading;
        let silent = copy.patience == SILENCE_LIMIT;
        if broken && !silent && elapsed(now, copy.donor_seen) >= LINK_PATIENCE {
            let why = format!(
                "the stream broke off and did not go on within {} s",
                LINK_PATIENCE.as_secs()
            );
            return Turn::Fail(reason::COPY_STALLED, why);
        }
        Turn::Stay
    }

    pub(crate) fn warm_up_command_failed(&mut self, now: Timestamp, command: &Command, why: &str) {
        let State::WarmUp(copy) = &mut self.state else {
            return;
        };
        if *command == Command::ReadDonor
            && let WarmUpStep::Follow { since, .. } = copy.step
            && elapsed(now, copy.donor_seen) < LINK_PATIENCE
        {
            copy.step = WarmUpStep::Follow {
                since,
                read_at: after(now, FOLLOW_PAUSE),
            };
            return;
        }
        self.give_up_donor(now, reason::DONOR_UNAVAILABLE, why);
    }

    /// The donor's sidecar refused or was unreachable.
    pub(crate) fn donor_refused(&mut self, now: Timestamp, donor: &str, why: &str) {
        let State::WarmUp(copy) = &self.state else {
            return;
        };
        let bears = copy.followed && elapsed(now, copy.donor_seen) < LINK_PATIENCE;
        if copy.donor.name == donor && !bears && !matches!(copy.step, WarmUpStep::Detach { .. }) {
            self.give_up_donor(now, reason::DONOR_UNAVAILABLE, why);
        }
    }

    fn may_cut(
        &self,
        now: Timestamp,
        copy: &mut WarmUp,
        donor: &DonorSight,
        since: Timestamp,
    ) -> Turn {
        let again = Turn::Advance(WarmUpStep::Follow {
            since,
            read_at: after(now, FOLLOW_PAUSE),
        });
        let Some(sight) = self.store.last() else {
            return again;
        };
        let Some(link) = sight.link.filter(|link| link.up) else {
            return again;
        };
        if sight.replication_id != donor.replication_id {
            return again;
        }
        let mut lag = donor.offset.saturating_sub(link.offset);
        if !self.store_has(Ability::RedisReplication) {
            lag = lag.saturating_mul(RECORD_BYTES);
            // The donor's log is on disk and may hold hours of writes, so the limit starts over
            // while the copy gains on it.
            if lag > NEAR_BYTES && copy.least_lag.is_none_or(|least| lag < least) {
                (copy.lag, copy.least_lag) = (Some(lag), Some(lag));
                return Turn::Advance(WarmUpStep::Follow {
                    since: now,
                    read_at: after(now, FOLLOW_PAUSE),
                });
            }
        }
        copy.lag = Some(lag);
        let near = lag <= NEAR_BYTES || elapsed(now, since) >= FOLLOW_LIMIT;
        let engine_waits =
            self.engine_process.is_up() && self.engine_state() == Some(EngineState::Standby);
        if !near || !engine_waits {
            return again;
        }
        Turn::Advance(self.begin_cut(now, copy))
    }

    pub(crate) fn progress(&self, now: Timestamp) -> Option<WarmUpProgress> {
        let State::WarmUp(copy) = &self.state else {
            return None;
        };
        self.why_copy()?;
        let sight = self.store.last();
        let link = sight.and_then(|sight| sight.link);
        let (done, known) = match copy.step {
            WarmUpStep::Fill(FillStep::Running(_, fill)) => (fill.bytes_done, fill.bytes_total),
            _ => link.map_or((0, None), |link| (link.bytes_done, link.bytes_total)),
        };
        let own = sight.map_or(0, |sight| sight.facts.used_memory_bytes);
        let estimate = copy_estimate(done, own, copy.donor_bytes);
        let total = known.or(estimate).map(|total| total.max(done));
        let copying = matches!(copy.step, WarmUpStep::Copy | WarmUpStep::Fill(_));
        let rate = copy.copies_since.filter(|_| copying).and_then(|since| {
            let passed = u64::try_from(elapsed(now, since).as_millis()).ok()?;
            done.saturating_mul(1000).checked_div(passed)
        });
        let left = total.zip(rate).and_then(|(total, rate)| {
            let left = total.saturating_sub(done);
            left.checked_div(rate)
        });
        Some(WarmUpProgress {
            donor: copy.donor.name.clone(),
            stage: copy.step.stage(),
            started_at: copy.began,
            attempt: copy.attempt,
            bytes_done: done,
            bytes_total: total,
            bytes_total_estimated: known.is_none() && total.is_some(),
            bytes_per_second: rate,
            seconds_left: left,
            lag_bytes: copy.lag,
        })
    }
}

/// Estimates the length of a copy when the donor does not send it. The bytes per memory so far are
/// extrapolated to the size of the donor's data.
fn copy_estimate(done: u64, own: u64, donor: u64) -> Option<u64> {
    /// Below 1/`SHARE` of the donor's data, the store's own overhead would dominate the estimate.
    const SHARE: u64 = 20;
    if donor == 0 {
        return None;
    }
    if done == 0 || own < donor / SHARE {
        return Some(donor);
    }
    let total = u128::from(done) * u128::from(donor) / u128::from(own.min(donor).max(1));
    u64::try_from(total).ok()
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn the_length_of_a_copy_is_estimated_from_used_memory() {
        // Bytes received, this store's memory, the donor's data.
        let table = [
            ((0, 0, 0), None),
            ((0, 900, 1000), Some(1000)),
            ((10, 20, 1000), Some(1000)),
            ((100, 250, 1000), Some(400)),
            ((400, 1000, 1000), Some(400)),
            ((400, 1200, 1000), Some(400)),
            ((u64::MAX, 1, 10), None),
        ];
        for ((done, own, donor), expected) in table {
            let got = copy_estimate(done, own, donor);
            assert_eq!(got, expected, "{done} {own} {donor}");
        }
    }
}
