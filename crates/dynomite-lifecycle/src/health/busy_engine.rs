//! Distinguishes a hung engine from an engine that does not respond because it is computing or
//! waiting for CPU.
//!
//! A large request keeps the engines of all replicas busy, and must not make all replicas unready.
//! Restarting a CPU-starved engine gives it no more CPU, and costs a warm-up. But an engine that is
//! stuck in an endless loop also computes. To detect that case, this module limits the CPU time that
//! an engine may use without responding, not the elapsed time.

use std::time::Duration;

use jiff::Timestamp;

use crate::event::{EngineObservation, PingAnswer};
use crate::time::elapsed;

/// How long a busy engine stays ready without responding. After that, clients are better off at
/// other nodes.
const READY_GRACE_PERIOD: Duration = Duration::from_secs(10);
/// An engine that has used this much CPU time without responding counts as hung.
const HUNG_CPU_TIME_THRESHOLD: Duration = Duration::from_secs(10);

/// Tracks how busy the engine has been since it last answered a health check in time.
#[derive(Clone, Debug, Default)]
pub(crate) struct BusyEngine {
    /// Whether the last check found the engine computing or waiting for CPU.
    works: bool,
    silent_since: Option<Timestamp>,
    processor_time: Duration,
}

impl BusyEngine {
    /// Records a health check. `used` is the engine's CPU time during the check, if the engine was
    /// busy.
    pub(crate) fn observe(
        &mut self,
        now: Timestamp,
        observation: &EngineObservation,
        used: Option<Duration>,
    ) {
        let has_timed_out = match observation {
            EngineObservation::Facts(info) => info.ping == PingAnswer::Slow,
            EngineObservation::Slow => true,
            EngineObservation::Unreachable { .. } => false,
        };
        if has_timed_out {
            self.works = used.is_some();
            self.silent_since.get_or_insert(now);
            self.processor_time += used.unwrap_or_default();
        } else {
            *self = Self::default();
        }
    }

    /// Whether the last health check counts as passed despite its timeout, because the engine is
    /// merely busy.
    pub(super) fn is_excused(&self, now: Timestamp) -> bool {
        self.works
            && self
                .silent_since
                .is_some_and(|since| elapsed(now, since) < READY_GRACE_PERIOD)
    }

    /// Whether the engine is busy, but has used too little CPU time to count as hung.
    pub(super) fn needs_time(&self) -> bool {
        self.works && self.processor_time < HUNG_CPU_TIME_THRESHOLD
    }
}
