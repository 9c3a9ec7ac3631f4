//! Defines a replica's latency measurements. They decide which replica should lead, never what
//! commits.

use std::time::Duration;

/// The part of a replica that delays requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bottleneck {
    /// The engine waits for CPU time.
    Engine,
    /// The store waits for CPU time or for its disk.
    Store,
    Network,
}

impl Bottleneck {
    /// All parts, in the order in which they are blamed. The engine is first, because a slow engine
    /// also makes its store and its peers look slow.
    pub const ALL: [Self; 3] = [Self::Engine, Self::Store, Self::Network];

    /// Its name in logs and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Engine => "engine",
            Self::Store => "store",
            Self::Network => "network",
        }
    }
}

/// The recent CPU usage of a replica's processes, in percent of one core.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CpuUsage {
    pub engine: u32,
    /// The store's usage; `None` if the engine cannot see the store's process.
    pub store: Option<u32>,
}

/// The delays that a request would have had in the last second, if this replica had been the
/// leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Delays {
    /// How late the engine's timer ticks were.
    pub engine: Duration,
    /// How long the store was unresponsive while a reply was outstanding.
    pub store: Duration,
    /// The round-trip time to a majority.
    pub network: Duration,
}

impl Delays {
    pub(crate) fn of(self, part: Bottleneck) -> Duration {
        match part {
            Bottleneck::Engine => self.engine,
            Bottleneck::Store => self.store,
            Bottleneck::Network => self.network,
        }
    }
}
