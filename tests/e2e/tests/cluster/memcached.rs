//! Tests that a memcached ring keeps its cached items through faults, and never resurrects a
//! deleted or overwritten value.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::harm::{self, CutOff, ENGINE};
use dynomite_e2e::{Load, Namespace, Tally, TestCluster, TestRing, prepare, wait_for};
use serde_json::{Value, json};

const EXAMPLE: &str = include_str!("../../../../deploy/examples/memcached.yaml");
const SETTLE_TIMEOUT: Duration = Duration::from_mins(3);
const PODS: usize = 3;

/// Creates the example ring with one node in each rack. A read asks only its own rack, so the
/// test's client can check each replica separately.
fn start<'a>(
    cluster: &'a TestCluster,
    namespace: &'a Namespace,
    write: &str,
) -> Result<TestRing<'a>> {
    let mut ring: Value = serde_yaml::from_str(EXAMPLE)?;
    ring["spec"]["nodesPerRack"] = json!(1);
    ring["spec"]["consistency"] = json!({"read": "DC_ONE", "write": write});
    let ring = TestRing::manifest(cluster, namespace, &ring.to_string())?;
    ring.wait_settled(PODS, SETTLE_TIMEOUT)?;
    Ok(ring)
}

fn load(ring: &TestRing, thousands: &str) -> Result<Load> {
    Load::start_program(
        "dynomite-cache",
        &[thousands, &ring.rack_targets()?.join(",")],
    )
}

/// Stops the client, and returns its counts for the changes that it made and for its final reads.
fn end(load: Load) -> Result<[Tally; 2]> {
    let tallies: [Tally; 2] = serde_json::from_slice(&load.end()?)?;
    println!("{tallies:?}");
    ensure!(
        tallies[0].acknowledged >= 100,
        "too few changes: {tallies:?}"
    );
    Ok(tallies)
}

fn ensure_warm(tally: &Tally) -> Result<()> {
    ensure!(tally.wrong == 0, "old values came back: {tally:?}");
    ensure!(
        tally.right > 99 * tally.lost,
        "less than 99 % hits: {tally:?}"
    );
    Ok(())
}

#[test]
fn a_roll_under_load_keeps_the_cache_warm_and_a_backup_is_refused() -> Result<()> {
    let (cluster, namespace) = prepare("e2e-memcached")?;
    let ring = start(&cluster, &namespace, "DC_ONE")?;
    let backup = json!({
        "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteBackup",
        "metadata": {"name": "refused"},
        "spec": {"cluster": ring.name},
    });
    cluster.apply(&namespace.name, &backup.to_string())?;

    let (load, before) = (load(&ring, "30")?, ring.pod_uids()?);
    ring.patch(&json!({"spec": {"store": {"settings": {"threads": "3"}}}}))?;
    ring.wait_replaced(&before, SETTLE_TIMEOUT)?;
    ring.wait_settled(PODS, SETTLE_TIMEOUT)?;
    end(load)?.iter().try_for_each(ensure_warm)?;

    let status = namespace.kubectl(&["get", "dynb", "refused", "-o", "jsonpath={.status}"])?;
    ensure!(
        status.contains("Failed") && status.contains("memcached takes no snapshots"),
        "{status}"
    );
    Ok(())
}

/// Injects a fault into a node, and waits until the node has copied from a replica and the ring is
/// fully healthy.
fn heals(
    namespace: &Namespace,
    ring: &TestRing,
    pod: &str,
    harm: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let copies = || {
        let log = namespace.kubectl(&["logs", pod, "--all-containers"])?;
        anyhow::Ok(log.matches("the node has copied").count())
    };
    let before = copies()?;
    harm()?;
    wait_for("the node to copy a replica", SETTLE_TIMEOUT, || {
        Ok((copies()? > before).then_some(()).ok_or_else(String::new))
    })
    .with_context(|| ring.logs(pod))?;
    ring.wait_settled(PODS, SETTLE_TIMEOUT)
}

#[test]
fn crashes_and_a_partition_bring_no_value_back() -> Result<()> {
    let (cluster, namespace) = prepare("e2e-memcached-faults")?;
    let ring = start(&cluster, &namespace, "DC_QUORUM")?;
    let running = load(&ring, "300")?;
    let pods: Vec<_> = ring.pod_uids()?.into_iter().collect();
    let [(a, a_uid), (b, b_uid), (c, _)] = &pods[..] else {
        anyhow::bail!("the ring has the pods {pods:?}");
    };
    heals(&namespace, &ring, a, || harm::kill(a_uid, ENGINE))?;
    heals(&namespace, &ring, b, || {
        harm::kill(b_uid, &["memcached"])?;
        ring.wait_endpoint(b, false, SETTLE_TIMEOUT)?;
        // Kill all sidecars, which interrupts the copy on both sides, whichever node is the donor.
        pods.iter()
            .try_for_each(|(_, uid)| harm::replace_sidecar(uid, "KILL"))
    })?;
    heals(&namespace, &ring, c, || {
        let machine = namespace.kubectl(&["get", "pod", c, "-o", "jsonpath={.spec.nodeName}"])?;
        let _cut = CutOff::node(&machine)?;
        ring.wait_endpoint(c, false, SETTLE_TIMEOUT)
    })?;
    ensure_warm(&end(running)?[1])?;

    // Kill all engines at once, so that no replica is known to have complete data. The cache must
    // still serve again without manual intervention.
    pods.iter()
        .try_for_each(|(_, uid)| harm::signal(uid, ENGINE, "STOP"))?;
    pods.iter()
        .try_for_each(|(_, uid)| harm::kill(uid, ENGINE))?;
    let running = load(&ring, "1")?;
    ring.wait_settled(PODS, SETTLE_TIMEOUT)?;
    let [_, after]: [Tally; 2] = serde_json::from_slice(&running.end()?)?;
    ensure_warm(&after)
}
