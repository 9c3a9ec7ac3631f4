//! Summarises a log entry for display, by listing which command changed which keys.

use bytes::Bytes;
use dynomite_protocol::database::{Database, StoreDatabase};
use dynomite_protocol::rescale::MOVE_KEY_PREFIX;
use dynomite_protocol::resp::Request;

use super::databases::{located, target_of};
use super::destinations::changed_places;
use super::effects::{FLUSHES, key_places};
use super::rejection::name_of;
use crate::store::is_any;

/// What one command has changed in one database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    /// The database that was changed; `None` for all databases.
    pub database: Option<Database>,
    /// The command's name, in upper case. A store may replicate a different command than the client
    /// sent.
    pub command: String,
    /// The changed keys. Keys that the command has only read are left out.
    pub keys: Vec<Bytes>,
    /// Whether the command has deleted all keys. `keys` is then empty.
    pub is_flush: bool,
}

/// Lists the changes that the commands of one log entry make to clients' keys.
pub fn writes(effects: &[u8]) -> impl Iterator<Item = Write> + use<> {
    located(effects).flat_map(|(database, effect)| {
        let both = match target_of(&effect) {
            Some((target, key)) => [
                write(database, &effect, effect.arg_is(0, "move").then_some(key)),
                write(target, &effect, [key]),
            ],
            None => [write(database, &effect, written_keys(&effect)), None],
        };
        both.into_iter().flatten()
    })
}

fn written_keys(effect: &Request) -> Vec<&[u8]> {
    let places = key_places(effect);
    let written = changed_places(effect, &places);
    written.iter().map(|at| effect.arg(*at)).collect()
}

fn write<'a>(
    in_store: StoreDatabase,
    effect: &Request,
    keys: impl IntoIterator<Item = &'a [u8]>,
) -> Option<Write> {
    let database = if effect.arg_is(0, "flushall") {
        None
    } else {
        Some(in_store.for_clients()?)
    };
    let keys = keys
        .into_iter()
        .filter(|it| !it.starts_with(MOVE_KEY_PREFIX));
    let write = Write {
        database,
        command: name_of(effect.raw())?,
        keys: keys.map(Bytes::copy_from_slice).collect(),
        is_flush: is_any(effect, FLUSHES),
    };
    (write.is_flush || !write.keys.is_empty()).then_some(write)
}

#[cfg(test)]
mod tests {
    use super::super::effects::tests::effects;
    use super::*;

    #[test]
    fn people_see_only_changed_keys_in_their_own_databases() {
        let all = effects(
            "MULTI; del a b; SUNIONSTORE c d e; PUBLISH f g; EXEC; SELECT 1; SET own 1; FLUSHALL; \
             SELECT 16; MOVE h 17; COPY i j DB 0; RENAME k l; FLUSHDB; SELECT 0; XGROUP DESTROY m n",
        );
        let shown = writes(&all).map(|it| {
            assert_eq!(it.is_flush, it.keys.is_empty());
            let database = it.database.map_or("*".to_owned(), |it| it.to_string());
            format!(
                "{database}{}{}",
                it.command,
                it.keys.concat().escape_ascii()
            )
        });
        assert_eq!(
            shown.collect::<Vec<_>>().join(" "),
            "0DELab 0SUNIONSTOREc *FLUSHALL 1MOVEh 2MOVEh 0COPYj 1RENAMEkl 1FLUSHDB 0XGROUPm"
        );
    }
}
