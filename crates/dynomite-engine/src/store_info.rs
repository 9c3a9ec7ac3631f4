//! Reads a store's answer to `INFO`.

use dynomite_protocol::store::{Release, Vendor};

pub(crate) struct StoreInfo(String);

impl StoreInfo {
    pub(crate) fn new(reply: &[u8]) -> Self {
        Self(String::from_utf8_lossy(reply).into_owned())
    }

    pub(crate) fn text(&self, name: &str) -> &str {
        let mut lines = self.0.lines();
        let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        value.unwrap_or_default().trim()
    }

    pub(crate) fn number(&self, name: &str) -> u64 {
        self.text(name).parse().unwrap_or(0)
    }

    /// A count of database 0: `keys`, `expires` or `avg_ttl`.
    pub(crate) fn count(&self, name: &str) -> u64 {
        let mut pairs = self.text("db0").split(',');
        let count = pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')?.parse().ok());
        count.unwrap_or(0)
    }

    pub(crate) fn release(&self) -> Release {
        match self.text("valkey_version") {
            "" => Release::new(Some(Vendor::Redis), self.text("redis_version")),
            version => Release::new(Some(Vendor::Valkey), version),
        }
    }

    /// Bytes of the largest write that a store can replicate; `None` without a memory limit.
    ///
    /// A follower holds the write in its input, its data, its backlog, and the buffer of its
    /// append-only file. By default, a store's container has half as much again as `maxmemory`.
    pub(crate) fn largest_write(&self) -> Option<u64> {
        let most = Some(self.number("maxmemory")).filter(|bytes| *bytes > 0)?;
        let buffers = self.number("mem_not_counted_for_evict");
        let used = self.number("used_memory").saturating_sub(buffers);
        Some((most.saturating_sub(used) + most / 2) / (3 + self.number("aof_enabled")))
    }

    /// How many commands from its primary have failed.
    pub(crate) fn rejected_effects(&self) -> u64 {
        self.number("unexpected_error_replies")
    }

    pub(crate) fn is_primary(&self) -> bool {
        self.text("role") == "master"
    }

    pub(crate) fn follows(&self, port: u16) -> bool {
        !self.is_primary() && self.number("master_port") == u64::from(port)
    }

    /// Whether the store has deleted keys on its own, or may have: then two stores that took the
    /// same writes differ.
    pub(crate) fn deletes_keys(&self) -> bool {
        let evicts = self.number("maxmemory") > 0 && self.text("maxmemory_policy") != "noeviction";
        self.count("expires") > 0 || evicts && self.count("keys") > 0
    }
}
