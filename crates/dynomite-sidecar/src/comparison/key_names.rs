//! Converts between plain key names and qualified names, which include the number of the key's
//! database.
//!
//! Inside a sidecar, every name is qualified. A comparison of replicas that covers only database 0
//! sends plain names, as sidecars of older releases do. The receiver qualifies these names, so that
//! it never mistakes a client's key for a key of another database.

use dynomite_api::contract::{CompareAsk, Key};
use dynomite_protocol::database::{Database, QualifiedKey};

pub(super) fn database_of(key: &Key) -> Database {
    QualifiedKey::split_encoded(&key.0).0
}

pub(super) fn from_plain(key: &mut Key) {
    key.0 = Database::ZERO.qualify(&key.0).encode().into();
}

pub(super) fn to_plain(key: &mut Key) {
    key.0 = QualifiedKey::split_encoded(&key.0).1.to_vec();
}

pub(super) fn convert(ask: &mut CompareAsk, change: fn(&mut Key)) {
    match ask {
        CompareAsk::Keys { .. } => {}
        CompareAsk::Votes { keys, .. } => keys.iter_mut().for_each(change),
        CompareAsk::Leadership { key } | CompareAsk::Value { key, .. } => change(key),
        CompareAsk::Mend { keys } => keys.iter_mut().map(|it| &mut it.0).for_each(change),
    }
}
