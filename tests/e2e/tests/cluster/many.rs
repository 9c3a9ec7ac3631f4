//! Tests many small rings that go down at the same time. Each ring must soon serve all its data
//! again, without manual intervention.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::{Load, TestCluster, TestRing, data, operator, power, prepare, wait_for};
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

/// How soon a ring must serve after the last container that it depends on has started.
const SERVING_TIMEOUT: SignedDuration = SignedDuration::from_secs(15);
/// The extra time for a ring that has reported an overloaded machine, counted from the start of the
/// last container of any ring. Starting the containers of all rings can overload a small machine.
const BUSY_MACHINE_GRACE_PERIOD: SignedDuration = SignedDuration::from_secs(5);
/// How long Kubernetes may take to start the pods of all rings on one machine.
const POD_START_TIMEOUT: Duration = Duration::from_mins(5);
const RACKS: [&str; 2] = ["dc1-a", "dc1-b"];
/// How many of the rings receive writes while they go down. On two cores, more writers would leave
/// no CPU time for the pods.
const WRITTEN_RINGS: usize = 3;
const KEYS: &str = "200";

#[test]
fn small_rings_that_were_off_together_come_back_together() -> Result<()> {
    let count = if test_tier::is_long() { 20 } else { 5 };
    let (cluster, namespace) = prepare("e2e-many")?;
    let apply = || -> Result<Vec<TestRing<'_>>> {
        let ring = |i| TestRing::small(&cluster, &namespace, &format!("ring{i}"), &RACKS, "Volume");
        (0..count).map(ring).collect()
    };
    let rings = apply()?;
    for ring in &rings {
        ring.wait_settled(RACKS.len(), POD_START_TIMEOUT)?;
        Load::run(&["fill", "--target", &ring.rack_targets()?[0], "--keys", KEYS])?;
    }

    let start_load = |ring: &TestRing<'_>| Load::new_keys(ring, "off", 1);
    let loads: Vec<Load> = rings
        .iter()
        .take(WRITTEN_RINGS)
        .map(start_load)
        .collect::<Result<_>>()?;
    let deleted = come_back("all pods deleted", &rings, || {
        namespace
            .kubectl(&["delete", "pod", "--all", "--wait=false"])
            .map(drop)
    })?;
    for load in loads {
        let wrote = load.stop()?;
        ensure!(wrote.acknowledged > 0 && wrote.lost == 0, "{wrote:?}");
    }
    let held = || rings.iter().map(data::in_sync).collect::<Result<Vec<_>>>();
    let written = held()?;
    let applied = come_back("deleted and applied again", &rings, || {
        namespace.kubectl(&["delete", "dyn", "--all", "--timeout=300s"])?;
        apply().map(drop)
    })?;
    let cut = come_back("power cut", &rings, || {
        let mut pods = BTreeMap::new();
        for ring in &rings {
            pods.extend(ring.pod_uids()?);
        }
        power::cut(&pods).map(drop)
    })?;
    ensure!(held()? == written, "the rings hold other data than before");
    for ring in &rings {
        for target in ring.rack_targets()? {
            let read = Load::run(&["verify", "--target", &target, "--keys", KEYS])?;
            ensure!(read.wrong == 0, "{}: {:?}", ring.name, read.examples);
        }
    }
    // Check the times last, so that one slow ring does not hide the times of the other outages.
    let late: Vec<String> = [deleted, applied, cut].concat();
    ensure!(late.is_empty(), "{}", late.join("\n"));
    Ok(())
}

/// Takes all rings down with `switch_off`, and prints how long each ring took to serve again.
/// Returns a message for each ring that was too slow.
fn come_back(
    what: &str,
    rings: &[TestRing<'_>],
    switch_off: impl Fn() -> Result<()>,
) -> Result<Vec<String>> {
    let off = Timestamp::now();
    switch_off()?;
    let mut times = Vec::new();
    for ring in rings {
        let back = wait_for(what, POD_START_TIMEOUT, || {
            started_and_ready(ring, off).map(Ok)
        });
        times.push(back.with_context(|| ring.describe())?);
    }
    let all_started = times.iter().map(|it| it.0).fold(off, Timestamp::max);
    let mut seconds = Vec::new();
    let mut late = Vec::new();
    for (ring, (started, ready)) in rings.iter().zip(times) {
        let took = ready.duration_since(started);
        seconds.push(format!("{:3}", took.as_secs()));
        let findings = ring.events("NodeFinding")?.concat();
        let is_excused = findings.contains("because its machine is busy")
            && ready.duration_since(all_started) <= BUSY_MACHINE_GRACE_PERIOD;
        if took > SERVING_TIMEOUT && !is_excused {
            late.push(format!("{what}: {} took {took:#}", ring.name));
        }
    }
    println!("{what:26} seconds to serve, by ring:{}", seconds.concat());
    for ring in rings {
        ring.wait_settled(RACKS.len(), POD_START_TIMEOUT)?;
        let asked = ring.events("Stalled")?;
        ensure!(asked.is_empty(), "{what}: a person was asked: {asked:?}");
    }
    Ok(late)
}

/// Returns when the ring's last container started, and when its first pod became ready, according
/// to the pods' statuses. Returns an error if the ring has not come back since the outage at `off`.
fn started_and_ready(ring: &TestRing<'_>, off: Timestamp) -> Result<(Timestamp, Timestamp)> {
    let since_off = |time: &Value| {
        time.as_str()?
            .parse::<Timestamp>()
            .ok()
            .filter(|at| *at > off)
    };
    let pods = ring.pods()?;
    ensure!(pods.len() == RACKS.len(), "{} pods", pods.len());
    // Also count the start of the operator's container. After a power cut the ring needs the
    // operator, whose Kubernetes node may be switched on last.
    let operators = TestCluster::from_env()?
        .read(&format!("/api/v1/namespaces/{}/pods", operator::NAMESPACE))?;
    let operator = &operators["items"][0]["status"]["containerStatuses"][0];
    let mut started = since_off(&operator["state"]["running"]["startedAt"]).unwrap_or(off);
    let mut ready = Vec::new();
    for status in pods.iter().map(|pod| &pod["status"]) {
        for container in status["containerStatuses"]
            .as_array()
            .context("a pod is pending")?
        {
            let at = since_off(&container["state"]["running"]["startedAt"]);
            started = started.max(at.context("a container has not started again")?);
        }
        let conditions = status["conditions"].as_array().into_iter().flatten();
        let serves = conditions.filter(|c| c["type"] == "Ready" && c["status"] == "True");
        ready.extend(serves.filter_map(|c| since_off(&c["lastTransitionTime"])));
    }
    Ok((started, *ready.iter().min().context("no pod is ready")?))
}
