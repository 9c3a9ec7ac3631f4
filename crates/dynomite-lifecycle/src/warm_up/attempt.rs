//! The state of one warm-up attempt, and its steps.

use std::time::Duration;

use dynomite_api::contract::{CutPoint, Donor, WarmUpStage};
use jiff::Timestamp;

use crate::state::CopyProgress;
use crate::warm_up::fill::FillStep;

/// One attempt to copy a donor.
#[derive(Clone, Debug)]
pub(crate) struct WarmUp {
    pub(crate) donor: Donor,
    /// Which attempt since the data was last proven, from 1.
    pub(crate) attempt: u32,
    pub(crate) began: Timestamp,
    /// The donor's incarnation, once it has been read.
    pub(crate) donor_run: String,
    pub(crate) donor_history: String,
    /// Keys the donor had when it was last read.
    pub(crate) donor_keys: u64,
    pub(crate) progress: CopyProgress,
    pub(crate) lag: Option<u64>,
    pub(crate) least_lag: Option<u64>,
    /// Memory that the donor's data took when it was first read, bytes.
    pub(crate) donor_bytes: u64,
    /// When the store was told to copy.
    pub(crate) copies_since: Option<Timestamp>,
    /// [`ReplicaLink::copies`](crate::ReplicaLink::copies) when the store was first seen to copy,
    /// or to copy again after the stream had run.
    pub(crate) copies_before: Option<u64>,
    /// How long the copy may stall; longer after the store has stopped answering.
    pub(crate) patience: Duration,
    /// When the donor or its stream was last seen.
    pub(crate) donor_seen: Timestamp,
    /// Whether the stream has run, so that it can resume after a break.
    pub(crate) followed: bool,
    /// Since when the store's socket is exposed in the current cut.
    pub(crate) exposed_at: Option<Timestamp>,
    pub(crate) cuts: u32,
    /// Why the last cut failed, unless it only timed out.
    pub(crate) trouble: Option<(&'static str, String)>,
    /// The nodes that did not know this node's address at the last check.
    pub(crate) unaware: Vec<String>,
    /// Whether all nodes know the address, or the wait for them has ended.
    pub(crate) introduced: bool,
    /// Whether the donor's engine cannot say which writes it has received.
    pub(crate) plain: bool,
    pub(crate) step: WarmUpStep,
}

/// The steps of a warm-up, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum WarmUpStep {
    /// The donor is read, to check that it agrees.
    Connect,
    /// In place of all further steps, the store goes on from its own files.
    Resume {
        is_asked: bool,
    },
    /// The store becomes a replica of the donor.
    Attach,
    /// The first copy is on its way.
    Copy,
    /// The stream is followed; `read_at` is when the donor is read next.
    Follow {
        since: Timestamp,
        read_at: Timestamp,
    },
    /// The other nodes must learn this node's address. Their engines do not notice writes that they
    /// send to the old address.
    Introduce {
        since: Timestamp,
        ask_at: Timestamp,
    },
    /// The engine is told to hold writes.
    Hold {
        until: Timestamp,
    },
    Pause {
        until: Timestamp,
    },
    ReadCut {
        until: Timestamp,
    },
    /// The engine's captured writes must follow the cut without a gap.
    Check {
        until: Timestamp,
        cut: Box<CutPoint>,
    },
    /// There is still a gap, so another cut is requested at `at`.
    Again {
        until: Timestamp,
        at: Timestamp,
    },
    /// The stream passes up to the cut. Without a stream, the engine releases the writes after the cut.
    LetThrough {
        until: Timestamp,
        cut: Box<CutPoint>,
    },
    /// The replica must reach exactly the cut.
    CatchUp {
        until: Timestamp,
        cut: Box<CutPoint>,
    },
    /// Writes are held since `held_at`; the donor is read for the first time.
    First {
        until: Timestamp,
        held_at: Timestamp,
    },
    /// The donor is read again, once the writes in flight have arrived there.
    Second {
        until: Timestamp,
        read_at: Timestamp,
    },
    Reach {
        until: Timestamp,
        target: u64,
    },
    /// The store becomes a primary. `cut` is where it left the donor, if that is known.
    Detach {
        until: Timestamp,
        cut: Option<Box<CutPoint>>,
    },
    /// A store without a stream is copied after the cut.
    Fill(FillStep),
}

impl WarmUpStep {
    pub(crate) fn stage(&self) -> WarmUpStage {
        match self {
            Self::Connect | Self::Resume { .. } | Self::Attach => WarmUpStage::Connecting,
            Self::Copy | Self::Fill(_) => WarmUpStage::Copying,
            Self::Follow { .. } | Self::Introduce { .. } => WarmUpStage::Following,
            _ => WarmUpStage::Cutting,
        }
    }

    /// Whether the engine was seen to hold writes.
    pub(crate) fn holds_writes(&self) -> bool {
        self.cut_until().is_some() && !matches!(self, Self::Hold { .. })
    }

    /// Until when the engine may hold writes, while it does.
    pub(crate) fn cut_until(&self) -> Option<Timestamp> {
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
            | Self::Attach
            | Self::Copy
            | Self::Fill(_)
            | Self::Follow { .. }
            | Self::Introduce { .. } => None,
        }
    }
}
