//! Detects drift: compares the fields that the operator owns with the observed object, and ignores all other fields.

use serde::Serialize;
use serde_json::{Map, Value};

use crate::helpers::quantity;

/// A field that the operator sets, and that has another value in the observed object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldDifference {
    /// Its path, such as `spec.template.spec.containers[store].image`.
    pub field: String,
    /// The wanted value.
    pub ours: String,
    /// The observed value; empty if the field is absent.
    pub seen: String,
}

pub fn holds(ours: &impl Serialize, seen: &impl Serialize) -> bool {
    differences(ours, seen).is_empty()
}

/// The fields of `ours` that have another value in `seen`.
///
/// Fields that only `seen` has are defaults or belong to other field managers. Lists with a merge
/// key in server-side apply are matched by that key, because other managers may add elements. All
/// other lists must be equal in length.
pub fn differences(ours: &impl Serialize, seen: &impl Serialize) -> Vec<FieldDifference> {
    let mut found = Vec::new();
    // Ignore errors, because Kubernetes objects can always be serialised.
    let value = |result: serde_json::Result<Value>| result.unwrap_or_default();
    let (ours, seen) = (serde_json::to_value(ours), serde_json::to_value(seen));
    collect_differences(None, "", &value(ours), Some(&value(seen)), &mut found);
    found
}

/// The path of a value. It is formatted as text only when a difference is found.
struct FieldPath<'a> {
    parent: Option<&'a FieldPath<'a>>,
    name: Segment<'a>,
}

enum Segment<'a> {
    Field(&'a str),
    /// An element of a list, identified by its merge keys.
    Element(&'a Value, &'static [&'static str]),
    Index(usize),
}

fn text_of(at: Option<&FieldPath<'_>>) -> String {
    let Some(at) = at else { return String::new() };
    let parent = text_of(at.parent);
    match at.name {
        Segment::Field(name) if parent.is_empty() => name.to_owned(),
        Segment::Field(name) => format!("{parent}.{name}"),
        Segment::Index(index) => format!("{parent}[{index}]"),
        Segment::Element(element, keys) => {
            let key = keys.first().map(|key| shown(&element[*key]));
            format!("{parent}[{}]", key.unwrap_or_default())
        }
    }
}

/// A value as short text for a message.
fn shown(value: &Value) -> String {
    /// How many characters of a value are shown.
    const SHOWN: usize = 100;
    let text = match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    text.chars().take(SHOWN).collect()
}

fn collect_differences(
    at: Option<&FieldPath<'_>>,
    field: &str,
    ours: &Value,
    seen: Option<&Value>,
    found: &mut Vec<FieldDifference>,
) {
    let mut differs = || {
        found.push(FieldDifference {
            field: text_of(at),
            ours: shown(ours),
            seen: seen.map_or_default(shown),
        });
    };
    let Some(there) = seen else {
        if !is_empty(ours) || TRUE_WHEN_ABSENT.contains(&field) {
            differs();
        }
        return;
    };
    match (ours, there) {
        (Value::Object(ours), Value::Object(there)) => {
            // Server-side apply replaces selectors atomically, and an extra label changes what they
            // select. So extra keys count as a difference.
            let whole = matches!(field, "selector" | "matchLabels" | "nodeSelector");
            if whole && ours.len() != there.len() {
                return differs();
            }
            object(at, field, ours, there, found);
        }
        (Value::Array(ours), Value::Array(there)) => match keys_of(field) {
            None if ours.len() != there.len() => differs(),
            keys => list(at, field, (ours, there), keys, found),
        },
        (Value::String(ours), Value::String(there)) => {
            if ours != there && !(is_quantity(field) && same_quantity(ours, there)) {
                differs();
            }
        }
        _ if ours == there => {}
        _ => differs(),
    }
}

fn object(
    at: Option<&FieldPath<'_>>,
    field: &str,
    ours: &Map<String, Value>,
    seen: &Map<String, Value>,
    found: &mut Vec<FieldDifference>,
) {
    for (key, value) in ours {
        let here = FieldPath {
            parent: at,
            name: Segment::Field(key),
        };
        // Under `limits` and `requests`, the keys are resource names. Keep the parent's field name,
        // so that the values are compared as quantities.
        let field = if is_quantity(field) { field } else { key };
        collect_differences(Some(&here), field, value, seen.get(key), found);
    }
}

fn list(
    at: Option<&FieldPath<'_>>,
    field: &str,
    (ours, seen): (&[Value], &[Value]),
    keys: Option<&'static [&'static str]>,
    found: &mut Vec<FieldDifference>,
) {
    for (index, element) in ours.iter().enumerate() {
        let (name, field, other) = match keys {
            Some(keys) => {
                let same = |other: &&Value| keys.iter().all(|key| same_key(element, other, key));
                (Segment::Element(element, keys), "", seen.iter().find(same))
            }
            None => (Segment::Index(index), field, seen.get(index)),
        };
        let here = FieldPath { parent: at, name };
        collect_differences(Some(&here), field, element, other, found);
    }
}

/// Whether two elements of a keyed list have the same key; an absent protocol is TCP.
fn same_key(left: &Value, right: &Value, key: &str) -> bool {
    let default = (key == "protocol").then(|| Value::from("TCP"));
    let of = |element: &Value| element.get(key).cloned().or_else(|| default.clone());
    of(left) == of(right)
}

/// The merge keys by which server-side apply identifies the elements of a list.
fn keys_of(field: &str) -> Option<&'static [&'static str]> {
    Some(match field {
        "containers" | "initContainers" | "volumes" | "env" | "imagePullSecrets" => &["name"],
        "volumeMounts" => &["mountPath"],
        "ownerReferences" => &["uid"],
        "topologySpreadConstraints" => &["topologyKey", "whenUnsatisfiable"],
        // Match ports by name. Containers and Services use different merge keys for ports, but both
        // give each port a name.
        "ports" => &["name", "protocol"],
        _ => return None,
    })
}

fn is_quantity(field: &str) -> bool {
    matches!(field, "limits" | "requests" | "sizeLimit")
}

fn same_quantity(left: &str, right: &str) -> bool {
    matches!((quantity::parse(left), quantity::parse(right)), (Some(l), Some(r)) if l == r)
}

/// Boolean fields that Kubernetes treats as `true` when they are absent.
const TRUE_WHEN_ABSENT: &[&str] = &[
    "allowPrivilegeEscalation",
    "automountServiceAccountToken",
    "enableServiceLinks",
];

/// Whether the API server may drop a value when it stores it.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(map) => map.is_empty(),
        Value::Bool(true) => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn defaults_and_additions_of_others_are_no_difference() {
        let ours = json!({"spec": {
            "replicas": 2,
            "containers": [{"name": "store", "image": "a", "resources": {"limits": {"memory": "1024Mi"}}}],
            "ports": [{"name": "redis", "containerPort": 8102}],
            "emptyDir": {}, "tolerations": [], "minReadySeconds": 0, "hostNetwork": false,
        }});
        let seen = json!({"spec": {
            "replicas": 2, "other": 1,
            "containers": [{"name": "injected"},
                {"name": "store", "image": "a", "pull": "Always", "resources": {"limits": {"memory": "1Gi"}}}],
            "ports": [{"name": "redis", "containerPort": 8102, "protocol": "TCP"}],
        }});
        assert!(holds(&ours, &seen));
    }

    #[test]
    fn an_edited_or_removed_field_is_a_difference() {
        let ours =
            json!({"a": {"b": "1", "list": ["x", "y"], "env": [{"name": "n", "value": "v"}]}});
        assert!(holds(&ours, &ours));
        for seen in [
            json!({"a": {"b": "2", "list": ["x", "y"], "env": [{"name": "n", "value": "v"}]}}),
            json!({"a": {"list": ["x", "y"], "env": [{"name": "n", "value": "v"}]}}),
            json!({"a": {"b": "1", "list": ["x"], "env": [{"name": "n", "value": "v"}]}}),
            json!({"a": {"b": "1", "list": ["y", "x"], "env": [{"name": "n", "value": "v"}]}}),
            json!({"a": {"b": "1", "list": ["x", "y"], "env": [{"name": "n", "value": "w"}]}}),
            json!({"a": {"b": "1", "list": ["x", "y"], "env": [{"name": "m", "value": "v"}]}}),
        ] {
            assert!(!holds(&ours, &seen), "{seen}");
        }
    }

    #[test]
    fn a_difference_names_its_field_and_both_values() {
        let ours = json!({"spec": {"replicas": 1, "containers": [
            {"name": "store", "resources": {"requests": {"cpu": "50m"}}}], "list": ["x", "y"]}});
        let mut seen = ours.clone();
        seen["spec"]["replicas"] = json!(2);
        seen["spec"]["containers"][0]["resources"]["requests"]["cpu"] = json!("1");
        seen["spec"]["list"] = json!(["x"]);
        let found = differences(&ours, &seen);
        let found: Vec<[&str; 3]> = found
            .iter()
            .map(|d| [d.field.as_str(), &d.ours, &d.seen])
            .collect();
        let expected = [
            ["spec.containers[store].resources.requests.cpu", "50m", "1"],
            ["spec.list", r#"["x","y"]"#, r#"["x"]"#],
            ["spec.replicas", "1", "2"],
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn one_more_label_in_a_selector_is_a_difference() {
        for field in ["selector", "matchLabels", "nodeSelector", "labels"] {
            let ours = json!({field: {"app": "x"}});
            let seen = json!({field: {"app": "x", "more": "y"}});
            assert_eq!(holds(&ours, &seen), field == "labels", "{field}");
        }
    }

    #[test]
    fn a_missing_field_that_defaults_to_true_is_a_difference() {
        let ours = json!({"automountServiceAccountToken": false, "hostNetwork": false});
        assert!(!holds(&ours, &json!({})));
        assert!(holds(
            &ours,
            &json!({"automountServiceAccountToken": false})
        ));
    }

    #[test]
    fn only_resources_are_compared_as_quantities() {
        assert!(!holds(
            &json!({"labels": {"a": "1000"}}),
            &json!({"labels": {"a": "1k"}})
        ));
        assert!(holds(
            &json!({"requests": {"cpu": "0.1"}}),
            &json!({"requests": {"cpu": "100m"}})
        ));
    }
}
