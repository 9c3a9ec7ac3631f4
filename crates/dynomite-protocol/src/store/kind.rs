//! The kinds of store, and what each of them can do.
//!
//! Code that decides asks for an [`Ability`], never for a kind. Only the seams of the engine and of
//! the sidecar turn a kind into its folder.

use std::fmt;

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
    Backups,
    Resharding,
    Comparison,
    Passwords,
    Datacenters,
    NetflixEngine,
}

impl Ability {
    /// The name in errors and in the manual.
    pub fn name(self) -> &'static str {
        match self {
            Self::OneOrder => "one order of writes",
            Self::ClassicalRing => "a classical ring",
            Self::Volume => "data on a volume",
            Self::MemoryOnly => "data in memory only",
            Self::Backups => "backups",
            Self::Resharding => "moving keys between tokens",
            Self::Comparison => "comparing replicas",
            Self::Passwords => "passwords",
            Self::Datacenters => "several datacenters",
            Self::NetflixEngine => "Netflix's engine",
        }
    }
}

/// A row of the table of kinds.
#[derive(Debug)]
struct Row {
    name: &'static str,
    data_store: u8,
    /// The abilities that it lacks, each with the reason.
    lacks: &'static [(Ability, &'static str)],
}

const REDIS: Row = Row {
    name: "redis",
    data_store: 0,
    lacks: &[],
};

const KVROCKS: Row = Row {
    name: "kvrocks",
    data_store: 2,
    lacks: &[
        (
            Ability::ClassicalRing,
            "every restart would copy the whole node",
        ),
        (Ability::MemoryOnly, "Kvrocks keeps its data in files"),
        (Ability::Resharding, "Kvrocks cannot dump every type of key"),
        (Ability::NetflixEngine, "that engine has no order of writes"),
    ],
};

const MEMCACHED: Row = Row {
    name: "memcached",
    data_store: 1,
    lacks: &[
        (Ability::OneOrder, "memcached does not report its changes"),
        (Ability::Volume, "memcached saves nothing"),
        (Ability::Backups, "memcached takes no snapshots"),
        (Ability::Resharding, "moves need one order of writes"),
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

/// A kind of store was asked for an ability that it lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a store of kind {kind} lacks the ability \"{}\", because {why}", ability.name())]
pub struct MissingAbility {
    kind: StoreKind,
    ability: Ability,
    why: &'static str,
}

impl StoreKind {
    pub const ALL: [Self; 3] = [Self::Redis, Self::Kvrocks, Self::Memcached];

    fn row(self) -> &'static Row {
        match self {
            Self::Redis => &REDIS,
            Self::Kvrocks => &KVROCKS,
            Self::Memcached => &MEMCACHED,
        }
    }

    /// The name as it stands in the spec.
    pub fn name(self) -> &'static str {
        self.row().name
    }

    /// The value of `data_store` in `dynomite.yml`.
    pub fn data_store(self) -> u8 {
        self.row().data_store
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
