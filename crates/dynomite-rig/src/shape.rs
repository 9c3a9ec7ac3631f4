//! Describes the ring that a test wants to start: its racks, tokens, storage and settings.

use std::time::Duration;

use dynomite_protocol::home::DesiredHome;

use crate::{TOKEN, WAIT_TIMEOUT};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Storage {
    Memory,
    Volumes,
    SyncedVolumes,
}

#[derive(Clone, Copy)]
pub struct Shape {
    pub(crate) datacenter: &'static str,
    pub(crate) home: Option<DesiredHome>,
    pub(crate) local_writes: Option<u64>,
    pub(crate) racks: usize,
    /// Each rack has a node for each token.
    pub(crate) tokens: &'static [u32],
    /// A consistency level that is set at runtime, after the ring has started. Nodes that restart
    /// later do not get it.
    pub(crate) level: Option<&'static str>,
    pub(crate) ordered: bool,
    /// The delay that test proxies add to the traffic between nodes. `None` if the nodes connect
    /// directly.
    pub(crate) relayed: Option<Duration>,
    /// Seconds by which each rack's clock is ahead of the rack before it.
    skew: usize,
    /// By how many milliseconds the clock of the first rack is ahead.
    first_clock: usize,
    pub(crate) storage: Storage,
    pub(crate) has_store_relays: bool,
    pub(crate) seeds_interval: Duration,
    pub(crate) timeout: Duration,
    pub(crate) settings: &'static str,
}

impl Shape {
    pub const ONE_NODE: Self = Self::new(1, &[TOKEN]);
    pub const TWO_AT_ONE: Self = Self::new(2, &[TOKEN]);
    pub const THREE_AT_ONE: Self = Self::new(3, &[TOKEN]);
    pub const THREE_AT_QUORUM: Self = Self {
        level: Some("dc_quorum"),
        ..Self::THREE_AT_ONE
    };

    /// A ring in which each token has a leader. A ring of memcached ignores that, and is always
    /// leaderless.
    pub const fn new(racks: usize, tokens: &'static [u32]) -> Self {
        Self {
            datacenter: "dc1",
            home: None,
            local_writes: None,
            racks,
            tokens,
            level: None,
            ordered: true,
            relayed: None,
            skew: 0,
            first_clock: 0,
            storage: Storage::Memory,
            has_store_relays: false,
            seeds_interval: Duration::from_millis(250),
            timeout: Duration::from_secs(WAIT_TIMEOUT.as_secs() / 2),
            settings: "",
        }
    }

    #[must_use]
    pub fn classical(mut self) -> Self {
        self.ordered = false;
        self
    }

    /// Puts test proxies between the nodes, so that the test can partition the network between
    /// racks.
    #[must_use]
    pub fn relayed(mut self) -> Self {
        self.relayed = Some(Duration::ZERO);
        self
    }

    /// Delays each message between nodes by `delay`.
    #[must_use]
    pub fn delayed(mut self, delay: Duration) -> Self {
        self.relayed = Some(delay);
        self
    }

    /// Puts a test proxy between each engine and its store, so that the test can corrupt the
    /// store's replies.
    #[must_use]
    pub fn with_store_relays(mut self) -> Self {
        self.has_store_relays = true;
        self
    }

    /// Gives each node a volume, on which the store keeps its append-only file and the engine keeps
    /// its replication log.
    #[must_use]
    pub fn on_volumes(mut self) -> Self {
        self.storage = Storage::Volumes;
        self
    }

    /// Gives each node a volume, and makes the ring acknowledge a write only when a majority has
    /// synced it to disk.
    #[must_use]
    pub fn durable(mut self) -> Self {
        self.storage = Storage::SyncedVolumes;
        self
    }

    pub(crate) fn has_volumes(self) -> bool {
        self.storage != Storage::Memory
    }

    pub(crate) fn is_durable(self) -> bool {
        self.storage == Storage::SyncedVolumes
    }

    #[must_use]
    pub fn in_datacenter(mut self, datacenter: &'static str) -> Self {
        self.datacenter = datacenter;
        self
    }

    /// Sets the home datacenter. A ring in any other datacenter starts on standby, in which it
    /// serves no clients.
    #[must_use]
    pub fn with_home(mut self, datacenter: &str) -> Self {
        self.home = DesiredHome::new(datacenter, 1, false);
        self
    }

    #[must_use]
    pub fn writing_locally(mut self, limit: Option<u64>) -> Self {
        self.local_writes = limit;
        self
    }

    /// Sets how often the engines poll for their list of peers. In real pods they poll once a
    /// second.
    #[must_use]
    pub const fn polling_every(mut self, interval: Duration) -> Self {
        self.seeds_interval = interval;
        self
    }

    #[must_use]
    pub fn skewed(mut self, seconds: usize) -> Self {
        self.skew = seconds;
        self
    }

    /// Sets the clock of the first rack ahead. That rack is the preferred leader of the first
    /// token.
    #[must_use]
    pub fn with_first_clock_ahead(mut self, millis: usize) -> Self {
        self.first_clock = millis;
        self
    }

    /// By how many milliseconds the clock of a rack is ahead.
    pub(crate) fn clock_of(&self, rack: usize) -> usize {
        match rack {
            0 => self.first_clock,
            _ => rack * self.skew * 1000,
        }
    }

    /// Sets the engines' request timeout.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets further lines to append to each `dynomite.yml`.
    #[must_use]
    pub fn with_settings(mut self, settings: &'static str) -> Self {
        self.settings = settings;
        self
    }
}
