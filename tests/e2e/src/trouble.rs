//! Faults between an operator and the API server: their kinds and counts.

mod proxy;

use serde::{Deserialize, Serialize};

pub use proxy::Proxy;

/// A kind of fault between operator and API server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum TroubleKind {
    /// No fault: the baseline.
    Calm,
    /// The operator is killed after every single write, before it gets the response. Once, in the
    /// middle of a roll, the restarted operator also gets a stale version of the ring's resource,
    /// from before the change that is being rolled out.
    Kill,
    /// One request in ten fails: conflicts, throttling, errors, no answer, an answer
    /// lost after the write, expired watches.
    Storm,
    /// Two operators have stale views: every other list is old, and one event in five is
    /// lost. The leader is frozen in the middle of its work until the other operator has
    /// taken over, and then continues.
    Lag,
}

impl TroubleKind {
    /// How many operators run. If there are several, they elect a leader.
    pub fn operators(self) -> usize {
        match self {
            Self::Lag => 2,
            Self::Calm | Self::Kill | Self::Storm => 1,
        }
    }
}

/// The statistics of one run of the proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trouble {
    /// Requests of the operators.
    pub requests: u64,
    /// Requests that write.
    pub writes: u64,
    /// Requests into which a fault was injected.
    pub troubled: u64,
    /// How often an operator was restarted.
    pub lives: u64,
    /// Lists that got a stale answer.
    pub older_lists: u64,
    /// Watch events that were dropped.
    pub lost_events: u64,
    /// How often an operator took over from a frozen operator.
    pub takeovers: u64,
    /// Writes that should never have happened: from an operator that is not the leader, or from an
    /// operator that sees an older spec than the ring's nodes have.
    pub astray: Vec<String>,
}
