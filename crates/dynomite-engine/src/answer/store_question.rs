//! Answers `CONFIG` and `COMMAND` by asking the contacted node's store, and hides secret and
//! internal settings.

use std::collections::BTreeSet;

use bytes::Bytes;
use dynomite_protocol::resp::{Request, reply, write};
use dynomite_protocol::store::lifted_limits::{
    BUFFER_LIMIT, BULK_LIMIT, ClientClass, ClientLimits, MAX_CLIENTS, QUERY_LIMIT, TIMEOUT,
    UnreadLimit, parse_bytes,
};

use super::errors::is_refusal;
use crate::error_text::shown;

/// Settings for which clients see these fixed values in place of the store's. The store's values
/// would expose internals: a follower's store is configured as a replica of its engine, and each
/// store has its own files.
const OF_RING: &[(&str, &str)] = &[
    ("replica-priority", "100"),
    ("slave-priority", "100"),
    ("replicaof", ""),
    ("slaveof", ""),
    ("dir", "."),
    ("dbfilename", "dump.rdb"),
    ("logfile", ""),
    ("pidfile", ""),
    ("unixsocket", ""),
];

/// Substrings that mark a setting's name as secret. Modules and newer stores add settings, so a
/// list of full names would not stay complete.
const SECRET: &[&str] = &["pass", "auth", "secret", "token", "credential"];

/// The classes of keyspace events for which the letter `A` stands.
const ALL_EVENTS: &str = "g$lshzxetd";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Asked {
    Settings,
    /// A `CONFIG SET`. The store only gets a `CONFIG GET` for the same settings. The request
    /// succeeds if it would change nothing, because client libraries set the values that they need
    /// at every start.
    Change {
        request: Request,
        is_before_redis_7: bool,
    },
    Other,
}

/// A `CONFIG` or `COMMAND` request for the store, with the engine's fallback answer in case the
/// store cannot answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StoreQuestion {
    pub asked: Asked,
    pub databases: u8,
    pub port: u16,
    pub limits: ClientLimits,
    pub without_store: Bytes,
}

impl StoreQuestion {
    /// The request that is sent to the store in place of the client's request.
    pub(crate) fn for_store(&self, request: &Request) -> Request {
        if !matches!(self.asked, Asked::Change { .. }) {
            return request.clone();
        }
        let start: [&[u8]; 2] = [b"CONFIG", b"GET"];
        let words = start.into_iter().chain(request.args_from(2).step_by(2));
        Request::from_args(&words.collect::<Vec<_>>())
    }

    pub(crate) fn answer(&self, of_store: &Bytes) -> Bytes {
        // Use the engine's fallback answer if the store rejects the subcommand. Stores before Redis
        // 7 do not support some of these subcommands, or some of their arguments.
        let is_unknown = of_store
            .get(..23)
            .is_some_and(|it| it.eq_ignore_ascii_case(b"-ERR unknown subcommand"));
        if is_unknown || is_refusal(of_store) {
            return self.without_store.clone();
        }
        match &self.asked {
            Asked::Change { .. } if reply::is_error(of_store) => self.without_store.clone(),
            Asked::Change {
                request,
                is_before_redis_7,
            } => self.answer_change(request, *is_before_redis_7, of_store),
            Asked::Settings if !reply::is_error(of_store) => {
                write::strings_reply(self.public_settings(of_store).into_iter().flatten())
            }
            _ => of_store.clone(),
        }
    }

    fn answer_change(&self, request: &Request, is_before_redis_7: bool, of_store: &Bytes) -> Bytes {
        let settings = self.public_settings(of_store);
        for at in (2..request.len()).step_by(2) {
            let (name, wanted) = (request.arg(at), request.arg(at + 1));
            match settings.iter().find(|it| it[0].eq_ignore_ascii_case(name)) {
                Some([name, value]) if is_same(name, value, wanted) => {}
                // Report an unknown setting only if its name is not secret. A secret setting always
                // gets the same answer, so that a client cannot confirm a guessed password.
                None if !is_secret(name) => {
                    let name = shown(name);
                    return write::error_reply(&if is_before_redis_7 {
                        format!("ERR Unsupported CONFIG parameter: {name}")
                    } else {
                        format!(
                            "ERR Unknown option or number of arguments for CONFIG SET - '{name}'"
                        )
                    });
                }
                _ => return self.without_store.clone(),
            }
        }
        write::OK
    }

    /// The settings in the store's answer as pairs of name and value, without the secret settings.
    fn public_settings(&self, of_store: &Bytes) -> Vec<[Bytes; 2]> {
        let elements = reply::elements(of_store).unwrap_or_default();
        let text = |element| reply::string(element).unwrap_or_default();
        let pairs = elements.as_chunks().0.iter();
        let pairs = pairs.map(|[name, value]| (text(name), text(value)));
        let public = pairs.filter(|(name, _)| !is_secret(name));
        let setting = |(name, value): (Bytes, Bytes)| {
            let lower = String::from_utf8_lossy(&name).to_ascii_lowercase();
            let of_ring = self.value_of_ring(&lower, &String::from_utf8_lossy(&value));
            [name, of_ring.map_or(value, Bytes::from)]
        };
        public.map(setting).collect()
    }

    fn value_of_ring(&self, name: &str, of_store: &str) -> Option<String> {
        match (name, OF_RING.iter().find(|(own, _)| *own == name)) {
            ("databases", _) => Some(self.databases.to_string()),
            ("port", _) => Some(self.port.to_string()),
            (_, Some((_, value))) => Some((*value).to_owned()),
            _ => shown_limit(&self.limits, name, of_store),
        }
    }
}

fn is_secret(name: &[u8]) -> bool {
    let name = String::from_utf8_lossy(name).to_ascii_lowercase();
    SECRET.iter().any(|part| name.contains(part))
}

/// Whether two spellings of a setting's value mean the same.
fn is_same(name: &[u8], one: &[u8], other: &[u8]) -> bool {
    let [one, other] = [one, other].map(String::from_utf8_lossy);
    if name.eq_ignore_ascii_case(b"notify-keyspace-events") {
        let classes =
            |flags: &str| -> BTreeSet<char> { flags.replace('A', ALL_EVENTS).chars().collect() };
        return classes(&one) == classes(&other);
    }
    let bytes = parse_bytes(&one);
    one.eq_ignore_ascii_case(&other) || bytes.is_some() && bytes == parse_bytes(&other)
}

/// The value that `CONFIG GET` shows for a client limit such as `maxclients`. The store's value
/// would be misleading, because the engine enforces these limits and has lifted them in the store.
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
