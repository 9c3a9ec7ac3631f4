//! How often store and engine are checked, and when failed or stale checks count against them.

use std::time::Duration;

use dynomite_api::contract::HealthSettings;
use jiff::Timestamp;

use crate::access::refuse_open_engine;
use crate::effect::Addressee;
use crate::event::{EngineObservation, PingAnswer, StoreObservation};
use crate::hold::HoldStep;
use crate::lifecycle::Lifecycle;
use crate::state::{OpeningCause, State};
use crate::time::elapsed;

/// Extra age that an observation may have because of scheduling delays.
const AGE_SLACK: Duration = Duration::from_secs(2);

/// The last successful observation of a process, and the results of the checks since then.
#[derive(Clone, Debug)]
pub(crate) struct Watched<T> {
    last: Option<T>,
    at: Timestamp,
    /// Checks in a row that timed out.
    slow: u32,
    /// Why the process was unreachable at the last check, if it was.
    down: Option<String>,
    /// Whether `last` was observed after the last command to the process.
    fresh: bool,
}

impl<T> Watched<T> {
    pub(crate) fn new() -> Self {
        Self {
            last: None,
            at: Timestamp::UNIX_EPOCH,
            slow: 0,
            down: None,
            fresh: false,
        }
    }

    /// The process answered. `settled` says that no command to it is in flight.
    pub(crate) fn saw(&mut self, now: Timestamp, sight: T, settled: bool) {
        self.last = Some(sight);
        self.at = now;
        self.slow = 0;
        self.down = None;
        self.fresh = settled;
    }

    /// The process answered, but one of its ports timed out.
    pub(crate) fn saw_slow_port(&mut self, now: Timestamp, sight: T, settled: bool) {
        let slow = self.slow.saturating_add(1);
        self.saw(now, sight, settled);
        self.slow = slow;
    }

    /// The process is healthy, but too busy to tell its facts.
    pub(crate) fn saw_working(&mut self, now: Timestamp) {
        self.at = now;
        self.slow = 0;
        self.down = None;
        self.fresh = false;
    }

    pub(crate) fn was_slow(&mut self) {
        self.slow = self.slow.saturating_add(1);
    }

    /// The process answers, but not at its client port.
    pub(crate) fn port_is_closed(&mut self, why: String) {
        self.down = Some(why);
    }

    pub(crate) fn saw_unreachable(&mut self, why: String) {
        self.down = Some(why);
        self.fresh = false;
    }

    /// A command has changed the process, so the last observation is no longer fresh.
    pub(crate) fn outdate(&mut self) {
        self.fresh = false;
    }

    /// The process has restarted, so no observation counts.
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
    pub(crate) fn is_slow(&self, patience: &HealthSettings) -> bool {
        self.down.is_none() && self.slow >= patience.failure_threshold.max(1)
    }

    /// `Err` says what is wrong with it.
    pub(crate) fn health(&self, now: Timestamp, patience: &HealthSettings) -> Result<(), String> {
        if let Some(why) = &self.down {
            return Err(why.clone());
        }
        if self.last.is_none() {
            return Err("has not answered yet".to_owned());
        }
        if self.slow >= patience.failure_threshold.max(1) {
            return Err(format!(
                "gave no answer within {} ms, {} times in a row",
                patience.timeout_ms, self.slow
            ));
        }
        let round = Duration::from_millis(
            u64::from(patience.interval_ms).saturating_add(u64::from(patience.timeout_ms)),
        );
        let limit = round
            .saturating_mul(patience.failure_threshold.max(1))
            .saturating_add(AGE_SLACK);
        let age = elapsed(now, self.at);
        if age > limit {
            return Err(format!("was last seen {} s ago", age.as_secs()));
        }
        Ok(())
    }
}

impl Lifecycle {
    /// How soon store and engine should be checked again.
    pub fn interval(&self) -> Duration {
        /// While each check can advance the state.
        const BUSY: Duration = Duration::from_millis(50);
        /// While the node waits for something outside the pod.
        const IDLE: Duration = Duration::from_millis(200);
        /// While the engine holds writes, and clients wait for them.
        const CUT: Duration = Duration::from_millis(10);
        match &self.state {
            State::WarmUp(copy) if copy.step.cut_until().is_some() => CUT,
            State::Recording { entry, .. } | State::Opening { entry, .. }
                if matches!(entry, OpeningCause::Copy { .. }) =>
            {
                CUT
            }
            State::Open { .. } => {
                Duration::from_millis(u64::from(self.health_settings().interval_ms)).max(BUSY)
            }
            State::Stopped { .. }
            | State::Held {
                step: HoldStep::Held,
                ..
            } => IDLE,
            State::Unproven if self.failure.is_some() => IDLE,
            _ => BUSY,
        }
    }

    /// Whether a health check sends `PING` through the engine's client port. The engine would
    /// refuse it while the node is not open, or while other racks answer reads. During a drain it
    /// would count as a client.
    pub fn asks_client_port(&self) -> bool {
        matches!(self.state, State::Opening { .. } | State::Open { .. })
            && !self.is_leaving_to_renew()
    }

    pub(crate) fn health_settings(&self) -> HealthSettings {
        self.desired
            .as_ref()
            .map(|desired| desired.health.clone())
            .unwrap_or_default()
    }

    pub(crate) fn saw_store(&mut self, now: Timestamp, observation: StoreObservation) {
        let settled = self.commands.is_settled(Addressee::Store);
        self.slow_request.note(now, &observation);
        match observation {
            StoreObservation::Facts(mut sight) => {
                // The ledger and the drafts of local writes are no data.
                let has_home = self.desired().is_some_and(|it| it.log.home.is_some());
                sight.empty |= has_home && sight.facts.keys == 0;
                if !sight.facts.loading {
                    self.files.unloadable = None;
                }
                self.store.saw(now, *sight, settled);
                self.note_written();
                self.note_snapshots();
            }
            StoreObservation::Working | StoreObservation::RunsScript => self.saw_store_work(now),
            StoreObservation::Slow => self.store.was_slow(),
            StoreObservation::Unreachable { why } => self.store.saw_unreachable(why),
        }
    }

    pub(crate) fn saw_engine(&mut self, now: Timestamp, observation: EngineObservation) {
        let settled = self.commands.is_settled(Addressee::Engine);
        let observation = self.rescale.refuse_earlier_engine(observation);
        match refuse_open_engine(self.desired(), observation) {
            EngineObservation::Facts(sight) => match sight.ping.clone() {
                // The engine passes `PING` on to the store.
                _ if self.slow_request.is_running() => self.engine.saw(now, *sight, settled),
                PingAnswer::Slow => self.engine.saw_slow_port(now, *sight, settled),
                PingAnswer::Refused { why } => {
                    self.engine.saw(now, *sight, settled);
                    self.engine.port_is_closed(why);
                }
                PingAnswer::Pong | PingAnswer::NotAsked => self.engine.saw(now, *sight, settled),
            },
            EngineObservation::Slow => self.engine.was_slow(),
            EngineObservation::Unreachable { why } => self.engine.saw_unreachable(why),
        }
    }
}
