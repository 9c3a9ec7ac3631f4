//! Parses a store's reply to `INFO`.

use memchr::memmem;

use super::{Module, Modules, Release, StoreKind, Vendor};
use crate::database::{Database, StoreDatabase};

/// The fields of an `INFO`, by name. A missing field reads as empty, zero or false.
#[derive(Debug)]
pub struct Info<'a>(&'a str);

impl<'a> Info<'a> {
    /// Wraps the text of an `INFO` reply, with or without its RESP header line.
    pub fn parse(text: &'a str) -> Self {
        Self(text)
    }

    /// The value of a field. This searches the text instead of parsing all fields, because it must
    /// be fast. A follower reads one field of a fresh `INFO` before each acknowledgement.
    pub fn text(&self, name: &str) -> &'a str {
        let value = memmem::find_iter(self.0.as_bytes(), name).find_map(|at| {
            let (before, line) = self.0.split_at_checked(at)?;
            let rest = line.strip_prefix(name)?.strip_prefix(':')?;
            rest.lines()
                .next()
                .filter(|_| before.is_empty() || before.ends_with('\n'))
        });
        value.unwrap_or_default()
    }

    pub fn number(&self, name: &str) -> u64 {
        self.text(name).parse().unwrap_or_default()
    }

    pub fn flag(&self, name: &str) -> bool {
        self.text(name) == "1"
    }

    /// The values of the fields that are named `prefix` and a number, such as `db0` and `db1`.
    pub fn numbered(&self, prefix: &str) -> impl Iterator<Item = &'a str> {
        self.0.lines().filter_map(move |line| {
            let (name, value) = line.split_once(':')?;
            let mut digits = name.strip_prefix(prefix)?.bytes();
            digits.all(|byte| byte.is_ascii_digit()).then_some(value)
        })
    }

    /// How many errors with this code (their first word) the store has returned.
    pub fn errors(&self, word: &str) -> u64 {
        count_in(self.text(&format!("errorstat_{word}")), "count")
    }

    /// A keyspace statistic of database 0. `name` is `keys`, `expires` or `avg_ttl`.
    pub fn count(&self, name: &str) -> u64 {
        count_in(self.text("db0"), name)
    }

    /// A keyspace statistic, such as `keys`, of one of the databases that clients can select.
    pub fn count_in(&self, database: Database, name: &str) -> u64 {
        count_in(self.text(&format!("db{}", database.in_store())), name)
    }

    /// The sum of a keyspace statistic, such as `keys`, over all databases that clients can select.
    pub fn total(&self, name: &str) -> u64 {
        let keyspace = Self(&self.0[self.0.find("# Keyspace").unwrap_or(0)..]);
        Database::all().map(|it| keyspace.count_in(it, name)).sum()
    }

    /// The number of keys in all databases, including the databases that the engine reserves for
    /// itself.
    pub fn all_keys(&self) -> u64 {
        self.numbered("db").map(|line| count_in(line, "keys")).sum()
    }

    /// Whether the store has no keys. One key in the engine's own database is ignored, because a
    /// follower keeps its log position there.
    pub fn is_empty(&self) -> bool {
        let records = self.text(&format!("db{}", StoreDatabase::RECORDS));
        self.all_keys() <= count_in(records, "keys").min(1)
    }

    /// `lru` or `lfu`, if the store evicts keys by how they are accessed.
    pub fn eviction_basis(&self) -> Option<&'a str> {
        let (_, basis) = self.text("maxmemory_policy").split_once('-')?;
        (self.number("maxmemory") > 0 && matches!(basis, "lru" | "lfu")).then_some(basis)
    }

    pub fn vendor(&self) -> Vendor {
        match self.text("valkey_version") {
            "" if !self.text("kvrocks_version").is_empty() => Vendor::Kvrocks,
            "" => Vendor::Redis,
            _ => Vendor::Valkey,
        }
    }

    /// The store's own version. For Valkey that is not `redis_version`, which is only the Redis
    /// version that it is compatible with.
    pub fn version(&self) -> &'a str {
        self.text(match self.vendor() {
            Vendor::Redis => "redis_version",
            Vendor::Valkey => "valkey_version",
            Vendor::Kvrocks | Vendor::Memcached => "version",
        })
    }

    /// Vendor and version; `None` if the store reports no version.
    pub fn release(&self) -> Option<Release> {
        let version = self.version();
        (!version.is_empty()).then(|| Release::new(Some(self.vendor()), version))
    }

    pub fn modules(&self) -> Modules {
        let lines = self.0.lines();
        let names = lines.filter_map(|it| it.strip_prefix("module:name=")?.split(',').next());
        names.filter_map(Module::loaded_as).collect()
    }

    /// The version of the module that calls itself `name`.
    pub fn module_version(&self, name: &str) -> Option<u64> {
        let start = format!("module:name={name},");
        let line = self.0.lines().find_map(|it| it.strip_prefix(&start))?;
        Some(count_in(line, "ver"))
    }

    /// The store's replication id. Kvrocks has no such id, so the name of its kind is used instead.
    pub fn replication_id(&self) -> &'a str {
        match self.vendor() {
            Vendor::Kvrocks => StoreKind::Kvrocks.name(),
            _ => self.text("master_replid"),
        }
    }

    /// Whether a rewrite of the append-only file is running, is scheduled, or has failed. After a
    /// full sync, the files on disk still hold the old data until the rewrite succeeds.
    pub fn awaits_rewrite(&self) -> bool {
        let rewrites = self.flag("aof_rewrite_in_progress") || self.flag("aof_rewrite_scheduled");
        self.flag("aof_enabled") && (rewrites || self.text("aof_last_bgrewrite_status") == "err")
    }

    pub fn is_primary(&self) -> bool {
        self.text("role") == "master"
    }

    /// Whether the store is a replica of a primary at `port`.
    pub fn follows(&self, port: u16) -> bool {
        !self.is_primary() && self.number("master_port") == u64::from(port)
    }
}

/// Reads the number called `name` from a line such as `keys=3,expires=0,avg_ttl=0`; 0 if it is
/// missing.
fn count_in(line: &str, name: &str) -> u64 {
    let mut pairs = line.split(',');
    let count = pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')?.parse().ok());
    count.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_whole_reply_gives_release_role_and_counts() {
        let info = Info::parse(
            "$150\r\n# Server\r\nredis_version:7.2.4\r\nvalkey_version:8.0.1\r\nrole:slave\r\n\
             master_port:7\r\ndb0:keys=3,expires=2\r\ndb12:keys=4\r\ndb0_sizes:keys=9\r\n\r\n",
        );
        let valkey = Release::new(Some(Vendor::Valkey), "8.0.1");
        assert_eq!(info.release(), Some(valkey));
        assert!(info.follows(7) && !info.follows(8));
        assert_eq!((info.count("expires"), info.all_keys()), (2, 7));
        assert_eq!(Info::parse("-LOADING\r\n").release(), None);
    }
}
