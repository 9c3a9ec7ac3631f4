//! Holds the state of one warm-up attempt, and passes each event to its current step. The last
//! steps are the *cut*, the cutover from copying the donor to applying live writes.

use std::time::Duration;

use dynomite_api::contract::{Account, CutPoint, Donor, NodePhase, Received, WarmUpStage};
use jiff::Timestamp;

use super::Outcome;
use super::copy::follow_on;
use super::cut::ask_peers_later;
use super::fill::{FillStep, fills_by_key, missed_writes};
use super::rejoin::{RenewalOrder, advance_rejoin};
use super::resumption::resuming_why;
use crate::context::Context;
use crate::effect::{Command, Why};
use crate::process::CopyProgress;
use crate::proof::Rejoin;
use crate::reason;

/// One attempt to copy a donor.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct WarmUp {
    pub(super) donor: Donor,
    /// The number of this attempt since the data was last proven, counted from 1.
    pub(super) attempt: u32,
    /// How many of the earlier attempts gave a copy that differed from its donor.
    pub(super) differing_copies: u32,
    pub(super) began: Timestamp,
    /// The run id of the donor's store, once it has been read.
    pub(super) donor_run: String,
    pub(super) donor_history: String,
    /// How many keys the donor had when it was last queried.
    pub(super) donor_keys: u64,
    pub(super) progress: CopyProgress,
    pub(super) lag: Option<u64>,
    pub(super) least_lag: Option<u64>,
    /// The memory that the donor's data used when the donor was first queried, in bytes.
    pub(super) donor_bytes: u64,
    /// When the store was told to copy the donor.
    pub(super) copies_since: Option<Timestamp>,
    /// The count of full syncs ([`ReplicaLink::copies`](crate::ReplicaLink::copies)) when the
    /// current transfer was first seen. It reveals how often the store restarts the transfer, and
    /// is reset once the link is up.
    pub(super) copies_before: Option<u64>,
    /// The timeout for a copy without progress. It is longer after the store has stopped answering.
    pub(super) stall_timeout: Duration,
    /// When the donor last answered, or its replication stream was last seen working.
    pub(super) donor_seen: Timestamp,
    /// Whether the replication link has been up, so that it can resume after a break.
    pub(super) followed: bool,
    /// Since when the engine can connect to the store's socket, in the current attempt to switch to
    /// live writes (the cut).
    pub(super) exposed_at: Option<Timestamp>,
    pub(super) cuts: u32,
    /// Why the last attempt to switch to live writes failed, unless it only timed out.
    pub(super) trouble: Option<(&'static str, String)>,
    /// The nodes that did not know this node's address at the last check.
    pub(super) unaware: Vec<String>,
    /// Whether all nodes know this node's address, or the wait for them has timed out.
    pub(super) introduced: bool,
    /// Whether the switch to live writes must do without sequence numbers, because the donor's
    /// engine has none. Some writes may then be applied twice.
    pub(super) plain: bool,
    /// Whether this node's files may have acknowledged writes that the donor does not have.
    pub(super) is_ahead: bool,
    /// Whether the copy may lack writes that the node had before it lost its data.
    pub(super) is_partial: bool,
    /// If the node has lost its data, the writes that each replica had when the copy began.
    pub(super) replicas_had: Vec<Received>,
    /// The store's count of rejected replicated commands when the copy began.
    pub(super) rejected_effects: u64,
    /// In a leaderless ring, which writes the node's own data holds.
    pub(super) own_account: Option<Box<Account>>,
    /// The operator's instruction to resync this node, if that instruction lists this donor.
    pub(super) order: Option<Box<RenewalOrder>>,
    pub(super) step: Step,
}

impl WarmUp {
    pub(crate) fn advance(&mut self, cx: &mut Context) -> Outcome {
        // Abort if the node is kept out of service while its replicas accept writes, because the
        // copy would be stale at once.
        if let Some((_, why)) = cx.hold_why().filter(|_| cx.is_held_alone()) {
            return Outcome::Abort(reason::HELD, format!("the copy is aborted: {why}"));
        }
        if let Step::Fill(step) = self.step {
            return self.advance_fill(cx, step);
        }
        if self.hold_has_ended(cx) {
            return Outcome::CutFailed;
        }
        if cx.outbox.is_busy() {
            return Outcome::Stay;
        }
        if self.step.cut_until().is_none() {
            cx.command_standby();
            if cx.outbox.is_busy() {
                return Outcome::Stay;
            }
        }
        if fills_by_key(cx) {
            return self.advance_without_stream(cx);
        }
        match self.step.clone() {
            Step::Connect if self.must_detach(cx) => ask(cx, Command::Detach),
            Step::Connect => ask(cx, Command::ReadDonor),
            Step::Rejoin(rejoin) => advance_rejoin(cx, rejoin),
            Step::Resume { is_asked } => self.advance_resumption(cx, is_asked),
            Step::Attach => {
                let why = cx.record.why_copy(&cx.desired);
                let why = why.unwrap_or("a copy had begun").to_owned();
                cx.record.require_copy(&mut cx.outbox, &why);
                ask(cx, Command::CopyDonor)
            }
            Step::Copy => self.watch_copy(cx),
            Step::Follow { read_at, .. } => self.follow(cx, read_at),
            _ => self.advance_cut(cx),
        }
    }

    pub(crate) fn handle_done(&mut self, cx: &Context, command: &Command) -> Outcome {
        Outcome::Advance(match (self.step.clone(), command) {
            (Step::Resume { .. }, Command::Resume) => Step::Resume { is_asked: true },
            (Step::Attach, Command::CopyDonor) => {
                self.begin_transfer(cx.now);
                self.rejected_effects = cx.store.last().map_or(0, |it| it.rejected_effects);
                Step::Copy
            }
            (Step::Pause { until }, Command::PauseStream) => Step::ReadCut { until },
            (Step::Check { until, cut }, Command::CheckCapture(_)) => {
                Step::LetThrough { until, cut }
            }
            (Step::LetThrough { until, cut }, Command::LetThrough { .. }) => {
                Step::CatchUp { until, cut }
            }
            (_, Command::CommitCapture(_)) if fills_by_key(cx) => {
                self.trouble = None;
                self.begin_transfer(cx.now);
                Step::Fill(FillStep::AwaitStore)
            }
            _ => return Outcome::Stay,
        })
    }

    pub(crate) fn handle_failure(
        &mut self,
        cx: &mut Context,
        command: &Command,
        why: String,
    ) -> Outcome {
        match (&self.step, command) {
            (&Step::Follow { since, .. }, Command::ReadDonor) if self.has_just_seen_donor(cx) => {
                follow_on(cx, since)
            }
            (
                _,
                Command::CopyDonor | Command::Detach | Command::FollowFeed | Command::ReadDonor,
            ) => self.handle_unavailable_donor(cx, why),
            (&Step::ReadCut { until }, Command::ReadCut) => {
                self.ask_for_later_cut(cx, until, (reason::CUT_REFUSED, why))
            }
            (&Step::Check { until, .. }, Command::CheckCapture(_)) => {
                self.ask_for_later_cut(cx, until, (reason::CUT_NOT_COVERED, why))
            }
            (Step::Pause { .. }, Command::PauseStream)
            | (Step::LetThrough { .. }, Command::LetThrough { .. }) => {
                self.trouble = Some((reason::STREAM_BROKEN, why));
                Outcome::CutFailed
            }
            (&Step::Introduce { since, .. }, Command::AskPeers) => ask_peers_later(cx, since),
            _ => Outcome::Stay,
        }
    }

    /// Handles the exit of the engine. A running switch to live writes (a cut) fails, because the
    /// writes that the engine had buffered are lost.
    pub(crate) fn handle_engine_exit(&self) -> Outcome {
        match self.step.cut_until() {
            Some(_) => Outcome::CutFailed,
            None if matches!(self.step, Step::Fill(_)) => missed_writes(),
            None => Outcome::Stay,
        }
    }

    pub(super) fn begin_transfer(&mut self, now: Timestamp) {
        self.progress.at = now;
        self.copies_since = Some(now);
    }

    pub(crate) fn donor(&self) -> &Donor {
        &self.donor
    }

    pub(crate) fn is_cutting(&self) -> bool {
        self.step.cut_until().is_some()
    }

    pub(crate) fn trouble(&self) -> Option<Why> {
        self.trouble.clone()
    }

    pub(crate) fn phase(&self, cx: &Context) -> (NodePhase, Why) {
        match self.step.stage() {
            _ if self.is_ahead || cx.record.why_copy(&cx.desired).is_none() => {
                (NodePhase::CatchingUp, resuming_why(cx))
            }
            WarmUpStage::Connecting | WarmUpStage::Copying => (NodePhase::WarmingUp, self.why()),
            _ => (NodePhase::CatchingUp, self.why()),
        }
    }

    fn why(&self) -> Why {
        let donor = &self.donor.name;
        if let Step::Introduce { .. } = self.step {
            let message = format!(
                "copied {donor}; waits until other nodes know its new address: {}",
                self.unaware.join(", ")
            );
            return (reason::INTRODUCING, message);
        }
        match &self.trouble {
            Some((reason, why)) => {
                let message =
                    format!("copying {donor}; the switch to live writes is retried: {why}");
                (reason, message)
            }
            None => (reason::COPYING, format!("copying {donor}")),
        }
    }
}

pub(super) fn ask(cx: &mut Context, command: Command) -> Outcome {
    cx.command(command);
    Outcome::Stay
}

/// The steps of a warm-up, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The node queries the donor, to check that it agrees to a copy.
    Connect,
    /// The node resumes from its own files, and fetches only the writes that it has missed. This
    /// replaces all further steps.
    Resume {
        is_asked: bool,
    },
    /// In a leaderless ring, the node returns to service with its own data. This replaces all
    /// further steps.
    Rejoin(Box<Rejoin>),
    /// The store becomes a replica of the donor.
    Attach,
    /// The initial full sync is running.
    Copy,
    /// The store follows the donor's replication stream. `read_at` is when the donor is queried
    /// next.
    Follow {
        since: Timestamp,
        read_at: Timestamp,
    },
    /// The node waits until the other nodes know its address. Their engines do not notice that
    /// writes to its old address are lost.
    Introduce {
        since: Timestamp,
        ask_at: Timestamp,
    },
    /// The engine is told to buffer incoming writes. This begins the *cut*, the switch from the
    /// donor's stream to live writes.
    Hold {
        until: Timestamp,
    },
    Pause {
        until: Timestamp,
    },
    ReadCut {
        until: Timestamp,
    },
    /// Checks that the engine has buffered every write after the *cut point*, the offset at which
    /// the store will leave the donor's stream.
    Check {
        until: Timestamp,
        cut: Box<CutPoint>,
    },
    /// The engine has not buffered all of those writes, so the node requests a later cut point at
    /// `at`.
    Again {
        until: Timestamp,
        at: Timestamp,
    },
    /// The donor's stream is forwarded up to the cut point. For a store without a stream, the
    /// engine instead releases the writes after the cut point.
    LetThrough {
        until: Timestamp,
        cut: Box<CutPoint>,
    },
    /// The store must reach exactly the offset of the cut point.
    CatchUp {
        until: Timestamp,
        cut: Box<CutPoint>,
    },
    /// In a cut without sequence numbers, the node queries the donor for the first time. The engine
    /// has been buffering writes since `held_at`.
    First {
        until: Timestamp,
        held_at: Timestamp,
    },
    /// In a cut without sequence numbers, the node queries the donor again, once the writes in
    /// flight have reached the donor.
    Second {
        until: Timestamp,
        read_at: Timestamp,
    },
    Reach {
        until: Timestamp,
        target: u64,
    },
    /// The store stops replicating from the donor. `cut` is the exact point at which it stops, if
    /// that is known.
    Detach {
        until: Timestamp,
        cut: Option<Box<CutPoint>>,
    },
    /// A store without a replication stream copies the donor key by key, while it already gets live
    /// writes.
    Fill(FillStep),
}

impl Step {
    pub(super) fn follow(since: Timestamp, read_at: Timestamp) -> Self {
        Self::Follow { since, read_at }
    }

    pub(super) fn stage(&self) -> WarmUpStage {
        match self {
            Self::Connect | Self::Resume { .. } | Self::Rejoin(_) | Self::Attach => {
                WarmUpStage::Connecting
            }
            Self::Copy | Self::Fill(_) => WarmUpStage::Copying,
            Self::Follow { .. } | Self::Introduce { .. } => WarmUpStage::Following,
            _ => WarmUpStage::Cutting,
        }
    }

    /// Whether the engine has been seen to buffer writes in this step or an earlier one.
    pub(super) fn holds_writes(&self) -> bool {
        self.cut_until().is_some() && !matches!(self, Self::Hold { .. })
    }

    /// The deadline until which the engine may buffer writes; `None` unless the node is switching
    /// to live writes (the cut).
    pub(super) fn cut_until(&self) -> Option<Timestamp> {
        match self {
            Self::Hold { until }
            | Self::Pause { until }
            | Self::ReadCut { until }
            | Self::Check { until, .. }
            | Self::Again { until, .. }
            | Self::LetThrough { until, .. }
            | Self::CatchUp { until, .. }
            | Self::First { until, .. }
            | Self::Second { until, .. }
            | Self::Reach { until, .. }
            | Self::Detach { until, .. } => Some(*until),
            Self::Connect
            | Self::Resume { .. }
            | Self::Rejoin(_)
            | Self::Attach
            | Self::Copy
            | Self::Fill(_)
            | Self::Follow { .. }
            | Self::Introduce { .. } => None,
        }
    }
}
