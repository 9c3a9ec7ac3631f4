//! Tests the CRDs at the API server: what is rejected and with which message, and which defaults
//! are filled in.

mod fields;
mod released;
mod server;
mod slips;
mod store_kinds;
mod stored;
mod suggestions;

use anyhow::{Context as _, Result};
use dynomite_e2e::{Namespace, TestCluster};
use serde_json::{Value, json};

use server::{Answer, Refusal, Server, cluster_with_definitions};

fn valid() -> Value {
    json!({
        "apiVersion": "dynomite.io/v1alpha1",
        "kind": "DynomiteCluster",
        "metadata": {"name": "ring"},
        "spec": {
            // Pause the ring, so that it is left alone by any operator that other tests have
            // installed.
            "paused": true,
            "nodesPerRack": 2,
            "racks": [{"name": "dc1-a"}, {"name": "dc1-b"}, {"name": "dc1-c"}],
        }
    })
}

/// Applies a JSON merge patch (RFC 7396) to a document.
fn merged(mut document: Value, patch: &Value) -> Value {
    fn merge(into: &mut Value, patch: &Value) {
        let Some(fields) = patch.as_object() else {
            *into = patch.clone();
            return;
        };
        if !into.is_object() {
            *into = json!({});
        }
        for (key, value) in fields {
            match into.as_object_mut() {
                Some(map) if value.is_null() => drop(map.remove(key)),
                Some(map) => merge(map.entry(key).or_insert(Value::Null), value),
                None => {}
            }
        }
    }
    merge(&mut document, patch);
    document
}

fn refusal(cluster: &TestCluster, namespace: &str, manifest: &Value) -> Result<Option<String>> {
    let args = ["apply", "--dry-run=server", "-n", namespace, "-f", "-"];
    let output = cluster.try_kubectl(&args, Some(&manifest.to_string()))?;
    Ok((!output.success).then_some(output.stderr))
}

/// Builds a spec with the sections `refresh` (periodic restore from another ring's backups) and
/// `backup`. `change` is merged into the first section, and `backup` into the second.
fn refresh(change: &Value, backup: &Value) -> Value {
    let refresh = json!({"cron": "0 5 * * 1", "sourceCluster": {"name": "other"}});
    let stores = json!({"stores": [{"name": "main", "s3": {"bucket": "abc"}}]});
    json!({
        "refresh": merged(refresh, change),
        "backup": merged(stores, backup),
    })
}

/// Invalid new rings. Each row has a description, the patch that makes the ring invalid, and texts
/// that the error must contain.
fn wrong_at_creation() -> Vec<(&'static str, Value, &'static [&'static str])> {
    let spec = |patch: Value| json!({ "spec": patch });
    let long = "a".repeat(47);
    vec![
        (
            "no racks",
            spec(json!({"racks": []})),
            &["spec.racks", "at least one rack"],
        ),
        (
            "no racks at all",
            spec(json!({"racks": null})),
            &["spec.racks", "Required"],
        ),
        (
            "a rack twice",
            spec(json!({"racks": [{"name": "dc1-a"}, {"name": "dc1-a"}]})),
            &["spec.racks", "a name of its own"],
        ),
        (
            "a rack called nodes",
            spec(json!({"racks": [{"name": "nodes"}]})),
            &["spec.racks[0]", "choose another name"],
        ),
        (
            "a rack with capitals",
            spec(json!({"racks": [{"name": "Dc1"}]})),
            &["spec.racks[0].name", "such as dc1-a"],
        ),
        (
            "names too long together",
            json!({"metadata": {"name": long}}),
            &["at most 52 characters", "shorten one of them"],
        ),
        (
            "a name no Service can have",
            json!({"metadata": {"name": "1ring"}}),
            &["metadata.name", "begin with a letter"],
        ),
        (
            "a zone that is no label's value",
            spec(json!({"racks": [{"name": "dc1-a", "zone": "bad zone!"}]})),
            &["spec.racks[0].zone", "topology.kubernetes.io/zone"],
        ),
        (
            "a backlog that leaves the data no room",
            spec(json!({"storage": {"backlogSize": "6Gi"}})),
            &["at most half of storage.size"],
        ),
        (
            "a backlog of half a byte",
            spec(json!({"storage": {"backlogSize": "512m"}})),
            &["at least 1Mi"],
        ),
        (
            "a journal without a unit",
            spec(json!({"home": {"datacenter": "dc1", "journalSize": 64}})),
            &["home.journalSize", "at least 1Mi"],
        ),
        (
            "a class that cannot be",
            spec(json!({"storage": {"className": "Bad Class!"}})),
            &["spec.storage.className", "kubectl get storageclass"],
        ),
        (
            "an image of blanks",
            spec(json!({"store": {"image": "   "}})),
            &["spec.store.image", "without blanks"],
        ),
        (
            "a toleration with a wrong word",
            spec(
                json!({"racks": [{"name": "dc1-a", "tolerations": [{"key": "a", "operator": "Is"}]}]}),
            ),
            &["spec.racks[0].tolerations[0].operator", "Exists"],
        ),
        (
            "a spread with a wrong word",
            spec(json!({"pod": {"topologySpreadConstraints": [
                {"maxSkew": 1, "topologyKey": "a", "whenUnsatisfiable": "Perhaps"},
            ]}})),
            &["whenUnsatisfiable", "ScheduleAnyway"],
        ),
        (
            "an amount that is a word",
            spec(json!({"store": {"resources": {"limits": {"memory": "lots"}}}})),
            &["spec.store.resources.limits[memory]", "such as 512Mi"],
        ),
        (
            "a store that asks for more memory than it may have",
            spec(json!({"store": {"resources": {
                "requests": {"memory": "1Gi", "cpu": "1"},
                "limits": {"memory": "900Mi", "cpu": "1"},
            }}})),
            &[
                "spec.store.resources",
                "above its limit",
                "raise it in limits",
            ],
        ),
        (
            "an engine that asks for more processors than it may have",
            spec(json!({"dynomite": {"resources": {
                "requests": {"cpu": "1"}, "limits": {"cpu": "999m"},
            }}})),
            &["spec.dynomite.resources", "above its limit"],
        ),
        (
            "a sidecar that asks for more than it may have",
            spec(json!({"pod": {"sidecarResources": {
                "requests": {"memory": 64_000_001}, "limits": {"memory": "64M"},
            }}})),
            &["spec.pod.sidecarResources", "above its limit"],
        ),
        (
            "a domain with a dot at its end",
            spec(json!({"clusterDomain": "cluster.local."})),
            &["spec.clusterDomain", "without a dot at its end"],
        ),
        (
            "a remote datacenter in capitals",
            spec(json!({"remoteDatacenters": [{"name": "DC2", "seeds": ["h:8101:r:DC2:1"]}]})),
            &["spec.remoteDatacenters[0].name", "such as dc1"],
        ),
        (
            "a setting in capitals that is not free",
            spec(json!({"store": {"settings": {"PORT": "1"}}})),
            &["store.settings holds a key", "leave it out: port ("],
        ),
        (
            "a seed with a port that is none",
            spec(json!({"remoteDatacenters": [{"name": "dc2", "seeds": ["h:99999:r:dc2:1"]}]})),
            &["spec.remoteDatacenters[0].seeds[0]"],
        ),
        (
            "a seed with a token that is none",
            spec(
                json!({"remoteDatacenters": [{"name": "dc2", "seeds": ["h:8101:r:dc2:9999999999"]}]}),
            ),
            &["spec.remoteDatacenters[0].seeds[0]"],
        ),
        (
            "no nodes",
            spec(json!({"nodesPerRack": 0})),
            &["spec.nodesPerRack", "greater than or equal to 1"],
        ),
        (
            "a negative number of nodes",
            spec(json!({"nodesPerRack": -1})),
            &["spec.nodesPerRack"],
        ),
        (
            "too many nodes",
            spec(json!({"nodesPerRack": 129})),
            &["spec.nodesPerRack", "less than or equal to 128"],
        ),
        (
            "a token twice",
            spec(json!({"racks": [{"name": "dc1-a", "tokens": [7, 7]}]})),
            &["racks[0]", "a token twice", "a token of its own"],
        ),
        (
            "a token out of range",
            spec(json!({"racks": [{"name": "dc1-a", "tokens": [1, 4_294_967_296_i64]}]})),
            &[
                "spec.racks[0].tokens[1]",
                "less than or equal to 4294967295",
            ],
        ),
        (
            "a negative token",
            spec(json!({"racks": [{"name": "dc1-a", "tokens": [1, -1]}]})),
            &["spec.racks[0].tokens[1]"],
        ),
        (
            "tokens that differ between racks",
            spec(
                json!({"racks": [{"name": "dc1-a", "tokens": [1, 2]}, {"name": "dc1-b", "tokens": [1, 3]}]}),
            ),
            &["racks[].tokens must be the same list in every rack"],
        ),
        (
            "tokens in one rack only",
            spec(json!({"racks": [{"name": "dc1-a", "tokens": [1, 2]}, {"name": "dc1-b"}]})),
            &["racks[].tokens must be the same list in every rack"],
        ),
        (
            "too few tokens",
            spec(json!({"racks": [{"name": "dc1-a", "tokens": [1]}]})),
            &["one token for each node", "give nodesPerRack tokens"],
        ),
        (
            "an unknown consistency",
            spec(json!({"consistency": {"write": "QUORUM"}})),
            &["spec.consistency.write", "DC_ONE", "DC_QUORUM"],
        ),
        (
            "a write quorum of two racks",
            spec(
                json!({"racks": [{"name": "dc1-a"}, {"name": "dc1-b"}], "consistency": {"write": "DC_QUORUM"}}),
            ),
            &["two racks have no majority", "add a rack"],
        ),
        (
            "two racks without levels",
            spec(json!({"racks": [{"name": "dc1-a"}, {"name": "dc1-b"}]})),
            &["two racks have no majority after one failure", "to DC_ONE"],
        ),
        (
            "two racks with one level",
            spec(
                json!({"racks": [{"name": "a"}, {"name": "b"}], "consistency": {"write": "DC_ONE"}}),
            ),
            &["consistency.read"],
        ),
        (
            "Disk in one rack",
            spec(json!({"racks": [{"name": "a"}], "consistency": {"durability": "Disk"}})),
            &["Disk needs at least three racks"],
        ),
        (
            "Disk with writes at one",
            spec(json!({"consistency": {"write": "DC_ONE", "durability": "Disk"}})),
            &["Disk needs quorum writes"],
        ),
        (
            "Disk with a timer",
            spec(
                json!({"consistency": {"durability": "Disk"}, "recovery": {"afterwards": "Serve"}}),
            ),
            &["Disk excludes recovery.afterwards Serve"],
        ),
        (
            "Disk with local writes in a following ring",
            spec(json!({
                "consistency": {"durability": "Disk"}, "home": {"datacenter": "dc2", "localWrites": true},
                "remoteDatacenters": [{"name": "dc2", "linkSecret": "link"}],
            })),
            &["Disk excludes home.localWrites"],
        ),
        (
            "users of an open ring",
            spec(json!({"access": {"passwordRequired": false, "users": [{"secret": "users"}]}})),
            &["passwordRequired false gives everybody all permissions"],
        ),
        (
            "memcached that is neither closed nor open",
            spec(json!({"store": {"kind": "memcached"}})),
            &["tls.clientCertificates", "passwordRequired false"],
        ),
        (
            "a remote datacenter that may miss writes",
            spec(json!({"remoteDatacenters": [{"name": "dc2", "seeds": ["h:8101:r:dc2:1"]}]})),
            &["acceptMissedWrites"],
        ),
        (
            "persistence without a volume",
            spec(json!({"storage": {"medium": "None"}, "store": {"persistence": "aof"}})),
            &["store.persistence needs a volume"],
        ),
        (
            "no storage",
            spec(json!({"storage": {"size": "0"}})),
            &["storage.size", "10Gi"],
        ),
        (
            "storage that is no quantity",
            spec(json!({"storage": {"size": "big"}})),
            &["storage.size", "10Gi"],
        ),
        (
            "an unknown medium",
            spec(json!({"storage": {"medium": "Disk"}})),
            &["spec.storage.medium", "Volume"],
        ),
        (
            "a key of dynomite.yml that the operator sets",
            spec(json!({"dynomite": {"settings": {"tokens": 1}}})),
            &["dynomite.settings", "leave it out: tokens ("],
        ),
        (
            "a line that would take the store away",
            spec(json!({"store": {"settings": {"replicaof": "evil 6379"}}})),
            &["store.settings", "leave it out"],
        ),
        (
            "a line that would keep a store from taking writes",
            spec(json!({"store": {"settings": {"min-replicas-to-write": "1"}}})),
            &["store.settings", "leave it out"],
        ),
        (
            "a line of a family that the operator sets",
            spec(json!({"store": {"settings": {"tls-replication": true}}})),
            &["store.settings", "leave it out: tls-replication ("],
        ),
        (
            "rules for snapshots of a store that writes none",
            spec(json!({"store": {"settings": {"save": "900 1"}}})),
            &["store.settings holds save", "set store.persistence to rdb"],
        ),
        (
            "a state of the engine that the sidecar leads",
            spec(json!({"dynomite": {"settings": {"start_state": "normal"}}})),
            &["dynomite.settings", "leave it out"],
        ),
        (
            "a remote datacenter that is this one",
            spec(json!({"remoteDatacenters": [{"name": "dc1", "seeds": ["h:8101:r:dc1:1"]}]})),
            &["remoteDatacenters", "a name of its own"],
        ),
        (
            "a remote datacenter without seeds and without a URL",
            spec(json!({"remoteDatacenters": [{"name": "dc2"}]})),
            &["spec.remoteDatacenters[0]", "give one of the two"],
        ),
        (
            "a remote datacenter with seeds and a URL",
            spec(
                json!({"remoteDatacenters": [{"name": "dc2", "seeds": ["h:8101:r:dc2:1"],
                "describe": "http://h:8080/REST/v1/admin/cluster_describe"}]}),
            ),
            &["spec.remoteDatacenters[0]", "give one of the two"],
        ),
        (
            "a URL that describes nothing",
            spec(json!({"remoteDatacenters": [{"name": "dc2",
                "describe": "http://node.example/another/path"}]})),
            &["spec.remoteDatacenters[0].describe", "cluster_describe"],
        ),
        (
            "a URL of a scheme that is not asked",
            spec(json!({"remoteDatacenters": [{"name": "dc2",
                "describe": "file:///v1/admin/cluster_describe"}]})),
            &["spec.remoteDatacenters[0].describe", "cluster_describe"],
        ),
        (
            "a seed without a token",
            spec(json!({"remoteDatacenters": [{"name": "dc2", "seeds": ["h:8101:r:dc2"]}]})),
            &["spec.remoteDatacenters[0].seeds[0]", "such as node.example"],
        ),
        (
            "a seed with the port for clients",
            spec(json!({"remoteDatacenters": [{"name": "dc2", "seeds": ["h:8102:r:dc2:1"]}]})),
            &["spec.remoteDatacenters[0].seeds", "write host:8101:rack"],
        ),
        (
            "a refresh with the ring's own data",
            spec(refresh(
                &json!({"sourceCluster": {"name": "ring"}}),
                &json!({}),
            )),
            &["refresh.sourceCluster", "this cluster itself"],
        ),
        (
            "a refresh from nobody",
            spec(refresh(&json!({"sourceCluster": null}), &json!({}))),
            &["spec.refresh.sourceCluster", "Required"],
        ),
        (
            "a refresh from a store that is not there",
            spec(refresh(&json!({"store": "other"}), &json!({}))),
            &["refresh needs the store", "backup.stores"],
        ),
        (
            "a refresh of a ring that is backed up",
            spec(refresh(
                &json!({}),
                &json!({"schedules": [{"name": "n", "cron": "0 0 * * *"}]}),
            )),
            &["one or the other"],
        ),
        (
            "memory beyond the limit",
            spec(json!({"store": {"memoryPercent": 101}})),
            &["spec.store.memoryPercent", "less than or equal to 90"],
        ),
        (
            "a datacenter with a colon",
            spec(json!({"datacenter": "a:b"})),
            &["spec.datacenter", "such as dc1"],
        ),
    ]
}

/// Invalid changes. Each row has a description, the patch, and texts that the error must contain.
fn wrong_as_a_change() -> Vec<(&'static str, Value, &'static [&'static str])> {
    let spec = |patch: Value| json!({ "spec": patch });
    vec![
        (
            "a size with a rate that never ends",
            spec(json!({"nodesPerRack": 3, "rescale": {"maxBytesPerSecond": "50m"}})),
            &["rescale.maxBytesPerSecond must be at least 64Ki"],
        ),
        (
            "datacenter",
            spec(json!({"datacenter": "dc9"})),
            &["datacenter cannot be changed"],
        ),
        (
            "a rack less, and no levels",
            spec(json!({"racks": [{"name": "dc1-a"}, {"name": "dc1-b"}]})),
            &["two racks have no majority"],
        ),
        (
            "a new remote datacenter that may miss writes",
            spec(json!({"remoteDatacenters": [{"name": "dc2", "seeds": ["h:8101:r:dc2:1"]}]})),
            &["acceptMissedWrites"],
        ),
        (
            "tokens given later",
            spec(json!({"racks": [
                {"name": "dc1-a", "tokens": [1, 2]},
                {"name": "dc1-b", "tokens": [1, 2]},
                {"name": "dc1-c", "tokens": [1, 2]},
            ]})),
            &["a rack's tokens cannot be changed"],
        ),
        (
            "another medium",
            spec(json!({"storage": {"medium": "None"}})),
            &["storage.medium cannot be changed"],
        ),
        (
            "a hash tag given later",
            spec(json!({"dynomite": {"settings": {"hash_tag": "{}"}}})),
            &["hash and hash_tag cannot be changed"],
        ),
        (
            "another hash",
            spec(json!({"dynomite": {"settings": {"hash": "md5"}}})),
            &["hash and hash_tag cannot be changed", "load a backup"],
        ),
    ]
}

/// Changes that are rejected once the ring has served clients, although they are allowed before.
fn wrong_once_served() -> Vec<(&'static str, Value, &'static [&'static str])> {
    let storage = |patch: Value| json!({"spec": {"storage": patch}});
    vec![
        (
            "less storage",
            storage(json!({"size": "1Gi"})),
            &["storage.size cannot shrink"],
        ),
        (
            "another class",
            storage(json!({"className": "fast"})),
            &["storage.className cannot be changed"],
        ),
        (
            "only a token for the metrics of an open ring",
            json!({"spec": {"access": {"metricsTokenSecret": "token"}}}),
            &["set access.passwordRequired to true or false"],
        ),
    ]
}

/// Sends each row's patch with `ask`. Returns a message for each row that the API server did not
/// reject with the expected error.
fn expect_refusals(
    ask: impl Fn(&Value) -> Result<Answer>,
    rows: Vec<(&'static str, Value, &'static [&'static str])>,
) -> Result<Vec<String>> {
    let mut wrong = Vec::new();
    for (what, patch, words) in rows {
        match ask(&patch)? {
            Ok(_) => wrong.push(format!("{what}: was accepted")),
            Err(Refusal(said)) => wrong.extend(
                words
                    .iter()
                    .filter(|word| !said.contains(**word))
                    .map(|word| format!("{what}: {word:?} is not in the refusal: {said}")),
            ),
        }
    }
    Ok(wrong)
}

#[test]
fn invalid_manifests_are_refused_with_the_field_and_the_remedy() -> Result<()> {
    let server = Server::new("e2e-api-invalid")?;
    let create = |patch: &Value| server.try_create(&merged(valid(), patch));
    let mut wrong = expect_refusals(create, wrong_at_creation())?;
    // Test an unknown field through kubectl, which asks for strict validation. Without that, the
    // API server would silently drop the field.
    let unknown = merged(valid(), &json!({"spec": {"replicas": 3}}));
    let said = refusal(&server.cluster, "default", &unknown)?.unwrap_or_default();
    assert!(said.contains("spec.replicas"), "{said}");
    let ring = server.create(&valid())??;
    let change = |patch: &Value| server.try_patch(&ring, "", patch);
    wrong.extend(expect_refusals(change, wrong_as_a_change())?);
    // The operator writes a status long before the ring serves.
    server.patch(&ring, "/status", &json!({"status": {"nodes": "0/6"}}))??;
    for (what, patch, _) in wrong_once_served() {
        let refused = change(&patch)?.err();
        wrong.extend(refused.map(|said| format!("{what} in a ring that never served: {said}")));
    }
    let status = json!({"status": {"servedSince": "2026-11-20T17:00:00Z"}});
    server.patch(&ring, "/status", &status)??;
    wrong.extend(expect_refusals(change, wrong_once_served())?);
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

#[test]
fn a_stored_choice_stays_valid_and_its_removal_locks_nobody_out() -> Result<()> {
    let server = Server::new("e2e-api-choices")?;
    let remote = json!({"name": "dc2", "seeds": ["h:8101:r:dc2:1"]});
    let accepted = merged(remote.clone(), &json!({"acceptMissedWrites": true}));
    let ring = server.create(&merged(
        valid(),
        &json!({"spec": {
            "access": {"passwordRequired": false}, "recovery": {"afterwards": "Serve"},
            "remoteDatacenters": [accepted],
        }}),
    ))??;
    for (spec, is_accepted) in [
        (json!({"remoteDatacenters": [remote]}), true),
        (json!({"consistency": {"durability": "Disk"}}), true),
        (
            json!({"racks": [{"name": "dc1-a"}], "consistency": {"read": "DC_QUORUM"}}),
            true,
        ),
        (json!({"access": null}), true),
        (json!({"access": {"passwordRequired": true}}), true),
        (json!({"access": {"passwordRequired": null}}), false),
    ] {
        let answer = server.try_patch(&ring, "", &json!({"spec": spec}))?;
        assert_eq!(answer.is_ok(), is_accepted, "{spec}: {answer:?}");
    }
    Ok(())
}

#[test]
fn the_size_changes_by_kubectl_scale_and_takes_tokens_along() -> Result<()> {
    let cluster = cluster_with_definitions()?;
    let namespace = Namespace::create(&cluster, "e2e-api-scale")?;
    let racks = ["dc1-a", "dc1-b", "dc1-c"].map(|name| json!({"name": name, "tokens": [1, 2, 3]}));
    let with_tokens = merged(
        valid(),
        &json!({"spec": {"nodesPerRack": 3, "racks": racks}}),
    );
    cluster.apply(&namespace.name, &valid().to_string())?;
    assert_eq!(refusal(&cluster, &namespace.name, &with_tokens)?, None);
    cluster.kubectl(&[
        "scale",
        "dyn",
        "ring",
        "-n",
        &namespace.name,
        "--replicas=1",
    ])?;
    let stored = cluster.json(&["get", "dyn", "ring", "-n", &namespace.name])?;
    assert_eq!(stored["spec"]["nodesPerRack"], 1);
    Ok(())
}

/// Tests that the API server accepts each file in `deploy/examples` unchanged.
#[test]
fn every_example_is_accepted() -> Result<()> {
    let root = dynomite_e2e::cluster::variable("DYNOMITE_E2E_ROOT")?;
    let path = format!("{root}/deploy/examples");
    let args = ["apply", "-n", "default", "--dry-run=server", "-f", &path];
    cluster_with_definitions()?.kubectl(&args).map(drop)
}

#[test]
fn defaults_are_filled_in_by_the_server() -> Result<()> {
    let cluster = cluster_with_definitions()?;
    let namespace = Namespace::create(&cluster, "e2e-api-defaults")?;
    cluster.apply(&namespace.name, &valid().to_string())?;
    let stored = cluster.json(&["get", "dyn", "ring", "-n", &namespace.name])?;
    let rows = [
        ("/spec/datacenter", json!("dc1")),
        ("/spec/consistency", json!({})),
        ("/spec/recovery", json!({"waitSeconds": 300})),
        ("/spec/storage/size", json!("10Gi")),
        ("/spec/storage/retention", json!("Retain")),
        ("/spec/store/memoryPercent", json!(65)),
        ("/spec/dynomite/timeoutMilliseconds", json!(5000)),
        ("/spec/pod/terminationGracePeriodSeconds", json!(60)),
        ("/spec/clusterDomain", json!("cluster.local")),
        ("/spec/health/probePeriodSeconds", json!(1)),
    ];
    for (path, wanted) in rows {
        assert_eq!(stored.pointer(path), Some(&wanted), "{path}");
    }
    let more = merged(
        valid(),
        &json!({"spec": {"storage": {"size": "20Gi"}, "paused": true}}),
    );
    cluster.apply(&namespace.name, &more.to_string())
}

/// Collects the paths of properties that have no description.
fn undescribed(schema: &Value, path: &str, into: &mut Vec<String>) {
    if let Some(properties) = schema.get("properties").and_then(Value::as_object) {
        for (name, property) in properties {
            let path = format!("{path}.{name}");
            if property
                .get("description")
                .and_then(Value::as_str)
                .is_none_or(str::is_empty)
            {
                into.push(path.clone());
            }
            undescribed(property, &path, into);
        }
    }
    if let Some(items) = schema.get("items") {
        undescribed(items, &format!("{path}[]"), into);
    }
}

#[test]
fn every_field_is_explained() -> Result<()> {
    let cluster = cluster_with_definitions()?;
    let definition = cluster.json(&["get", "crd", "dynomiteclusters.dynomite.io"])?;
    let schema = definition
        .pointer("/spec/versions/0/schema/openAPIV3Schema/properties")
        .context("the definition has a schema")?;
    let mut missing = Vec::new();
    for part in ["spec", "status"] {
        undescribed(&schema[part], part, &mut missing);
    }
    assert!(missing.is_empty(), "without a description: {missing:?}");
    let said = cluster.kubectl(&["explain", "dyn.spec.racks"])?;
    assert!(said.contains("one full copy of the data"), "{said}");
    Ok(())
}

#[test]
fn resource_is_listed_under_its_short_names() -> Result<()> {
    let cluster = cluster_with_definitions()?;
    let namespace = Namespace::create(&cluster, "e2e-api-names")?;
    cluster.apply(&namespace.name, &valid().to_string())?;
    for name in ["dyn", "dynomite", "databases", "dynomiteclusters"] {
        let listed = cluster.kubectl(&["get", name, "-n", &namespace.name])?;
        assert!(listed.contains("ring"), "kubectl get {name}: {listed}");
    }
    let header = cluster.kubectl(&["get", "dyn", "-n", &namespace.name, "-o", "wide"])?;
    for column in [
        "READY",
        "NODES",
        "RACKS",
        "PHASE",
        "AGE",
        "DATACENTER",
        "READ",
        "WRITE",
        "DURABILITY",
        "CLOSED",
        "WHY",
    ] {
        assert!(
            header.contains(column),
            "{column} is not a column: {header}"
        );
    }
    Ok(())
}
