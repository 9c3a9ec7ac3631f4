//! Watches the store's full sync from the donor. Decides whether the sync continues, starts over,
//! is aborted, or has caught up far enough for the *cut*, the switch to live writes.

use std::time::Duration;

use dynomite_api::contract::{EngineState, WarmUpProgress};
use dynomite_protocol::store::Ability;
use jiff::Timestamp;

use super::Outcome;
use super::attempt::{Step, WarmUp, ask};
use super::cut::IN_FLIGHT_DELAY;
use super::fill::FillStep;
use crate::context::Context;
use crate::durability::{Standing, followers_elect, shares_history, standing};
use crate::effect::Command;
use crate::event::DonorObservation;
use crate::process::CopyProgress;
use crate::proof::Prover;
use crate::reason;
use crate::store_files::StoreFiles;
use crate::time::{after, elapsed};

/// How often the donor is queried while the store follows its stream.
const DONOR_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A copy without progress for this long is aborted.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Replaces `STALL_TIMEOUT` while the store does not answer. A store first flushes its old data,
/// and some stores are unresponsive during that time. With a shorter timeout, every attempt would
/// fail at that point.
const UNRESPONSIVE_STALL_TIMEOUT: Duration = Duration::from_mins(2);
/// How long a broken replication stream gets to resume before the node tries another donor.
/// Resuming costs the donor nothing, whereas the next donor would have to send everything.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How many times a store may restart the full sync in one attempt. A store with too little space
/// for the copy would retry for ever.
const COPIES: u64 = 2;

/// The replication lag at which the switch to live writes (the cut) begins. The remaining bytes
/// arrive while the engine buffers writes.
const NEAR_BYTES: u64 = 1 << 20;
/// The assumed size of a record, for stores whose replication offsets count records instead of
/// bytes.
const RECORD_BYTES: u64 = 512;
/// After the store has followed the donor's stream for this long, the node tries the cut at any
/// lag. Under constant writes, some lag always remains.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(20);

impl WarmUp {
    /// Handles the answer of the donor's store to a query, in any step of the warm-up.
    pub(crate) fn handle_donor(
        &mut self,
        cx: &mut Context,
        prover: &Prover,
        files: &StoreFiles,
        donor: &DonorObservation,
    ) -> Outcome {
        if self.step == Step::Connect {
            if !follows_already(cx, prover, donor)
                && let Some(outcome) = self.check_donor_writes(cx, prover, donor)
            {
                return outcome;
            }
            if lacks_commits(cx, donor) && self.attempt <= cx.desired.donors_in_round() {
                let why = "it has no leader, and lacks committed writes of this node".to_owned();
                return Outcome::Fail(reason::DONOR_UNAVAILABLE, why);
            }
            self.check_lost_writes(cx, donor);
            cx.record.inherit_acceptance(donor);
        }
        if !donor.primary {
            let why = "its store is a replica itself".to_owned();
            return Outcome::Fail(reason::DONOR_UNAVAILABLE, why);
        }
        if !self.donor_run.is_empty() && self.donor_run != donor.run_id {
            let why = "its store restarted during the copy".to_owned();
            return Outcome::Fail(reason::DONOR_CHANGED, why);
        }
        self.donor_run.clone_from(&donor.run_id);
        self.donor_history.clone_from(&donor.replication_id);
        self.donor_keys = donor.keys;
        self.donor_seen = cx.now;
        match self.step.clone() {
            Step::Connect => {
                self.donor_bytes = donor.data_bytes;
                let standing = standing(cx, donor);
                self.is_ahead = standing == Standing::Behind;
                if self.is_ahead && followers_elect(cx, donor, |at| prover.was_unproven_before(at))
                {
                    return Outcome::FollowersElect;
                }
                if self.is_ahead {
                    return Outcome::Advance(Step::Resume { is_asked: false });
                }
                if follows_already(cx, prover, donor) {
                    self.begin_transfer(cx.now);
                    return Outcome::Advance(Step::Copy);
                }
                // Fail at once if the donor answers `MISCONF`. A Redis replica starts its handshake
                // with `PING`, and would retry for ever on that error.
                let refusal = donor.refuses.as_ref();
                if let Some(error) = refusal.filter(|it| it.starts_with("MISCONF")) {
                    let why = format!(
                        "its store refuses copies: {error}; if its volume is full, raise spec.storage.size"
                    );
                    return Outcome::Fail(reason::DONOR_CANNOT_SAVE, why);
                }
                let accepted = donor.accepted.filter(|_| !shares_history(cx, donor));
                if files.may_have_more(cx, prover, accepted) {
                    return Outcome::KeepFiles;
                }
                Outcome::Advance(match cx.record.why_copy(&cx.desired) {
                    Some(_) if standing == Standing::CatchingUp => return Outcome::DonorLags,
                    Some(_) => Step::Attach,
                    None => Step::Resume { is_asked: false },
                })
            }
            Step::Follow { since, .. } => self.cut_if_near(cx, donor, since),
            Step::First { until, held_at } => Outcome::Advance(Step::Second {
                until,
                read_at: after(held_at, IN_FLIGHT_DELAY),
            }),
            Step::Second { until, .. } => Outcome::Advance(Step::Reach {
                until,
                target: donor.offset,
            }),
            _ => Outcome::Stay,
        }
    }

    pub(super) fn watch_copy(&mut self, cx: &mut Context) -> Outcome {
        track_replaced_files(cx);
        if cx.store.is_slow(&cx.desired.health()) {
            self.stall_timeout = UNRESPONSIVE_STALL_TIMEOUT;
        }
        if elapsed(cx.now, self.progress.at) >= self.stall_timeout {
            let why = format!("no progress for {} s", self.stall_timeout.as_secs());
            return Outcome::Fail(reason::COPY_STALLED, why);
        }
        let Some(info) = cx.store.fresh() else {
            return Outcome::Stay;
        };
        let Some(link) = info.link else {
            let why = "the store stopped being a replica".to_owned();
            return Outcome::Fail(reason::STORE_CHANGED, why);
        };
        if link.copies > *self.copies_before.get_or_insert(link.copies) + COPIES {
            let why = "the store keeps restarting the copy: see its log and the donor's log; if \
                       the data volume is full, make it larger; if the donor closed the connection \
                       because its buffer for new writes overflowed, give both more memory";
            return Outcome::Fail(reason::COPY_NOT_TAKEN, why.to_owned());
        }
        // Count a change in memory use as progress only while the store receives data. Its memory
        // use also varies while the donor refuses it.
        let receives = link.up || link.copying || info.facts.loading;
        let memory = if receives {
            info.facts.used_memory_bytes
        } else {
            0
        };
        let seen = (link.bytes_done, link.offset, memory, link.up);
        if self.progress.seen != seen {
            self.progress = CopyProgress { seen, at: cx.now };
            self.stall_timeout = STALL_TIMEOUT;
        }
        if link.up && !link.copying && !info.facts.loading {
            self.followed = true;
            self.copies_before = None;
            self.donor_seen = cx.now;
            return Outcome::Loaded;
        }
        let broken = self.followed && !link.up && !link.copying && !info.facts.loading;
        let silent = self.stall_timeout == UNRESPONSIVE_STALL_TIMEOUT;
        if broken && !silent && !self.has_just_seen_donor(cx) {
            let why = format!(
                "the replication stream broke and did not resume within {} s",
                RECONNECT_TIMEOUT.as_secs()
            );
            return Outcome::Fail(reason::COPY_STALLED, why);
        }
        Outcome::Stay
    }

    pub(super) fn follow(&mut self, cx: &mut Context, read_at: Timestamp) -> Outcome {
        match cx.store.fresh().and_then(|info| info.link) {
            None => return Outcome::Stay,
            Some(link) if !link.up => {
                // Go back to the step `Copy`, which waits for the store to reconnect on its own.
                self.progress.at = cx.now;
                return Outcome::Advance(Step::Copy);
            }
            Some(_) => {}
        }
        if read_at > cx.now {
            return Outcome::Stay;
        }
        ask(cx, Command::ReadDonor)
    }

    pub(super) fn has_just_seen_donor(&self, cx: &Context) -> bool {
        elapsed(cx.now, self.donor_seen) < RECONNECT_TIMEOUT
    }

    /// Handles a donor whose sidecar refused the replication or was unreachable.
    pub(crate) fn handle_refusal(&mut self, cx: &Context, donor: &str, why: String) -> Outcome {
        let may_resume = self.followed && self.has_just_seen_donor(cx);
        let has_left = matches!(self.step, Step::Detach { .. });
        if self.donor.name != donor || may_resume || has_left {
            return Outcome::Stay;
        }
        self.handle_unavailable_donor(cx, why)
    }

    fn cut_if_near(&mut self, cx: &Context, donor: &DonorObservation, since: Timestamp) -> Outcome {
        let again = follow_on(cx, since);
        let Some(info) = cx.store.last() else {
            return again;
        };
        let Some(link) = info.link.filter(|link| link.up) else {
            return again;
        };
        if info.replication_id != donor.replication_id {
            return again;
        }
        let mut lag = donor.offset.saturating_sub(link.offset);
        if !cx.desired.store_has(Ability::RedisReplication) {
            lag = lag.saturating_mul(RECORD_BYTES);
            // Restart `FOLLOW_TIMEOUT` as long as the lag keeps shrinking. With this kind of store,
            // the donor's log is on disk and may hold hours of writes.
            if lag > NEAR_BYTES && self.least_lag.is_none_or(|least| lag < least) {
                (self.lag, self.least_lag) = (Some(lag), Some(lag));
                return follow_on(cx, cx.now);
            }
        }
        self.lag = Some(lag);
        let near = lag <= NEAR_BYTES || elapsed(cx.now, since) >= FOLLOW_TIMEOUT;
        let engine_waits =
            cx.engine_process.is_up() && cx.engine_state() == Some(EngineState::Standby);
        if !near || !engine_waits {
            return again;
        }
        Outcome::Advance(self.begin_cut(cx))
    }

    pub(crate) fn progress(&self, cx: &Context, now: Timestamp) -> Option<WarmUpProgress> {
        cx.record.why_copy(&cx.desired)?;
        let info = cx.store.last();
        let link = info.and_then(|info| info.link);
        let (done, known) = match self.step {
            Step::Fill(FillStep::Running(_, fill)) => (fill.bytes_done, fill.bytes_total),
            _ => link.map_or((0, None), |link| (link.bytes_done, link.bytes_total)),
        };
        let own = info.map_or(0, |info| info.facts.used_memory_bytes);
        let estimate = copy_estimate(done, own, self.donor_bytes);
        let total = known.or(estimate).map(|total| total.max(done));
        let copying = matches!(self.step, Step::Copy | Step::Fill(_));
        let rate = self.copies_since.filter(|_| copying).and_then(|since| {
            let passed = u64::try_from(elapsed(now, since).as_millis()).ok()?;
            done.saturating_mul(1000).checked_div(passed)
        });
        let left = total.zip(rate).and_then(|(total, rate)| {
            let left = total.saturating_sub(done);
            left.checked_div(rate)
        });
        Some(WarmUpProgress {
            donor: self.donor.name.clone(),
            stage: self.step.stage(),
            started_at: self.began,
            attempt: self.attempt,
            bytes_done: done,
            bytes_total: total,
            bytes_total_estimated: known.is_none() && total.is_some(),
            bytes_per_second: rate,
            seconds_left: left,
            lag_bytes: self.lag,
        })
    }
}

/// Keeps following the donor's replication stream, and queries the donor again after an interval.
pub(super) fn follow_on(cx: &Context, since: Timestamp) -> Outcome {
    Outcome::Advance(Step::follow(since, after(cx.now, DONOR_POLL_INTERVAL)))
}

/// Whether the store already replicates from this donor, because the sidecar told it to before the
/// sidecar restarted. The copy can then continue. Donor and store agree on a partial or a full
/// resync, and the end of the warm-up checks the replication id, the offset and the key count. If
/// this sidecar has seen any failure, the copy may be wrong, and starts over instead.
fn follows_already(cx: &Context, prover: &Prover, donor: &DonorObservation) -> bool {
    let fresh = cx.store.fresh().filter(|_| prover.failure().is_none());
    fresh.is_some_and(|info| info.link.is_some() && info.replication_id == donor.replication_id)
}

/// Forgets which writes the store's files held, once a copy has replaced them. A donor may send a
/// snapshot that is older than those files. A later recovery must then not assume that this node
/// still has its earlier writes.
fn track_replaced_files(cx: &mut Context) {
    let store = cx.store.fresh();
    let is_replaced =
        store.is_some_and(|it| it.facts.loading || it.link.is_some_and(|link| link.up));
    if is_replaced && cx.record.before && !cx.desired.store_has(Ability::RedisReplication) {
        cx.record.files_replaced(&mut cx.outbox);
    }
}

/// Estimates the length of a copy when the donor does not send it. The ratio of bytes received to
/// memory used so far is extrapolated to the size of the donor's data.
fn copy_estimate(done: u64, own: u64, donor: u64) -> Option<u64> {
    /// The estimate is extrapolated only once the store has 1/`SHARE` of the donor's data. Before
    /// that, the store's own memory overhead would dominate it.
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

/// Whether this node's store has committed writes that the donor is missing and may never get,
/// because it has no leader. Copying that donor is risky. If the ring then switched to leaderless
/// replication, most replicas would be missing those writes, and a vote among the replicas would
/// discard them.
fn lacks_commits(cx: &Context, donor: &DonorObservation) -> bool {
    let own = cx.order_facts().and_then(|it| it.position);
    let theirs = donor.order.as_ref().filter(|it| !it.majority);
    let both = own.zip(theirs.and_then(|it| it.position));
    both.is_some_and(|(own, theirs)| own.history == theirs.history && theirs.last < own.committed)
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn the_length_of_a_copy_is_estimated_from_used_memory() {
        // Each input is the bytes received, this store's memory use, and the size of the donor's
        // data.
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
