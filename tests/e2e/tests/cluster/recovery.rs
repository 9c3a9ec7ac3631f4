//! Tests that rings recover from a total outage with the newest data, without an administrator's
//! decision.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::harm::{self, Cordon, Off, OneWay, Way};
use dynomite_e2e::{Load, Namespace, TestCluster, TestRing, databases, holds, prepare, wait_for};
use serde_json::json;

/// The timeout for a ring to recover fully after a total outage.
const RECOVERY_TIMEOUT: Duration = Duration::from_mins(2);
const RACKS: [&str; 3] = ["dc1-a", "dc1-b", "dc1-c"];

/// The cluster and namespace of a test.
struct Place {
    cluster: TestCluster,
    namespace: Namespace,
}

impl Place {
    fn new(name: &str) -> Result<Self> {
        let (cluster, namespace) = prepare(name)?;
        Ok(Self { cluster, namespace })
    }

    fn ring(&self, name: &str, racks: &[&str], medium: &str) -> Result<TestRing<'_>> {
        TestRing::small(&self.cluster, &self.namespace, name, racks, medium)
    }

    fn kubectl(&self, args: &[&str]) -> Result<String> {
        self.namespace.kubectl(args)
    }
}

/// Waits until the ring is fully healthy, and checks that it never asked for an administrator's
/// decision.
fn comes_back(ring: &TestRing<'_>, pods: usize) -> Result<()> {
    ring.wait_settled(pods, RECOVERY_TIMEOUT)?;
    let asked = ring.events("Stalled")?;
    ensure!(asked.is_empty(), "a person was asked: {asked:?}");
    Ok(())
}

/// Waits until a node's store has applied `count` more writes.
fn writes_go_on(ring: &TestRing<'_>, pod: &str, count: u64) -> Result<()> {
    let taken = || -> Result<u64> {
        let info = ring.redis_cli(pod, &["INFO", "persistence"])?;
        let line = info
            .lines()
            .find_map(|l| l.strip_prefix("rdb_changes_since_last_save:"));
        Ok(line
            .context("the store counts its changes")?
            .trim()
            .parse()?)
    };
    let before = taken()?;
    wait_for("writes to go on", Duration::from_secs(30), || {
        let now = taken()?.saturating_sub(before);
        Ok(holds(now >= count, format!("{now} writes")))
    })
}

#[test]
fn writes_after_a_rack_had_ended_are_not_lost_when_the_others_are_killed() -> Result<()> {
    let place = Place::new("e2e-recovery-killed")?;
    let ring = place.ring("ring", &RACKS, "Volume")?;
    ring.wait_ready()?;
    // Write to database 3 if possible, to check that a node does not count as empty just because
    // its database 0 is empty.
    let database = if databases::are_possible(&ring)? {
        databases::wait_on(&place.cluster, &ring, "ring-dc1-b-0")?;
        "3"
    } else {
        "0"
    };
    // Overwrite the same keys, so that the number of keys does not reveal which replica is newest.
    // Stop writing before the outage, because a later write would hide a loss.
    overwrite(&place, "ring-dc1-b-0", database, "before")?;
    // Cordon all machines, so that node a's replacement pod cannot start and copy the newer data
    // before the other nodes are gone.
    let closed = Cordon::all(&place.cluster)?;
    place.kubectl(&["delete", "pod", "ring-dc1-a-0"])?;
    overwrite(&place, "ring-dc1-b-0", database, "after")?;
    let killed = [
        "ring-dc1-b-0",
        "ring-dc1-c-0",
        "--force",
        "--grace-period=0",
    ];
    place.kubectl(&[&["delete", "pod"], &killed[..]].concat())?;
    drop(closed);
    let begin = Instant::now();
    comes_back(&ring, 3)?;
    println!("whole again after {:.1} s", begin.elapsed().as_secs_f64());
    let heard = ring.events("FreshestServes")?;
    assert!(!heard.is_empty(), "no node had a proof");
    all_have(&ring, database, "after").context(heard.concat())
}

/// The names of the keys that [`overwrite`] writes.
fn keys() -> Vec<String> {
    (0..50).map(|key| format!("key:{key}")).collect()
}

/// Sets 50 keys through a pod's engine. It repeats the write for 1.5 s, because a node saves how
/// far its data has advanced only once a second.
fn overwrite(place: &Place, pod: &str, database: &str, value: &str) -> Result<()> {
    let keys = keys();
    let mut args = vec!["exec", pod, "-c", "store", "--", "redis-cli"];
    args.extend(["-p", "8102", "-n", database]);
    args.extend(["-r", "15", "-i", "0.1", "MSET"]);
    args.extend(keys.iter().flat_map(|key| [key.as_str(), value]));
    let answers = place.kubectl(&args)?;
    ensure!(answers.lines().last() == Some("OK"), "{answers}");
    Ok(())
}

/// Checks that every store has this value under all keys of [`overwrite`].
fn all_have(ring: &TestRing<'_>, database: &str, value: &str) -> Result<()> {
    let keys = keys();
    let mut args = vec!["-n", database, "MGET"];
    args.extend(keys.iter().map(String::as_str));
    for pod in ring.pod_uids()?.keys() {
        let values = ring.redis_cli(pod, &args)?;
        let right = values.lines().filter(|line| *line == value).count();
        ensure!(right == keys.len(), "{pod} has {values:?}");
    }
    Ok(())
}

#[test]
fn ring_and_cache_serve_when_a_machine_stays_off_after_a_power_cut() -> Result<()> {
    let place = Place::new("e2e-recovery-stays-off")?;
    let racks = ["a", "b", "c"]
        .map(|zone| json!({"name": format!("dc1-{zone}"), "zone": format!("zone-{zone}")}));
    let apply = |name: &str, medium: &str| {
        let ring = json!({
            "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteCluster",
            "metadata": {"name": name},
            "spec": {
                "datacenter": "dc1", "nodesPerRack": 1, "racks": racks,
                "storage": {"medium": medium, "size": "64Mi"},
            },
        });
        TestRing::manifest(&place.cluster, &place.namespace, &ring.to_string())
    };
    let (ring, cache) = (apply("ring", "Volume")?, apply("cache", "None")?);
    ring.wait_ready()?;
    cache.wait_ready()?;
    overwrite(&place, "ring-dc1-a-0", "0", "kept")?;
    // Find the operator's Kubernetes node, so that it can be switched on again. Kubernetes would
    // take five minutes to move the operator off a node that stays powered off.
    let hosts = "-o=jsonpath={.items[*].spec.nodeName}";
    let operators = [
        "get",
        "pods",
        "-n",
        dynomite_e2e::operator::NAMESPACE,
        hosts,
    ];
    let (host, rack) = if place.cluster.kubectl(&operators)?.contains("node3") {
        ("node2", "dc1-b")
    } else {
        ("node3", "dc1-c")
    };
    // Freeze all nodes first, so that none can copy from another while the machines are powered off
    // one after the other.
    let (of_ring, of_cache) = (ring.pod_uids()?, cache.pod_uids()?);
    harm::signal_all(of_ring.values().chain(of_cache.values()), "STOP")?;
    let off: Result<Vec<Off>> = harm::NODES.into_iter().map(Off::machine).collect();
    let mut off = off?;
    off.retain(|machine| machine.name() == host);
    // Shorten `waitSeconds` (how long the operator waits for missing replicas) only when a single
    // replica is still missing. The two Kubernetes nodes may start at very different times, so an
    // earlier change would also make the operator give up on the slower one.
    for ring in [&ring, &cache] {
        let only_missing = format!("serves: {}-{rack}-0 may have the freshest data", ring.name);
        ring.wait_status(&[&only_missing], 2 * RECOVERY_TIMEOUT)?;
        ring.patch(&json!({"spec": {"recovery": {"waitSeconds": 10}}}))?;
    }
    for (ring, reason) in [(&ring, "FreshestServes"), (&cache, "BeganEmpty")] {
        let missing = format!("any longer: {}-{rack}-0", ring.name);
        wait_for("two racks to serve", RECOVERY_TIMEOUT, || {
            let (heard, endpoints) = (ring.events(reason)?.concat(), ring.endpoints(&ring.name)?);
            Ok(holds(
                heard.contains(&missing) && endpoints.len() == 2,
                format!("{heard} {endpoints:?}"),
            ))
        })
        .map_err(|error| error.context(ring.describe()))?;
    }
    drop(off);
    comes_back(&cache, 3)?;
    comes_back(&ring, 3)?;
    all_have(&ring, "0", "kept")
}

#[test]
fn ring_keeps_every_acknowledged_write_when_all_pods_are_deleted() -> Result<()> {
    let place = Place::new("e2e-recovery-deleted")?;
    let ring = place.ring("ring", &RACKS, "Volume")?;
    ring.wait_ready()?;
    let has_databases = databases::are_possible(&ring)?;
    if has_databases {
        databases::fill(&place.cluster, &ring, "kept")?;
    }
    let load = Load::new_keys(&ring, "deleted", 4)?;
    writes_go_on(&ring, "ring-dc1-b-0", 200)?;
    place.kubectl(&["delete", "pod", "-l", "app.kubernetes.io/instance=ring"])?;
    let begin = Instant::now();
    comes_back(&ring, 3)?;
    println!("whole again after {:.1} s", begin.elapsed().as_secs_f64());
    let wrote = load.stop()?;
    println!("{wrote:?}\n{:?}", ring.events("FreshestServes")?);
    assert_eq!(
        wrote.lost, 0,
        "acknowledged writes are lost: {:?}",
        wrote.examples
    );

    // The resource is deleted and applied again, and its volumes are kept.
    place.kubectl(&["delete", "dyn", "ring", "--timeout=60s"])?;
    wait_for("the pods to be gone", RECOVERY_TIMEOUT, || {
        let left = ring.pods()?.len();
        Ok(holds(left == 0, format!("{left} pods")))
    })?;
    let keys = "1000";
    let ring = place.ring("ring", &RACKS, "Volume")?;
    comes_back(&ring, 3)?;
    let targets = ring.rack_targets()?;
    Load::run(&["fill", "--target", &targets[0], "--keys", keys])?;
    place.kubectl(&["delete", "dyn", "ring", "--timeout=60s"])?;
    let ring = place.ring("ring", &RACKS, "Volume")?;
    comes_back(&ring, 3)?;
    for target in ring.rack_targets()? {
        Load::verify(&target, keys)?;
    }
    if has_databases {
        databases::check(&place.cluster, &ring, "kept")?;
    }
    Ok(())
}

#[test]
fn ring_in_memory_begins_empty_when_all_its_pods_were_deleted() -> Result<()> {
    let place = Place::new("e2e-recovery-memory")?;
    let ring = place.ring("cache", &RACKS, "None")?;
    ring.wait_ready()?;
    place.kubectl(&["delete", "pod", "-l", "app.kubernetes.io/instance=cache"])?;
    comes_back(&ring, 3)?;
    let heard = ring.events("BeganEmpty")?;
    assert_eq!(heard.len(), 1, "{heard:?}");
    Ok(())
}

#[test]
fn writes_survive_when_each_replica_missed_some_before_all_were_deleted() -> Result<()> {
    let place = Place::new("e2e-recovery-merged")?;
    let ring = place.ring("ring", &RACKS[..2], "Volume")?;
    ring.wait_ready()?;
    let pods = ["ring-dc1-a-0", "ring-dc1-b-0"];
    let host = place.kubectl(&["get", "pod", pods[0], "-o=jsonpath={.spec.nodeName}"])?;
    let partition = [
        OneWay::losing(&host, Way::In, 100)?,
        OneWay::losing(&host, Way::Out, 100)?,
    ];
    for pod in pods {
        let set = [
            "exec",
            pod,
            "-c",
            "store",
            "--",
            "redis-cli",
            "-p",
            "8102",
            "SET",
            pod,
            "kept",
        ];
        assert_eq!(place.kubectl(&set)?.trim(), "OK");
    }
    place.kubectl(&["delete", "pod", "--all"])?;
    drop(partition);
    comes_back(&ring, 2)?;
    let heard = ring.events("FreshestServes")?.concat();
    for pod in pods {
        let values = ring.redis_cli(pod, &["MGET", pods[0], pods[1]])?;
        assert_eq!(values, "kept\nkept", "{heard}");
    }
    ensure!(heard.contains("took 1 keys"), "{heard}");
    Ok(())
}
