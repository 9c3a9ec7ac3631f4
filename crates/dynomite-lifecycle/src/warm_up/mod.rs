//! A warm-up copies a donor. This file advances its steps.
//!
//! - `donor_search`: which donor is copied next, and when
//! - `attempt`: the state of one attempt
//! - `copy`, `cut`: the running copy, and its end
//! - `fill`: the copy of a store without a replication stream
//! - `resumption`: going on from the node's own files instead
//! - `renewal`: giving up a proof after missed writes
//! - `donor`: this node as a donor
//! - `home`: the rules for a node that follows another datacenter

pub(crate) mod attempt;
mod copy;
mod cut;
pub(crate) mod donor;
mod donor_search;
pub(crate) mod fill;
mod home;
mod renewal;
mod resumption;

use std::time::Duration;

use dynomite_api::contract::{CutPoint, ProofKind, Remedy};
use jiff::Timestamp;

use crate::effect::Command;
use crate::event::DonorSight;
use crate::lifecycle::Lifecycle;
use crate::record::ProofRecord;
use crate::state::State;
use attempt::{WarmUp, WarmUpStep};
use donor_search::DonorSearch;
use renewal::ProofRenewal;

/// The pause between two reads of the donor while its stream is followed.
const FOLLOW_PAUSE: Duration = Duration::from_millis(100);

pub(crate) enum Turn {
    Stay,
    Advance(WarmUpStep),
    Fail(&'static str, String),
    /// The node's files must be kept aside before the copy.
    KeepFiles,
    /// The store has caught up from its own files, with so many entries.
    Resumed(u64),
    NotResumed(String),
    CutFailed,
    /// The store has all items of the donor, and the engine applies writes.
    Filled,
    /// The copy is complete, at `cut` if that is known. The engine holds writes until `until`.
    Whole {
        until: Timestamp,
        cut: Option<Box<CutPoint>>,
    },
}

/// The facts about warm-ups that outlast one attempt.
#[derive(Clone, Debug, Default)]
pub(crate) struct WarmUps {
    /// Attempts that failed since the data was last proven.
    pub(crate) failed: u32,
    /// Copies in a row that the store did not finish loading.
    not_taken: u32,
    /// Whether the tunnel may be holding back the donor's stream.
    pub(crate) stream_held: bool,
    /// Present while an open node gives up its proof because it has missed writes.
    renewal: Option<ProofRenewal>,
    /// Present while the node waits for a donor.
    search: Option<DonorSearch>,
    /// Why the node must copy, once that is decided.
    why_copy: Option<String>,
    last: Option<Remedy>,
    /// Whether the store was emptied since the engine could last reach it.
    is_emptied: bool,
}

impl WarmUps {
    pub(crate) fn reset_failures(&mut self) {
        self.failed = 0;
        self.not_taken = 0;
        self.why_copy = None;
    }

    /// How the last warm-up got the data.
    pub(crate) fn last(&self) -> Option<&Remedy> {
        self.last.as_ref()
    }

    pub(crate) fn set_emptied(&mut self, is_emptied: bool) {
        self.is_emptied = is_emptied;
    }

    /// Forgets a renewal, whatever step it has reached.
    pub(crate) fn end_renewal(&mut self) {
        self.renewal = None;
    }
}

impl Lifecycle {
    /// The next state of a node that copies.
    pub(crate) fn warm_up(&mut self, now: Timestamp) -> Option<State> {
        self.give_up_copy(now);
        let State::WarmUp(copy) = &self.state else {
            return None;
        };
        let mut copy = copy.clone();
        let turn = self.turn(now, &mut copy);
        self.finish_turn(now, copy, turn)
    }

    pub(crate) fn turn_copy(&mut self, now: Timestamp, turn: impl FnOnce(&mut WarmUp) -> Turn) {
        let State::WarmUp(copy) = &self.state else {
            return;
        };
        let mut copy = copy.clone();
        let turn = turn(&mut copy);
        if let Some(next) = self.finish_turn(now, copy, turn) {
            self.state = next;
        }
    }

    fn finish_turn(&mut self, now: Timestamp, mut copy: Box<WarmUp>, turn: Turn) -> Option<State> {
        match turn {
            Turn::Stay => {
                self.state = State::WarmUp(copy);
                None
            }
            Turn::Advance(step) => {
                copy.step = step;
                Some(State::WarmUp(copy))
            }
            Turn::Fail(reason, why) => {
                self.state = State::WarmUp(copy);
                self.give_up_donor(now, reason, &why);
                None
            }
            Turn::KeepFiles => {
                self.begin_keep_aside(now);
                None
            }
            Turn::Filled => self.prove_fill(now),
            Turn::Resumed(entries) => self.prove_resumed(now, entries),
            Turn::NotResumed(why) => {
                self.give_up_resumption(now, &why);
                None
            }
            Turn::CutFailed => {
                self.cut_failed(now, copy);
                None
            }
            Turn::Whole { until, cut } => {
                self.state = State::WarmUp(copy);
                self.prove_copy(now, until, cut)
            }
        }
    }

    fn turn(&mut self, now: Timestamp, copy: &mut WarmUp) -> Turn {
        if let WarmUpStep::Fill(step) = copy.step {
            return self.fill_turn(now, copy, step);
        }
        if self.hold_has_ended(now, &copy.step) {
            return Turn::CutFailed;
        }
        if self.commands.is_busy() {
            return Turn::Stay;
        }
        if copy.step.cut_until().is_none() {
            self.command_standby(now);
            if self.commands.is_busy() {
                return Turn::Stay;
            }
        }
        if self.fills_by_key() {
            return self.turn_without_stream(now, copy);
        }
        match copy.step.clone() {
            WarmUpStep::Connect => self.ask(now, Command::ReadDonor),
            WarmUpStep::Resume { is_asked } => self.resume_turn(now, copy, is_asked),
            WarmUpStep::Attach => {
                let why = self.why_copy().unwrap_or("a copy had begun").to_owned();
                self.rule_out_resumption(&why);
                self.ask(now, Command::CopyDonor)
            }
            WarmUpStep::Copy => self.watch_copy(now, copy),
            WarmUpStep::Follow { read_at, .. } => self.follow(now, copy, read_at),
            _ => self.cut_turn(now, copy),
        }
    }

    fn warm_up_proof(&self, now: Timestamp, is_exact: bool) -> Option<ProofRecord> {
        Some(ProofRecord {
            pod_uid: self.pod_uid.clone(),
            run_id: self.store.last()?.facts.run_id.clone(),
            engine: self.engine_process.incarnation()?.to_owned(),
            kind: ProofKind::WarmUp,
            since: now,
            exact: Some(is_exact),
            restore: None,
        })
    }

    pub(crate) fn ask(&mut self, now: Timestamp, command: Command) -> Turn {
        self.command(now, command);
        Turn::Stay
    }

    fn follow(&mut self, now: Timestamp, copy: &mut WarmUp, read_at: Timestamp) -> Turn {
        match self.store.fresh().and_then(|sight| sight.link) {
            None => return Turn::Stay,
            Some(link) if !link.up => {
                // The store reconnects on its own, and the step `Copy` watches that.
                copy.progress.at = now;
                return Turn::Advance(WarmUpStep::Copy);
            }
            Some(_) => {}
        }
        if read_at > now {
            return Turn::Stay;
        }
        self.ask(now, Command::ReadDonor)
    }

    /// The donor's store answered.
    pub(crate) fn read_donor(&mut self, now: Timestamp, donor: &DonorSight) {
        let State::WarmUp(copy) = &self.state else {
            return;
        };
        let mut copy = copy.clone();
        // The copy replaces the data, and with it the time at which that data was accepted.
        if matches!(copy.step, WarmUpStep::Connect) {
            self.record.accepted = donor.accepted;
        }
        let turn = self.donor_turn(now, &mut copy, donor);
        if let Some(next) = self.finish_turn(now, copy, turn) {
            self.state = next;
        }
    }

    pub(crate) fn warm_up_command_done(&mut self, now: Timestamp, command: &Command) {
        let State::WarmUp(copy) = &mut self.state else {
            return;
        };
        match (&mut copy.step, command) {
            (WarmUpStep::Resume { is_asked }, Command::Resume) => *is_asked = true,
            (WarmUpStep::Attach, Command::CopyDonor) => {
                copy.step = WarmUpStep::Copy;
                copy.progress.at = now;
                copy.copies_since = Some(now);
            }
            _ => {}
        }
    }
}
