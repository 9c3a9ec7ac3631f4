//! An engine that is silent while it computes, or waits for a processor.
//!
//! A large request keeps the engines of all replicas busy, so it must not cost their readiness.
//! A restart gives a starved engine no processor, and costs a warm-up. So an endless loop is
//! recognised by the processor time that it uses, and not by the clock.

use std::time::Duration;

use jiff::Timestamp;

use crate::event::{EngineObservation, PingAnswer};
use crate::time::elapsed;

/// How long a busy engine stays ready without an answer. After that, other nodes serve better.
const READY_LIMIT: Duration = Duration::from_secs(10);
/// An engine that has used this much processor time without an answer hangs.
const PROCESSOR_LIMIT: Duration = Duration::from_secs(10);

/// The engine's work since its last timely answer.
#[derive(Clone, Debug, Default)]
pub(crate) struct BusyEngine {
    /// Whether the last check found the engine at work.
    works: bool,
    silent_since: Option<Timestamp>,
    processor_time: Duration,
}

impl BusyEngine {
    /// `used` is the engine's processor time during the check, if the engine has worked.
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

    /// Whether the last check passes despite its timeout.
    pub(super) fn is_excused(&self, now: Timestamp) -> bool {
        self.works
            && self
                .silent_since
                .is_some_and(|since| elapsed(now, since) < READY_LIMIT)
    }

    /// Whether the engine has had too little processor time to count as hung.
    pub(super) fn needs_time(&self) -> bool {
        self.works && self.processor_time < PROCESSOR_LIMIT
    }
}
