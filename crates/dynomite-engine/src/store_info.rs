//! Reads a store's answer to `INFO`.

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
