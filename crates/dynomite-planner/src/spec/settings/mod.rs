//! Resolves the settings of the store and the engine. It picks the default persistence mode,
//! computes the memory limit for data, and finds invalid settings.

mod restart;

use dynomite_api::contract::{
    Persistence, SettingsByName, StoreKind, StoreSettings, check_directive,
};
use dynomite_api::crd::{
    Durability, DynomiteClusterSpec, EffectiveStatus, StorageMedium, value_for_disk,
};
use dynomite_api::settings::{check_listed, engine_value, shown_name, store_lines};
use dynomite_protocol::store::Ability;
use serde_json::Value;

use super::cluster::{Defaults, Violation, push};
use crate::helpers::quantity;

pub(crate) use restart::{field_names, restart_digest, restart_is_decided};

/// The value formats of the settings that a store reads only at startup. The operator checks these
/// values itself, because a running store cannot validate them.
const STORE_RESTART_VALUES: &[(&str, Shape)] = &[
    ("always-show-logo", Shape::Switch),
    ("databases", Shape::Number),
    ("disable-thp", Shape::Switch),
    ("io-threads", Shape::Number),
    ("io-threads-do-reads", Shape::Switch),
    ("set-proc-title", Shape::Switch),
    ("socket-mark-id", Shape::Number),
    ("tcp-backlog", Shape::Number),
];

#[derive(Clone, Copy)]
enum Shape {
    Number,
    Switch,
}

/// A setting in the spec with which the store or the engine would not start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidSetting {
    /// The spec field that contains the setting: `dynomite.settings` or `store.settings`.
    pub of: &'static str,
    pub name: String,
    pub why: String,
}

/// Gives `store` the valid settings of the spec, and those that make it sync if it should. Returns
/// the invalid settings of the store and the engine.
pub(crate) fn resolve(
    spec: &DynomiteClusterSpec,
    effective: &EffectiveStatus,
    defaults: &Defaults,
    store: &mut StoreSettings,
) -> Vec<InvalidSetting> {
    let faults = faults(spec, store, effective.durability, defaults);
    store.settings = without(&faults, "store.settings", &spec.store.settings.texts());
    let syncs = store
        .kind
        .sync_settings()
        .iter()
        .filter(|_| effective.syncs);
    store
        .settings
        .extend(syncs.map(|&(name, value)| (name.to_owned(), value.to_owned())));
    faults
}

/// Finds the settings that are known to be invalid without asking the store or the engine. They
/// must not reach a sidecar: with some of them it would write no configuration file, and its pod
/// would never start.
fn faults(
    spec: &DynomiteClusterSpec,
    store: &StoreSettings,
    durability: Durability,
    defaults: &Defaults,
) -> Vec<InvalidSetting> {
    let ours = runs_our_engine(spec, defaults);
    let engine = spec
        .dynomite
        .settings
        .entries()
        .filter_map(|(name, value)| {
            let why = match value {
                Ok(text) => engine_fault(spec.store.kind, name, &text, ours)?,
                Err(value) => not_text(name, value, ["true", "false"]),
            };
            Some(("dynomite.settings", name, why))
        });
    let store = spec.store.settings.entries().filter_map(|(name, value)| {
        let why = match value {
            Ok(text) => store_fault(store, name, &text)
                .or_else(|| durability_fault(store.kind, durability, name, &text))?,
            Err(value) => not_text(name, value, ["yes", "no"]),
        };
        Some(("store.settings", name, why))
    });
    let fault = |(of, name, why): (_, &String, _)| InvalidSetting {
        of,
        name: name.clone(),
        why,
    };
    engine.chain(store).map(fault).collect()
}

/// The error message for a value that is neither text nor a number. YAML reads `yes`, `on` and
/// `true` as the same boolean, so the operator cannot tell which word was typed.
fn not_text(name: &str, value: &Value, [on, off]: [&str; 2]) -> String {
    match value.as_bool() {
        Some(set) => {
            let (name, word) = (shown_name(name), if set { on } else { off });
            format!("YAML has read its value as a boolean; write it in quotes, as in {name}: \"{word}\"")
        }
        None => "its value is a list or a map; write one line in quotes, with blanks between the arguments".to_owned(),
    }
}

/// Why an engine setting is invalid, if it is. The value is checked only if the ring runs this
/// project's engine (`ours`).
fn engine_fault(kind: StoreKind, name: &str, value: &str, ours: bool) -> Option<String> {
    if (name, value) == ("netflix_peers", "true")
        && let Err(missing) = kind.require(Ability::NetflixEngine)
    {
        return Some(missing.to_string());
    }
    match engine_value(name, value) {
        Err(refused) => Some(refused.to_string()),
        // Refuse this setting, because the engine would not start without an encryption key. Only
        // `spec.tls.netflix` gives the pods that key.
        Ok(_) if ours && name == "secure_server_option" && value != "none" => {
            Some("set spec.tls.netflix instead, which also brings the key".to_owned())
        }
        Ok(_) if ours => Some(check_directive(name, value).err()?.to_string()),
        Ok(_) => None,
    }
}

/// Why a store setting is invalid, if it is. Settings that can be changed at run time are validated
/// later, by the store itself.
fn store_fault(store: &StoreSettings, name: &str, value: &str) -> Option<String> {
    if let Err(refused) = check_listed(store.kind, name, value) {
        return Some(refused.to_string());
    }
    if let Some(list) = store.kind.listed_settings() {
        let (_, shape) = list.iter().find(|(listed, _)| *listed == name)?;
        let (needed, given) = (shape.needed_memory(value), store.max_memory_bytes);
        return (given != 0 && needed > given).then(|| format!(
"it needs {} MiB for data, and the store has {} MiB: lower it, or raise the memory limit", needed >> 20, given >> 20));
    }
    if let Err(refused) = store_lines(name, value, store.persistence) {
        return Some(refused.to_string());
    }
    if value.contains(['\r', '\n']) {
        return Some(
            "a setting's value is one line: give each setting a key of its own".to_owned(),
        );
    }
    let lower = name.to_ascii_lowercase();
    let (_, shape) = STORE_RESTART_VALUES.iter().find(|(key, _)| *key == lower)?;
    let (right, wanted) = match shape {
        Shape::Number => (value.parse::<u32>().is_ok(), "a whole number"),
        Shape::Switch => (["yes", "no"].contains(&value), "yes or no"),
    };
    (!right).then(|| format!("its value must be {wanted}"))
}

/// Why a store setting would break the guarantee of `durability: Disk`, if it would.
fn durability_fault(
    kind: StoreKind,
    durability: Durability,
    name: &str,
    value: &str,
) -> Option<String> {
    let needed = value_for_disk(kind, name, value);
    let (wanted, why) = needed.filter(|_| durability == Durability::Disk)?;
    Some(format!(
        "it contradicts spec.consistency.durability Disk, because {why}: set it to {wanted:?}, or set the durability to Memory"
    ))
}

/// Removes the values of refused settings from a message that a node has reported. Sidecars of
/// older releases quote the values, as in `store.settings NAME "VALUE" is left out`. The function
/// parses the message instead of searching for the value, because the value may no longer be in the
/// spec.
pub(crate) fn without_values(message: &str) -> String {
    const LEFT_OUT: &str = "\" is left out";
    let clean = |part: &str| {
        let (before, _) = part.strip_suffix(LEFT_OUT)?.split_once(" \"")?;
        Some(format!("{before} is left out"))
    };
    let parts = message.split_inclusive(LEFT_OUT).map(|part| {
        let (start, setting) = part.split_at(part.find("store.settings ").unwrap_or(0));
        clean(setting).map_or_else(|| part.to_owned(), |clean| format!("{start}{clean}"))
    });
    without_quoted_lines(&parts.collect::<String>())
}

/// Removes the value from a configuration line that a failing store quotes, as in `>>> 'NAME VALUE'
/// Bad directive`.
fn without_quoted_lines(message: &str) -> String {
    let mut parts = message.split(">>> '");
    let start = parts.next().unwrap_or_default().to_owned();
    parts.fold(start, |clean, part| {
        let name = part.split([' ', '\'']).next().unwrap_or_default();
        // The quoted line ends at a `'` that follows the value's closing `"`, or else at the first
        // `'`.
        let end = part.split_once("\"'").or_else(|| part.split_once('\''));
        let rest = end.map_or("", |(_, rest)| rest);
        format!("{clean}>>> '{name}'{rest}")
    })
}

pub(crate) fn runs_our_engine(spec: &DynomiteClusterSpec, defaults: &Defaults) -> bool {
    spec.dynomite.image.is_none() && defaults.engine_image == defaults.sidecar_image
}

/// Returns `settings` without the entries that `faults` lists as invalid. `of` is the spec field
/// that the settings come from.
pub(crate) fn without(
    faults: &[InvalidSetting],
    of: &str,
    settings: &SettingsByName,
) -> SettingsByName {
    let wrong = |name: &String| faults.iter().any(|f| f.of == of && f.name == *name);
    let right = settings.iter().filter(|(name, _)| !wrong(name));
    right.map(|(k, v)| (k.clone(), v.clone())).collect()
}

pub(crate) fn store_settings(
    spec: &DynomiteClusterSpec,
    found: &mut Vec<Violation>,
) -> StoreSettings {
    let has_volume = spec.storage.medium == StorageMedium::Volume;
    let persistence = match spec.store.persistence {
        Some(given) => given,
        None if has_volume => Persistence::Aof,
        None => Persistence::None,
    };
    if persistence != Persistence::None && !has_volume {
        push(
            found,
            "spec.store.persistence",
            "needs a volume: set it to none, or storage.medium to Volume",
        );
    }
    let limit = quantity::memory_limit(spec.store.resources.as_ref());
    let max_memory_bytes = match limit.map(quantity::bytes) {
        None => 0,
        Some(Some(bytes)) => share(spec, bytes),
        Some(None) => {
            push(
                found,
                "spec.store.resources.limits.memory",
                "is not a quantity: write it like 2Gi",
            );
            0
        }
    };
    StoreSettings {
        kind: spec.store.kind,
        persistence,
        max_memory_bytes,
        settings: spec.store.settings.texts(),
    }
}

/// How many bytes of a memory limit the data may fill.
pub(crate) fn share(spec: &DynomiteClusterSpec, limit: u64) -> u64 {
    limit / 100 * u64::from(spec.store.memory_percent)
}

#[cfg(test)]
mod tests {
    use dynomite_api::settings::{ENGINE_OWNED, STORE_OWNED, STORE_OWNED_PREFIXES};
    use serde_json::json;

    use super::*;
    use crate::fake_cluster::{FakeCluster, defaults, resource};

    #[test]
    fn a_reserved_setting_is_refused_in_the_words_of_the_sidecar() {
        let engine = ENGINE_OWNED.iter().map(|owned| ("dynomite", owned));
        let store = STORE_OWNED.iter().chain(STORE_OWNED_PREFIXES);
        let owned: Vec<_> = engine.chain(store.map(|owned| ("store", owned))).collect();
        let mut spec = resource(3, 1).spec;
        for &(part, &(name, _)) in &owned {
            let settings = if part == "store" {
                &mut spec.store.settings
            } else {
                &mut spec.dynomite.settings
            };
            settings.insert(name.to_owned(), "1".to_owned());
        }
        let mut netflix = defaults();
        netflix.engine_image = "netflix:1".to_owned();
        for defaults in [defaults(), netflix] {
            let found = faults(
                &spec,
                &StoreSettings::default(),
                Durability::Memory,
                &defaults,
            );
            assert_eq!(found.len(), owned.len());
            for &(part, &(name, instead)) in &owned {
                let of = format!("{part}.settings");
                let fault = found.iter().find(|f| f.of == of && f.name == name);
                let words = format!(
                    "{part} setting {name:?} belongs to the operator: remove it ({instead})"
                );
                assert_eq!(fault.map(|fault| &fault.why), Some(&words));
            }
        }
    }

    #[test]
    fn rules_for_snapshots_go_to_no_store_that_keeps_a_log() {
        let mut world = FakeCluster::settled(3, 1);
        assert_eq!(world.cluster().store.persistence, Persistence::Aof);
        let save = ("save".to_owned(), "900 1".to_owned());
        world.edit(|spec| spec.store.settings.extend([save]));
        for _ in 0..10 {
            world.pass();
        }
        for life in world.lives.values() {
            let desired = life.desired.as_ref().expect("it has one");
            assert_eq!(desired.cluster_generation, 2);
            assert!(!desired.store.settings.contains_key("save"));
        }
        assert_eq!(world.reasons(), ["SettingRefused"]);
        let said = world.waits()[0].message();
        for words in ["store.settings save", "persistence: rdb", "take it out"] {
            assert!(said.contains(words), "{words}: {said}");
        }
        world.edit(|spec| spec.store.persistence = Some(Persistence::Rdb));
        let cluster = world.cluster();
        assert!(cluster.faults.is_empty() && cluster.store.settings.contains_key("save"));
    }

    fn set(world: &mut FakeCluster, store: Value, engine: Value) {
        world.edit(|spec| {
            spec.store.settings = serde_json::from_value(store).expect("settings");
            spec.dynomite.settings = serde_json::from_value(engine).expect("settings");
        });
    }

    #[test]
    fn a_number_is_the_same_setting_as_its_text() {
        let mut world = FakeCluster::new(resource(3, 1));
        let store = json!({"hz": 50, "a": -2, "b": 99.9, "c": 1e6, "d": null, "databases": 4});
        set(
            &mut world,
            store,
            json!({"mbuf_size": 16384, "allow_flushdb": 1}),
        );
        let numbers = world.cluster();
        let store = json!({"hz": "50", "a": "-2", "b": "99.9", "c": "1000000", "databases": "4"});
        set(
            &mut world,
            store,
            json!({"mbuf_size": "16384", "allow_flushdb": "1"}),
        );
        let texts = world.cluster();
        assert_eq!(numbers.faults, []);
        assert_eq!(numbers.store.settings["hz"], "50");
        assert_eq!(restart_digest(&numbers), restart_digest(&texts));
        assert_eq!((numbers.store, numbers.engine), (texts.store, texts.engine));
    }

    #[test]
    fn only_databases_that_exist_can_be_opened_for_flushes() {
        let fault = |list| engine_fault(StoreKind::Redis, "allow_flushdb", list, false);
        assert_eq!(fault("0, 15"), None);
        for list in ["16", "true", ""] {
            assert!(
                fault(list).is_some_and(|it| it.contains("0 to 15")),
                "{list}"
            );
        }
    }

    #[test]
    fn a_boolean_gets_a_condition_with_the_quoted_form_and_reaches_no_node() {
        for (store, engine, words) in [
            (
                json!({"lazyfree-lazy-eviction": true}),
                json!({}),
                "lazyfree-lazy-eviction: \"yes\"",
            ),
            (
                json!({"appendfsync": false}),
                json!({}),
                "appendfsync: \"no\"",
            ),
            (
                json!({}),
                json!({"preconnect": true}),
                "preconnect: \"true\"",
            ),
            (
                json!({"oom-score-adj-values": [0, 1, 2]}),
                json!({}),
                "one line in quotes",
            ),
            (json!({"hz": "10\nport 1"}), json!({}), "is one line"),
            (
                json!({"TLS-replication": "yes"}),
                json!({}),
                "belongs to the operator",
            ),
        ] {
            let mut world = FakeCluster::settled(3, 1);
            let pods = world.uids();
            set(&mut world, store, engine);
            for _ in 0..10 {
                world.pass();
            }
            let conditions = &world.resource.status.as_ref().expect("a status").conditions;
            let mut refused = conditions.iter().filter(|c| c.reason == "SettingRefused");
            assert!(refused.any(|c| c.message.contains(words)), "{conditions:?}");
            assert_eq!(world.uids(), pods);
            for life in world.lives.values() {
                let desired = life.desired.as_ref().expect("a document");
                assert!(desired.store.settings.is_empty());
                assert!(desired.engine.settings.keys().eq(["hash_tag"]));
            }
        }
    }
}
