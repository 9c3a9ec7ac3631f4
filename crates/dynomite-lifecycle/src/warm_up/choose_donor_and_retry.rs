//! Which donor a node copies next, and how long it pauses after a failure.

use std::time::Duration;

use dynomite_api::contract::{Donor, NodeDesired};
use jiff::Timestamp;

use crate::lifecycle::Lifecycle;
use crate::reason;
use crate::state::{CopyProgress, State};
use crate::warm_up::attempt_state::{WarmUp, WarmUpStep};
use crate::warm_up::give_up_stalled_copy::STALL_LIMIT;

/// The pause after all donors failed once; it doubles with each round.
const ROUND_PAUSE: Duration = Duration::from_secs(1);
const ROUND_PAUSE_LIMIT: Duration = Duration::from_secs(10);
/// The pause after an attempt with too many restarts, which cost the donor several forks. It
/// doubles.
const NOT_TAKEN_PAUSE: Duration = Duration::from_secs(10);
/// The longest such pause, and so the longest needless wait once there is room.
const NOT_TAKEN_PAUSE_LIMIT: Duration = Duration::from_mins(2);

impl Lifecycle {
    /// Starts a warm-up from the best donor that has not failed in this round, once no pause
    /// applies.
    pub(crate) fn choose_donor(&mut self, now: Timestamp) -> Option<State> {
        let not_before = self.desired()?.copy_not_before;
        if self.pauses(now) || not_before.is_some_and(|turn| now < turn) {
            return None;
        }
        let donor = self.donor_in_turn(self.warm_ups.failed)?.clone();
        let message = format!("copying {}", donor.name);
        self.note(false, reason::COPYING, message);
        Some(State::WarmUp(Box::new(WarmUp {
            donor,
            attempt: self.warm_ups.failed.saturating_add(1),
            began: now,
            donor_run: String::new(),
            donor_history: String::new(),
            donor_keys: 0,
            progress: CopyProgress::new(now),
            lag: None,
            donor_bytes: 0,
            copies_since: None,
            copies_before: None,
            patience: STALL_LIMIT,
            donor_seen: now,
            followed: false,
            exposed_at: None,
            cuts: 0,
            trouble: None,
            unaware: Vec::new(),
            introduced: false,
            plain: false,
            step: WarmUpStep::Connect,
        })))
    }

    /// The donor that follows `tried` earlier donors. After the last donor, a new round begins.
    pub(super) fn donor_in_turn(&self, tried: u32) -> Option<&Donor> {
        self.donors().get((tried % self.donors_in_round()) as usize)
    }

    /// The number of donors, but at least 1.
    pub(super) fn donors_in_round(&self) -> u32 {
        u32::try_from(self.donors().len()).map_or(u32::MAX, |count| count.max(1))
    }

    /// Gives up this donor. The next donor is tried, after a pause if all have failed.
    pub(crate) fn give_up_donor(&mut self, now: Timestamp, reason: &'static str, why: &str) {
        let State::WarmUp(copy) = &self.state else {
            return;
        };
        let message = format!("copying {}: {why}", copy.donor.name);
        self.warm_ups.failed = self.warm_ups.failed.saturating_add(1);
        let donors = self.donors_in_round();
        let pause = if reason == reason::COPY_NOT_TAKEN {
            // Another donor would fail in the same way.
            self.warm_ups.not_taken = self.warm_ups.not_taken.saturating_add(1);
            doubled(NOT_TAKEN_PAUSE, self.warm_ups.not_taken).min(NOT_TAKEN_PAUSE_LIMIT)
        } else if self.warm_ups.failed.is_multiple_of(donors) {
            let rounds = (self.warm_ups.failed / donors).min(10);
            round_pause(rounds)
        } else {
            Duration::ZERO
        };
        self.unprove_for(now, pause, reason, message);
    }

    /// New donors or a new grant may end the failure, so the pause ends at once.
    pub(crate) fn retry_with_new_donors(&mut self, now: Timestamp, before: &NodeDesired) {
        let differs =
            |after: &NodeDesired| before.donors != after.donors || before.grant != after.grant;
        if self.desired().is_some_and(differs) {
            if let Some(failure) = &mut self.failure {
                failure.retry_at = now;
            }
            self.forget_used_grant();
        }
    }
}

/// The pause after every donor has failed `rounds` times.
pub(crate) fn round_pause(rounds: u32) -> Duration {
    doubled(ROUND_PAUSE, rounds).min(ROUND_PAUSE_LIMIT)
}

/// The pause after `times` failures: `first`, doubled for each further failure.
fn doubled(first: Duration, times: u32) -> Duration {
    first.saturating_mul(1 << times.saturating_sub(1).min(10))
}
