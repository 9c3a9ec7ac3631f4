//! Records the health checks of a process, and decides when failed or stale checks make it
//! unhealthy.
//!
//! A decision that depends on a command needs a *fresh* observation, which is one from after the
//! command. For example, a check that overlaps the command `EngineState(Standby)` may still show
//! the engine's earlier state.

use std::time::Duration;

use dynomite_api::contract::HealthSettings;
use jiff::Timestamp;

use crate::event::StoreInfo;
use crate::time::elapsed;

/// How much older than expected the last health check may be, to allow for scheduling delays.
const AGE_MARGIN: Duration = Duration::from_secs(2);

/// The last successful observation of a process, and the results of the checks since then.
#[derive(Clone, Debug)]
pub(crate) struct Observed<T> {
    last: Option<T>,
    at: Timestamp,
    /// How many checks in a row have timed out.
    slow: u32,
    /// Why the process was unreachable at the last check, if it was.
    down: Option<String>,
    /// Whether `last` was observed after the last command to the process.
    fresh: bool,
}

impl<T> Observed<T> {
    pub(crate) fn new() -> Self {
        Self {
            last: None,
            at: Timestamp::UNIX_EPOCH,
            slow: 0,
            down: None,
            fresh: false,
        }
    }

    /// Records that the process answered. `settled` is true if no command to the process is in
    /// flight.
    pub(crate) fn saw(&mut self, now: Timestamp, info: T, settled: bool) {
        self.last = Some(info);
        self.at = now;
        self.slow = 0;
        self.down = None;
        self.fresh = settled;
    }

    /// Records that the process answered, but that one of its ports timed out.
    pub(crate) fn saw_slow_port(&mut self, now: Timestamp, info: T, settled: bool) {
        let slow = self.slow.saturating_add(1);
        self.saw(now, info, settled);
        self.slow = slow;
    }

    /// Records that the process is healthy, but too busy to report its state.
    pub(crate) fn saw_working(&mut self, now: Timestamp) {
        self.at = now;
        self.slow = 0;
        self.down = None;
        self.fresh = false;
    }

    pub(crate) fn was_slow(&mut self) {
        self.slow = self.slow.saturating_add(1);
    }

    /// Records that the process answers, but not at its client port.
    pub(crate) fn port_is_closed(&mut self, why: String) {
        self.down = Some(why);
    }

    pub(crate) fn saw_unreachable(&mut self, why: String) {
        self.down = Some(why);
        self.fresh = false;
    }

    /// Marks the last observation as outdated, because a command has changed the process since.
    pub(crate) fn outdate(&mut self) {
        self.fresh = false;
    }

    /// Discards all observations, because the process has restarted.
    pub(crate) fn forget(&mut self) {
        *self = Self::new();
    }

    /// The last observation, however old.
    pub(crate) fn last(&self) -> Option<&T> {
        self.last.as_ref()
    }

    /// The last observation, if it was made after the last command.
    pub(crate) fn fresh(&self) -> Option<&T> {
        self.last.as_ref().filter(|_| self.fresh)
    }

    pub(crate) fn seen_at(&self) -> Timestamp {
        self.at
    }

    pub(crate) fn is_gone(&self) -> bool {
        self.down.is_some()
    }

    /// Whether the process is reachable but keeps timing out.
    pub(crate) fn is_slow(&self, limits: &HealthSettings) -> bool {
        self.down.is_none() && self.slow >= limits.failure_threshold.max(1)
    }

    /// Checks whether the process counts as healthy. `Err` says what is wrong. An observation
    /// expires after `failure_threshold` rounds of checks, which is 2 × (0.5 s + 1 s) by default,
    /// plus [`AGE_MARGIN`].
    pub(crate) fn health(&self, now: Timestamp, limits: &HealthSettings) -> Result<(), String> {
        if let Some(why) = &self.down {
            return Err(why.clone());
        }
        if self.last.is_none() {
            return Err("has not answered yet".to_owned());
        }
        if self.slow >= limits.failure_threshold.max(1) {
            return Err(format!(
                "gave no answer within {} ms, {} times in a row",
                limits.timeout_ms, self.slow
            ));
        }
        let round = Duration::from_millis(
            u64::from(limits.interval_ms).saturating_add(u64::from(limits.timeout_ms)),
        );
        let limit = round
            .saturating_mul(limits.failure_threshold.max(1))
            .saturating_add(AGE_MARGIN);
        let age = elapsed(now, self.at);
        if age > limit {
            return Err(format!("was last seen {} s ago", age.as_secs()));
        }
        Ok(())
    }
}

/// Whether the store reports an error that shows that it cannot work. Full memory does not count,
/// because the replicas are just as full, and only an administrator can help.
pub(crate) fn complains(store: &StoreInfo) -> bool {
    let text = store.facts.complaint.as_deref().unwrap_or_default();
    !text.is_empty() && !text.starts_with("OOM") && !text.starts_with("LOADING")
}

/// Whether the store refuses writes because it cannot save, but answers reads.
pub(crate) fn only_reads(store: &StoreInfo) -> bool {
    let text = store.facts.complaint.as_deref().unwrap_or_default();
    text.starts_with("MISCONF")
}
