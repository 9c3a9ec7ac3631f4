//! Extends a token's timeouts while one of its replicas works on a slow or large request.
//!
//! Another leader would be just as slow, and the deposed leader might need a full copy. So the
//! replicas use a longer heartbeat timeout, and the requests behind the slow request do not time
//! out.

use std::time::Duration;

use dynomite_protocol::limits::ENDLESS_SCRIPT_THRESHOLD;

use crate::interface::Now;
use crate::limits::{MAX_HEARTBEAT_TIMEOUT_TICKS, TICK};

#[derive(Debug, Clone, Default)]
pub(crate) struct Workload {
    /// When any replica of this token last worked on a slow or large request.
    worked_at: Option<Duration>,
}

impl Workload {
    pub(crate) fn note_work(&mut self, now: Now) {
        self.worked_at = Some(now.since_start);
    }

    pub(crate) fn has_worked_at(&self, now: Now) -> bool {
        self.worked_at == Some(now.since_start)
    }

    fn has_worked_within(&self, now: Now, time: Duration) -> bool {
        self.worked_at.is_some_and(|at| now.since_start < at + time)
    }

    pub(crate) fn needs_longer_timeout(&self, now: Now) -> bool {
        self.has_worked_within(now, TICK * MAX_HEARTBEAT_TIMEOUT_TICKS)
    }

    /// The requests that arrived before this time have timed out.
    pub(crate) fn timed_out_before(&self, now: Now, timeout: Duration) -> Duration {
        let wait = if self.has_worked_within(now, timeout) {
            ENDLESS_SCRIPT_THRESHOLD + timeout
        } else {
            timeout
        };
        now.since_start.saturating_sub(wait)
    }
}
