//! Faults between an operator and the API server: their kinds and counts.

mod proxy;

use serde::{Deserialize, Serialize};

pub use proxy::Proxy;

/// A kind of fault between operator and API server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum TroubleKind {
    /// No fault: the baseline.
    Calm,
    /// The operator is killed after every single write, before it gets the answer.
    /// Once, in the middle of a roll, its successor sees the ring's resource as
    /// it was before the change that is rolled.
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
    /// How many operators there are; of several, one leads.
    pub fn operators(self) -> usize {
        match self {
            Self::Lag => 2,
            Self::Calm | Self::Kill | Self::Storm => 1,
        }
    }
}

/// The counts of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trouble {
    /// Requests of the operators.
    pub requests: u64,
    /// Requests that write.
    pub writes: u64,
    /// Requests that were not simply passed on.
    pub troubled: u64,
    /// How often an operator was started again.
    pub lives: u64,
    /// Lists that got a stale answer.
    pub older_lists: u64,
    /// Watch events that were dropped.
    pub lost_events: u64,
    /// How often an operator took over from a halted operator.
    pub takeovers: u64,
    /// Forbidden writes: by an operator that does not lead, or that sees an older spec
    /// than the ring's nodes hold.
    pub astray: Vec<String>,
}
