//! The clients' databases 0 to 15, and their places in a store.
//!
//! ```text
//!   a store's database   0   1                  2        3 to 15   16   17
//!   holds the clients'   0   (bookmark, ledger) (drafts) 3 to 15   1    2
//! ```
//!
//! The engine's own keys never move, so every volume, backlog and copy has one meaning in all releases.
//! The log has a store's numbers. Backups, and all that people see, have the clients' numbers.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;

use crate::order::{BOOKMARK_DATABASE, DRAFT_DATABASE};

/// How many of a store's databases the engine takes for itself.
pub const ENGINE_DATABASES: u32 = 2;

/// Begins a [qualified](Database::qualify) key.
const QUALIFIER: &[u8] = b"\0dynomite:database:";

/// The store's number for a database of a backup. An imported file may have more than 16 databases.
pub fn number_in_store(number: u32) -> u32 {
    match number {
        BOOKMARK_DATABASE => 16,
        DRAFT_DATABASE => 17,
        16.. => number.saturating_add(ENGINE_DATABASES),
        _ => number,
    }
}

/// The reverse of [`number_in_store`]; `None` for the engine's databases.
pub fn number_for_clients(in_store: u32) -> Option<u32> {
    match in_store {
        BOOKMARK_DATABASE | DRAFT_DATABASE => None,
        16 => Some(BOOKMARK_DATABASE),
        17 => Some(DRAFT_DATABASE),
        18.. => Some(in_store - ENGINE_DATABASES),
        _ => Some(in_store),
    }
}

/// A database that clients can select. Database 0 is spread over the ring, and the others lie whole on the
/// first group.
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

    /// `None` for a store's database that no client can select.
    pub fn of_store(in_store: impl TryInto<u32>) -> Option<Self> {
        Self::new(number_for_clients(in_store.try_into().ok()?)?)
    }

    pub fn number(self) -> u8 {
        self.0
    }

    pub fn in_store(self) -> u32 {
        number_in_store(self.0.into())
    }

    pub fn is_zero(self) -> bool {
        self == Self::ZERO
    }

    /// One name for a database and a key. Keys of database 0 keep their names, as earlier releases expect.
    pub fn qualify(self, key: &[u8]) -> Bytes {
        if self.is_zero() && !key.starts_with(QUALIFIER) {
            Bytes::copy_from_slice(key)
        } else {
            [QUALIFIER, &[self.0], key].concat().into()
        }
    }

    /// The reverse of [`qualify`](Self::qualify).
    pub fn split(qualified: &[u8]) -> (Self, &[u8]) {
        match qualified.strip_prefix(QUALIFIER) {
            Some([number @ ..Self::COUNT, key @ ..]) => (Self(*number), key),
            _ => (Self::ZERO, qualified),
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
            assert_eq!(number_for_clients(number_in_store(number)), Some(number));
        }
        assert_eq!([0, 1, 2, 3, 15].map(number_in_store), [0, 16, 17, 3, 15]);
        assert_eq!([1, 2, 18, -1].map(Database::of_store), [None; 4]);
    }

    #[test]
    fn a_key_cannot_pass_for_a_key_of_another_database() {
        let forged = Database(3).qualify(b"k");
        for database in Database::all() {
            for key in [&b""[..], b"k", QUALIFIER, &forged] {
                assert_eq!(Database::split(&database.qualify(key)), (database, key));
            }
        }
        assert_eq!(Database::ZERO.qualify(b"k"), "k");
    }

    #[test]
    fn a_list_names_only_databases_that_exist() {
        assert_eq!("1, 15".parse(), Ok(DatabaseSet(0x8002)));
        for text in ["", "16", "1,", "-1", "true", "1\n"] {
            assert_eq!(text.parse::<DatabaseSet>(), Err(InvalidDatabases), "{text}");
        }
    }
}
