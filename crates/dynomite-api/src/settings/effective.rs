//! Turns `store.settings` into the settings that the store actually gets.
//!
//! A harmful value is replaced with a safe one instead of being left out. The reason is that a
//! sidecar can set a value in a running store, but cannot unset it. So the replacement needs no
//! restart, and works with sidecars of all releases.

use dynomite_protocol::store::lifted_limits::{
    BUFFER_LIMIT, BULK_LIMIT, ClientClass, MAX_CLIENTS_RECORD, UnreadLimit, lift, parse_bytes,
};

use super::replication_buffers::{
    WAITING_LEAST, backlog_bytes, backlog_most, replica_buffer_bytes,
};
use super::store_keys::{Treatment, treatment};
use crate::contract::{Persistence, SettingsByName, StoreSettings};

/// The settings for a store, and why they differ from the resource.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EffectiveSettings {
    /// The values for the store.
    pub settings: SettingsByName,
    /// An explanation for each setting that is overridden, or does not have its usual effect.
    pub explanations: Vec<String>,
    /// The names of the client limits that the engine must enforce in place of the store.
    pub for_engine: Vec<String>,
}

impl EffectiveSettings {
    /// Applies each setting's [`Treatment`]. An invalid limit stays as it is, so that the store
    /// rejects it.
    pub fn of(store: &StoreSettings) -> Self {
        let mut effective = Self::default();
        if store.kind.listed_settings().is_some() {
            effective.settings.clone_from(&store.settings);
            return effective;
        }
        let mut record = None;
        for (name, value) in &store.settings {
            let key = name.to_ascii_lowercase();
            let replacement = match treatment(&key) {
                Some(Treatment::Engine) if key == BUFFER_LIMIT => {
                    effective.buffer_limits(name, value, store.max_memory_bytes)
                }
                Some(Treatment::Engine) => {
                    let mut lifted = lift(&key, value).unwrap_or_default();
                    let own = lifted.pop().map(|(_, value)| value);
                    record = lifted.pop().or(record);
                    if own.is_some() {
                        effective.note_lifted(name);
                    }
                    own
                }
                Some(Treatment::Pointless(why)) => {
                    effective.explain(name, &format!("has no effect, because {why}: remove it"));
                    None
                }
                Some(Treatment::Databases) if value.parse().is_ok_and(|it: u32| it > 16) => {
                    let text = "has no effect for clients, because a ring has at most the databases 0 to 15";
                    effective.explain(name, text);
                    None
                }
                other => other
                    .and_then(|it| overridden(it, value, store))
                    .map(|(safe, why)| {
                        effective.explain(
                            name,
                            &format!(
                                "is overridden with {safe:?}, because {why}: change or remove it"
                            ),
                        );
                        safe
                    }),
            };
            effective
                .settings
                .insert(name.clone(), replacement.unwrap_or_else(|| value.clone()));
        }
        if let Some((name, value)) = record {
            // Remove every spelling of `replica-priority`, because it would overwrite the user's
            // `maxclients`. A ring has no use for `replica-priority`, and keeps that limit there
            // for the engine.
            let spellings = [MAX_CLIENTS_RECORD, "slave-priority"];
            effective
                .settings
                .retain(|it, _| !spellings.contains(&it.to_ascii_lowercase().as_str()));
            effective.settings.insert(name.to_owned(), value);
        }
        effective
    }

    fn explain(&mut self, name: &str, text: &str) {
        self.explanations
            .push(format!("store.settings.{name} {text}"));
    }

    fn note_lifted(&mut self, name: &str) {
        self.for_engine.push(name.to_owned());
        if name.eq_ignore_ascii_case(BULK_LIMIT) {
            let text = "limits only arguments, SETRANGE and SETBIT, because the engine enforces it \
                        in place of the store: APPEND, BITFIELD and scripts can make longer strings";
            self.explain(name, text);
        }
    }

    fn buffer_limits(&mut self, name: &str, value: &str, max_memory: u64) -> Option<String> {
        let given = UnreadLimit::classes(value)?;
        if given
            .iter()
            .any(|(class, _)| *class != ClientClass::Replica)
        {
            self.note_lifted(name);
        }
        let mut classes = given.clone();
        for (class, limit) in &mut classes {
            if *class != ClientClass::Replica {
                *limit = limit.lifted();
            } else if [limit.hard, limit.soft]
                .iter()
                .any(|it| (1..WAITING_LEAST).contains(it))
            {
                let hard = replica_buffer_bytes(max_memory);
                *limit = UnreadLimit {
                    hard,
                    ..UnreadLimit::default()
                };
                self.explain(name, &format!(
                    "is overridden with \"replica {hard} 0 0\", because less than {WAITING_LEAST} bytes break copies and backups: change or remove that class"
                ));
            }
        }
        (classes != given).then(|| UnreadLimit::text(classes))
    }
}

/// The value that replaces a harmful value, and the reason.
fn overridden(
    treatment: Treatment,
    value: &str,
    store: &StoreSettings,
) -> Option<(String, String)> {
    let is = |text: &str| value.eq_ignore_ascii_case(text);
    match treatment {
        Treatment::Fixed(safe, why) if !is(safe) => Some((safe.to_owned(), why.to_owned())),
        Treatment::Except(harmful, safe, why)
            if (harmful.0..=harmful.1).contains(&value.parse().ok()?) =>
        {
            Some((safe.to_string(), why.to_owned()))
        }
        Treatment::Backlog => {
            let (usual, most) = (
                backlog_bytes(store.max_memory_bytes),
                backlog_most(store.max_memory_bytes),
            );
            let why = match parse_bytes(value)? {
                bytes if bytes > most => format!(
                    "the backlog counts as data, and more than {most} bytes would crowd out the keys"
                ),
                bytes if bytes < 1 << 20 => {
                    "less than 1mb makes each interrupted copy start over".to_owned()
                }
                _ => return None,
            };
            Some((usual.to_string(), why))
        }
        Treatment::DisklessLoad => {
            let (safe, why) = match store.persistence {
                Persistence::Rdb => (
                    "disabled",
                    "the file of a copy is the only file until the next save",
                ),
                _ => (
                    "on-empty-db",
                    "the sidecar decides when old data is dropped for a copy",
                ),
            };
            (!is(safe) && !is("disabled")).then(|| (safe.to_owned(), why.to_owned()))
        }
        _ => None,
    }
}
