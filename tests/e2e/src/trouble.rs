//! Defines the faults that a test proxy injects between an operator and the API server, and the
//! proxy's statistics.

mod proxy;

use serde::{Deserialize, Serialize};

pub use proxy::Proxy;

/// A kind of fault between operator and API server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum TroubleKind {
    /// No fault: the baseline.
    Calm,
    /// The operator is killed after every single write, before it gets the response. In addition,
    /// once during a rolling restart, the restarted operator gets a stale version of the ring's
    /// resource. That version is from before the change that is being rolled out.
    Kill,
    /// One request in ten fails. It gets a conflict, throttling or an error, it hangs, its response
    /// is lost after the write, or its watch expires.
    Storm,
    /// Two operators run with stale views: every other list response is old, and one watch event in
    /// five is lost. The leading operator is frozen in the middle of its work until the other
    /// operator has taken over, and then continues.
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
    /// The number of requests that the operators have sent.
    pub requests: u64,
    /// How many of the requests were writes.
    pub writes: u64,
    /// Requests into which a fault was injected.
    pub troubled: u64,
    /// How often an operator was restarted.
    pub lives: u64,
    /// The number of list requests that got a stale response.
    pub older_lists: u64,
    /// Watch events that were dropped.
    pub lost_events: u64,
    /// How often an operator took over from a frozen operator.
    pub takeovers: u64,
    /// Descriptions of writes that should never have happened. Either the operator was not the
    /// elected leader, or it saw an older spec than the ring's nodes have.
    pub astray: Vec<String>,
}
