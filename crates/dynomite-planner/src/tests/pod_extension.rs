//! Tests of the containers, volumes and security contexts that `spec.pod` adds to the pods.

use dynomite_api::crd::DynomiteBackup;
use jiff::SignedDuration;
use serde_json::{Value, json};

use super::platforms::{POD, message, pod, typed};
use crate::fake_cluster::{FakeCluster, resource};
use crate::objects::{Images, image_check, scratch};
use crate::spec::Cluster;

fn extension(shipper: &str) -> Value {
    json!({
        "containers": [{"name": "shipper", "image": shipper, "ports": [{"containerPort": 2020}]}],
        "initContainers": [{"name": "fetch", "image": "fetch:1"}],
        "volumes": [
            {"name": "ca", "configMap": {"name": "ca"}},
            {"name": "vault", "projected": {"sources": [{"serviceAccountToken": {"audience": "vault", "path": "token"}}]}},
        ],
        "volumeMounts": [{"name": "ca", "mountPath": "/etc/ssl/certs"}],
        "env": [{"name": "TZ", "value": "UTC"}],
        "securityContext": {"supplementalGroupsPolicy": "Strict"},
        "containerSecurityContext": {"runAsNonRoot": true},
    })
}

fn extend(world: &mut FakeCluster, extension: Value) {
    world.edit(|spec| spec.pod = typed(extension));
}

fn names(list: &Value) -> Vec<&str> {
    let entries = list.as_array().into_iter().flatten();
    entries.filter_map(|it| it["name"].as_str()).collect()
}

fn replaced(world: &FakeCluster, before: &[String]) -> usize {
    let now = world.uids();
    before.iter().filter(|it| !now.contains(it)).count()
}

fn go_on(world: &mut FakeCluster) {
    for _ in 0..60 {
        world.pass();
    }
}

#[test]
fn nodes_get_all_of_it_by_a_roll_and_other_pods_no_container() {
    let mut world = FakeCluster::settled(3, 1);
    let before = world.uids();
    extend(&mut world, extension("shipper:1"));
    world.settle();
    assert_eq!(replaced(&world, &before), 3);
    let cluster = world.cluster();
    let (images, backup) = (Images::of_installation(&cluster), DynomiteBackup::default());
    let node = json!(pod(&mut world).spec);
    let scratch = json!(scratch(&cluster, &images, &[], &backup, 1).spec);
    let check = json!(image_check(&cluster, &[]).spec);
    assert_eq!(names(&node["initContainers"]), ["fetch", "sidecar"]);
    assert_eq!(names(&node["containers"]), ["store", "dynomite", "shipper"]);
    assert_eq!(
        node["containers"][2],
        extension("shipper:1")["containers"][0]
    );
    assert!(names(&node["volumes"]).ends_with(&["ca", "vault"]));
    assert_eq!(names(&scratch["initContainers"]), ["sidecar"]);
    assert_eq!(names(&scratch["volumes"]).last(), Some(&"ca"));
    for sidecar in [&node["initContainers"][1], &scratch["initContainers"][0]] {
        assert_eq!(names(&sidecar["env"]).last(), Some(&"TZ"));
        assert_eq!(names(&sidecar["volumeMounts"]).last(), Some(&"ca"));
    }
    for pod in [&node, &scratch, &check] {
        let (of_pod, of_store) = (
            &pod["securityContext"],
            &pod["containers"][0]["securityContext"],
        );
        assert_eq!(of_pod["supplementalGroupsPolicy"], "Strict");
        assert_eq!(of_pod["fsGroup"], 65_532);
        assert_eq!(
            [
                &of_store["runAsNonRoot"],
                &of_store["readOnlyRootFilesystem"]
            ],
            [true; 2]
        );
    }
    for pod in [&scratch, &check] {
        assert_eq!(names(&pod["containers"]), ["store"]);
    }
}

#[test]
fn a_wrong_entry_is_refused_with_its_reason_and_changes_no_pod() {
    let token = |token: Value| json!({"name": "v", "projected": {"sources": [{"serviceAccountToken": token}]}});
    let with = |field: &str, entry: Value| json!({"name": "c", field: [entry]});
    let mut serving = FakeCluster::settled(3, 1);
    extend(&mut serving, extension("shipper:1"));
    serving.settle();
    for (field, entry, words) in [
        (
            "containers",
            json!({"name": "store"}),
            "ring's container store",
        ),
        (
            "initContainers",
            json!({"name": "sidecar"}),
            "ring's container sidecar",
        ),
        (
            "containers",
            with("ports", json!({"containerPort": 8080})),
            "port 8080",
        ),
        (
            "containers",
            with("ports", json!({"containerPort": 22222})),
            "port 22222",
        ),
        (
            "containers",
            with("ports", json!({"containerPort": 1, "name": "redis"})),
            "port redis",
        ),
        (
            "containers",
            with("volumeMounts", json!({"name": "data", "mountPath": "/d"})),
            "volume data",
        ),
        (
            "initContainers",
            with("volumeMounts", json!({"name": "tls", "mountPath": "/t"})),
            "volume tls",
        ),
        (
            "containers",
            with("env", json!({"name": "A", "valeu": "b"})),
            "unknown field env.0.valeu",
        ),
        (
            "containers",
            json!({"name": "c", "args": "run"}),
            "is not as in a pod's spec",
        ),
        (
            "volumes",
            json!({"name": "backups-main"}),
            "volume backups-main",
        ),
        (
            "volumes",
            json!({"name": "v", "persistentVolumeClaim": {"claimName": "data-ring-a-0"}}),
            "a node's data",
        ),
        (
            "volumes",
            token(json!({"path": "t"})),
            "token for the API server",
        ),
        (
            "volumes",
            token(json!({"path": "t", "audience": "https://kubernetes.default.svc"})),
            "token for the API server",
        ),
        (
            "volumeMounts",
            json!({"name": "run", "mountPath": "/r"}),
            "volume run",
        ),
        (
            "volumeMounts",
            json!({"name": "v", "mountPath": "/data/store"}),
            "directory /data",
        ),
        (
            "volumeMounts",
            json!({"name": "v", "mountPath": "/etc"}),
            "directory /etc/dynomite/tls",
        ),
        (
            "initContainers",
            json!({"name": "c", "securityContext": {"runAsUser": 0}}),
            "which is root",
        ),
        ("env", json!({"name": "POD_IP"}), "sets POD_IP"),
        (
            "env",
            json!({"name": "DYNOMITE_RING"}),
            "sets DYNOMITE_RING",
        ),
    ] {
        let mut new = FakeCluster::new(resource(3, 1));
        extend(&mut new, json!({field: [entry]}));
        assert!(
            Cluster::new(&new.resource, &new.defaults).is_err(),
            "{words}"
        );
        let mut world = serving.clone();
        extend(&mut world, json!({field: [entry]}));
        go_on(&mut world);
        let said = message(&world, "FieldLeftOut");
        assert!(
            said.starts_with(&format!("spec.pod.{field}[0]: ")) && said.contains(words),
            "{said}"
        );
        assert_eq!(
            world.observed.stateful_sets, serving.observed.stateful_sets,
            "{words}"
        );
    }
}

#[test]
fn a_container_that_crashes_is_named_and_reaches_one_pod_only() {
    let mut world = FakeCluster::settled(3, 1);
    let before = world.uids();
    world.crashing.push("shipper:1".to_owned());
    extend(&mut world, extension("shipper:1"));
    go_on(&mut world);
    assert_eq!(replaced(&world, &before), 1);
    let status = json!(world.resource.status).to_string();
    assert!(
        status.contains("container shipper keeps crashing"),
        "{status}"
    );

    // Simulate the short moment in which the crashing container runs and is ready.
    world.crashing.clear();
    let runs = json!([{"name": "shipper", "ready": true, "restartCount": 4, "state": {"running": {"startedAt": world.now}}}]);
    pod(&mut world)
        .status
        .as_mut()
        .expect("a status")
        .container_statuses = typed(runs);
    for _ in 0..5 {
        world.pass();
    }
    assert_eq!(replaced(&world, &before), 1);
    world.now += SignedDuration::from_mins(1);
    world.settle();
    assert_eq!(replaced(&world, &before), 3);
}

#[test]
fn a_container_that_crashes_in_all_pods_costs_no_replica_and_can_be_corrected() {
    let mut world = FakeCluster::settled(3, 2);
    extend(&mut world, extension("shipper:1"));
    world.settle();
    let (before, wiped) = (world.uids(), world.wiped);
    world.crashing.push("shipper:1".to_owned());
    go_on(&mut world);
    world.now += SignedDuration::from_hours(1);
    go_on(&mut world);
    assert_eq!(world.uids(), before);
    assert!(world.lives[POD].proof.is_some());
    let status = json!(world.resource.status).to_string();
    assert!(
        status.contains("in no Service, because its container shipper"),
        "{status}"
    );

    // Simulate an operator that has just started, and so has no report from any node yet.
    extend(&mut world, extension("shipper:2"));
    world.pass();
    world.mute = world.lives.keys().cloned().collect();
    world.tick();
    let unheard = world.uids();
    go_on(&mut world);
    assert_eq!(world.uids(), unheard);
    world.mute.clear();
    for _ in 0..200 {
        world.pass();
        let without_proof = world.lives.values().filter(|it| it.proof.is_none());
        assert!(without_proof.count() <= 1, "one node leaves at a time");
    }
    assert_eq!((replaced(&world, &before), world.wiped), (6, wiped));
}

#[test]
fn an_init_container_that_does_not_end_is_named() {
    let mut world = FakeCluster::settled(3, 1);
    world.mute.push(POD.to_owned());
    world.tick();
    pod(&mut world)
        .status
        .as_mut()
        .expect("a status")
        .init_container_statuses = typed(json!([
        {"name": "fetch", "ready": false, "state": {"running": {}}},
        {"name": "sidecar", "ready": false, "state": {"waiting": {"reason": "PodInitializing"}}},
    ]));
    assert!(message(&world, "NodeUnknown").contains("waits for init container fetch"));
}
