//! Maps the clients' databases 0 to 15 to the databases of a store.
//!
//! ```text
//!   a store's database   0   1                  2          3 to 15   16   17
//!   holds the clients'   0   (records)          (overlays) 3 to 15   1    2
//! ```
//!
//! The engine reserves the store's databases 1 and 2 for its own keys, so that every release reads
//! a volume, a replication backlog or a copy in the same way. The replicated log uses the store's
//! numbers. Backups, and everything that users see, use the clients' numbers.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;

/// How many of a store's databases the engine reserves for itself.
pub const ENGINE_DATABASES: u32 = 2;

/// The prefix of an encoded [`QualifiedKey`].
const QUALIFIER: &[u8] = b"\0dynomite:database:";

/// A database number as the store uses it, which can differ from the number that clients select.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoreDatabase(pub u32);

impl StoreDatabase {
    pub const ZERO: Self = Self(0);
    /// The database in which the engine keeps its own records, such as the last applied log
    /// position.
    pub const RECORDS: Self = Self(1);
    /// The database for provisional values in a datacenter that follows the home. It has the values
    /// that locally acknowledged writes have changed, until those writes arrive in the home's log.
    pub const OVERLAYS: Self = Self(2);

    /// The store database for a database number in a backup. An imported file may have more than 16
    /// databases.
    pub fn of_backup(number: u32) -> Self {
        Self(match number {
            1 => 16,
            2 => 17,
            16.. => number.saturating_add(ENGINE_DATABASES),
            _ => number,
        })
    }

    /// The reverse of [`of_backup`](Self::of_backup); `None` for the engine's databases.
    pub fn in_backup(self) -> Option<u32> {
        match self.0 {
            1 | 2 => None,
            16 => Some(1),
            17 => Some(2),
            18.. => Some(self.0 - ENGINE_DATABASES),
            number => Some(number),
        }
    }

    /// The number by which clients select this database; `None` if they cannot select it.
    pub fn for_clients(self) -> Option<Database> {
        Database::new(self.in_backup()?)
    }
}

impl fmt::Display for StoreDatabase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A database that clients can select. Database 0 is sharded over the ring. Databases 1 to 15 are
/// not sharded. They are all stored on the replicas of one token, which the code calls the first
/// group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Database(u8);

impl Database {
    pub const ZERO: Self = Self(0);
    pub const COUNT: u8 = 16;

    pub fn new(number: impl TryInto<u8>) -> Option<Self> {
        let number = number.try_into().ok()?;
        (number < Self::COUNT).then_some(Self(number))
    }

    pub fn all() -> impl Iterator<Item = Self> {
        (0..Self::COUNT).map(Self)
    }

    pub fn number(self) -> u8 {
        self.0
    }

    pub fn in_store(self) -> StoreDatabase {
        StoreDatabase::of_backup(self.0.into())
    }

    /// Whether the store uses a different number for this database.
    pub fn is_renumbered(self) -> bool {
        self.in_store().0 != u32::from(self.0)
    }

    pub fn is_zero(self) -> bool {
        self == Self::ZERO
    }

    pub fn qualify(self, key: &[u8]) -> QualifiedKey {
        QualifiedKey(if self.is_zero() && !key.starts_with(QUALIFIER) {
            Bytes::copy_from_slice(key)
        } else {
            [QUALIFIER, &[self.0], key].concat().into()
        })
    }
}

/// A key with its database.
///
/// The encoded form is what the replicated log stores, and what is sent to other nodes. Keys of
/// database 0 are unchanged in that form, as older releases expect.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QualifiedKey(Bytes);

impl QualifiedKey {
    pub fn decode(encoded: Bytes) -> Self {
        Self(encoded)
    }

    pub fn encode(self) -> Bytes {
        self.0
    }

    pub fn encoded_len(&self) -> usize {
        self.0.len()
    }

    pub fn split(&self) -> (Database, &[u8]) {
        Self::split_encoded(&self.0)
    }

    /// Splits an encoded key into its database and the plain key, without copying.
    pub fn split_encoded(encoded: &[u8]) -> (Database, &[u8]) {
        match encoded.strip_prefix(QUALIFIER) {
            Some([number @ ..Database::COUNT, key @ ..]) => (Database(*number), key),
            _ => (Database::ZERO, encoded),
        }
    }
}

impl fmt::Display for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DatabaseSet(u16);

impl DatabaseSet {
    pub const ALL: Self = Self(u16::MAX);
    pub const NONE: Self = Self(0);

    pub fn contains(self, database: Database) -> bool {
        self.0 & (1 << database.0) != 0
    }
}

impl FromIterator<Database> for DatabaseSet {
    fn from_iter<I: IntoIterator<Item = Database>>(all: I) -> Self {
        Self(all.into_iter().fold(0, |bits, it| bits | (1 << it.0)))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("must list databases from 0 to 15, as in \"1,2\"")]
pub struct InvalidDatabases;

impl FromStr for DatabaseSet {
    type Err = InvalidDatabases;

    fn from_str(text: &str) -> Result<Self, InvalidDatabases> {
        let read = |word: &str| Database::new(word.trim_matches(' ').parse::<u8>().ok()?);
        let all: Option<Self> = text.split(',').map(read).collect();
        all.ok_or(InvalidDatabases)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_database_shares_its_place_with_another_or_with_the_engine() {
        for number in 0..100 {
            assert_eq!(StoreDatabase::of_backup(number).in_backup(), Some(number));
        }
        assert_eq!(
            [0, 1, 2, 3, 15].map(|it| StoreDatabase::of_backup(it).0),
            [0, 16, 17, 3, 15]
        );
        assert_eq!(
            [1, 2, 18, u32::MAX].map(|it| StoreDatabase(it).for_clients()),
            [None; 4]
        );
    }

    #[test]
    fn a_key_cannot_pass_for_a_key_of_another_database() {
        let forged = Database(3).qualify(b"k").encode();
        for database in Database::all() {
            for key in [&b""[..], b"k", QUALIFIER, &forged] {
                assert_eq!(database.qualify(key).split(), (database, key));
            }
        }
        assert_eq!(Database::ZERO.qualify(b"k").encode(), "k");
    }

    #[test]
    fn a_list_names_only_databases_that_exist() {
        assert_eq!("1, 15".parse(), Ok(DatabaseSet(0x8002)));
        for text in ["", "16", "1,", "-1", "true", "1\n"] {
            assert_eq!(text.parse::<DatabaseSet>(), Err(InvalidDatabases), "{text}");
        }
    }
}
