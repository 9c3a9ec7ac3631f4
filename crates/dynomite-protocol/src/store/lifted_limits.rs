//! Raises ("lifts") a store's client limits, such as `maxclients`, `timeout` and buffer sizes, so
//! high that they never apply. The engine enforces the original limits instead.
//!
//! All clients share the engine's connections to the store. If the store closed such a connection
//! because of one client's request, all clients would fail. So the store gets a value that is too
//! high to reach, but that still encodes the limit: `timeout 5` becomes `timeout 1000000005`. The
//! store thus remains the only record of the limits, and a restarted engine finds them there.

use std::collections::BTreeMap;
use std::fmt;

pub const MAX_CLIENTS: &str = "maxclients";
pub const TIMEOUT: &str = "timeout";
pub const BULK_LIMIT: &str = "proto-max-bulk-len";
pub const QUERY_LIMIT: &str = "client-query-buffer-limit";
pub const BUFFER_LIMIT: &str = "client-output-buffer-limit";
pub const CLIENT_EVICTION: &str = "maxmemory-clients";

/// The store setting in which the user's `maxclients` is recorded. `maxclients` itself cannot get a
/// huge value, because a store allocates memory for each allowed client. Only Redis Sentinel reads
/// `replica-priority`, so that setting is free for this use.
pub const MAX_CLIENTS_RECORD: &str = "replica-priority";

/// A glob pattern that matches all the settings above, and few others. One pattern is needed
/// because Redis 6.2 accepts only one in `CONFIG GET`.
pub const PATTERN: &str = "[cmprt][aeilr][imopx][celmt]*[nsty]";

/// The `maxclients` that a store gets when the engine enforces the user's limit. It is enough for
/// all the connections that an engine opens for `WATCH`, and fits into the common limit of 4,096
/// open files.
const STORE_CONNECTIONS: u64 = 4001;
/// The default of a store's `maxclients`, and of the engine's `max_client_connections`.
pub const DEFAULT_CLIENTS: u64 = 10_000;
/// The file descriptors that a store reserves for itself when it lowers `maxclients` to fit its
/// limit of open files.
const STORE_FILES: u64 = 32;

const LIFTED_NUMBER: u64 = 1_000_000_000;
const LIFTED_BYTES: u64 = 1_000_000_000_000_000;
/// The default of `proto-max-bulk-len`. That setting cannot be raised far, because it also limits
/// what `SETRANGE` allocates. So a user's lower limit is encoded as the default plus that limit in
/// KiB.
const DEFAULT_BULK: u64 = 512 << 20;
/// The lowest limit on the size of a request that stores accept, in bytes.
const LEAST_REQUEST: u64 = 1 << 20;

/// Reads an amount such as `16mb`, with the units of `redis.conf`.
pub fn parse_bytes(text: &str) -> Option<u64> {
    let digits = text.trim_end_matches(|it: char| it.is_ascii_alphabetic());
    let unit: u64 = match text[digits.len()..].to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" => 1000,
        "kb" => 1 << 10,
        "m" => 1_000_000,
        "mb" => 1 << 20,
        "g" => 1_000_000_000,
        "gb" => 1 << 30,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(unit)
}

/// Raises a limit out of reach by adding `by`. The value 0 means no limit, and stays 0. A value
/// that is already raised stays as it is.
fn raised(value: u64, by: u64) -> u64 {
    if (1..by).contains(&value) {
        value + by
    } else {
        value
    }
}

fn lowered(value: u64, by: u64) -> u64 {
    value.checked_sub(by).unwrap_or(value)
}

/// The `client-output-buffer-limit` for one class of clients: how many bytes a client may leave
/// unread. 0 means no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UnreadLimit {
    pub hard: u64,
    /// A client may stay above this limit for `soft_seconds`.
    pub soft: u64,
    pub soft_seconds: u64,
}

impl UnreadLimit {
    /// Parses a value of `client-output-buffer-limit` into the limit for each class of clients;
    /// `None` if the value is invalid.
    pub fn classes(value: &str) -> Option<Vec<(ClientClass, Self)>> {
        let words: Vec<&str> = value.split_whitespace().collect();
        let read = |words: &[&str]| {
            let [class, hard, soft, seconds] = words else {
                return None;
            };
            let class = match class.to_ascii_lowercase().as_str() {
                "normal" => ClientClass::Normal,
                "pubsub" => ClientClass::Pubsub,
                "replica" | "slave" => ClientClass::Replica,
                _ => return None,
            };
            let limit = Self {
                hard: parse_bytes(hard)?,
                soft: parse_bytes(soft)?,
                soft_seconds: seconds.parse().ok()?,
            };
            Some((class, limit))
        };
        words.chunks(4).map(read).collect()
    }

    /// The inverse of [`classes`](Self::classes).
    pub fn text(classes: impl IntoIterator<Item = (ClientClass, Self)>) -> String {
        let write = |(class, it): (ClientClass, Self)| {
            format!("{class} {} {} {}", it.hard, it.soft, it.soft_seconds)
        };
        classes.into_iter().map(write).collect::<Vec<_>>().join(" ")
    }

    #[must_use]
    pub fn lifted(self) -> Self {
        self.shifted(raised)
    }

    /// Recovers the user's limits from values that [`lifted`](Self::lifted) has raised.
    #[must_use]
    pub fn usual(self) -> Self {
        self.shifted(lowered)
    }

    fn shifted(self, shift: fn(u64, u64) -> u64) -> Self {
        Self {
            hard: shift(self.hard, LIFTED_BYTES),
            soft: shift(self.soft, LIFTED_BYTES),
            ..self
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientClass {
    Normal,
    Replica,
    Pubsub,
}

impl fmt::Display for ClientClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Normal => "normal",
            // Write `slave`, because `CONFIG GET` still uses that name.
            Self::Replica => "slave",
            Self::Pubsub => "pubsub",
        })
    }
}

/// The store settings that raise one client limit out of reach, in the order in which to set them.
/// `None` if the value needs no raising or is invalid. The output buffer limit for replicas is left
/// alone, because it affects no client.
pub fn lift(name: &str, value: &str) -> Option<Vec<(&'static str, String)>> {
    let number = || {
        value
            .parse()
            .ok()
            .filter(|it| (1..LIFTED_NUMBER).contains(it))
    };
    let bytes = |below| parse_bytes(value).filter(|it| (LEAST_REQUEST..below).contains(it));
    let one = |name, value: u64| (name, value.to_string());
    Some(match name {
        MAX_CLIENTS => vec![
            one(MAX_CLIENTS_RECORD, raised(number()?, LIFTED_NUMBER)),
            one(MAX_CLIENTS, STORE_CONNECTIONS),
        ],
        TIMEOUT => vec![one(TIMEOUT, raised(number()?, LIFTED_NUMBER))],
        BULK_LIMIT => vec![one(
            BULK_LIMIT,
            DEFAULT_BULK + bytes(DEFAULT_BULK)?.div_ceil(1024),
        )],
        QUERY_LIMIT => vec![one(QUERY_LIMIT, raised(bytes(LIFTED_BYTES)?, LIFTED_BYTES))],
        CLIENT_EVICTION if value != "0" => vec![one(CLIENT_EVICTION, 0)],
        BUFFER_LIMIT => {
            let mut classes = UnreadLimit::classes(value)?;
            classes.retain(|(class, it)| *class != ClientClass::Replica && it.lifted() != *it);
            if classes.is_empty() {
                return None;
            }
            let lifted = classes.into_iter().map(|(class, it)| (class, it.lifted()));
            vec![(BUFFER_LIMIT, UnreadLimit::text(lifted))]
        }
        _ => return None,
    })
}

/// The settings that raise all client limits of a running store out of reach. `settings` is the
/// store's current configuration.
pub fn lift_all(settings: &BTreeMap<String, String>) -> Vec<(&'static str, String)> {
    let is_too_low = |it: u64| it < STORE_CONNECTIONS && is_chosen(it);
    settings
        .iter()
        .filter(|(name, value)| *name != MAX_CLIENTS || value.parse().is_ok_and(is_too_low))
        .filter_map(|(name, value)| lift(name, value))
        .flatten()
        .collect()
}

/// Whether this `maxclients` looks like a value that a user has set. Only such a value should limit
/// the engine's clients. The function rules out the default, and values that a store derives from a
/// limit of open files such as 1,024.
fn is_chosen(max_clients: u64) -> bool {
    let files = max_clients.saturating_add(STORE_FILES);
    max_clients != DEFAULT_CLIENTS && !(files >= 1024 && files.is_power_of_two())
}

/// The limits that an engine enforces on its clients. The defaults are those of Redis.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClientLimits {
    /// The maximum number of clients. With `None`, only the engine's `max_client_connections`
    /// applies.
    pub max_clients: Option<u64>,
    /// The idle timeout; 0 disables it.
    pub idle_seconds: u64,
    pub bulk_bytes: u64,
    pub query_bytes: u64,
    pub normal: UnreadLimit,
    pub pubsub: UnreadLimit,
}

impl Default for ClientLimits {
    fn default() -> Self {
        Self {
            max_clients: None,
            idle_seconds: 0,
            bulk_bytes: DEFAULT_BULK,
            query_bytes: 1 << 30,
            normal: UnreadLimit::default(),
            pubsub: UnreadLimit {
                hard: 32 << 20,
                soft: 8 << 20,
                soft_seconds: 60,
            },
        }
    }
}

impl ClientLimits {
    /// Reads the user's limits from a store's settings, whether or not the values were raised by
    /// [`lift`].
    pub fn read(settings: &BTreeMap<String, String>) -> Self {
        let usual = Self::default();
        let number = |name: &str| parse_bytes(settings.get(name)?);
        let classes = settings
            .get(BUFFER_LIMIT)
            .and_then(|it| UnreadLimit::classes(it));
        let class = |wanted| {
            let (_, limit) = classes
                .iter()
                .flatten()
                .rfind(|(class, _)| *class == wanted)?;
            Some(limit.usual())
        };
        let recorded = number(MAX_CLIENTS_RECORD).and_then(|it| it.checked_sub(LIFTED_NUMBER));
        let bulk = number(BULK_LIMIT).unwrap_or(DEFAULT_BULK);
        let lifted_bulk = bulk.saturating_sub(DEFAULT_BULK).saturating_mul(1024);
        let is_lifted = (LEAST_REQUEST..=DEFAULT_BULK).contains(&lifted_bulk);
        Self {
            max_clients: match number(MAX_CLIENTS) {
                Some(STORE_CONNECTIONS) if recorded.is_some() => recorded,
                plain => plain.filter(|it| is_chosen(*it)),
            },
            idle_seconds: number(TIMEOUT).map_or(0, |it| lowered(it, LIFTED_NUMBER)),
            bulk_bytes: if is_lifted { lifted_bulk } else { bulk },
            query_bytes: number(QUERY_LIMIT)
                .map_or(usual.query_bytes, |it| lowered(it, LIFTED_BYTES)),
            normal: class(ClientClass::Normal).unwrap_or(usual.normal),
            pubsub: class(ClientClass::Pubsub).unwrap_or(usual.pubsub),
        }
    }

    /// Whether the store's own `proto-max-bulk-len` is raised, so that it allows longer strings
    /// than [`bulk_bytes`](Self::bulk_bytes).
    pub fn is_bulk_lifted(&self) -> bool {
        self.bulk_bytes < DEFAULT_BULK
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs
            .iter()
            .map(|&(name, value)| (name.to_owned(), value.to_owned()))
            .collect()
    }

    /// The encoded values must never change, because running stores and the sidecars' saved
    /// configurations keep them across upgrades.
    #[test]
    fn lifted_settings_contain_the_same_limits_and_are_not_lifted_again() {
        let plain = settings(&[
            (MAX_CLIENTS, "20"),
            (TIMEOUT, "5"),
            (BULK_LIMIT, "16mb"),
            (QUERY_LIMIT, "2M"),
            (CLIENT_EVICTION, "5%"),
            (BUFFER_LIMIT, "normal 0 0 0 slave 9 9 9 pubsub 1k 0 7"),
        ]);
        let lifted = settings(&[
            (MAX_CLIENTS, "4001"),
            (MAX_CLIENTS_RECORD, "1000000020"),
            (TIMEOUT, "1000000005"),
            (BULK_LIMIT, "536887296"),
            (QUERY_LIMIT, "1000000002000000"),
            (CLIENT_EVICTION, "0"),
            (BUFFER_LIMIT, "pubsub 1000000000001000 0 7"),
        ]);
        let orders = lift_all(&plain)
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value));
        assert_eq!(orders.collect::<BTreeMap<_, _>>(), lifted);
        assert_eq!(ClientLimits::read(&lifted), ClientLimits::read(&plain));
        assert_eq!(lift_all(&lifted), []);
    }

    #[test]
    fn defaults_and_invalid_values_are_no_limits() {
        for pair in [
            (MAX_CLIENTS, "10000"),
            (MAX_CLIENTS, "992"),
            (MAX_CLIENTS, "4064"),
            (TIMEOUT, "0"),
            (TIMEOUT, "-1"),
            (BULK_LIMIT, "512mb"),
            (BULK_LIMIT, "99999999999999gb"),
            (QUERY_LIMIT, "größer"),
            (BUFFER_LIMIT, "pubsub 1 2"),
        ] {
            let settings = settings(&[pair]);
            assert_eq!(lift_all(&settings), [], "{pair:?}");
            assert_eq!(
                ClientLimits::read(&settings),
                ClientLimits::default(),
                "{pair:?}"
            );
        }
    }
}
