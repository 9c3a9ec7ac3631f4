//! Tests the normal case: applying a manifest creates a ring that serves, and its status shows what
//! an administrator needs to know.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_api::Token;
use dynomite_e2e::canary;
use dynomite_e2e::data::in_sync;
use dynomite_e2e::order::{wait_ordered, wait_primaries};
use dynomite_e2e::ring::READY_TIMEOUT;
use dynomite_e2e::{Load, SharedRing, TestCluster, TestRing, holds, wait_for};
use serde_json::json;

const KEYS: u64 = 10_000;

#[test]
fn three_zones_serve_what_one_rack_has_written() -> Result<()> {
    let shared = SharedRing::get()?;
    let (ring, took) = (shared.ring()?, shared.startup);
    println!("from apply to Ready: {:.1} s", took.as_secs_f64());
    ensure!(took < Duration::from_mins(1), "took {} s", took.as_secs());
    ring.wait_settled(6, READY_TIMEOUT)?;
    check_tokens(&ring)?;
    check_data(&ring)?;
    ring.wait_settled(6, READY_TIMEOUT)?;
    check_words(&shared.cluster, &ring)
}

/// Tests that a difference between replicas is reported, and that it is repaired if the spec allows
/// that. In a leaderless ("classical") ring, two concurrent writers can cause such a difference.
#[test]
fn differences_are_told_and_repaired() -> Result<()> {
    let shared = SharedRing::get()?;
    let (cluster, ring) = (&shared.cluster, &shared.ring()?);
    ring.wait_settled(6, READY_TIMEOUT)?;
    let uids = ring.pod_uids()?;
    let compare = |repair: bool| {
        let spec = json!({"enabled": true, "intervalSeconds": 10, "repair": repair});
        ring.patch(&json!({"spec": {"compare": spec}}))
    };
    let was_ordered = ring.condition("OneOrder")?.1 != "EngineUnaware";
    // Turn the automatic repair of differences off in the same patch, so that the nodes have that
    // setting before the test makes any key differ.
    let spec = json!({"consistency": {"order": "Classical"}, "compare": {"repair": false}});
    ring.patch(&json!({"spec": spec}))?;
    wait_primaries(ring, uids.len(), Duration::from_mins(1))?;
    compare(false)?;
    let racks = ["dc1-a", "dc1-b", "dc1-c"];
    for (rack, value) in racks.iter().zip(["canary-first", "most", "most"]) {
        ring.redis_cli(&format!("ring-{rack}-0"), &["SET", "canary-raced", value])?;
    }
    ring.redis_cli("ring-dc1-c-0", &["HSET", "canary-lone", "field", "value"])?;
    let limit = Duration::from_mins(3);
    wait_for("the ring to say that keys differ", limit, || {
        let level = ring.condition("ReplicasLevel")?;
        let told = level.1 == "ReplicasDiffer" && level.2.starts_with("2 keys");
        Ok(holds(told, format!("{level:?}")))
    })?;
    let still = ring.redis_cli("ring-dc1-a-0", &["GET", "canary-raced"])?;
    ensure!(still == "canary-first", "it is only told: {still}");
    compare(true)?;
    wait_for("the replicas to be in sync", limit, || {
        let level = ring.condition("ReplicasLevel")?;
        // Also accept the reason `NotNumbered`. Netflix's engine gives writes no sequence numbers,
        // so the status can only say that no difference is known.
        Ok(holds(
            level.0 == "True" || level.1 == "NotNumbered",
            format!("{level:?}"),
        ))
    })?;
    for rack in racks {
        let pod = format!("ring-{rack}-0");
        let raced = ring.redis_cli(&pod, &["GET", "canary-raced"])?;
        let lone = ring.redis_cli(&pod, &["EXISTS", "canary-lone"])?;
        ensure!(
            (&*raced, &*lone) == ("most", "0"),
            "{pod} has {raced:?}, {lone}"
        );
    }
    let path = format!(
        "/api/v1/namespaces/{}/pods/ring-dc1-a-0:8080/proxy/metrics",
        ring.namespace()
    );
    let metrics = cluster.kubectl(&["get", "--raw", &path])?;
    let repaired = "dynomite_compare_keys_repaired_total 1";
    ensure!(metrics.lines().any(|line| line == repaired), "{metrics}");
    wait_for("an Event about the repair", limit, || {
        let events = ring.events("KeysRepaired")?.concat();
        Ok(holds(events.contains("2 of "), events))
    })?;
    canary::check(cluster, ring.namespace(), &[])?;
    ring.patch(&json!({"spec": {"compare": null, "consistency": {"order": null}}}))?;
    if was_ordered {
        wait_ordered(cluster, ring, limit)?;
    }
    ring.wait_settled(uids.len(), limit)?;
    ensure!(ring.pod_uids()? == uids, "a pod was replaced");
    Ok(())
}

/// Checks that the six nodes have evenly spread tokens, the same in every rack.
fn check_tokens(ring: &TestRing) -> Result<()> {
    let tokens = ring.tokens()?;
    let mut wanted = BTreeMap::new();
    for rack in ["dc1-a", "dc1-b", "dc1-c"] {
        for index in 0..2 {
            let token = Token::evenly_spread(index, 2).context("two nodes")?;
            wanted.insert(format!("ring-{rack}-{index}"), u64::from(token.0));
        }
    }
    assert_eq!(tokens, wanted);
    let pods = ring.pods()?;
    assert_eq!(pods.len(), 6);
    let nodes: BTreeSet<_> = pods
        .iter()
        .map(|pod| pod["spec"]["nodeName"].as_str())
        .collect();
    assert_eq!(nodes.len(), 3, "each rack in a zone of its own: {nodes:?}");
    Ok(())
}

/// Checks that data written through one rack can be read through every rack.
fn check_data(ring: &TestRing) -> Result<()> {
    let targets = ring.rack_targets()?;
    let keys = KEYS.to_string();
    let written = Load::run(&["fill", "--target", &targets[0], "--keys", &keys])?;
    assert_eq!(written.acknowledged, KEYS);
    // A quorum write does not wait for the third rack, and reads there see only that rack's data.
    // So wait until it is in sync.
    in_sync(ring)?;
    for target in &targets {
        let read = Load::run(&["verify", "--target", target, "--keys", &keys])?;
        assert_eq!(
            (read.right, read.wrong),
            (KEYS, 0),
            "through {target}: {read:?}"
        );
    }
    Ok(())
}

/// Checks that `kubectl get` and `kubectl describe` show the most important facts.
fn check_words(cluster: &TestCluster, ring: &TestRing) -> Result<()> {
    let listed = cluster.kubectl(&["get", "dyn", &ring.name, "-n", ring.namespace()])?;
    for word in ["True", "6/6", "3/3", "Ready"] {
        assert!(listed.contains(word), "{word} is not in: {listed}");
    }
    let described = cluster.kubectl(&["describe", "dyn", &ring.name, "-n", ring.namespace()])?;
    for word in [
        "ring-dc1-a-0",
        "1383429731",
        "zone-a",
        "Available",
        "Headroom",
    ] {
        assert!(described.contains(word), "{word} is not in: {described}");
    }
    let endpoints = ring.endpoints(&ring.name)?;
    assert_eq!(endpoints.len(), 6, "{endpoints:?}");
    assert_eq!(
        ring.endpoints("ring-dc1-b")?,
        ["ring-dc1-b-0", "ring-dc1-b-1"]
    );
    Ok(())
}

/// Tests that the nodes keep their tokens when the ring's status is wiped, even if pods and the
/// operator restart meanwhile.
#[test]
fn tokens_survive_a_wiped_status() -> Result<()> {
    let shared = SharedRing::get()?;
    let (operator, ring) = (&shared.operator, &shared.ring()?);
    let before = ring.tokens()?;
    let pods = ring.pod_uids()?;
    let wipe = [
        "patch",
        "dyn",
        &ring.name,
        "--subresource=status",
        "--type=merge",
        "-p",
        r#"{"status":null}"#,
    ];
    // Stop the operator, wipe the status and delete some pods. The restarted operator must then
    // assign the same tokens without help from the status.
    operator.scale(0)?;
    shared.kubectl(&wipe)?;
    let gone = ["ring-dc1-a-0", "ring-dc1-a-1"];
    for pod in gone {
        shared.kubectl(&["delete", "pod", pod, "--wait=false"])?;
    }
    assert!(ring.tokens()?.is_empty(), "the status is wiped");
    operator.scale(1)?;
    ring.wait_settled(6, READY_TIMEOUT)?;
    assert_eq!(ring.tokens()?, before);
    for (name, uid) in ring.pod_uids()? {
        let same = pods.get(&name) == Some(&uid);
        assert_eq!(same, !gone.contains(&name.as_str()), "{name}");
    }
    // Now wipe only the status, while the operator is running.
    let pods = ring.pod_uids()?;
    shared.kubectl(&wipe)?;
    wait_for(
        "the status to be written again",
        Duration::from_secs(30),
        || {
            let now = ring.tokens()?;
            Ok(holds(now == before, format!("{now:?}")))
        },
    )?;
    ring.wait_settled(6, Duration::from_mins(1))?;
    assert_eq!(ring.pod_uids()?, pods, "no pod was restarted");
    check_data(ring)
}
