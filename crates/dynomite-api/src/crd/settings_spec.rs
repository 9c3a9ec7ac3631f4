//! Parses `store.settings` and `dynomite.settings`, and builds their schema.
//!
//! The values are untyped, because a schema has no type for "any scalar". CEL then cannot iterate
//! over the keys, and can only look a key up by its name. The operator does the remaining checks.

use std::collections::BTreeMap;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSONSchemaProps, JSONSchemaPropsOrBool,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::schema::{require, rule};
use crate::settings::{ENGINE_OWNED, STORE_OWNED, STORE_OWNED_PREFIXES};

/// How many settings the store or the engine may have.
const MAX_SETTINGS: i64 = 64;
/// The longest value of a setting, characters.
const MAX_VALUE: i64 = 1024;
/// The settings that switch on a feature in [`STORE_OWNED_PREFIXES`]. The schema rejects only
/// these, because CEL cannot match keys by prefix here.
const FAMILY_SWITCHES: [&str; 4] = ["cluster-enabled", "sentinel", "tls-port", "tls-replication"];

/// Further settings as the user wrote them. Any JSON value deserialises, so that a wrong value does
/// not make the whole resource unreadable.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SettingsSpec(BTreeMap<String, Value>);

impl SettingsSpec {
    /// Whether there is no setting.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Sets a setting to a text.
    pub fn insert(&mut self, name: String, text: String) {
        self.0.insert(name, Value::String(text));
    }

    /// Each setting as text, or as an error if it is neither text nor a number. Nulls are skipped.
    pub fn entries(&self) -> impl Iterator<Item = (&String, Result<String, &Value>)> {
        self.0.iter().filter_map(|(name, value)| {
            let text = match value {
                Value::Null => return None,
                Value::String(text) => Ok(text.clone()),
                // Print the number without an exponent, because Helm writes a million as 1e+06,
                // which no store reads.
                Value::Number(number) if number.is_f64() => Ok(number.as_f64()?.to_string()),
                Value::Number(number) => Ok(number.to_string()),
                other => Err(other),
            };
            Some((name, text))
        })
    }

    /// The settings that are text or numbers, as text.
    pub fn texts(&self) -> BTreeMap<String, String> {
        self.entries()
            .filter_map(|(name, text)| Some((name.clone(), text.ok()?)))
            .collect()
    }
}

impl Extend<(String, String)> for SettingsSpec {
    fn extend<I: IntoIterator<Item = (String, String)>>(&mut self, settings: I) {
        for (name, text) in settings {
            self.insert(name, text);
        }
    }
}

impl FromIterator<(String, String)> for SettingsSpec {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(settings: I) -> Self {
        let mut all = Self::default();
        all.extend(settings);
        all
    }
}

/// Adds the schema and the rules for the settings field at this path, if it is one.
pub(super) fn constrain(schema: &mut JSONSchemaProps, path: &str) {
    match path {
        ".spec.store" => refuse_store_keys(schema),
        ".spec.store.settings" => {
            schema.max_properties = Some(MAX_SETTINGS);
            schema.additional_properties = Some(JSONSchemaPropsOrBool::Schema(Box::new(any())));
        }
        ".spec.dynomite.settings" => shape_engine_settings(schema),
        _ => {}
    }
}

fn any() -> JSONSchemaProps {
    JSONSchemaProps {
        x_kubernetes_preserve_unknown_fields: Some(true),
        max_length: Some(MAX_VALUE),
        ..JSONSchemaProps::default()
    }
}

fn owned(part: &str, name: &str, why: &str) -> String {
    format!(
        "{part}.settings holds a key that the operator sets itself, leave it out: {name} ({why})"
    )
}

fn refuse_store_keys(store: &mut JSONSchemaProps) {
    // Use `dyn`, because CEL's type checker does not see a map of untyped values.
    let lacks = |name: &str| {
        let upper = name.to_ascii_uppercase();
        format!("!['{name}', '{upper}'].exists(key, dyn(self).?settings[?key].hasValue())")
    };
    let switches = FAMILY_SWITCHES.into_iter().filter_map(|name| {
        let mut families = STORE_OWNED_PREFIXES.iter();
        let (_, why) = families.find(|(prefix, _)| name.starts_with(prefix))?;
        Some((name, *why))
    });
    for (name, why) in STORE_OWNED.iter().copied().chain(switches) {
        require(store, rule(lacks(name), owned("store", name, why)));
    }
    let save = rule(
        format!(
            "has(self.persistence) && self.persistence == 'rdb' || {}",
            lacks("save")
        ),
        "store.settings holds save, which applies only to the persistence rdb: leave it out, or set store.persistence to rdb",
    );
    require(store, save);
}

/// Declares the engine's settings as an object that lists every key that a rule uses, and preserves
/// unknown keys. A map would not do, because the rule that keeps `hash` and `hash_tag` immutable
/// needs their types.
fn shape_engine_settings(settings: &mut JSONSchemaProps) {
    let mut keys = BTreeMap::new();
    for (name, meaning) in [
        ("hash", "The hash function of keys. Absent: murmur."),
        (
            "hash_tag",
            "Two characters around the part of a key that is hashed, such as \"{}\". Absent: the tag of the ring's data, or \"{}\" for a ring that begins empty.",
        ),
    ] {
        let key = JSONSchemaProps {
            description: Some(format!("{meaning} It cannot be changed.")),
            type_: Some("string".to_owned()),
            max_length: Some(MAX_VALUE),
            ..JSONSchemaProps::default()
        };
        keys.insert(name.to_owned(), key);
    }
    for &(name, why) in ENGINE_OWNED {
        let description = Some(format!("Refused: {why}."));
        keys.insert(
            name.to_owned(),
            JSONSchemaProps {
                description,
                ..any()
            },
        );
        let absent = format!("!has(dyn(self).{name})");
        require(settings, rule(absent, owned("dynomite", name, why)));
    }
    settings.properties = Some(keys);
    settings.additional_properties = None;
    settings.x_kubernetes_preserve_unknown_fields = Some(true);
    settings.max_properties = Some(MAX_SETTINGS);
}
