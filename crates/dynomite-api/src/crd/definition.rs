//! Builds the custom resource definitions that are installed.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSONSchemaProps,
};
use kube::CustomResourceExt;

use super::{
    DynomiteBackup, DynomiteCluster, DynomiteRestore, backup_log, defaults, durability, modules,
    quantities, schema, settings_spec, store_abilities, text_formats,
};

/// The definition of `DynomiteCluster`: the derived schema, with rules for text fields, amounts
/// and settings.
pub fn definition() -> CustomResourceDefinition {
    finished(DynomiteCluster::crd())
}

/// The definitions of all resources, each with added rules like [`definition`].
pub fn definitions() -> Vec<CustomResourceDefinition> {
    let all = [
        DynomiteBackup::crd(),
        DynomiteCluster::crd(),
        DynomiteRestore::crd(),
    ];
    all.map(finished).into()
}

fn finished(mut definition: CustomResourceDefinition) -> CustomResourceDefinition {
    let is_cluster = definition.spec.names.kind == "DynomiteCluster";
    if is_cluster {
        // Set this label, because Service Binding tools use it to find resources with
        // `status.binding`.
        let label = "servicebinding.io/provisioned-service".to_owned();
        definition.metadata.labels = Some([(label, "true".to_owned())].into());
    }
    visit_fields(&mut definition, |schema, path| {
        simplify(schema, path);
        if is_cluster {
            modules::constrain(schema, path);
        }
        if is_cluster && path == ".spec" {
            store_abilities::constrain(schema);
            durability::constrain(schema);
            defaults::constrain(schema);
            backup_log::constrain(schema);
        }
        if path.starts_with(".spec.") {
            text_formats::constrain(schema, path);
            if is_cluster {
                quantities::constrain(schema, path);
                settings_spec::constrain(schema, path);
            }
        }
    });
    definition
}

fn visit_fields(
    definition: &mut CustomResourceDefinition,
    mut visitor: impl FnMut(&mut JSONSchemaProps, &str),
) {
    let versions = definition.spec.versions.iter_mut();
    for root in versions.filter_map(|v| v.schema.as_mut()?.open_api_v3_schema.as_mut()) {
        schema::visit(root, "", &mut visitor);
    }
}

fn simplify(schema: &mut JSONSchemaProps, path: &str) {
    // Make no field nullable, so that rules and defaults treat an explicit null like an absent
    // field.
    schema.nullable = None;
    // Use `int64`, because Kubernetes has no unsigned formats and would warn about them at every
    // apply.
    if matches!(
        schema.format.as_deref(),
        Some("uint" | "uint16" | "uint32" | "uint64")
    ) {
        schema.format = Some("int64".into());
    }
    // The size of a definition is limited, so drop the descriptions that `kubectl explain
    // pod.spec.affinity` already shows.
    if path.contains(".affinity.") && path.contains("[]") && schema.description.is_some() {
        schema.description = Some("As in a pod's spec.affinity.".to_owned());
    }
    // Remove defaults inside lists, because Argo CD compares a list as a whole. If the API server
    // filled in a default there, the list would differ from Git for ever. Serde fills these
    // defaults in when the operator reads the object.
    if path.contains("[]") {
        schema.default = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(definition: &CustomResourceDefinition) -> String {
        serde_yaml::to_string(definition).expect("a definition serialises")
    }

    #[test]
    fn committed_definitions_are_the_generated_ones() {
        let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../../crds");
        let all = definitions();
        for definition in &all {
            let name = definition.metadata.name.as_deref().expect("a name");
            let path = format!("{directory}/{name}.yaml");
            let committed = std::fs::read_to_string(path).unwrap_or_default();
            assert!(
                committed.ends_with(&text(definition)),
                "crds/ is out of date: run `cargo xtask crds`"
            );
        }
        let files = std::fs::read_dir(directory).expect("the folder").count();
        assert_eq!(files, all.len());
    }

    #[test]
    fn definitions_fit_into_an_annotation() {
        // A definition must fit into 256 KiB, because `kubectl apply` keeps a copy of it in an
        // annotation.
        for definition in definitions() {
            let json = serde_json::to_string(&definition).expect("a definition serialises");
            assert!(json.len() < 230_000, "{} bytes", json.len());
        }
    }

    /// The paths of the fields of all definitions that pass a filter.
    fn paths(filter: impl Fn(&JSONSchemaProps, &str) -> bool) -> Vec<String> {
        let mut found = Vec::new();
        for mut definition in definitions() {
            visit_fields(&mut definition, |schema, path| {
                if filter(schema, path) {
                    found.push(path.to_owned());
                }
            });
        }
        found
    }

    const NONE: [&str; 0] = [];

    /// Tests that no field lets a user reach another namespace through the operator.
    #[test]
    fn no_field_names_an_object_of_another_namespace() {
        assert!(paths(|_, _| true).len() > 300);
        let found = paths(|_, path| {
            // Allow these fields, because they only select pods for affinity or a network policy,
            // or form part of an object key in a bucket.
            let harmless = path.contains(".affinity.")
                || path.contains(".networkPolicy.")
                || path.ends_with(".sourceCluster.namespace");
            path.to_ascii_lowercase().contains("namespace") && !harmless
        });
        assert_eq!(found, NONE);
    }

    #[test]
    fn no_field_is_nullable_or_unsigned() {
        for definition in definitions() {
            let text = text(&definition);
            assert!(!text.contains("nullable") && !text.contains("format: uint"));
        }
    }

    #[test]
    fn no_default_lies_below_a_list() {
        let found = paths(|schema, path| schema.default.is_some() && path.contains("[]"));
        assert_eq!(found, NONE);
    }

    /// A default in the schema would appear in every stored ring, where it looks like a choice.
    #[test]
    fn the_schema_leaves_safety_settings_absent() {
        let found = paths(|schema, path| {
            let is_of_safety = [
                ".spec.consistency.",
                ".spec.tls",
                ".spec.access",
                ".spec.recovery.",
            ]
            .iter()
            .any(|it| path.starts_with(it));
            is_of_safety && schema.default.is_some()
        });
        let harmless = [
            ".spec.access.overlapSeconds",
            ".spec.recovery.waitSeconds",
            ".spec.tls.issuerRef.group",
            ".spec.tls.issuerRef.kind",
            ".spec.tls.netflix.scope",
        ];
        assert_eq!(found, harmless);
    }

    /// An optional enum shows the description of its type, unless its field has `schemars(with)`.
    #[test]
    fn each_safety_setting_says_what_its_absence_means() {
        let found = paths(|schema, _| schema.description.iter().any(|it| it.contains("Absent")));
        for field in [
            "consistency.read",
            "consistency.write",
            "consistency.durability",
            "recovery.afterwards",
            "tls.clients",
            "tls.peers",
        ] {
            assert!(found.contains(&format!(".spec.{field}")), "{field}");
        }
    }

    #[test]
    fn the_operator_knows_the_defaults_below_lists() {
        let backup: crate::crd::BackupSpec = serde_json::from_value(serde_json::json!({
            "stores": [{"name": "main", "s3": {"bucket": "abc", "identity": {"roleArn": "role"}}}],
            "schedules": [{"name": "nightly", "cron": "@daily"}],
        }))
        .expect("a backup spec");
        let s3 = backup.stores[0].s3.as_ref().expect("a bucket");
        let identity = s3.identity.as_ref().expect("an identity");
        assert_eq!(identity.audience, "sts.amazonaws.com");
        assert_eq!(backup.schedules[0].time_zone, "UTC");
        assert!(!s3.path_style && !backup.schedules[0].suspend);
    }

    #[test]
    fn no_field_answers_with_a_pattern_or_a_bare_rule() {
        let found = paths(|schema, _| {
            let mut rules = schema.x_kubernetes_validations.iter().flatten();
            schema.pattern.is_some() || rules.any(|rule| rule.message.is_none())
        });
        assert_eq!(found, NONE, "give each field a row in text_formats.rs");
    }

    #[test]
    fn every_form_has_its_fields() {
        let all = paths(|_, path| path.starts_with(".spec."));
        for end in text_formats::forms().flat_map(|form| form.fields) {
            assert!(all.iter().any(|path| path.ends_with(end)), "{end}");
        }
    }
}
