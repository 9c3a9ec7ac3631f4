//! Checks that a store is of the kind that the setting `data_store` specifies.

use bytes::Bytes;
use dynomite_protocol::hidden::Gist;
use dynomite_protocol::resp::reply;
use dynomite_protocol::store::StoreKind;

use super::kind::StoreProfile;
use crate::command::{Class, name_of};

/// Checks the store's answer to `COMMAND`. The error says why the store must not be used.
pub(crate) fn check_greeting(kind: StoreKind, answer: &[u8]) -> Result<(), String> {
    let listed = reply::elements(&Bytes::copy_from_slice(answer));
    let names: Vec<String> = listed.iter().flatten().filter_map(name_of).collect();
    let has = |name: &str| names.iter().any(|it| it == name);
    let vocabulary = |kind| &StoreProfile::of(kind).vocabulary;
    let mut kinds = StoreKind::ALL.into_iter();
    let found = kinds.find(|it| vocabulary(*it).signature.is_some_and(has));
    if found.is_none() && vocabulary(kind).signature.is_none() {
        return Ok(());
    }
    if listed.is_none() {
        let answer = Gist::of_answer(answer);
        return Err(format!("the store does not list its commands: {answer}"));
    }
    let found = found.unwrap_or_default();
    if found != kind {
        return Err(format!(
            "data_store is {} ({kind}), but the store is of kind {found}: set data_store to {}, \
             or start another store",
            kind.data_store(),
            found.data_store()
        ));
    }
    let mut commands = vocabulary(kind).commands.iter();
    match commands.find(|it| !matches!(it.class, Class::Refused(_)) && !has(it.name)) {
        Some(missing) => Err(format!(
            "the store does not have the command {}: use a later release of {kind}",
            missing.name.to_ascii_uppercase()
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_of_another_kind_or_of_an_old_release_is_refused() {
        let (redis, old_kvrocks) = (
            "*1\r\n*1\r\n$3\r\nget\r\n",
            "*1\r\n*1\r\n$10\r\napplybatch\r\n",
        );
        for (kind, answer, words) in [
            (StoreKind::Redis, old_kvrocks, "set data_store to 2"),
            (StoreKind::Kvrocks, redis, "set data_store to 0"),
            (StoreKind::Kvrocks, old_kvrocks, "use a later release"),
            (StoreKind::Kvrocks, "-LOADING\r\n", "its commands: LOADING"),
        ] {
            let why = check_greeting(kind, answer.as_bytes()).unwrap_err();
            assert!(why.contains(words), "{why}");
        }
        for answer in [redis, "-ERR unknown command\r\n"] {
            assert_eq!(check_greeting(StoreKind::Redis, answer.as_bytes()), Ok(()));
        }
    }
}
