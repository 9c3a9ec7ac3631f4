//! Combines a key and its database in one name: `list@3` is the key `list` in database 3.
//!
//! The simulation's request generators and checks use these names, so they need no code for
//! databases. For `list@3`, the engine receives `SELECT 3` and then a request for the key `list`.

use std::borrow::Cow;

use dynomite_protocol::database::Database;

pub(crate) fn join(database: Database, key: &str) -> Cow<'_, str> {
    if database.is_zero() {
        key.into()
    } else {
        format!("{key}@{database}").into()
    }
}

pub(crate) fn split(name: &str) -> (Database, &str) {
    // Scan from the end, for speed: every health check splits all key names, and most names have no
    // `@`.
    let digits = name.bytes().rev().take_while(u8::is_ascii_digit).count();
    let (rest, number) = name.split_at(name.len() - digits);
    rest.strip_suffix('@')
        .and_then(|key| Some((Database::new(number.parse::<u8>().ok()?)?, key)))
        .unwrap_or((Database::ZERO, name))
}
