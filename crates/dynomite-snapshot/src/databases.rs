//! Decides how Redis databases 1 to 15 are numbered in backups, and which nodes they are restored
//! to.
//!
//! A *group* is the replicas of one token. Only database 0 is sharded, and the *first group* holds
//! all other databases. A backup uses the database numbers that clients see, not the store's
//! internal numbers, so that any Redis server can load it.
//!
//! Older releases sharded the imported keys of all databases by token. So any snapshot may have
//! keys in databases 1 to 15, although clients saw only those of the first group.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use dynomite_protocol::database::{Database, StoreDatabase};

use crate::limits::MAX_MARKS;
use crate::rdb::{Counts, RdbKey};

/// The name of the auxiliary RDB field that marks the snapshot of the first group, which holds
/// databases 1 to 15. The marker is in the RDB because stores ignore unknown fields, whereas older
/// releases would reject a new field in the backup manifest.
pub const FIRST_GROUP_FIELD: &[u8] = b"dynomite-first-group";

/// Which Redis databases one replica group (the replicas of one token) holds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DatabaseShare {
    /// The ring's clients can use only database 0. Keys of other databases are sharded by token
    /// too, and keep their database numbers.
    #[default]
    ByToken,
    /// A token range of database 0.
    Zero,
    /// A token range of database 0, and all other databases.
    All,
    /// All databases except 0. This occurs during a rescale, when the replica group that holds
    /// these databases may have no token range.
    Others,
}

impl DatabaseShare {
    pub fn is_first_group(self) -> bool {
        matches!(self, Self::All | Self::Others)
    }

    /// `Some(true)` if the replica group holds all keys of `database`, and `Some(false)` if it
    /// holds none. `None` if each key's token decides.
    pub fn holds(self, database: u32) -> Option<bool> {
        match (self, database) {
            (Self::Others, 0) => Some(false),
            (Self::ByToken, _) | (_, 0) => None,
            _ => Some(self.is_first_group()),
        }
    }

    /// The lowest database that no client can select.
    pub fn first_unreachable(self) -> u32 {
        match self {
            Self::ByToken => 1,
            _ => Database::COUNT.into(),
        }
    }

    /// Estimates how many of a snapshot's `bytes` the replica group holds, as if all keys had the
    /// same size. Given the size of the sharded keys, `of_range` returns the part in the group's
    /// token range.
    pub fn estimate(
        self,
        bytes: u64,
        keys: &BTreeMap<u32, Counts>,
        of_range: impl Fn(u64) -> u64,
    ) -> u64 {
        let count = |first| u128::from(Counts::from_database(keys, first));
        let others = u128::from(bytes) * count(1) / count(0).max(1);
        let others = u64::try_from(others).unwrap_or(bytes);
        match self {
            Self::ByToken => of_range(bytes),
            Self::Zero => of_range(bytes - others),
            Self::All => of_range(bytes - others).saturating_add(others),
            Self::Others => others,
        }
    }
}

/// A 64-bit hash of a key's database and name.
pub(crate) fn mark(database: u32, name: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    (database, name).hash(&mut hasher);
    hasher.finish()
}

/// Maps a store's internal database numbers to the numbers that clients see.
///
/// The store keeps the clients' databases 1 and 2 in its databases 16 and 17. But an older release
/// may have left users' keys, the *strays*, in the store's own databases 1 and 2. In a backup,
/// strays share their database number with the keys from 16 and 17, which come later in the RDB.
pub(crate) struct BackupNumbers {
    has_databases: bool,
    /// For each database, the hashes of the names of the stray keys seen so far.
    strays: BTreeMap<u32, BTreeSet<u64>>,
}

impl BackupNumbers {
    pub(crate) fn new(share: DatabaseShare) -> Self {
        Self {
            has_databases: share != DatabaseShare::ByToken,
            strays: BTreeMap::new(),
        }
    }

    /// The number that the store's database `in_store` gets in the backup.
    ///
    /// A ring whose clients have only database 0 never moves its stray keys, and restores all
    /// numbers unchanged. So such a ring renumbers a database only if clients may once have used
    /// it, and if no stray keys occupy the new number.
    pub(crate) fn of(&self, in_store: u32) -> u32 {
        let is_free = |it: u32| Database::new(it).is_some() && !self.strays.contains_key(&it);
        StoreDatabase(in_store)
            .in_backup()
            .filter(|it| self.has_databases || is_free(*it))
            .unwrap_or(in_store)
    }

    /// Notes that `key` goes into the backup. Returns false if the backup may have that key
    /// already.
    pub(crate) fn add(&mut self, key: &RdbKey) -> bool {
        let number = self.of(key.database);
        if StoreDatabase(key.database).in_backup().is_none() {
            let marks = self.strays.entry(number).or_default();
            if self.has_databases && marks.len() < MAX_MARKS {
                marks.insert(mark(number, &key.name));
            }
            return true;
        }
        let strays = self.strays.get(&number);
        strays.is_none_or(|it| it.len() < MAX_MARKS && !it.contains(&mark(number, &key.name)))
    }
}
