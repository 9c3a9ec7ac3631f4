//! How quick a replica is. These values decide who should lead, never what commits.

use std::time::Duration;

/// The part of a replica that delays requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bottleneck {
    /// The engine waits for a processor.
    Engine,
    /// The store waits for a processor or for its disk.
    Store,
    Network,
}

impl Bottleneck {
    /// A slow engine also reads its store and its peers late, so the engine is the first suspect.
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

/// The percentages of one processor that a replica's processes have lately used.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ProcessorUse {
    pub engine: u32,
    /// `None` if the host cannot see the store's process.
    pub store: Option<u32>,
}

/// What a request would have waited for in the last second, had this replica been the leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Delays {
    /// By how much the ticks were late.
    pub engine: Duration,
    /// How long the store was silent when it owed an answer.
    pub store: Duration,
    /// The round trip to a majority.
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
