//! Tests that a ring survives killed processes and pods, a disconnected zone, and outages of the
//! operator and the API server.
//!
//! All tests share one ring, which must be Ready again after each of them.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::data::in_sync;
use dynomite_e2e::harm::{self, Cordon, CutOff, ENGINE, NoApiServer, OneWay, STORE, Way};
use dynomite_e2e::shared_ring::{KEYS, NAMESPACE};
use dynomite_e2e::{
    CommandOutput, EndpointWatch, Load, SharedRing, Tally, TestCluster, TestRing, holds, wait_for,
};
use dynomite_e2e::{canary, order};
use serde_json::json;

/// The time limit for a node that cannot serve to leave the endpoints.
const ENDPOINT_REMOVAL_TIMEOUT: Duration = Duration::from_secs(3);
/// The time limit for a node to serve again after it lost a process or its pod.
const RECOVERY_TIMEOUT: Duration = Duration::from_mins(1);
/// The timeout for a ring to be fully healthy and in sync after a partition or an outage of the
/// operator.
const SETTLE_TIMEOUT: Duration = Duration::from_mins(2);

/// The time limit for Kubernetes to notice that a node is ready.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// The time limit for a node to get a fresh pod, a fresh volume and all data.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_mins(3);

/// The clients that run during a fault: a writer through every rack, and a reader at the affected
/// node.
struct Witnesses {
    writer: Load,
    reader: Load,
}

impl Witnesses {
    fn of(ring: &TestRing, victim: &str, name: &str) -> Result<Self> {
        let targets = ring.rack_targets()?.join(",");
        let node = format!(
            "{victim}.{}-nodes.{}.svc.cluster.local:8102",
            ring.name,
            ring.namespace()
        );
        Ok(Self {
            writer: Load::hammer(ring, &targets, name)?,
            reader: Load::start(&["watch", "--target", &node, "--keys", KEYS])?,
        })
    }

    /// Checks that no acknowledged write was lost, and that the node never gave a wrong answer.
    fn judge(self) -> Result<Tally> {
        let read = self.reader.stop()?;
        assert_eq!(
            read.wrong, 0,
            "the node answered wrongly: {:?}",
            read.examples
        );
        assert!(read.right > 0, "the node was never read");
        let wrote = self.writer.stop()?;
        assert_eq!(
            wrote.lost, 0,
            "acknowledged writes are lost: {:?}",
            wrote.examples
        );
        assert!(
            wrote.acknowledged > 100,
            "hardly anything was written: {wrote:?}"
        );
        Ok(wrote)
    }
}

/// Injects a fault into a node under load, and returns how long the node took to leave the
/// Service's endpoints.
fn harmed(
    victim: &str,
    name: &str,
    harm: impl FnOnce(&TestRing) -> Result<()>,
) -> Result<Duration> {
    let fixture = SharedRing::get()?;
    let ring = fixture.ring()?;
    let token = ring.tokens()?.get(victim).copied();
    let witnesses = Witnesses::of(&ring, victim, name)?;
    let mut endpoints = EndpointWatch::start(
        &fixture.cluster,
        ring.namespace(),
        &ring.name,
        victim,
        RECOVERY_TIMEOUT,
    )?;
    let begin = Instant::now();
    harm(&ring)?;
    let seen = |at: Instant| at.saturating_duration_since(begin);
    let withdrawn = seen(endpoints.wait(victim, false, ENDPOINT_REMOVAL_TIMEOUT)?);
    let back = seen(endpoints.wait(victim, true, RECOVERY_TIMEOUT)?);
    ring.wait_ready()?;
    let wrote = witnesses.judge()?;
    assert_eq!(
        wrote.failed, 0,
        "writes failed on every rack: {:?}",
        wrote.examples
    );
    assert_eq!(
        ring.tokens()?.get(victim).copied(),
        token,
        "the node keeps its token"
    );
    in_sync(&ring)?;
    println!(
        "{name}: out of the endpoints after {:.1} s, back after {:.1} s, {} writes, {} of them by a second try",
        withdrawn.as_secs_f64(),
        back.as_secs_f64(),
        wrote.acknowledged,
        wrote.retried
    );
    Ok(withdrawn)
}

#[test]
fn killed_store_leaves_the_endpoints_and_returns_warm() -> Result<()> {
    const VICTIM: &str = "ring-dc1-a-0";
    let fixture = SharedRing::get()?;
    let ring = fixture.ring()?;
    // Make the last line of the store's log contain user data, as the lines of a crash report do.
    ring.redis_cli(VICTIM, &["CONFIG", "SET", "crash-log-enabled", "no"])?;
    let log = "redis.log(redis.LOG_WARNING, 'canary-value')";
    ring.redis_cli(VICTIM, &["EVAL", log, "0"])?;
    let uid = &ring.pod_uids()?[VICTIM];
    harmed(VICTIM, "store", |_| harm::signal(uid, STORE, "SEGV"))?;
    let report = order::report(&fixture.cluster, &ring, VICTIM)?;
    assert_eq!(
        report["storeProcess"]["lastExit"],
        "killed by signal 11; see the log of container store"
    );
    let log = ["logs", "-n", ring.namespace(), VICTIM, "-c", "store"];
    assert!(fixture.cluster.kubectl(&log)?.contains("canary-value"));
    canary::check(&fixture.cluster, ring.namespace(), &[])
}

#[test]
fn killed_engine_leaves_the_endpoints_and_returns_warm() -> Result<()> {
    harmed("ring-dc1-b-1", "engine", |ring| {
        harm::kill(&ring.pod_uids()?["ring-dc1-b-1"], ENGINE)
    })
    .map(drop)
}

#[test]
fn killed_pod_leaves_the_endpoints_and_returns_warm() -> Result<()> {
    let fixture = SharedRing::get()?;
    let victim = "ring-dc1-c-0";
    let before = fixture.ring()?.pod_uids()?[victim].clone();
    harmed(victim, "pod", |ring| {
        let args = [
            "delete",
            "pod",
            victim,
            "-n",
            ring.namespace(),
            "--grace-period=0",
            "--force",
            "--wait=false",
        ];
        fixture.cluster.kubectl(&args).map(drop)
    })?;
    assert_ne!(
        fixture.ring()?.pod_uids()?[victim],
        before,
        "the pod is another one"
    );
    Ok(())
}

#[test]
fn killed_sidecar_does_not_take_its_node_out() -> Result<()> {
    harmed_sidecar("KILL")
}

#[test]
fn hung_sidecar_does_not_take_its_node_out() -> Result<()> {
    harmed_sidecar("STOP")
}

/// Sends a signal to a sidecar, and checks that a new sidecar process replaces it without
/// Kubernetes restarting the container.
fn harmed_sidecar(signal: &str) -> Result<()> {
    let fixture = SharedRing::get()?;
    let ring = fixture.ring()?;
    let victim = "ring-dc1-a-1";
    let uid = ring.pod_uids()?[victim].clone();
    // Check the total resident memory only in the optimised build. Most of it is code, which is
    // much larger in the development build.
    let with_code = dynomite_e2e::optimised().then_some(("VmRSS", 15));
    for (figure, limit_mib) in with_code.into_iter().chain([("RssAnon", 6)]) {
        let resident = harm::memory_kib(harm::sidecar(&uid)?, figure)?;
        println!("the sidecar's {figure} is {resident} KiB");
        assert!(resident < limit_mib * 1024, "the limit is {limit_mib} MiB");
    }
    let restarts = ring.restarts()?[victim];
    let ready = |ring: &TestRing| -> Result<serde_json::Value> {
        let pods = ring.pods()?;
        let pod = pods.iter().find(|p| p["metadata"]["name"] == victim);
        let conditions = pod.and_then(|pod| pod["status"]["conditions"].as_array());
        let ready = conditions.and_then(|all| all.iter().find(|c| c["type"] == "Ready"));
        Ok(ready.context("the pod has the condition")?.clone())
    };
    // Also wait for the pod's readiness, because the ring's status shows a node as ready before
    // Kubernetes does.
    wait_for(
        "Kubernetes to call the pod ready",
        DETECTION_TIMEOUT,
        || {
            let ready = ready(&ring)?;
            Ok(holds(ready["status"] == "True", &ready))
        },
    )?;
    let before = ready(&ring)?["lastTransitionTime"].clone();
    harm::replace_sidecar(&uid, signal)?;
    Load::wait_node_ready(&ring.address(victim)?, Duration::from_secs(10))?;
    ring.wait_ready()?;
    assert_eq!(ring.pod_uids()?[victim], uid);
    // Require uninterrupted readiness only after a hang (SIGSTOP), because a crash may fail a
    // readiness probe that is in flight.
    if signal == "STOP" {
        assert_eq!(
            ready(&ring)?["lastTransitionTime"],
            before,
            "its pod was ready all the time"
        );
    }
    assert_eq!(
        ring.restarts()?[victim],
        restarts,
        "no container was restarted"
    );
    Ok(())
}

#[test]
fn zone_cut_off_leaves_two_that_serve_and_comes_back() -> Result<()> {
    let fixture = SharedRing::get()?;
    let ring = fixture.ring()?;
    let uids = ring.pod_uids()?;
    let targets = ring.rack_targets()?[..2].join(",");
    let writer = Load::hammer(&ring, &targets, "zone")?;
    {
        let _cut = CutOff::node("node3")?;
        for victim in ["ring-dc1-c-0", "ring-dc1-c-1"] {
            // Allow two minutes, because Kubernetes may be slow to remove these endpoints. If
            // another test has stopped the API server, the controllers have restarted their timers.
            ring.wait_endpoint(victim, false, Duration::from_mins(2))?;
        }
        for target in &ring.rack_targets()?[..2] {
            Load::verify(target, KEYS)?;
        }
        let (available, reason, _) = ring.condition("Available")?;
        assert_eq!(available, "True", "two racks are a quorum: {reason}");
    }
    ring.wait_settled(6, SETTLE_TIMEOUT)?;
    let wrote = writer.stop()?;
    assert_eq!((wrote.lost, wrote.failed), (0, 0), "{:?}", wrote.examples);
    assert_eq!(ring.pod_uids()?, uids, "no pod was restarted");
    // The racks must get in sync, including the writes that the zone missed.
    in_sync(&ring).map(drop)
}

#[test]
fn lost_packets_cost_time_and_no_write() -> Result<()> {
    let fixture = SharedRing::get()?;
    let ring = fixture.ring()?;
    let uids = ring.pod_uids()?;
    let targets = ring.rack_targets()?[..2].join(",");
    let writer = Load::hammer(&ring, &targets, "loss")?;
    for way in [Way::In, Way::Out] {
        let _loss = OneWay::losing("node3", way, 20)?;
        for target in &ring.rack_targets()?[..2] {
            Load::verify(target, KEYS)?;
        }
    }
    ring.wait_settled(6, SETTLE_TIMEOUT)?;
    let wrote = writer.stop()?;
    assert_eq!((wrote.lost, wrote.failed), (0, 0), "{:?}", wrote.examples);
    assert_eq!(ring.pod_uids()?, uids, "no pod was restarted");
    in_sync(&ring).map(drop)
}

/// UID of a node's volume claim.
fn claim(fixture: &SharedRing, pod: &str) -> Result<String> {
    let claim = format!("data-{pod}");
    fixture.kubectl(&["get", "pvc", &claim, "-o", "jsonpath={.metadata.uid}"])
}

/// Injects a fault under load that forces the operator to replace the `victims`. Checks that they
/// get new pods and volumes, keep their tokens and keys, and lose no write.
fn replaced(
    victims: &[&str],
    name: &str,
    harm: impl FnOnce(&TestRing) -> Result<()>,
) -> Result<()> {
    let fixture = SharedRing::get()?;
    let ring = fixture.ring()?;
    let (tokens, uids) = (ring.tokens()?, ring.pod_uids()?);
    let mut claims = Vec::new();
    for victim in victims {
        claims.push(claim(fixture, victim)?);
    }
    let targets = ring.rack_targets()?.join(",");
    let writer = Load::hammer(&ring, &targets, name)?;
    let begin = Instant::now();
    harm(&ring)?;
    wait_for("fresh pods and volumes", REPLACEMENT_TIMEOUT, || {
        let now = ring.pod_uids()?;
        for (victim, old) in victims.iter().zip(&claims) {
            let same = now.get(*victim).is_none_or(|uid| *uid == uids[*victim]);
            if same || claim(fixture, victim)? == *old {
                return Ok(Err(format!("{victim} has its old pod or volume")));
            }
        }
        Ok(Ok(()))
    })
    .map_err(|error| error.context(ring.describe()))?;
    ring.wait_settled(6, REPLACEMENT_TIMEOUT)?;
    println!(
        "{name}: replaced after {:.1} s",
        begin.elapsed().as_secs_f64()
    );
    let wrote = writer.stop()?;
    assert_eq!((wrote.failed, wrote.lost), (0, 0), "{:?}", wrote.examples);
    assert_eq!(ring.tokens()?, tokens, "every node keeps its token");
    for (pod, uid) in ring.pod_uids()? {
        let same = uids.get(&pod) == Some(&uid);
        assert_eq!(same, !victims.contains(&pod.as_str()), "{pod}");
    }
    in_sync(&ring).map(drop)
}

#[test]
fn node_is_replaced_on_a_persons_word() -> Result<()> {
    let victim = "ring-dc1-b-0";
    replaced(&[victim], "replace", |ring| {
        let word = format!("dynomite.io/replace={}", ring.pod_uids()?[victim]);
        SharedRing::get()?
            .kubectl(&["annotate", "pod", victim, &word])
            .map(drop)
    })
}

#[test]
fn node_with_a_lost_volume_is_replaced() -> Result<()> {
    let victim = "ring-dc1-a-1";
    replaced(&[victim], "lost", |_| {
        let fixture = SharedRing::get()?;
        let claim = format!("data-{victim}");
        let volume =
            fixture.kubectl(&["get", "pvc", &claim, "-o", "jsonpath={.spec.volumeName}"])?;
        fixture.kubectl(&["delete", "pv", &volume, "--wait=false"])?;
        // Remove the finalizers, to simulate a deletion that bypasses the volume's protection.
        let bare = r#"{"metadata":{"finalizers":null}}"#;
        fixture.kubectl(&["patch", "pv", &volume, "--type=merge", "-p", bare])?;
        Ok(())
    })
}

/// A Kubernetes node that is powered off, and tainted as out of service, until this is dropped.
struct Gone(&'static str);

const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

impl Gone {
    fn node(cluster: &TestCluster, name: &'static str) -> Result<Self> {
        harm::cluster(&["node", name, "stop"])?;
        let gone = Self(name);
        let taint = format!("{OUT_OF_SERVICE}=nodeshutdown:NoExecute");
        cluster.kubectl(&["taint", "node", name, &taint])?;
        Ok(gone)
    }

    fn back(self, cluster: &TestCluster) -> Result<()> {
        let taint = format!("{OUT_OF_SERVICE}-");
        cluster
            .kubectl(&["taint", "node", self.0, &taint])
            .map(drop)
    }
}

impl Drop for Gone {
    fn drop(&mut self) {
        if let Err(error) = harm::cluster(&["node", self.0, "start"]) {
            eprintln!("node {} could not be started again: {error:#}", self.0);
        }
    }
}

#[test]
fn nodes_of_a_machine_that_is_gone_are_replaced() -> Result<()> {
    // This test is slow, because Kubernetes takes a long time to declare one of its nodes lost.
    let victims = ["ring-dc1-c-0", "ring-dc1-c-1"];
    replaced(&victims, "machine", |ring| {
        let cluster = &SharedRing::get()?.cluster;
        let gone = Gone::node(cluster, "node3")?;
        ring.wait_unready("Unschedulable", "dc1-c", REPLACEMENT_TIMEOUT)?;
        assert_eq!(
            ring.condition("Available")?.0,
            "True",
            "two racks are a quorum"
        );
        gone.back(cluster)
    })
}

/// Asks for a pod's eviction, as a drain does.
fn evict(fixture: &SharedRing, pod: &str) -> Result<CommandOutput> {
    let namespace = &fixture.namespace.name;
    let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}/eviction");
    let eviction = json!({
        "apiVersion": "policy/v1", "kind": "Eviction",
        "metadata": {"name": pod, "namespace": namespace},
    });
    let args = ["create", "--raw", &path, "-f", "-"];
    fixture
        .cluster
        .try_kubectl(&args, Some(&eviction.to_string()))
}

#[test]
fn eviction_takes_one_replica_at_a_time() -> Result<()> {
    let fixture = SharedRing::get()?;
    let (victim, replica) = ("ring-dc1-c-1", "ring-dc1-a-1");
    fixture.ring()?;
    // Wait for the PodDisruptionBudget, because it may count the pods that recovered in the
    // previous test later than the ring's status does.
    wait_for("the budget to allow an eviction", DETECTION_TIMEOUT, || {
        let budget = fixture
            .cluster
            .json(&["get", "pdb", "ring-token-1", "-n", NAMESPACE])?;
        let status = &budget["status"];
        let is_current = status["observedGeneration"] == budget["metadata"]["generation"];
        Ok(holds(
            is_current && status["disruptionsAllowed"] == 1,
            status,
        ))
    })?;
    harmed(victim, "evict", |_| {
        let evicted = evict(fixture, victim)?;
        ensure!(evicted.success, "{}", evicted.stderr);
        let refused = evict(fixture, replica)?;
        ensure!(
            !refused.success && refused.stderr.contains("disruption budget"),
            "a second replica may go: {}{}",
            refused.stdout,
            refused.stderr
        );
        Ok(())
    })
    .map(drop)
}

#[test]
fn drained_zone_leaves_the_others_serving_and_returns_warm() -> Result<()> {
    let fixture = SharedRing::get()?;
    let ring = fixture.ring()?;
    let before = ring.pod_uids()?;
    let targets = ring.rack_targets()?[..2].join(",");
    let writer = Load::hammer(&ring, &targets, "drain")?;
    {
        let _cordoned = Cordon::of(&fixture.cluster, "kubernetes.io/hostname=node3")?;
        // Drain only the ring's pods. The operator and the DNS server must stay, because later
        // tests need them.
        let drain = [
            "drain",
            "node3",
            "--pod-selector=app.kubernetes.io/instance=ring",
            "--delete-emptydir-data",
            "--timeout=60s",
        ];
        // The drain must succeed. The two pods on this Kubernetes node own different tokens, and
        // each token has its own PodDisruptionBudget.
        fixture.cluster.kubectl(&drain)?;
        for pod in ["ring-dc1-c-0", "ring-dc1-c-1"] {
            ring.wait_endpoint(pod, false, DETECTION_TIMEOUT)?;
        }
        assert_eq!(ring.endpoints(&ring.name)?.len(), 4, "{}", ring.describe());
        assert_eq!(ring.condition("Available")?.0, "True");
        for target in &ring.rack_targets()?[..2] {
            Load::verify(target, KEYS)?;
        }
    }
    ring.wait_settled(6, SETTLE_TIMEOUT)?;
    let wrote = writer.stop()?;
    assert_eq!((wrote.failed, wrote.lost), (0, 0), "{:?}", wrote.examples);
    for (pod, uid) in ring.pod_uids()? {
        let moved = before.get(&pod) != Some(&uid);
        assert!(!moved || pod.contains("dc1-c"), "{pod} was restarted");
    }
    in_sync(&ring).map(drop)
}

#[test]
fn ring_lives_without_operator_and_api_server() -> Result<()> {
    let fixture = SharedRing::get()?;
    let ring = fixture.ring()?;
    let uids = ring.pod_uids()?;
    let victim = "ring-dc1-b-0";
    let address = ring.address(victim)?;
    let away = Duration::from_secs(if test_tier::is_long() { 120 } else { 20 });
    fixture.operator.scale(0)?;
    let witnesses = Witnesses::of(&ring, victim, "away")?;
    let begin = Instant::now();
    {
        let _stopped = NoApiServer::begin()?;
        harm::kill(&uids[victim], STORE)?;
        Load::wait_node_ready(&address, RECOVERY_TIMEOUT)?;
        println!(
            "the node was back after {:.1} s",
            begin.elapsed().as_secs_f64()
        );
        // Keep the API server down for the whole period, while the load continues.
        wait_for("the time without an API server to pass", away * 2, || {
            Ok(holds(begin.elapsed() >= away, "not yet"))
        })?;
    }
    let wrote = witnesses.judge()?;
    assert_eq!(wrote.failed, 0, "{:?}", wrote.examples);
    wait_for("the API server", Duration::from_mins(1), || {
        ring.pods().map(|_| Ok(()))
    })?;
    fixture.operator.scale(1)?;
    // Change the spec, so that the wait below needs a fresh status, and cannot pass on the status
    // from before the outage.
    ring.patch(&json!({"spec": {"store": {"settings": {"hz": "12"}}}}))?;
    ring.wait_settled(6, SETTLE_TIMEOUT)?;
    assert_eq!(ring.pod_uids()?, uids, "no pod was restarted");
    in_sync(&ring).map(drop)
}

#[test]
fn zz_the_namespace_goes_away() -> Result<()> {
    let fixture = SharedRing::get()?;
    fixture.namespace.delete(Duration::from_mins(2))
}
