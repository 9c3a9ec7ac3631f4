//! Tracks which Redis database each effect (a command in the store's replication stream) applies
//! to.

use bytes::Bytes;
use dynomite_protocol::database::StoreDatabase;
use dynomite_protocol::resp::{Request, write};

use crate::command;
use crate::store::commands;

/// The command `SELECT 0`. Every log entry begins and ends with database 0 selected.
pub(super) const SELECT_ZERO: &[u8] = b"*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n";

pub(super) fn select(database: StoreDatabase) -> Bytes {
    write::strings_reply(["SELECT", &database.to_string()])
}

/// Wraps `command` so that it runs in `database`, and so that database 0 is selected afterwards.
pub(super) fn within(database: StoreDatabase, command: Bytes) -> Bytes {
    if database == StoreDatabase::ZERO {
        return command;
    }
    [&select(database)[..], &command, SELECT_ZERO]
        .concat()
        .into()
}

/// The database number in argument `at`. An invalid number becomes `u32::MAX`, so that it is not
/// mistaken for database 0.
fn number_at(effect: &Request, at: usize) -> StoreDatabase {
    let number = effect.number(at).and_then(|it| it.try_into().ok());
    StoreDatabase(number.unwrap_or(u32::MAX))
}

/// The database that a `SELECT` chooses; `None` for any other command.
pub(super) fn selected_by(effect: &Request) -> Option<StoreDatabase> {
    effect.arg_is(0, "select").then(|| number_at(effect, 1))
}

/// Iterates over the replicated commands in `effects`, each with the database that it applies to.
/// Leaves out the `SELECT` commands.
pub(super) fn located(effects: &[u8]) -> impl Iterator<Item = (StoreDatabase, Request)> + use<> {
    let mut database = StoreDatabase::ZERO;
    commands(effects).filter_map(move |effect| {
        let selected = selected_by(&effect);
        database = selected.unwrap_or(database);
        selected.is_none().then_some((database, effect))
    })
}

/// The database and the key that `MOVE` or `COPY .. DB` writes. The source of both is their first argument.
pub(super) fn target_of(effect: &Request) -> Option<(StoreDatabase, &[u8])> {
    if effect.arg_is(0, "move") {
        Some((number_at(effect, 2), effect.arg(1)))
    } else if effect.arg_is(0, "copy") {
        let option = (3..effect.len()).rfind(|at| command::is(effect, *at, b"db"))?;
        Some((number_at(effect, option + 1), effect.arg(2)))
    } else {
        None
    }
}
