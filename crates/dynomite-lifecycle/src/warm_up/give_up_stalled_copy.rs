//! When a copy that stalls, breaks off or keeps restarting is given up.

use std::time::Duration;

use jiff::Timestamp;

use crate::effect::Order;
use crate::lifecycle::Lifecycle;
use crate::reason;
use crate::state::{CopyProgress, State};
use crate::time::{after, elapsed};
use crate::warm_up::attempt_state::{WarmUp, WarmUpStep};
use crate::warm_up::{FOLLOW_PAUSE, Turn};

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

impl Lifecycle {
    pub(super) fn watch_copy(&mut self, now: Timestamp, copy: &mut WarmUp) -> Turn {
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

    pub(crate) fn warm_up_order_failed(&mut self, now: Timestamp, order: &Order, why: &str) {
        let State::WarmUp(copy) = &mut self.state else {
            return;
        };
        if *order == Order::ReadDonor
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
}
