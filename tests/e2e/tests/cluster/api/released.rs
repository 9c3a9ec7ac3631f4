//! Tests an upgrade from the CRDs of an earlier release. Manifests that worked must still be
//! accepted, and every stored object must still be changeable.

use std::time::Duration;

use anyhow::{Result, ensure};
use dynomite_e2e::wait_for;
use serde_json::{Value, json};

use super::server::Server;
use super::slips::{all_fields, ending, slips};
use super::{fields, merged, suggestions, valid};

const RELEASED: &str = include_str!("released-crds.yaml");

/// Fields that the current CRDs may validate more strictly than the earlier release. That release
/// accepted typos in them, but a ring with such a typo never worked.
const STRICTER: &[&str] = &[
    // With a typo in these fields, no pod could be created or started.
    ".image",
    ".priorityClassName",
    ".tolerations[].key",
    ".tolerations[].value",
    // With a typo in these fields, the remote server could not be reached.
    ".seeds[]",
    ".endpoint",
    ".stsEndpoint",
    ".region",
];

/// Unusual specs that worked in the earlier release, and so must still be accepted.
fn working_specs() -> Vec<Value> {
    let resources = |resources: Value| json!({"store": {"resources": resources}});
    let seeds = |seeds: &[&str]| json!({"remoteDatacenters": [{"name": "dc2", "seeds": seeds}]});
    vec![
        resources(json!({"limits": {"memory": 0}})),
        resources(json!({"requests": {"memory": "64m"}})),
        resources(json!({"requests": {"cpu": ".5"}, "limits": {"cpu": 2000}})),
        resources(json!({"limits": {"memory": "1e9", "example.com/card": 1}})),
        json!({"storage": {"size": 10}}),
        json!({"storage": {"size": "1", "medium": "None"}}),
        json!({"store": {"persistence": "rdb", "settings": {"SAVE": ""}}}),
        json!({"dynomite": {"settings": {"hash": "md5", "hash_tag": "{}"}}}),
        json!({"pod": {"labels": {"A_b.c": ""}, "annotations": {"Example.com/A": "a\nb"}}}),
        seeds(&[
            "[2001:db8::1]:65535:R_1:dc2:4294967295",
            "2001:db8::2:1:r:dc2:0",
        ]),
        seeds(&["gate.example:8101:a:dc2:1", "gate.example:8102:b:dc2:1"]),
        seeds(&["a.example:8102:a:dc2:1", "b.example:8103:b:dc2:1"]),
    ]
}

/// Unusual values that worked in the earlier release. Each pair has the end of a field's path, and
/// the value.
const WORKING_TEXTS: &[(&str, &str)] = &[
    (".image", "Registry.example:5000/a__b/c--d:V_1.0"),
    (".image", "[2001:db8::1]:5000/redis"),
    (".priorityClassName", ""),
    (".tolerations[].key", ""),
    (".prefix", ""),
    (".prefix", ".a/B_c.d"),
    (".bucket", "Old_Bucket.1"),
    (".container", "$root"),
    (".region", "My Region"),
    (".endpoint", "http://[2001:db8::0]:9000/s3/"),
    (".age", "99999w"),
    (".cron", " 0\t2  ? * mon-fri\n"),
    (".timeZone", "Etc/GMT+2"),
    (".asOf", "2028-02-29T23:59:59.123456789-08:00"),
];

/// A manifest, and whether it must still be accepted as a new object.
struct Case {
    what: String,
    manifest: Value,
    worked: bool,
}

impl Case {
    fn of_spec(spec: &Value, worked: bool) -> Self {
        let manifest = merged(valid(), &json!({"spec": spec}));
        Self {
            what: spec.to_string(),
            manifest,
            worked,
        }
    }
}

/// Manifests that the earlier release is known to accept.
fn known_cases() -> Result<Vec<Case>> {
    let mut cases: Vec<_> = working_specs()
        .iter()
        .map(|spec| Case::of_spec(spec, true))
        .collect();
    let seed = |seed| json!({"remoteDatacenters": [{"name": "dc2", "seeds": [seed]}]});
    let broken = suggestions::slips()
        .into_iter()
        .map(|(spec, _)| spec)
        .chain([
            seed("node.example:8102:a:dc2:1"),
            seed("node.example:8101:a:dc3:1"),
            json!({"pod": {"labels": {"my team": "a"}}}),
        ]);
    cases.extend(broken.map(|spec| Case::of_spec(&spec, false)));
    let examples = fields::examples()?;
    // Skip examples that restore to a `time`. The earlier release does not know that field and
    // drops it, and then rejects the manifest for having no restore source.
    cases.extend(
        examples
            .iter()
            .flatten()
            .filter(|ring| ring["spec"]["bootstrap"]["restoreFrom"]["from"]["time"].is_null())
            .map(|ring| Case::of_spec(&ring["spec"], true)),
    );
    let all = all_fields()?;
    for (end, text) in WORKING_TEXTS {
        cases.extend(ending(&all, end).into_iter().map(|field| Case {
            what: format!("{} = {text:?}", field.path),
            manifest: field.with(&json!(text)),
            worked: true,
        }));
    }
    Ok(cases)
}

/// Manifests with typos in each field that has validation rules. The earlier release accepts some
/// of them.
fn slip_cases() -> Result<Vec<Case>> {
    let mut cases = Vec::new();
    for field in all_fields()?.iter().filter(|field| !field.is_free_text()) {
        cases.extend(slips(&field.right).iter().map(|slip| Case {
            what: format!("{} = {slip}", field.path),
            manifest: field.with(slip),
            worked: !STRICTER.iter().any(|end| field.path.ends_with(end)),
        }));
    }
    Ok(cases)
}

/// Renames a resource kind, so that this test works on its own copies of the CRDs. Other tests need
/// the real CRDs to stay unchanged, and no operator may see this test's objects.
fn test_kind(kind: &Value) -> String {
    kind.as_str()
        .unwrap_or_default()
        .replace("Dynomite", "Released")
}

fn renamed(mut definition: Value) -> Value {
    let kind = test_kind(&definition["spec"]["names"]["kind"]);
    let plural = format!("{}s", kind.to_lowercase());
    definition["metadata"] = json!({"name": format!("{plural}.dynomite.io")});
    definition["spec"]["names"] = json!({"kind": kind, "plural": plural});
    definition
}

/// Builds a patch that leaves any stored typo in place, but changes other fields in the same maps
/// and list elements.
fn other_fields(stored: &Value) -> Value {
    let mut spec = stored["spec"].clone();
    let resources =
        json!({"limits": {"ephemeral-storage": "1Gi"}, "requests": {"ephemeral-storage": "1Gi"}});
    let change = match stored["kind"].as_str() {
        Some("ReleasedBackup") => json!({"keep": false}),
        Some("ReleasedRestore") => json!({"abort": true}),
        _ => json!({
            "storage": {"retention": "Delete"},
            "store": {"memoryPercent": 50, "resources": resources, "settings": {"timeout": 5}},
            "dynomite": {"resources": resources, "settings": {"backlog": 5}},
            "pod": {"sidecarResources": resources},
        }),
    };
    for (list, field) in [("/racks", "zone"), ("/backup/stores", "credentialsSecret")] {
        let elements = spec.pointer_mut(list).and_then(Value::as_array_mut);
        for element in elements.into_iter().flatten() {
            element[field] = json!("other");
        }
    }
    json!({"metadata": {"labels": {"changed": "yes"}}, "spec": merged(spec, &change)})
}

/// Installs the current CRDs over the released CRDs, and waits until the new rules apply.
fn upgrade(server: &Server) -> Result<()> {
    for definition in dynomite_api::crd::definitions() {
        let definition = renamed(json!(definition));
        server.define(&definition)?;
        // Detect the new rules by sending typos. The earlier release rejects them by quoting a
        // regular expression, so a readable error shows that the new rules apply.
        let probe = json!({"kind": definition["spec"]["names"]["kind"], "spec": {
            "cluster": "A", "from": {"latest": true}, "pod": {"labels": {"a": "a b"}},
        }});
        let probe = merged(valid(), &probe);
        wait_for("the new rules to apply", Duration::from_secs(30), || {
            Ok(match server.try_create(&probe)? {
                Err(refusal) if refusal.is_sentence() => Ok(()),
                answer => Err(format!("{answer:?}")),
            })
        })?;
    }
    Ok(())
}

#[test]
fn released_manifests_are_accepted_and_stored_objects_stay_editable() -> Result<()> {
    let server = Server::new("e2e-api-released")?;
    let remove_kinds = |wait| {
        let names =
            ["backups", "clusters", "restores"].map(|of| format!("released{of}.dynomite.io"));
        let mut args = vec!["delete", "crd", "--ignore-not-found", wait];
        args.extend(names.iter().map(String::as_str));
        server.cluster.kubectl(&args)
    };
    remove_kinds("--timeout=60s")?;
    for definition in serde_yaml::from_str::<Vec<Value>>(RELEASED)? {
        server.define(&renamed(definition))?;
    }
    let mut cases = known_cases()?;
    let known = cases.len();
    cases.extend(slip_cases()?);
    let mut stored = Vec::new();
    for (index, mut case) in cases.into_iter().enumerate() {
        case.manifest["kind"] = json!(test_kind(&case.manifest["kind"]));
        case.manifest["metadata"]["name"] = json!(format!("case-{index}"));
        match server.create(&case.manifest)? {
            Ok(object) => stored.push((case, object)),
            Err(refusal) => ensure!(index >= known, "{}: {refusal}", case.what),
        }
    }
    upgrade(&server)?;
    let status = json!({"status": {"message": "changed", "servedSince": "2026-11-20T17:00:00Z"}});
    let mut wrong = Vec::new();
    for (case, object) in &stored {
        let mut answers = vec![
            ("spec", server.try_patch(object, "", &other_fields(object))?),
            ("status", server.try_patch(object, "/status", &status)?),
        ];
        if case.worked {
            // Create the object again from its stored spec, which lacks the fields that the earlier
            // release did not know.
            let mut again = object.clone();
            again["metadata"] = json!({"name": "again"});
            let remotes = again["spec"].get_mut("remoteDatacenters");
            for remote in remotes.and_then(Value::as_array_mut).into_iter().flatten() {
                // The changelog asks this of each new entry.
                remote["acceptMissedWrites"] = json!(true);
            }
            answers.push(("creation", server.try_create(&again)?));
        }
        for (step, answer) in answers {
            wrong.extend(
                answer
                    .err()
                    .map(|said| format!("{}: {step}: {said}", case.what)),
            );
        }
    }
    remove_kinds("--wait=false")?;
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}
