//! Limits the bytes or keys per second.

use std::time::Duration;

use crate::interface::Now;
use crate::limits::TICK;

#[derive(Debug, Default)]
pub(in crate::rescale) struct Throttle {
    per_second: Option<u64>,
    /// The time from which the rate limit allows more work, given all that has been spent.
    opens_at: Duration,
}

impl Throttle {
    pub(in crate::rescale) fn new(per_second: Option<u64>) -> Self {
        Self {
            per_second,
            opens_at: Duration::ZERO,
        }
    }

    pub(super) fn set_rate(&mut self, per_second: Option<u64>) {
        if per_second != self.per_second {
            *self = Self::new(per_second);
        }
    }

    pub(in crate::rescale) fn is_open(&mut self, now: Now) -> bool {
        // Allow up to one tick of unused time as credit, because an idle engine calls this only
        // once per tick.
        self.opens_at = self.opens_at.max(now.since_start.saturating_sub(TICK));
        self.opens_at <= now.since_start
    }

    pub(in crate::rescale) fn spend(&mut self, amount: usize) {
        self.opens_at += self.time_for(amount);
    }

    pub(super) fn refund(&mut self, amount: usize) {
        self.opens_at = self.opens_at.saturating_sub(self.time_for(amount));
    }

    fn time_for(&self, amount: usize) -> Duration {
        let nanos = |rate: u64| (amount as u64).saturating_mul(1_000_000_000) / rate.max(1);
        Duration::from_nanos(self.per_second.map_or(0, nanos))
    }
}
