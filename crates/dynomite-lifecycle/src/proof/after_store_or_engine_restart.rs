//! How a start or exit of a process affects the proof: a new store is unproven, and a new engine
//! has missed writes.

use dynomite_api::contract::Persistence;
use jiff::Timestamp;

use crate::health::slow_request::SlowRequest;
use crate::lifecycle::Lifecycle;
use crate::node_record::Started;
use crate::reason;
use crate::state::{OpeningCause, State};

impl Lifecycle {
    /// Whether the store's files are older than the last proven data. A store that starts now must
    /// not load them.
    pub fn has_outlived_files(&self) -> bool {
        self.record.outlived
    }

    /// Whether the running store keeps its data only in memory.
    pub(crate) fn writes_no_files(&self) -> bool {
        let started = self.record.store.as_ref();
        started.is_some_and(|store| store.settings.persistence == Persistence::None)
    }

    pub(crate) fn store_started(&mut self, now: Timestamp) {
        let Some(incarnation) = self.store_process.incarnation() else {
            return;
        };
        let known = self.record.store.as_ref();
        if known.is_some_and(|known| known.incarnation == incarnation) {
            return;
        }
        let incarnation = incarnation.to_owned();
        self.store_ended(now);
        let rendered = self.settings.rendered.as_ref();
        self.record.store = rendered.map(|(settings, _)| Started {
            incarnation,
            settings: settings.clone(),
        });
        self.record.live.clear();
        self.forget_late_settings();
        self.save();
    }

    pub(crate) fn store_ended(&mut self, now: Timestamp) {
        self.store.forget();
        self.slow_request = SlowRequest::default();
        self.note_spoilt_files(now);
        self.note_bad_line();
        match self.state {
            State::WarmUp(_)
            | State::Recording { .. }
            | State::Opening { .. }
            | State::Open { .. }
            | State::Held { .. } => {
                let message = format!(
                    "the store ended ({}); its successor has missed writes",
                    self.store_process.last_exit()
                );
                self.unprove(now, reason::STORE_ENDED, message);
            }
            State::Loading(_) => self.store_left_the_load(now),
            State::Unproven | State::Draining(_) | State::Stopped { .. } => self.withdraw(),
        }
    }

    pub(crate) fn engine_started(&mut self) {
        let superseded = self.settings.superseded.take();
        let Some(incarnation) = self.engine_process.incarnation() else {
            return;
        };
        let known = self.record.engine.as_ref();
        if known.is_some_and(|known| known.incarnation == incarnation) {
            return;
        }
        let incarnation = incarnation.to_owned();
        self.engine.forget();
        self.settings.consistency = None;
        let rendered = self.settings.rendered.as_ref();
        self.record.engine = rendered.map(|(_, settings)| Started {
            incarnation,
            settings: superseded.unwrap_or_else(|| settings.clone()),
        });
        self.save();
    }

    pub(crate) fn engine_ended(&mut self, now: Timestamp) {
        self.engine.forget();
        self.settings.superseded = None;
        self.settings.consistency = None;
        match &self.state {
            State::Opening { proof, .. } | State::Open { proof } if !self.has_replicas() => {
                // No other node has taken a write meanwhile, so none was missed.
                let proof = proof.clone();
                self.withdraw();
                self.orders.abandon();
                self.state = State::Opening {
                    proof,
                    entry: OpeningCause::Grant,
                };
            }
            State::Held { .. } if !self.has_replicas() => self.withdraw(),
            State::Recording { .. }
            | State::Opening { .. }
            | State::Open { .. }
            | State::Held { .. } => {
                let message = format!(
                    "the engine ended ({}); the node has missed writes",
                    self.engine_process.last_exit()
                );
                self.unprove(now, reason::ENGINE_ENDED, message);
            }
            State::WarmUp(_) => self.engine_left_the_cut(now),
            // During a load, the writes that the engine had received no longer matter.
            State::Unproven | State::Loading(_) | State::Draining(_) | State::Stopped { .. } => {
                self.withdraw();
            }
        }
    }
}
