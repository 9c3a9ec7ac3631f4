//! Tests that a ring recovers when nodes restart while another zone is down for maintenance.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::chaos::RaceHistory;
use dynomite_e2e::data::in_sync;
use dynomite_e2e::harm::{self, Off, STORE};
use dynomite_e2e::order::{facts, wait_ordered};
use dynomite_e2e::restart::Restart;
use dynomite_e2e::{Load, Namespace, TestCluster, TestRing, operator, prepare, wait_for};
use jiff::Timestamp;
use serde_json::json;

const SETTLE_TIMEOUT: Duration = Duration::from_mins(2);
/// How soon clients must get a reply after a restarted store has loaded its files. It allows for a
/// test machine that runs two Kubernetes clusters at once.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
const ZONES: [&str; 3] = ["a", "b", "c"];

fn apply<'a>(
    cluster: &'a TestCluster,
    namespace: &'a Namespace,
    name: &str,
    medium: &str,
) -> Result<TestRing<'a>> {
    let ring = json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster",
        "metadata": {"name": name},
        "spec": {
            "nodesPerRack": 1,
            "racks": ZONES.map(|zone| json!({"name": zone, "zone": format!("zone-{zone}")})),
            "consistency": {"read": "DC_QUORUM", "write": "DC_QUORUM"},
            "compare": {"enabled": false},
            "storage": {"medium": medium, "size": "1Gi"},
            // Make the operator ask an administrator, instead of giving up by itself on a replica
            // that stays down.
            "recovery": {"afterwards": "Ask"},
        },
    });
    TestRing::manifest(cluster, namespace, &ring.to_string())
}

/// Moves the leader into `rack`, with an annotation that forbids leaders in the other racks.
fn lead_in(ring: &TestRing, rack: &str) -> Result<()> {
    let others: Vec<&str> = ZONES.into_iter().filter(|it| *it != rack).collect();
    ring.patch(
        &json!({"metadata": {"annotations": {"dynomite.io/no-leaders-in": others.join(",")}}}),
    )?;
    wait_for("the leader to move", SETTLE_TIMEOUT, || {
        let role = ring.redis_cli(&format!("ring-{rack}-0"), &["ROLE"])?;
        Ok(role.starts_with("master").then_some(()).ok_or(role))
    })
}

/// Waits until a restarted node serves, votes again, and is part of a majority.
fn returns(cluster: &TestCluster, ring: &TestRing, pod: &str, since: Timestamp) -> Result<Restart> {
    let restart = Restart::after(cluster, ring, pod, since, SETTLE_TIMEOUT)?;
    wait_for(&format!("{pod} to count"), SETTLE_TIMEOUT, || {
        let facts = facts(cluster, ring, pod)?;
        Ok((facts["admitted"] == true && facts["majority"] == true)
            .then_some(())
            .ok_or(facts.to_string()))
    })
    .with_context(|| ring.logs(pod))?;
    Ok(restart)
}

#[test]
fn writes_go_on_after_restarts_while_a_machine_is_off() -> Result<()> {
    let (cluster, namespace) = prepare("e2e-restarts")?;
    let (ring, cache) = (
        apply(&cluster, &namespace, "ring", "Volume")?,
        apply(&cluster, &namespace, "cache", "None")?,
    );
    for ring in [&ring, &cache] {
        ring.wait_ready()?;
        wait_ordered(&cluster, ring, SETTLE_TIMEOUT)?;
    }
    // Do not power off the operator's Kubernetes node, because Kubernetes would take five minutes
    // to move the operator elsewhere.
    let hosts = cluster.kubectl(&[
        "get",
        "pods",
        "-n",
        operator::NAMESPACE,
        "-o=jsonpath={.items[*].spec.nodeName}",
    ])?;
    let (away, stays) = if hosts.contains("node3") {
        (1, 2)
    } else {
        (2, 1)
    };
    let target = |ring: &TestRing| {
        anyhow::Ok(format!(
            "{}:8102",
            ring.address(&format!("{}-{}-0", ring.name, ZONES[stays]))?
        ))
    };

    let load = Load::writing(&ring, &target(&ring)?, "hammer", &["--retries", "0"])?;
    lead_in(&ring, ZONES[away])?;
    lead_in(&ring, "a")?;
    let tally = load.stop()?;
    ensure!(
        tally.acknowledged > 0 && (tally.failed, tally.lost) == (0, 0),
        "{tally:?}"
    );
    let off_since = Timestamp::now();
    let race =
        |ring| Load::start_program("dynomite-history", &["race", "--targets", &target(ring)?]);
    let races = [race(&ring)?, race(&cache)?];
    let off = Off::machine(harm::NODES[away])?;

    namespace.kubectl(&["delete", "pod", "ring-a-0", "cache-a-0", "--wait=false"])?;
    let deleted = returns(&cluster, &ring, "ring-a-0", off_since)?;
    let copied = returns(&cluster, &cache, "cache-a-0", off_since)?;
    lead_in(&ring, ZONES[stays])?;
    wait_for("the follower to have a position", SETTLE_TIMEOUT, || {
        let exists = ring.redis_cli("ring-a-0", &["-n", "1", "DBSIZE"])?;
        Ok((exists == "1").then_some(()).ok_or(exists))
    })?;
    let since = Timestamp::now();
    harm::kill(&ring.pod_uids()?["ring-a-0"], STORE)?;
    let killed = returns(&cluster, &ring, "ring-a-0", since)?;
    ensure!(
        deleted.has_resumed && killed.has_resumed,
        "{}",
        ring.logs("ring-a-0")
    );

    drop(off);
    for ((ring, race), restarts) in [&ring, &cache]
        .into_iter()
        .zip(races)
        .zip([vec![deleted, killed], vec![copied]])
    {
        Restart::after(
            &cluster,
            ring,
            &format!("{}-{}-0", ring.name, ZONES[away]),
            since,
            SETTLE_TIMEOUT,
        )?;
        wait_ordered(&cluster, ring, SETTLE_TIMEOUT)?;
        let history: RaceHistory = serde_json::from_slice(&race.end()?)?;
        history.judge()?;
        for restart in restarts {
            let waited = history
                .wait_after(restart.loaded)
                .context("no later answer")?;
            println!(
                "{}: the first answer came {waited:?} after the store had loaded",
                ring.name
            );
            ensure!(waited < ANSWER_TIMEOUT, "{restart:?}: {waited:?}");
        }
        in_sync(ring)?;
    }
    assert_eq!(ring.events("NodeCopied")?, [""; 0]);
    assert!(
        ring.events("NodeResumed")?
            .concat()
            .contains("ring-a-0 has resumed")
    );
    assert!(
        cache
            .events("NodeCopied")?
            .concat()
            .contains("because its store keeps no files")
    );
    namespace.delete(Duration::from_mins(2))
}
