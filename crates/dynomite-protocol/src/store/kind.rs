//! Defines the kinds of store (Redis, Kvrocks and memcached), and what each of them can do.
//!
//! Code should branch on an [`Ability`], never on a kind. The engine and the sidecar match on the
//! kind only where they select the module that implements it.

use std::fmt;

use super::listed_settings::{self, ListedSetting};

/// Which store a node runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "lowercase"))]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub enum StoreKind {
    /// Redis, Valkey or another server that reads a `redis.conf` and speaks its replication.
    #[default]
    Redis,
    /// Apache Kvrocks, which keeps Redis' data types on disk.
    Kvrocks,
    /// memcached, as a replicated cache for memcached's clients.
    Memcached,
}

/// Something that not every kind of store can do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ability {
    OneOrder,
    ClassicalRing,
    Volume,
    MemoryOnly,
    PeriodicSaves,
    /// Settings can change while the store runs. Without this ability, a change of settings or of
    /// memory replaces the pods.
    LiveSettings,
    Backups,
    Resharding,
    /// The store can stream its writes to a replica. Without this ability, a warm-up copies key by
    /// key.
    ReplicationStream,
    Comparison,
    Passwords,
    Datacenters,
    LocalWrites,
    Databases,
    NetflixEngine,
    /// The store can count its keys. Without this ability, a reported number of keys only shows
    /// whether the store is empty.
    KeyCount,
    /// The store speaks Redis' replication protocol. Without this ability, the engine never feeds
    /// it writes through that protocol, and its replication offsets count records instead of bytes.
    RedisReplication,
    /// A running script can be killed. Without this ability, only a restart stops an endless
    /// request.
    ScriptKill,
    Modules,
}

impl Ability {
    /// The ability's name, as error messages and the manual write it.
    pub fn name(self) -> &'static str {
        match self {
            Self::OneOrder => "one order of writes",
            Self::ClassicalRing => "a classical ring",
            Self::Volume => "data on a volume",
            Self::MemoryOnly => "data in memory only",
            Self::PeriodicSaves => "periodic saves",
            Self::LiveSettings => "changing settings without a restart",
            Self::Backups => "backups",
            Self::Resharding => "moving keys between tokens",
            Self::ReplicationStream => "a replication stream",
            Self::Comparison => "comparing replicas",
            Self::Passwords => "passwords",
            Self::Datacenters => "several datacenters",
            Self::LocalWrites => "local writes",
            Self::Databases => "databases 1 to 15",
            Self::NetflixEngine => "Netflix's engine",
            Self::KeyCount => "counting keys",
            Self::RedisReplication => "Redis' replication protocol",
            Self::ScriptKill => "killing a script",
            Self::Modules => "modules",
        }
    }
}

/// How to run a kind of store in a container.
#[derive(Debug)]
pub struct Program {
    /// The default image. It must never change, because a different image would replace the pods of
    /// existing rings.
    pub image: &'static str,
    /// The program and the arguments that precede the path of the configuration file.
    pub command: &'static [&'static str],
    /// Text to put before the configuration file's path. With `@`, the program that launches the
    /// store replaces the argument with the file's lines.
    pub path_prefix: &'static str,
    /// The command that tests an image before a rollout; it exits at once. Redis and Kvrocks are
    /// made to log their release and then fail on purpose. That is because Kubernetes puts a
    /// container's log into the pod's status only after a failure.
    pub trial: &'static [&'static str],
    /// The lowest container memory limit that a spec may set for this store, in mebibytes.
    pub least_memory_mib: Option<u64>,
}

/// The protocol that a ring's clients speak.
#[derive(Debug, PartialEq, Eq)]
pub struct ClientProtocol {
    /// The protocol's name, which is used as the name of the client port and as the URI scheme.
    pub name: &'static str,
    pub tls_scheme: &'static str,
    /// The `type` of the Service Binding Secret with which applications connect.
    pub binding: &'static str,
}

impl ClientProtocol {
    pub const REDIS: Self = Self {
        name: "redis",
        tls_scheme: "rediss",
        binding: "servicebinding.io/redis",
    };
    pub const MEMCACHED: Self = Self {
        name: "memcached",
        tls_scheme: "memcached",
        binding: "servicebinding.io/memcached",
    };
}

/// The properties of one kind of store.
#[derive(Debug)]
struct Row {
    name: &'static str,
    data_store: u8,
    program: Program,
    clients: ClientProtocol,
    settings: Option<&'static [ListedSetting]>,
    feature: Option<&'static str>,
    is_cache: bool,
    /// The abilities that this kind does not have, each with the reason.
    lacks: &'static [(Ability, &'static str)],
}

const REDIS: Row = Row {
    name: "redis",
    data_store: 0,
    program: Program {
        image: "docker.io/valkey/valkey:8.1",
        command: &["redis-server"],
        path_prefix: "",
        trial: &["redis-server", "--port", "0"],
        least_memory_mib: None,
    },
    clients: ClientProtocol::REDIS,
    settings: None,
    feature: None,
    is_cache: false,
    lacks: &[],
};

const KVROCKS: Row = Row {
    name: "kvrocks",
    data_store: 2,
    program: Program {
        image: "docker.io/apache/kvrocks:2.14.0",
        command: &["kvrocks", "-c"],
        path_prefix: "",
        trial: &[
            "kvrocks",
            "--dir",
            "/",
            "--log-dir",
            "stdout",
            "--pidfile",
            "/dev/null/pid",
        ],
        least_memory_mib: Some(128),
    },
    clients: ClientProtocol::REDIS,
    settings: Some(listed_settings::KVROCKS),
    feature: Some("kvrocks"),
    is_cache: false,
    lacks: &[
        (
            Ability::ClassicalRing,
            "every restart would copy the whole node",
        ),
        (Ability::MemoryOnly, "Kvrocks keeps its data in files"),
        (Ability::PeriodicSaves, "Kvrocks logs every write"),
        (
            Ability::LiveSettings,
            "RocksDB sizes its caches when it starts",
        ),
        (Ability::Resharding, "Kvrocks cannot dump every type of key"),
        (Ability::NetflixEngine, "that engine has no order of writes"),
        (Ability::LocalWrites, "Kvrocks has only one database"),
        (Ability::Databases, "Kvrocks has only one database"),
        (Ability::KeyCount, "a count would read the whole volume"),
        (
            Ability::RedisReplication,
            "Kvrocks has a protocol of its own",
        ),
        (Ability::ScriptKill, "Kvrocks cannot interrupt a request"),
        (
            Ability::Modules,
            "Kvrocks has its own JSON and Bloom filters",
        ),
    ],
};

const MEMCACHED: Row = Row {
    name: "memcached",
    data_store: 1,
    program: Program {
        image: "docker.io/library/memcached:1.6",
        command: &["memcached"],
        path_prefix: "@",
        trial: &["memcached", "--version"],
        least_memory_mib: None,
    },
    clients: ClientProtocol::MEMCACHED,
    settings: Some(listed_settings::MEMCACHED),
    feature: Some("memcached"),
    is_cache: true,
    lacks: &[
        (Ability::OneOrder, "memcached does not report its changes"),
        (Ability::Volume, "memcached saves nothing"),
        (Ability::PeriodicSaves, "memcached saves nothing"),
        (
            Ability::LiveSettings,
            "memcached reads its options when it starts",
        ),
        (Ability::Backups, "memcached takes no snapshots"),
        (Ability::RedisReplication, "memcached has no replicas"),
        (Ability::ScriptKill, "memcached runs no scripts"),
        (Ability::Modules, "memcached has one type of value"),
        (
            Ability::ReplicationStream,
            "memcached does not report its changes",
        ),
        (Ability::Resharding, "moves need one order of writes"),
        (Ability::LocalWrites, "they need a home datacenter"),
        (Ability::Databases, "memcached has no databases"),
        (Ability::Comparison, "each memcached evicts other keys"),
        (
            Ability::Passwords,
            "memcached's text protocol has no login that clients agree on",
        ),
        (
            Ability::Datacenters,
            "only one replica can decide `cas`, `add` and `incr`",
        ),
        (
            Ability::NetflixEngine,
            "that engine crashes on memcached's `get`",
        ),
    ],
};

/// The error for a kind of store that does not have a required ability.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a store of kind {kind} lacks the ability \"{}\", because {why}", ability.name())]
pub struct MissingAbility {
    kind: StoreKind,
    ability: Ability,
    why: &'static str,
}

impl StoreKind {
    /// The settings that make a store sync each write to disk before it answers. Empty for
    /// memcached, which has no files.
    pub fn sync_settings(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Redis => &[
                ("appendfsync", "always"),
                ("no-appendfsync-on-rewrite", "no"),
            ],
            Self::Kvrocks => &[("rocksdb.write_options.sync", "yes")],
            Self::Memcached => &[],
        }
    }

    pub const ALL: [Self; 3] = [Self::Redis, Self::Kvrocks, Self::Memcached];

    fn row(self) -> &'static Row {
        match self {
            Self::Redis => &REDIS,
            Self::Kvrocks => &KVROCKS,
            Self::Memcached => &MEMCACHED,
        }
    }

    /// The name as it is written in the spec.
    pub fn name(self) -> &'static str {
        self.row().name
    }

    /// The value of `data_store` in `dynomite.yml`.
    pub fn data_store(self) -> u8 {
        self.row().data_store
    }

    pub fn program(self) -> &'static Program {
        &self.row().program
    }

    pub fn client_protocol(self) -> &'static ClientProtocol {
        &self.row().clients
    }

    /// The only settings that a user may set; `None` if the running store validates settings
    /// itself.
    pub fn listed_settings(self) -> Option<&'static [ListedSetting]> {
        self.row().settings
    }

    /// The feature flag that a sidecar must report, to show that its release can run this kind of
    /// store. `None` if every release of the sidecar and the engine can run it.
    pub fn feature(self) -> Option<&'static str> {
        self.row().feature
    }

    /// Whether the store always evicts keys when its memory is full.
    pub fn is_cache(self) -> bool {
        self.row().is_cache
    }

    pub fn has(self, ability: Ability) -> bool {
        self.require(ability).is_ok()
    }

    /// # Errors
    ///
    /// If the kind lacks the ability.
    pub fn require(self, ability: Ability) -> Result<(), MissingAbility> {
        let lack = self.row().lacks.iter().find(|(it, _)| *it == ability);
        lack.map_or(Ok(()), |&(_, why)| {
            Err(MissingAbility {
                kind: self,
                ability,
                why,
            })
        })
    }
}

impl fmt::Display for StoreKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const PAGE: &str = include_str!("../../../../docs/reference/stores.md");

    /// Asserts that the first table with this header in the manual's page has exactly these rows.
    fn assert_table(head: &str, rows: &BTreeSet<String>) {
        let table = PAGE.lines().skip_while(|line| !line.starts_with(head));
        let shown = table.skip(2).take_while(|line| !line.is_empty());
        let rows: Vec<&str> = rows.iter().map(String::as_str).collect();
        assert!(
            shown.eq(rows.clone()),
            "docs/reference/stores.md needs these rows:\n{}\n",
            rows.join("\n")
        );
    }

    #[test]
    fn the_manual_has_the_abilities_and_images() {
        let lacks = StoreKind::ALL.iter().flat_map(|kind| kind.row().lacks);
        let rows = lacks.map(|(ability, _)| {
            let cells = StoreKind::ALL.map(|kind| match kind.require(*ability) {
                Ok(()) => "yes".to_owned(),
                Err(missing) => format!("no: {}", missing.why),
            });
            format!("| {} | {} |", ability.name(), cells.join(" | "))
        });
        assert_table("| ability |", &rows.collect());
        assert!(
            PAGE.contains(
                &StoreKind::ALL
                    .map(|kind| kind.program().image)
                    .join("` | `")
            )
        );
    }

    #[test]
    fn the_manual_has_the_listed_settings() {
        let rows = StoreKind::ALL.iter().flat_map(|kind| {
            let settings = kind.listed_settings().into_iter().flatten();
            settings.map(move |(name, shape)| format!("| {kind} | `{name}` | {shape} |"))
        });
        assert_table("| kind | setting |", &rows.collect());
    }
}
