//! Checks the free-form settings of the store and the engine: which ones users may set, and why the
//! others are refused.
//!
//! An invalid setting keeps a new pod from starting. So the schema, the operator and the sidecar
//! all check settings against these tables.

mod effective;
mod listed;
mod replication_buffers;
mod store_keys;

use dynomite_protocol::database::DatabaseSet;
use dynomite_protocol::store::lifted_limits::BUFFER_LIMIT;

use crate::contract::{Persistence, StoreKind};

pub use effective::EffectiveSettings;
pub use listed::check_listed;
pub use replication_buffers::{backlog_bytes, replica_buffer_bytes};
pub use store_keys::{STORE_OWNED, STORE_OWNED_PREFIXES, Treatment, treatment};

/// The feature name that a sidecar reports if the engine in its image enforces client limits, such
/// as `maxclients`, in place of the store.
pub const FEATURE_CLIENT_LIMITS: &str = "ClientLimits";

/// The longest value of a free-form setting, in bytes.
pub const VALUE_LIMIT: usize = 1024;

/// The part of the spec that holds the store's settings.
const STORE: &str = "store";
/// The part of the spec that holds the engine's settings.
const ENGINE: &str = "dynomite";

/// The store setting that says when to write RDB snapshots.
const SAVE: &str = "save";

/// The store settings that take several arguments. The value of any other setting is one argument,
/// even if it has spaces.
const SEVERAL_ARGUMENTS: &[&str] = &[
    BUFFER_LIMIT,
    "latency-tracking-info-percentiles",
    "oom-score-adj-values",
];

/// The keys of `dynomite.yml` that users may not set, each with the reason. The sidecar or another
/// field of the resource decides them.
pub const ENGINE_OWNED: &[(&str, &str)] = &[
    ("data_store", "spec.store.kind decides it"),
    ("datacenter", "spec.datacenter decides it"),
    (
        "dyn_listen",
        "the peer port is part of the ring's addresses",
    ),
    ("dyn_seed_provider", PEERS),
    ("dyn_seeds", "spec.remoteDatacenters adds seeds"),
    (
        "enable_gossip",
        "the sidecar tells the engine its peers, and gossip keeps nodes from serving",
    ),
    ("gos_interval", PEERS),
    ("listen", "the client port is part of the Service"),
    ("rack", "spec.racks decides it"),
    ("read_consistency", "spec.consistency.read decides it"),
    ("redis", "spec.store.kind decides it"),
    (
        "servers",
        "the store's socket opens when its data is complete",
    ),
    ("start_state", "the sidecar controls the engine's state"),
    (
        "stats_listen",
        "only the sidecar may reach the engine's REST",
    ),
    ("timeout", "the engine's timeout has a field of its own"),
    ("tokens", "spec.racks[].tokens decides it"),
    ("write_consistency", "spec.consistency.write decides it"),
];

const PEERS: &str = "the sidecar tells the engine its peers";

/// The type of an engine setting's value.
#[derive(Clone, Copy)]
enum Kind {
    Databases,
    Number,
    Switch,
    Text,
    TwoCharacters,
}

/// The engine settings that users may set: the remaining keys of Netflix's engine, and our own. An
/// engine refuses to start with an unknown key.
const ENGINE_FREE: &[(&str, Kind)] = &[
    ("allow_flush", Kind::Switch),
    ("allow_flushdb", Kind::Databases),
    ("auto_eject_hosts", Kind::Switch),
    ("backlog", Kind::Number),
    ("client_connections", Kind::Number),
    ("conn_msg_rate", Kind::Number),
    ("datastore_connections", Kind::Number),
    ("deterministic_writes", Kind::Switch),
    ("distribution", Kind::Text),
    ("dyn_connections", Kind::Number),
    ("dyn_port", Kind::Number),
    ("dyn_read_timeout", Kind::Number),
    ("dyn_write_timeout", Kind::Number),
    ("env", Kind::Text),
    ("hash", Kind::Text),
    ("hash_tag", Kind::TwoCharacters),
    ("local_peer_connections", Kind::Number),
    ("max_client_connections", Kind::Number),
    ("max_msgs", Kind::Number),
    ("max_request_bytes", Kind::Number),
    ("mbuf_size", Kind::Number),
    ("netflix_peers", Kind::Switch),
    ("pem_key_file", Kind::Text),
    ("preconnect", Kind::Switch),
    ("read_repairs_enabled", Kind::Switch),
    ("recon_iv_file", Kind::Text),
    ("recon_key_file", Kind::Text),
    ("remote_peer_connections", Kind::Number),
    ("secure_server_option", Kind::Text),
    ("server_connections", Kind::Number),
    ("server_failure_limit", Kind::Number),
    ("server_retry_timeout", Kind::Number),
    ("share_clients", Kind::Switch),
    ("stats_interval", Kind::Number),
];

/// Why a setting is invalid, and what to change in the resource.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    /// The operator controls this setting.
    #[error("{file} setting {key:?} belongs to the operator: remove it ({instead})")]
    Owned {
        /// The part of the spec that holds it: `dynomite` or `store`.
        file: &'static str,
        /// The setting.
        key: String,
        /// The reason, or the field to use instead.
        instead: &'static str,
    },
    /// The setting is unknown, so the store or the engine would not start with it.
    #[error("{file} setting {key:?} is unknown: remove it or correct its name")]
    Unknown {
        /// The part of the spec that holds it.
        file: &'static str,
        /// The setting.
        key: String,
    },
    /// The setting belongs to another kind of store.
    #[error(
        "store setting {key:?} is for a store of kind {owner}, and this store's kind is {kind}: remove it"
    )]
    OtherKind {
        /// The setting.
        key: String,
        /// The ring's kind of store.
        kind: StoreKind,
        /// The kind that has the setting.
        owner: StoreKind,
    },
    /// This kind of store has a list of allowed settings, and the setting is not on it.
    #[error(
        "store setting {key:?} is unknown, or belongs to the operator: remove it (docs/reference/stores.md lists the settings of kind {kind})"
    )]
    Unlisted {
        /// The setting.
        key: String,
        /// The ring's kind of store.
        kind: StoreKind,
    },
    /// The value has the wrong type or format. The error does not repeat the value, because it may
    /// be a password.
    #[error("{file} setting {key:?} cannot have this value: give {want}")]
    Value {
        /// The part of the spec that holds it.
        file: &'static str,
        /// The setting.
        key: String,
        /// A description of a valid value.
        want: String,
    },
}

/// Converts a user's setting to lines of the store's configuration file, and returns the arguments
/// of each line. The store itself may still refuse them.
///
/// # Errors
/// If users may not set the setting, or its name or value is invalid.
pub fn store_lines(
    name: &str,
    value: &str,
    persistence: Persistence,
) -> Result<Vec<Vec<String>>, SettingError> {
    let lower = name.to_ascii_lowercase();
    if let Some(instead) = store_owner(&lower, persistence) {
        return Err(SettingError::Owned {
            file: STORE,
            key: shown_name(name),
            instead,
        });
    }
    let letters = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    if name.is_empty() || name.len() > 64 || !name.bytes().all(letters) {
        return Err(SettingError::Unknown {
            file: STORE,
            key: shown_name(name),
        });
    }
    if value.len() > VALUE_LIMIT || value.contains('\0') {
        return Err(wrong(STORE, name, "text below 1 KiB without NUL"));
    }
    if lower == SAVE {
        return save_lines(value);
    }
    if !SEVERAL_ARGUMENTS.contains(&lower.as_str()) {
        return Ok(vec![vec![value.to_owned()]]);
    }
    let arguments = words(value);
    if arguments.is_empty() {
        return Err(wrong(STORE, name, "at least one argument"));
    }
    if lower == BUFFER_LIMIT {
        // Write one line for each client class, because stores before Redis 7 read only one class
        // per line.
        return Ok(arguments.chunks(4).map(<[String]>::to_vec).collect());
    }
    Ok(vec![arguments])
}

/// Why users may not set this store setting, or `None` if they may. `name` is in lower case.
fn store_owner(name: &str, persistence: Persistence) -> Option<&'static str> {
    if name == SAVE && persistence != Persistence::Rdb {
        return Some("it applies only with `persistence: rdb`");
    }
    match treatment(name)? {
        Treatment::Refused(why) => Some(why),
        _ => None,
    }
}

/// Splits the value of `save` into one line per rule, because stores before Redis 7 read only one
/// rule per line.
fn save_lines(rules: &str) -> Result<Vec<Vec<String>>, SettingError> {
    let numbers = words(rules);
    let digits = |text: &String| text.parse::<u32>().is_ok_and(|number| number > 0);
    if !numbers.len().is_multiple_of(2) || !numbers.iter().all(digits) {
        let want = "pairs of seconds and changes, as in \"3600 1 300 100\"";
        return Err(wrong(STORE, SAVE, want));
    }
    if numbers.is_empty() {
        return Ok(vec![vec![String::new()]]);
    }
    Ok(numbers.chunks(2).map(<[String]>::to_vec).collect())
}

fn words(value: &str) -> Vec<String> {
    value.split_whitespace().map(str::to_owned).collect()
}

/// The parsed value of a user's setting for `dynomite.yml`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EngineValue<'a> {
    /// A whole number.
    Number(u32),
    /// On or off.
    Switch(bool),
    /// Text of one line.
    Text(&'a str),
}

/// Parses the value of a user's setting for `dynomite.yml`. The engine itself may still refuse it.
///
/// # Errors
/// If users may not set the setting, no engine knows it, or its value has the wrong type.
pub fn engine_value<'a>(key: &str, text: &'a str) -> Result<EngineValue<'a>, SettingError> {
    if let Some((_, instead)) = ENGINE_OWNED.iter().find(|(owned, _)| *owned == key) {
        return Err(SettingError::Owned {
            file: ENGINE,
            key: key.to_owned(),
            instead,
        });
    }
    let Some((_, kind)) = ENGINE_FREE.iter().find(|(known, _)| *known == key) else {
        return Err(SettingError::Unknown {
            file: ENGINE,
            key: shown_name(key),
        });
    };
    let (value, want) = match kind {
        Kind::Databases => (
            Some(text)
                .filter(|text| text.len() <= VALUE_LIMIT && text.parse::<DatabaseSet>().is_ok())
                .map(EngineValue::Text),
            "databases from 0 to 15, as in \"1,2\"",
        ),
        Kind::Number => (number(text).map(EngineValue::Number), "a whole number"),
        Kind::Switch => (text.parse().ok().map(EngineValue::Switch), "true or false"),
        Kind::TwoCharacters => (
            Some(text)
                .filter(|text| text.len() == 2 && text.bytes().all(|byte| byte.is_ascii_graphic()))
                .map(EngineValue::Text),
            "exactly two characters, the opening one and the closing one",
        ),
        Kind::Text => (
            Some(text)
                .filter(|text| !text.is_empty() && text.len() <= VALUE_LIMIT)
                .filter(|text| !text.contains(char::is_control))
                .map(EngineValue::Text),
            "text of one line, not empty",
        ),
    };
    value.ok_or_else(|| wrong(ENGINE, key, want))
}

/// A setting's name, safe to show in a message. Users paste whole lines, such as `requirepass
/// PASSWORD`, so only the first word is kept.
pub fn shown_name(name: &str) -> String {
    let of_name = |c: &char| c.is_alphanumeric() || "-_.".contains(*c);
    let word: String = name
        .trim_start()
        .chars()
        .take_while(of_name)
        .take(80)
        .collect();
    if word == name { word } else { word + "..." }
}

/// Parses a number without a sign or a unit, because Netflix's engine reads digits only.
fn number(text: &str) -> Option<u32> {
    let digits = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| digits)
}

fn wrong(file: &'static str, key: &str, want: &str) -> SettingError {
    SettingError::Value {
        file,
        key: key.to_owned(),
        want: want.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tests that the tables are in lower case, because the schema compares keys that way. Also
    /// tests that no engine setting is both allowed and refused.
    #[test]
    fn tables_are_in_lower_case_and_do_not_overlap() {
        let tables = [STORE_OWNED, STORE_OWNED_PREFIXES, ENGINE_OWNED];
        for (name, _) in tables.into_iter().flatten() {
            assert_eq!(*name, name.to_ascii_lowercase());
        }
        for (name, _) in ENGINE_FREE {
            let owned = ENGINE_OWNED.iter().any(|(owned, _)| owned == name);
            assert!(!owned, "{name}");
        }
    }

    #[test]
    fn save_is_free_where_the_store_writes_snapshots() {
        for name in ["save", "SAVE"] {
            let lines = store_lines(name, "900 1 60 5", Persistence::Rdb);
            let want = [["900", "1"], ["60", "5"]].map(|rule| rule.map(str::to_owned).to_vec());
            assert_eq!(lines, Ok(want.to_vec()));
            for persistence in [Persistence::None, Persistence::Aof] {
                let refused = store_lines(name, "900 1", persistence);
                assert!(matches!(refused, Err(SettingError::Owned { .. })), "{name}");
            }
        }
    }
}
