//! Tries typical typos ("slips") in every field of the three CRDs. A typo must either be read as
//! the intended value, or be rejected with a sentence that explains the correct format, never with
//! a regular expression.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use dynomite_api::crd::{
    DynomiteBackup, DynomiteCluster, DynomiteRestore, cron_fields, definitions, period,
};
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::fields;
use super::server::Server;

/// Fields that accept any text, so that the API server cannot reject typos in them. Each entry is a
/// part of a field's path.
const FREE_TEXT: &[&str] = &[
    // Names of other objects: the operator looks the object up, and reports if it is missing.
    ".restoreFrom.store",
    ".sourceCluster.",
    ".from.backup",
    ".from.file",
    ".manager.base",
    ".manager.datacenter",
    ".manager.rack",
    "spec.nodes",
    // The format of these fields differs between storage providers.
    ".roleArn",
    ".audience",
    // The operator validates these fields, and reports errors in the status.
    ".settings",
    ".cron",
    ".from.time",
    "spec.time",
    // Kubernetes' own types: Kubernetes validates them when the operator creates the pod in a dry
    // run, or writes the network policy.
    "From[].",
    ".egress[].",
    ".affinity.",
    ".topologySpreadConstraints",
    ".imagePullSecrets",
    ".pod.containers",
    ".pod.initContainers",
    ".pod.volume",
    ".pod.env",
    ".pod.securityContext",
    ".pod.containerSecurityContext",
    ".claims",
    ".annotations",
];

/// The large sections of a ring's spec, which `narrowed` may remove. Each is listed with the other
/// sections that share a validation rule with it.
const LARGE_PARTS: &[(&str, &[&str])] = &[
    ("/spec/access", &[]),
    ("/spec/backup", &["/spec/racks", "/spec/refresh"]),
    ("/spec/bootstrap", &[]),
    ("/spec/dynomite", &[]),
    ("/spec/networkPolicy", &[]),
    ("/spec/networkPolicy/clientsFrom", &[]),
    ("/spec/networkPolicy/egress", &[]),
    ("/spec/networkPolicy/monitoringFrom", &[]),
    ("/spec/networkPolicy/peersFrom", &[]),
    ("/spec/pod", &[]),
    ("/spec/pod/affinity/nodeAffinity", &[]),
    ("/spec/pod/affinity/podAffinity", &[]),
    ("/spec/pod/affinity/podAntiAffinity", &[]),
    ("/spec/service", &[]),
    ("/spec/tls", &[]),
];

/// Removes the large sections that do not affect the field at `pointer` from a manifest. This saves
/// time, because the API server would validate them again for each of a thousand typos.
pub fn narrowed(manifest: &Value, pointer: &str) -> Value {
    let mut manifest = manifest.clone();
    for (part, related) in LARGE_PARTS {
        if !related
            .iter()
            .chain([part])
            .any(|it| pointer.starts_with(it))
            && let Some((parent, name)) = part.rsplit_once('/')
            && let Some(Value::Object(fields)) = manifest.pointer_mut(parent)
        {
            fields.remove(name);
        }
    }
    manifest
}

/// A field to try typos in, together with a valid manifest that sets the field.
pub struct Field {
    /// The field's path, such as `spec.racks[].name`.
    pub path: String,
    pointer: String,
    /// The field's correct value in the manifest.
    pub right: Value,
    manifest: Value,
}

impl Field {
    /// The manifest with another value in this field.
    pub fn with(&self, value: &Value) -> Value {
        let mut manifest = self.manifest.clone();
        let place = manifest.pointer_mut(&self.pointer);
        place.expect("the manifest has the field").clone_from(value);
        manifest
    }

    /// Whether the schema leaves the field's text unchecked.
    pub fn is_free_text(&self) -> bool {
        self.path == "spec.store" || FREE_TEXT.iter().any(|part| self.path.contains(part))
    }
}

/// Manifests that together set every field of the custom resource `kind`.
fn manifests(kind: &str) -> Result<Vec<Value>> {
    let [rings, _] = fields::examples()?;
    let specs = match kind {
        "DynomiteCluster" => return Ok(rings),
        "DynomiteBackup" => vec![
            json!({"store": "main", "directory": "dynomite/shop/ring",
            "deletionPolicy": "Retain", "keep": true, "verify": true}),
            json!({"time": "latest", "sourceCluster": {"name": "a", "namespace": "b", "uid": "c"}}),
        ],
        _ => rings
            .iter()
            .map(|ring| ring["spec"]["bootstrap"]["restoreFrom"].clone())
            .chain([
                json!({"from": {"latest": true}, "tokens": [7], "abort": false}),
                json!({"from": {"latest": true}, "nodes": ["ring-a-0"]}),
            ])
            .collect(),
    };
    let manifest = |mut spec: Value| {
        spec["cluster"] = json!("ring");
        json!({"apiVersion": "dynomite.io/v1alpha1", "kind": kind, "metadata": {"name": "slip"}, "spec": spec})
    };
    Ok(specs.into_iter().map(manifest).collect())
}

/// Every field that the schemas have.
pub fn all_fields() -> Result<Vec<Field>> {
    let mut all = Vec::new();
    for definition in definitions() {
        let kind = &definition.spec.names.kind;
        let schema = json!(definition.spec.versions[0].schema);
        let mut paths = BTreeSet::new();
        fields::leaves(
            &schema["openAPIV3Schema"]["properties"]["spec"],
            "spec",
            &mut paths,
        );
        let manifests = manifests(kind)?;
        let mut found = fields::found(&manifests, &paths);
        for path in paths {
            let (manifest, pointer, values) = found
                .remove(&path)
                .with_context(|| format!("no {kind} of the tests has {path}"))?;
            let (manifest, right) = (narrowed(manifest, &pointer), values[0].clone());
            all.push(Field {
                path,
                pointer,
                right,
                manifest,
            });
        }
    }
    Ok(all)
}

/// Typical mistypings of a value.
pub fn slips(right: &Value) -> Vec<Value> {
    let mut all: Vec<Value> = match right {
        Value::String(text) => text_slips(text).into_iter().map(Value::from).collect(),
        Value::Number(number) => vec![json!(number.to_string()), json!(format!("{number}s"))],
        Value::Bool(set) => vec![json!(set.to_string()), json!(1)],
        Value::Object(map) => map
            .iter()
            .flat_map(|(key, value)| slips(value).into_iter().map(move |slip| json!({key: slip})))
            .collect(),
        Value::Null | Value::Array(_) => Vec::new(),
    };
    all.retain(|slip| slip != right);
    all
}

fn text_slips(text: &str) -> Vec<String> {
    let mut all = vec![
        format!(" {text}"),
        format!("{text}\n"),
        format!("\"{text}\""),
        format!("https://{text}"),
        text.to_uppercase(),
        text.to_lowercase(),
    ];
    all.extend(text.split_once("://").map(|(_, rest)| rest.to_owned()));
    let unit = text.trim_start_matches(|c: char| c.is_ascii_digit());
    let number = &text[..text.len() - unit.len()];
    if !number.is_empty() && (1..=2).contains(&unit.len()) {
        all.extend([
            format!("{number} {unit}"),
            format!("{text}B"),
            format!("{number}MB"),
        ]);
    }
    all
}

/// Whether an accepted typo means the same as the correct value, or is a valid value itself.
fn is_harmless(field: &Field, slip: &Value) -> bool {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let (typed, right) = (text(slip), text(&field.right));
    match field.path.rsplit('.').next() {
        Some("retention") if field.path.contains(".log.") => period(&typed) == period(&right),
        Some("age" | "interval") => period(&typed) == period(&right),
        Some("url") => right.ends_with(&typed.trim().to_lowercase()),
        _ => {
            field.is_free_text()
                || slip
                    .to_string()
                    .eq_ignore_ascii_case(&field.right.to_string())
        }
    }
}

fn operator_reads(stored: &Value) -> serde_json::Result<()> {
    match stored["kind"].as_str() {
        Some("DynomiteCluster") => DynomiteCluster::deserialize(stored).map(drop),
        Some("DynomiteBackup") => DynomiteBackup::deserialize(stored).map(drop),
        _ => DynomiteRestore::deserialize(stored).map(drop),
    }
}

#[test]
fn no_slip_in_any_field_is_answered_with_a_pattern() -> Result<()> {
    let server = Server::new("e2e-api-slips")?;
    let (mut wrong, mut tried) = (Vec::new(), 0);
    let mut valid = BTreeSet::new();
    for field in all_fields()? {
        if valid.insert(field.manifest.to_string()) {
            server.try_create(&field.manifest)??;
        }
        for slip in slips(&field.right) {
            tried += 1;
            let fault = match server.try_create(&field.with(&slip))? {
                Err(refusal) => (!refusal.is_sentence()).then_some(refusal.0),
                Ok(_) if !is_harmless(&field, &slip) => Some("accepted".to_owned()),
                Ok(stored) => operator_reads(&stored).err().map(|error| error.to_string()),
            };
            wrong.extend(fault.map(|fault| format!("{} = {slip}: {fault}", field.path)));
        }
    }
    ensure!(tried > 800, "only {tried} slips were tried");
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

/// The fields with this path suffix. Panics if there are none.
pub fn ending<'a>(all: &'a [Field], end: &str) -> Vec<&'a Field> {
    let found: Vec<_> = all
        .iter()
        .filter(|field| field.path.ends_with(end))
        .collect();
    assert!(!found.is_empty(), "no field ends with {end}");
    found
}

#[test]
fn a_slip_with_one_meaning_is_accepted() -> Result<()> {
    let server = Server::new("e2e-api-one-meaning")?;
    let all = all_fields()?;
    let accepts = |end: &str, value: Value| {
        for field in ending(&all, end) {
            let stored = server.try_create(&field.with(&value))??;
            ensure!(
                stored.pointer(&field.pointer) == Some(&value),
                "{value} is altered"
            );
            operator_reads(&stored)?;
        }
        Ok(())
    };
    for text in [
        "30 days",
        "30D",
        " 720 Hours ",
        "720h0m0s",
        "4 weeks 2 days",
    ] {
        accepts(".age", json!(text))?;
        accepts(".interval", json!(text))?;
        assert_eq!(period(text), period("30d"));
    }
    for text in [
        "@hourly",
        "@daily",
        "Daily",
        "@midnight",
        "@weekly",
        "@MONTHLY",
        "@yearly",
        "@annually",
    ] {
        accepts(".cron", json!(text))?;
        assert_eq!(cron_fields(text).split(' ').count(), 5);
    }
    accepts(".prefix", json!("/team/backups/"))?;
    accepts(
        ".settings",
        json!({"hz": 50, "lazyfree-lazy-eviction": true, "share": 99.9, "list": [1]}),
    )
}

#[test]
fn a_slip_without_one_meaning_gets_its_own_sentence() -> Result<()> {
    let server = Server::new("e2e-api-sentences")?;
    let all = all_fields()?;
    let mut wrong = Vec::new();
    for (end, slip, words) in [
        (".cron", json!("0 30 2 * * *"), "leave seconds and year out"),
        (".cron", json!("CRON_TZ=UTC 0 2 * * *"), "into timeZone"),
        (".cron", json!("@every 6h"), "'0 */6 * * *'"),
        (".timeZone", json!("+02:00"), "Europe/Berlin"),
        (".age", json!("3 months"), "months and years in days"),
        (".age", json!("30"), "30d"),
        (".age", json!("0d"), "30d"),
        (".interval", json!("30m"), "12h"),
        (".interval", json!(""), "12h"),
        (".bucket", json!("s3://b/p"), "and prefix: team"),
        (".prefix", json!("a/../b"), "team/backups"),
        (".prefix", json!("a//b"), "single slashes"),
        (
            ".endpoint",
            json!("minio:9000"),
            "https://minio.storage:9000",
        ),
        (".endpoint", json!("http://minio:90000"), "1 to 65535"),
        (".proxy.url", json!("proxy:99999"), "1 to 65535"),
        (
            ".credentialsSecret",
            json!("shop/keys"),
            "without the namespace",
        ),
        (".limits", json!({"memory": "512MB"}), "512Mi"),
        (".limits", json!({"memory": "512m"}), "did you mean 512Mi?"),
        (".limits", json!({"cpu": 2000}), "did you mean 2000m?"),
        (".requests", json!({"cpu": 2000}), "did you mean 2000m?"),
        (".bandwidthLimit", json!("50MB/s"), "50Mi"),
        (".maxBytesPerSecond", json!("50MB/s"), "50Mi"),
        (".labels", json!({"my team": "a"}), "a label's key"),
        (".annotations", json!({"a/b/c": "a"}), "an annotation's key"),
        (".seeds[]", json!("h:99999:r:blue-far:1"), "1 to 65535"),
        (".seeds[]", json!("h:0:r:blue-far:1"), "1 to 65535"),
        (
            ".seeds[]",
            json!("h:1:r:blue-far:4294967296"),
            "0 to 4294967295",
        ),
        (".seeds[]", json!("h:8101:r:dc3:1"), "another datacenter"),
        (
            ".describe",
            json!("http://h:80800/admin/cluster_describe"),
            "1 to 65535",
        ),
        (".asOf", json!("2026-11-20"), "2026-11-20T00:00:00Z"),
        (".asOf", json!("2026-11-20 14:30:00"), "a time zone"),
        (
            ".asOf",
            json!("2026-02-30T00:00:00Z"),
            "day of the calendar",
        ),
        (".date", json!("11/12/2026"), "year, month and day"),
    ] {
        for field in ending(&all, end) {
            match server.try_create(&field.with(&slip))?.map(drop) {
                Err(refusal) if refusal.is_sentence() && refusal.0.contains(words) => {}
                answer => wrong.push(format!("{} = {slip}: {answer:?}", field.path)),
            }
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}
