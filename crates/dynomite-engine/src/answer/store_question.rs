//! The answers to `CONFIG` and `COMMAND` that come from the contacted node's store.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{reply, write};
use dynomite_protocol::store::lifted_limits::{
    BUFFER_LIMIT, BULK_LIMIT, ClientClass, ClientLimits, MAX_CLIENTS, QUERY_LIMIT, TIMEOUT,
    UnreadLimit,
};

use super::errors::is_refusal;

/// Settings in which a ring differs from its store. A follower's store is a replica of its engine.
const OF_RING: &[(&str, &str)] = &[
    ("replica-priority", "100"),
    ("slave-priority", "100"),
    ("replicaof", ""),
    ("slaveof", ""),
];

/// Parts of the names of secret settings. Modules and later stores add settings, so no list of whole
/// names would stay complete.
const SECRET: &[&str] = &["pass", "auth", "secret", "token", "credential"];

/// A question to the store, and the engine's own answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StoreQuestion {
    pub are_settings: bool,
    pub databases: u8,
    pub limits: ClientLimits,
    pub without_store: Bytes,
}

impl StoreQuestion {
    pub(crate) fn answer(&self, of_store: &Bytes) -> Bytes {
        // Stores before Redis 7 lack some of these subcommands, or their forms.
        let is_unknown = of_store
            .get(..23)
            .is_some_and(|it| it.eq_ignore_ascii_case(b"-ERR unknown subcommand"));
        if is_unknown || is_refusal(of_store) {
            self.without_store.clone()
        } else if self.are_settings && !reply::is_error(of_store) {
            public_settings(of_store, &self.limits, self.databases)
        } else {
            of_store.clone()
        }
    }
}

fn public_settings(answer: &Bytes, limits: &ClientLimits, databases: u8) -> Bytes {
    let (mut pairs, mut count) = (BytesMut::new(), 0);
    for pair in reply::elements(answer).unwrap_or_default().chunks_exact(2) {
        let name = reply::string(&pair[0]).unwrap_or_default();
        let name = String::from_utf8_lossy(&name).to_ascii_lowercase();
        if SECRET.iter().any(|part| name.contains(part)) {
            continue;
        }
        count += 2;
        pairs.extend_from_slice(&pair[0]);
        let of_store = reply::string(&pair[1]).unwrap_or_default();
        let limit = shown_limit(limits, &name, &String::from_utf8_lossy(&of_store));
        let limit = limit.or_else(|| (name == "databases").then(|| databases.to_string()));
        let of_ring = OF_RING.iter().find(|(own, _)| *own == name);
        match limit.as_deref().or(of_ring.map(|(_, value)| *value)) {
            Some(value) => write::bulk(&mut pairs, value.as_bytes()),
            None => pairs.extend_from_slice(&pair[1]),
        }
    }
    let mut out = BytesMut::new();
    write::array(&mut out, count);
    out.extend_from_slice(&pairs);
    out.freeze()
}

/// The value of a limit in `CONFIG GET`, where the store has answered with its lifted value.
fn shown_limit(limits: &ClientLimits, name: &str, of_store: &str) -> Option<String> {
    Some(match name {
        MAX_CLIENTS => limits.max_clients?.to_string(),
        TIMEOUT => limits.idle_seconds.to_string(),
        BULK_LIMIT => limits.bulk_bytes.to_string(),
        QUERY_LIMIT => limits.query_bytes.to_string(),
        BUFFER_LIMIT => {
            let classes = UnreadLimit::classes(of_store)?.into_iter();
            UnreadLimit::text(classes.map(|(class, limit)| match class {
                ClientClass::Normal => (class, limits.normal),
                ClientClass::Pubsub => (class, limits.pubsub),
                ClientClass::Replica => (class, limit.usual()),
            }))
        }
        _ => return None,
    })
}
