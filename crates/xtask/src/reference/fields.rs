//! Generates the manual's page of fields, with one table for each object in the schemas of the
//! custom resources.

use std::fmt::Write as _;

use anyhow::{Result, ensure};
use serde_json::Value;

use super::{GENERATED, cell};

/// Fields whose subfields are not listed, because the documentation of Kubernetes, the engine or
/// the store explains them.
const FOREIGN: [&str; 12] = [
    "affinity",
    "clientsFrom",
    "conditions",
    "egress",
    "imagePullSecrets",
    "monitoringFrom",
    "peersFrom",
    "resources",
    "settings",
    "sidecarResources",
    "tolerations",
    "topologySpreadConstraints",
];

pub(super) fn page(definitions: &[Value]) -> Result<String> {
    let mut page = format!(
        "# Fields\n\n{GENERATED}\n\n\
         This page lists the fields of the custom resources. You can read the same descriptions with\n\
         `kubectl explain`, as in `kubectl explain dynomitecluster.spec.racks`. That command also shows the subfields of\n\
         Kubernetes' own types, such as `affinity`. See also [how to write values](values.md).\n"
    );
    for definition in definitions {
        let spec = &definition["spec"];
        let schema = &spec["versions"][0]["schema"]["openAPIV3Schema"];
        let (kind, about) = (text(&spec["names"]["kind"]), text(&schema["description"]));
        writeln!(page, "\n## {kind}\n\n{about}")?;
        for part in ["spec", "status"] {
            tables(&mut page, part, &schema["properties"][part])?;
        }
    }
    Ok(page)
}

/// Writes the table of an object, and then the tables of the objects in it.
fn tables(page: &mut String, path: &str, schema: &Value) -> Result<()> {
    if let Some(item) = schema.get("items") {
        return tables(page, &format!("{path}[]"), item);
    }
    let Some(fields) = schema["properties"].as_object() else {
        return Ok(());
    };
    writeln!(
        page,
        "\n### `{path}`\n\n| field | type | default | description |\n|---|---|---|---|"
    )?;
    for (name, field) in fields {
        let about = text(&field["description"]);
        ensure!(
            !about.is_empty(),
            "give the field {path}.{name} a doc comment"
        );
        let mut required = schema["required"].as_array().into_iter().flatten();
        let default = match &field["default"] {
            Value::Null if required.any(|it| it == name) => "required".to_owned(),
            Value::Null => String::new(),
            // Leave the cell empty: the object's own table shows the default of each subfield.
            Value::Object(_) if field.get("properties").is_some() && !is_foreign(name) => {
                String::new()
            }
            Value::String(word) if !word.is_empty() => format!("`{}`", cell(word)),
            other => format!("`{other}`"),
        };
        writeln!(
            page,
            "| `{name}` | {} | {default} | {about} |",
            type_of(field)
        )?;
    }
    for (name, field) in fields.iter().filter(|(name, _)| !is_foreign(name)) {
        tables(page, &format!("{path}.{name}"), field)?;
    }
    Ok(())
}

fn is_foreign(name: &str) -> bool {
    FOREIGN.contains(&name)
}

fn type_of(schema: &Value) -> String {
    if let Some(values) = schema["enum"].as_array() {
        let words = values.iter().filter_map(Value::as_str);
        return words
            .map(|word| format!("`{word}`"))
            .collect::<Vec<_>>()
            .join(", ");
    }
    match schema["type"].as_str() {
        Some("array") => format!("list of {}", type_of(&schema["items"])),
        Some("object") if schema.get("additionalProperties").is_some() => "map".to_owned(),
        Some("string") if schema["format"] == "date-time" => "time".to_owned(),
        Some(name) => name.to_owned(),
        None if schema["x-kubernetes-int-or-string"] == true => "integer or string".to_owned(),
        None => "any".to_owned(),
    }
}

fn text(value: &Value) -> String {
    cell(value.as_str().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn nested_fields_have_type_default_and_description() {
        let mode = json!({"enum": ["A", "B", null], "default": "A", "description": "A |\nB."});
        let schema = json!({"required": ["racks"], "properties": {"racks": {
            "type": "array", "description": "Racks.",
            "items": {"type": "object", "properties": {"mode": mode}},
        }}});
        let mut page = String::new();
        tables(&mut page, "spec", &schema).unwrap();
        for line in [
            "| `racks` | list of object | required | Racks. |",
            "### `spec.racks[]`",
            "| `mode` | `A`, `B` | `A` | A \\| B. |",
        ] {
            assert!(page.lines().any(|it| it == line), "{line}: {page}");
        }
    }

    #[test]
    fn a_field_without_a_description_is_refused() {
        let schema = json!({"properties": {"size": {"type": "integer"}}});
        let error = tables(&mut String::new(), "spec", &schema).unwrap_err();
        assert!(error.to_string().contains("spec.size"));
    }
}
