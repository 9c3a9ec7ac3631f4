//! Tests every field of the spec: two valid values are accepted, and an invalid value is rejected
//! with an error that names the field.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::TestCluster;
use serde_json::{Value, json};

use super::server::Server;
use super::slips::narrowed;

/// Two example manifests of a ring. Together with their variants below, they set every field. The
/// two examples use different values for each field.
const EXAMPLES: [&str; 2] = [
    include_str!("every-field-1.yaml"),
    include_str!("every-field-2.yaml"),
];

/// Fields that cannot have different values in the two examples.
const ONE_VALUE: &[&str] = &[
    // `false` is refused in a new ring without a home.
    "spec.remoteDatacenters[].acceptMissedWrites",
    // The other kinds of store reject some fields that the examples set. The module `store_kinds`
    // tests those kinds.
    "spec.store.kind",
    // The examples set load balancer fields, which only one Service type allows.
    "spec.service.type",
    "spec.gateway.type",
    // This field is either true or absent.
    "spec.bootstrap.restoreFrom.from.latest",
    // The examples set `tolerationSeconds`, which only one effect allows.
    "spec.racks[].tolerations[].effect",
    // Kubernetes supports only one field of a node in `matchFields`.
    "spec.pod.affinity.nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution[].preference.matchFields[].key",
    "spec.pod.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[].matchFields[].key",
];

/// The JSON pointer to an object in which exactly one field may be set. The examples use one of its
/// fields. `instead` returns the alternatives, each with two values.
const ONE_OF: &str = "/spec/bootstrap/restoreFrom/from";

fn instead() -> Vec<[Value; 2]> {
    vec![
        [json!({"backup": "blue"}), json!({"backup": "green"})],
        [json!({"latest": true}), json!({"latest": true})],
        [
            json!({"asOf": "2026-11-20T00:00:00Z"}),
            json!({"asOf": "2026-11-21T00:00:00Z"}),
        ],
        [
            json!({"time": "2026-11-20T17:03:12.345Z"}),
            json!({"time": "latest"}),
        ],
        [json!({"file": "blue.rdb"}), json!({"file": "green.rdb"})],
        [
            json!({"files": ["blue.rdb"]}),
            json!({"files": ["green.rdb", "other.rdb"]}),
        ],
        [
            json!({"manager": {"base": "blue", "date": "2026-11-20", "datacenter": "blue", "rack": "blue", "tokens": [7]}}),
            json!({"manager": {"base": "green", "date": "2026-11-21", "datacenter": "green", "rack": "green", "tokens": [8]}}),
        ],
    ]
}

/// Collects the paths of a schema's leaves. A list's elements are written as `[]`, and a map counts
/// as a leaf.
pub(super) fn leaves(schema: &Value, path: &str, into: &mut BTreeSet<String>) {
    if schema["x-kubernetes-preserve-unknown-fields"] == true {
        into.insert(path.to_owned());
    } else if let Some(properties) = schema.get("properties").and_then(Value::as_object) {
        for (name, property) in properties {
            leaves(property, &format!("{path}.{name}"), into);
        }
    } else if let Some(items) = schema.get("items") {
        leaves(items, &format!("{path}[]"), into);
    } else {
        into.insert(path.to_owned());
    }
}

/// For each leaf path of the schema, the JSON pointer to its first value in `document`, and all its
/// values there.
fn values<'a>(
    document: &'a Value,
    leaf_paths: &BTreeSet<String>,
) -> BTreeMap<String, (String, Vec<&'a Value>)> {
    fn walk<'a>(
        value: &'a Value,
        path: &str,
        pointer: &str,
        leaf_paths: &BTreeSet<String>,
        into: &mut BTreeMap<String, (String, Vec<&'a Value>)>,
    ) {
        if leaf_paths.contains(path) {
            let entry = into.entry(path.to_owned());
            let (_, found) = entry.or_insert_with(|| (pointer.to_owned(), Vec::new()));
            found.push(value);
            return;
        }
        match value {
            Value::Object(fields) => {
                for (name, value) in fields {
                    let (path, pointer) = (format!("{path}.{name}"), format!("{pointer}/{name}"));
                    walk(value, &path, &pointer, leaf_paths, into);
                }
            }
            Value::Array(elements) => {
                for (index, value) in elements.iter().enumerate() {
                    let (path, pointer) = (format!("{path}[]"), format!("{pointer}/{index}"));
                    walk(value, &path, &pointer, leaf_paths, into);
                }
            }
            _ => {}
        }
    }
    let mut found = BTreeMap::new();
    walk(&document["spec"], "spec", "/spec", leaf_paths, &mut found);
    found
}

/// A value of the wrong type for the field.
fn impossible(value: &Value) -> Value {
    match value {
        Value::String(_) => json!({"not": ["a", "string"]}),
        Value::Number(_) | Value::Bool(_) => json!("neither number nor truth"),
        _ => json!("not a map"),
    }
}

/// A variant of the example that is periodically restored from another ring's backups
/// (`spec.refresh`). Such a ring may have neither backup schedules nor remote datacenters.
fn refreshed(mut example: Value, side: usize) -> Result<Value> {
    let refresh = [
        json!({"cron": "1 2 * * *", "timeZone": "Europe/Berlin", "startingDeadlineSeconds": 100,
            "suspend": true, "keep": 1, "removeExpiry": true, "store": "blue-s3",
            "sourceCluster": {"name": "blue", "namespace": "blue", "uid": "blue"}}),
        json!({"cron": "2 3 * * *", "timeZone": "UTC", "startingDeadlineSeconds": 200,
            "suspend": false, "keep": 2, "removeExpiry": false, "store": "green-s3",
            "sourceCluster": {"name": "green", "namespace": "green", "uid": "green"}}),
    ];
    let spec = example["spec"].as_object_mut().context("a spec")?;
    spec.remove("remoteDatacenters");
    spec.insert("refresh".to_owned(), refresh[side].clone());
    spec["backup"]["schedules"] = json!([]);
    Ok(example)
}

/// A variant of the example that takes its TLS certificate from a Secret. Such a ring cannot also
/// name an issuer. It also says whether it needs a password.
fn with_own_certificate(mut example: Value, side: usize) -> Value {
    example["spec"]["tls"] = json!({"certificateSecret": (["blue", "green"][side])});
    example["spec"]["access"] = json!({"passwordRequired": side == 0});
    example
}

/// A variant of the example with a home datacenter. Such a ring cannot use `order: Classical`, and
/// cannot have remote datacenters without a `linkSecret`.
fn with_home(mut example: Value, side: usize) -> Value {
    let (spec, epoch) = (&mut example["spec"], side + 1);
    spec["home"] = json!({"datacenter": spec["datacenter"], "epoch": epoch, "forceEpoch": epoch});
    spec["home"]["localWrites"] = json!(side == 0);
    spec["home"]["detached"] = json!(side == 0);
    spec["home"]["journalSize"] = json!(["32Mi", "48Mi"][side]);
    spec["consistency"]["order"] = json!("One");
    spec["remoteDatacenters"] = json!([]);
    example
}

/// A variant of the example with a Redis module. Such a ring needs `order: One`, and cannot have
/// remote datacenters without a `linkSecret`.
fn with_module(mut example: Value, side: usize) -> Value {
    let (spec, name) = (&mut example["spec"], ["JSON", "Bloom"][side]);
    spec["store"]["modules"] = json!([{"name": name, "path": format!("/lib/{name}.so")}]);
    spec["consistency"]["order"] = json!("One");
    spec["remoteDatacenters"] = json!([]);
    example
}

/// A variant of the example that sets `durability`. Only the first example gets the value `Disk`,
/// because that needs `order: One` and volumes.
fn with_durability(mut example: Value, side: usize) -> Value {
    let spec = &mut example["spec"];
    spec["consistency"]["durability"] = json!(["Disk", "Memory"][side]);
    spec["consistency"]["order"] = json!("One");
    spec["remoteDatacenters"] = json!([]);
    example
}

/// A variant of the first example that archives its writes for point-in-time recovery. Such a ring
/// needs volumes and `order: One`.
fn with_log(side: usize) -> Result<Value> {
    let mut example = with_durability(serde_yaml::from_str(EXAMPLES[0])?, side);
    let backup = &mut example["spec"]["backup"];
    backup["log"] = json!({
        "store": backup["stores"][side]["name"], "intervalSeconds": side + 1,
        "retention": (["1d", "2d"][side]),
    });
    Ok(example)
}

/// Returns each of the two examples with all its variants. The variants set fields that conflict
/// with the plain example: a refresh from backups, a certificate Secret, a home, a module, a
/// durability, a write archive, and each alternative of [`ONE_OF`].
pub(super) fn examples() -> Result<[Vec<Value>; 2]> {
    let mut all = [Vec::new(), Vec::new()];
    for (side, text) in EXAMPLES.into_iter().enumerate() {
        let example: Value = serde_yaml::from_str(text).context("an example")?;
        all[side].push(example.clone());
        all[side].push(refreshed(example.clone(), side)?);
        all[side].push(with_own_certificate(example.clone(), side));
        all[side].push(with_home(example.clone(), side));
        all[side].push(with_module(example.clone(), side));
        all[side].push(with_durability(example.clone(), side));
        all[side].push(with_log(side)?);
        for other in instead() {
            let mut form = example.clone();
            let place = form.pointer_mut(ONE_OF).context("the example has it")?;
            *place = other[side].clone();
            all[side].push(form);
        }
    }
    Ok(all)
}

/// For each field in `paths`, returns the first manifest in `forms` that sets the field, the JSON
/// pointer to the field, and the field's values in all manifests.
pub(super) fn found<'a>(
    forms: &'a [Value],
    paths: &BTreeSet<String>,
) -> BTreeMap<String, (&'a Value, String, Vec<&'a Value>)> {
    let mut all = BTreeMap::new();
    for form in forms {
        for (path, (pointer, values)) in values(form, paths) {
            all.entry(path).or_insert((form, pointer, values));
        }
    }
    all
}

fn schema(cluster: &TestCluster) -> Result<Value> {
    let definition = cluster.json(&["get", "crd", "dynomiteclusters.dynomite.io"])?;
    let spec = definition.pointer("/spec/versions/0/schema/openAPIV3Schema/properties/spec");
    Ok(spec.context("the definition has a schema")?.clone())
}

#[test]
fn every_field_has_two_values_that_are_accepted() -> Result<()> {
    let server = Server::new("e2e-api-fields")?;
    let mut paths = BTreeSet::new();
    leaves(&schema(&server.cluster)?, "spec", &mut paths);
    ensure!(paths.len() > 50, "the schema has {} leaves", paths.len());
    let examples = examples()?;
    for example in examples.iter().flatten() {
        server.try_create_strictly(example)??;
    }
    let [one, other] = [&examples[0], &examples[1]].map(|forms| found(forms, &paths));
    let mut wrong = Vec::new();
    for path in &paths {
        match (one.get(path), other.get(path)) {
            (Some((_, _, one)), Some((_, _, other))) => {
                let alone = ONE_VALUE.contains(&path.as_str());
                if one == other && !alone {
                    wrong.push(format!("{path} has the same value in both examples"));
                }
            }
            _ => wrong.push(format!("{path} is not in both examples")),
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

#[test]
fn every_field_refuses_what_it_cannot_be() -> Result<()> {
    let server = Server::new("e2e-api-impossible")?;
    let mut paths = BTreeSet::new();
    leaves(&schema(&server.cluster)?, "spec", &mut paths);
    let [forms, _] = examples()?;
    let found = found(&forms, &paths);
    ensure!(
        found.len() == paths.len(),
        "not every field is in the example"
    );
    let mut wrong = Vec::new();
    for (path, (form, pointer, values)) in found {
        let mut document = narrowed(form, &pointer);
        let place = document.pointer_mut(&pointer);
        *place.context("the pointer was made from the document")? = impossible(values[0]);
        let field = path.rsplit('.').next().unwrap_or(&path);
        match server.try_create(&document).context(path.clone())? {
            Ok(_) => wrong.push(format!("{path}: was accepted")),
            Err(said) if said.0.contains(field.trim_end_matches("[]")) => {}
            Err(said) => wrong.push(format!("{path}: not named in: {said}")),
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}
