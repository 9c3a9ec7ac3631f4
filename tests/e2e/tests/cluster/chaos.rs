//! Tests a ring under random faults, while clients write to it and record their operations. No
//! acknowledged write may be lost or applied twice, and the racks must end up with the same data.
//!
//! `cargo xtask chaos --minutes N --seed S` runs the test for longer, or repeats a run. Only one
//! fault is injected at a time, because a quorum of two out of three racks cannot survive two
//! simultaneous faults. Meanwhile a backup is taken every minute. Each completed backup must hold a
//! state that existed while it was taken. One of the backups is restored at the end.
//!
//! With leader-based replication, further clients compete for shared keys, and their history must
//! be linearizable. Another client sends heavy requests. The condition `Available` must agree with
//! what clients see. `--classical` tests a ring without leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufReader, BufWriter};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use dynomite_e2e::chaos::{
    ChaosRandom, History, Judged, ProbeWrite, RaceHistory, RackData, StatusSample, check,
    check_status, digest, sample_status,
};
use dynomite_e2e::harm::{self, CutOff, ENGINE, LAUNCHERS, NoApiServer, OneWay, STORE, Way};
use dynomite_e2e::order::wait_ordered;
use dynomite_e2e::power::{self, Unsynced};
use dynomite_e2e::ring::open_example;
use dynomite_e2e::ring::said;
use dynomite_e2e::small_disk::{self, SmallDisks};
use dynomite_e2e::storage::{BUCKET, ENDPOINT, SECRET};
use dynomite_e2e::{
    Load, Namespace, ObjectStorage, Operator, TestCluster, TestRing, holds, wait_for,
};
use serde_json::{Value, json};

const NAMESPACE: &str = "e2e-chaos";
/// The time limit for the ring to recover from a fault.
const SETTLE_TIMEOUT: Duration = Duration::from_mins(3);
/// The time limit for the ring to serve fully after a total outage.
const RECOVERY_TIMEOUT: Duration = Duration::from_mins(1);
/// The time limit for a fault to show in the pod's readiness. Kubelets are slow after an
/// outage of the API server.
const DETECTION_TIMEOUT: Duration = Duration::from_mins(1);
/// The timeout after a network partition for the ring to report that replicas have diverged.
const DIVERGENCE_REPORT_TIMEOUT: Duration = Duration::from_secs(20);
/// The time limit for a rolling restart of all six nodes.
const ROLL_TIMEOUT: Duration = Duration::from_mins(6);

/// The percentage of packets that the fault `LosePackets` drops.
const LOST_PERCENT: u32 = 30;
/// The time limit for the restore at the end of the test.
const RESTORE_TIMEOUT: Duration = Duration::from_mins(3);

/// The `StorageClass` of the ring.
const CLASS: &str = "e2e-chaos";
/// The size of each node's volume.
const DISK_MIB: usize = 96;

/// A fault to inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harm {
    KillStore,
    KillEngine,
    KillSidecar,
    HangSidecar,
    /// All containers of a pod are killed at once, and are restarted.
    KillContainers,
    /// The store is frozen for some seconds.
    HangStore,
    /// The pod is force-deleted, and loses everything that was in memory.
    KillPod,
    /// The pod is deleted gracefully.
    DeletePod,
    /// A zone is disconnected from the network, together with the clients in it.
    CutZone,
    /// All packets from, or to, a zone's pods are lost.
    CutOneWay,
    /// Some packets from, or to, a zone's pods are lost.
    LosePackets,
    /// The disk of a node is full.
    FillDisk,
    RestartOperator,
    StopApiServer,
    LiveSetting,
    RollingChange,
    /// The whole cluster is powered off and on again, and disks keep only what was fsynced.
    CutPower,
    /// All pods of the ring are deleted gracefully, at the same time.
    DeleteAllPods,
    /// The ring's resource is deleted and applied again; its volumes stay.
    ApplyAgain,
}

const HARMS: [Harm; 19] = [
    Harm::KillStore,
    Harm::KillEngine,
    Harm::KillSidecar,
    Harm::HangSidecar,
    Harm::KillContainers,
    Harm::HangStore,
    Harm::KillPod,
    Harm::DeletePod,
    Harm::CutZone,
    Harm::CutOneWay,
    Harm::LosePackets,
    Harm::FillDisk,
    Harm::RestartOperator,
    Harm::StopApiServer,
    Harm::LiveSetting,
    Harm::RollingChange,
    Harm::CutPower,
    Harm::DeleteAllPods,
    Harm::ApplyAgain,
];

/// The faults that every run injects first, however short it is, in this order.
const FIRST: [Harm; 8] = [
    Harm::KillStore,
    Harm::CutPower,
    Harm::CutZone,
    Harm::FillDisk,
    Harm::DeleteAllPods,
    Harm::ApplyAgain,
    Harm::RestartOperator,
    Harm::RollingChange,
];

struct World<'a> {
    cluster: &'a TestCluster,
    operator: &'a Operator,
    ring: &'a TestRing<'a>,
    /// Whether the ring uses leader-based replication, as opposed to the leaderless ("classical")
    /// mode.
    ordered: bool,
    random: ChaosRandom,
    /// How often a setting has been changed. Each change derives a new value from this count.
    changes: u64,
    /// The periods in which power cuts may have lost writes.
    unsynced: Vec<Unsynced>,
    /// When the ring was started again after a total outage. `None` once it has fully recovered.
    on_again: Option<Instant>,
}

fn number(name: &str, otherwise: u64) -> Result<u64> {
    match std::env::var(name) {
        Ok(text) => text.parse().with_context(|| format!("{name}={text}")),
        Err(_) => Ok(otherwise),
    }
}

#[test]
fn ring_survives_chaos() -> Result<()> {
    survive(None)
}

#[test]
fn classical_mode_survives_chaos() -> Result<()> {
    survive(Some("Classical"))
}

fn survive(order: Option<&str>) -> Result<()> {
    let minutes = number(
        "DYNOMITE_CHAOS_MINUTES",
        if test_tier::is_long() { 5 } else { 2 },
    )?;
    let seed = number(test_tier::SEED, 1)?;
    println!("{minutes} minutes of harm, seed {seed}");
    let cluster = TestCluster::from_env()?;
    let operator = Operator::ensure(&cluster)?;
    let namespace = Namespace::create(&cluster, NAMESPACE)?;
    // Create two small disks in each zone, one for each node, so that a fault can fill them.
    let disks = SmallDisks::make(&cluster, CLASS, 2, DISK_MIB)?;
    let ring = TestRing::manifest(&cluster, &namespace, &manifest(order)?)?;
    let storage = ObjectStorage::start(&cluster, &namespace)?;
    ring.wait_ready()?;
    // Do not expect leaders with Netflix's engine, which does not support them.
    let ordered = order.is_none() && ring.condition("OneOrder")?.1 != "EngineUnaware";
    let mut world = World {
        cluster: &cluster,
        operator: &operator,
        ring: &ring,
        ordered,
        random: ChaosRandom::new(seed),
        changes: 0,
        unsynced: Vec::new(),
        on_again: None,
    };
    let file = std::env::temp_dir().join(format!("dynomite-chaos-{}.jsonl", std::process::id()));
    if ordered {
        world.settled(SETTLE_TIMEOUT)?;
    }
    let targets = lasting_targets(&ring)?.join(",");
    let load = start_load(&targets, &file, seed, minutes)?;
    let seed = seed.to_string();
    let in_order = |name| {
        let command = [name, "--seed", &seed];
        ordered
            .then(|| start_clients(&command, &targets, minutes))
            .transpose()
    };
    let (race, heavy) = (in_order("race")?, in_order("heavy")?);
    let probes = start_probes(&ring, &targets, minutes)?;
    let (harmed, samples) = sample_status(&cluster, &ring, || {
        world.harm_for(Duration::from_mins(minutes))
    });
    load.end()?;
    let (recorded, written, answered) = (race.map(Load::end), probes.end(), heavy.map(Load::end));
    harmed?;
    if let Some(printed) = recorded {
        let mut history: RaceHistory = serde_json::from_slice(&printed?)?;
        for unsynced in &world.unsynced {
            history.allow_loss(*unsynced);
        }
        history.judge()?;
    }
    world.allow_loss(&file)?;
    world.settled(SETTLE_TIMEOUT)?;
    world.judge(&file)?;
    let backups = world.judge_backups(&storage, &file, minutes)?;
    world.restore(&backups, &file)?;
    judge_status(&written?, &samples)?;
    answered.map_or(Ok(()), |printed| judge_heavy(&printed?))?;
    std::fs::remove_file(&file)?;
    namespace.delete(Duration::from_mins(2))?;
    drop(disks);
    Ok(())
}

/// Tests that a node of a leaderless ("classical") ring neither misses nor duplicates a write when
/// its warm-up switches from copying data to applying live writes. The background comparison of
/// replicas is off, because it would repair such a difference before the test could see it.
#[test]
fn copies_take_over_to_the_write_without_repairs() -> Result<()> {
    let cluster = TestCluster::from_env()?;
    let operator = Operator::ensure(&cluster)?;
    let namespace = Namespace::create(&cluster, "e2e-copies")?;
    let mut manifest = example()?;
    manifest["spec"]["compare"] = json!({"enabled": false});
    manifest["spec"]["consistency"]["order"] = json!("Classical");
    let ring = TestRing::manifest(&cluster, &namespace, &manifest.to_string())?;
    ring.wait_ready()?;
    let mut world = World {
        cluster: &cluster,
        operator: &operator,
        ring: &ring,
        ordered: false,
        random: ChaosRandom::new(1),
        changes: 0,
        unsynced: Vec::new(),
        on_again: None,
    };
    let file = std::env::temp_dir().join(format!("dynomite-copies-{}.jsonl", std::process::id()));
    let load = start_load(&lasting_targets(&ring)?.join(","), &file, 1, 5)?;
    for pod in ["ring-dc1-a-0", "ring-dc1-b-1", "ring-dc1-a-0"].repeat(3) {
        let uids = ring.pod_uids()?;
        world.strike(Harm::KillStore, pod, &uids)?;
        world.settled(SETTLE_TIMEOUT)?;
    }
    load.end()?;
    world.settled(SETTLE_TIMEOUT)?;
    world.judge(&file)?;
    let events = cluster.json(&["get", "events", "-n", &namespace.name])?;
    let inexact = events.to_string().contains("CutNotExact");
    let numbered = ring.condition("ReplicasLevel")?.1 != "NotNumbered";
    ensure!(
        !(inexact && numbered),
        "a copy was taken over without numbers"
    );
    std::fs::remove_file(&file)?;
    namespace.delete(Duration::from_mins(2))
}

fn example() -> Result<Value> {
    Ok(serde_yaml::from_str(&open_example("three-zones.yaml")?)?)
}

/// The three-zone example on small disks, with a backup every minute. The stores are set to rewrite
/// their append-only files before those files fill the disks.
fn manifest(order: Option<&str>) -> Result<String> {
    let mut ring = example()?;
    if let Some(order) = order {
        ring["spec"]["consistency"]["order"] = json!(order);
    }
    ring["spec"]["storage"]["className"] = json!(CLASS);
    ring["spec"]["store"]["settings"] = json!({"auto-aof-rewrite-min-size": "4mb"});
    ring["spec"]["compare"] = json!({"intervalSeconds": 60});
    ring["spec"]["backup"] = json!({
        "stores": [{
            "name": "main",
            "s3": {"bucket": BUCKET, "endpoint": ENDPOINT, "pathStyle": true},
            "credentialsSecret": SECRET,
        }],
        "schedules": [{"name": "minute", "cron": "* * * * *"}],
    });
    Ok(ring.to_string())
}

/// Creates an extra Service for each rack, which survives the deletion of the ring, and returns
/// their addresses. The ring's own Services get new addresses when the ring is deleted and applied
/// again, so the test's clients could not keep using them.
fn lasting_targets(ring: &TestRing) -> Result<Vec<String>> {
    let cluster = TestCluster::from_env()?;
    let expose = |rack| {
        let (service, name) = (
            format!("{}-dc1-{rack}", ring.name),
            format!("--name=load-{rack}"),
        );
        let address = cluster.kubectl(&[
            "expose",
            "service",
            &service,
            &name,
            "--port=8102",
            "--labels=test=load",
            "-n",
            ring.namespace(),
            "-o=jsonpath={.spec.clusterIP}",
        ])?;
        Ok(format!("{address}:8102"))
    };
    ["a", "b", "c"].into_iter().map(expose).collect()
}

fn start_load(targets: &str, file: &Path, seed: u64, minutes: u64) -> Result<Load> {
    let file = file.to_str().context("a path in UTF-8")?;
    start_clients(
        &["write", "--history", file, "--seed", &seed.to_string()],
        targets,
        minutes,
    )
}

fn start_probes(ring: &TestRing, targets: &str, minutes: u64) -> Result<Load> {
    let tokens: BTreeSet<String> = ring.tokens()?.values().map(u64::to_string).collect();
    let tokens = Vec::from_iter(tokens).join(",");
    start_clients(&["probe", "--tokens", &tokens], targets, minutes)
}

fn judge_status(printed: &[u8], samples: &[StatusSample]) -> Result<()> {
    let writes: Vec<ProbeWrite> = serde_json::from_slice(printed)?;
    let counts = format!("{} writes and {} samples", writes.len(), samples.len());
    ensure!(
        writes.len().min(samples.len()) > 50,
        "only {counts} can judge the status"
    );
    let violations = check_status(&writes, samples);
    ensure!(violations.is_empty(), "{}", violations.join("\n"));
    println!("the status was true, by {counts}");
    Ok(())
}

fn judge_heavy(printed: &[u8]) -> Result<()> {
    let answered: BTreeMap<String, u64> = serde_json::from_slice(printed)?;
    println!("heavy requests with the right answer: {answered:?}");
    ensure!(
        answered.values().all(|count| *count > 0),
        "a kind of heavy request never succeeded"
    );
    Ok(())
}

fn start_clients(command: &[&str], targets: &str, minutes: u64) -> Result<Load> {
    // Give the client a generous time limit. The test normally stops the client, so the limit only
    // matters if the test process dies.
    let seconds = (minutes * 60 * 3 + 600).to_string();
    let args = ["--targets", targets, "--seconds", &seconds];
    Load::start_program("dynomite-history", &[command, args.as_slice()].concat())
}

impl World<'_> {
    /// Injects faults until the time is up. Every kind of fault occurs once before any kind is
    /// repeated.
    fn harm_for(&mut self, time: Duration) -> Result<()> {
        let begin = Instant::now();
        let mut first = FIRST.into_iter().peekable();
        let mut bag: Vec<Harm> = HARMS.into_iter().filter(|h| !FIRST.contains(h)).collect();
        while first.peek().is_some() || begin.elapsed() < time {
            if bag.is_empty() {
                bag = HARMS.to_vec();
            }
            let harm = if let Some(harm) = first.next() {
                harm
            } else {
                let index = self.random.below(bag.len() as u64);
                bag.swap_remove(usize::try_from(index)?)
            };
            let at = begin.elapsed().as_secs();
            let struck = Instant::now();
            let uids = self.ring.pod_uids()?;
            let pods: Vec<&String> = uids.keys().collect();
            let pod = (*self.random.pick(&pods)).clone();
            let asked = self.ring.events("Stalled")?;
            let what = self.strike(harm, &pod, &uids).with_context(|| {
                let (ring, logs) = (self.ring.describe(), self.ring.logs(&pod));
                format!("{harm:?} {pod} after {at} s\n{ring}\n{logs}")
            })?;
            let on_again = self.on_again.take();
            let limit = match on_again {
                Some(since) => RECOVERY_TIMEOUT.saturating_sub(since.elapsed()),
                None if harm == Harm::RollingChange => ROLL_TIMEOUT,
                None => SETTLE_TIMEOUT,
            };
            self.settled(limit)
                .with_context(|| format!("{what} after {at} s\n{}", self.ring.describe()))?;
            if on_again.is_some() {
                let mut questions = self.ring.events("Stalled")?;
                questions.retain(|question| !asked.contains(question));
                ensure!(
                    questions.is_empty(),
                    "{what}: a person was asked: {questions:?}"
                );
            }
            println!(
                "{at:4} s: {what}: whole again after {:.1} s",
                struck.elapsed().as_secs_f64()
            );
        }
        Ok(())
    }

    /// Injects one fault, into `pod` if it needs a pod; returns a description.
    fn strike(&mut self, harm: Harm, pod: &str, uids: &BTreeMap<String, String>) -> Result<String> {
        let uid = &uids[pod];
        let seconds = 3 + self.random.below(12);
        match harm {
            Harm::KillStore | Harm::KillEngine | Harm::KillContainers => {
                let before = self.life(pod)?;
                let names = match harm {
                    Harm::KillStore => STORE,
                    Harm::KillEngine => ENGINE,
                    _ => LAUNCHERS,
                };
                harm::kill(uid, names)?;
                self.left(pod, &before)?;
            }
            Harm::KillSidecar => harm::replace_sidecar(uid, "KILL")?,
            Harm::HangSidecar => harm::replace_sidecar(uid, "STOP")?,
            Harm::HangStore => {
                harm::signal(uid, STORE, "STOP")?;
                thread::sleep(Duration::from_secs(seconds));
                // Ignore errors, because the store may have been killed meanwhile.
                let _ = harm::signal(uid, STORE, "CONT");
                return Ok(format!("the store of {pod} stood still for {seconds} s"));
            }
            Harm::KillPod | Harm::DeletePod => {
                let before = self.life(pod)?;
                let at_once = ["--grace-period=0", "--force"];
                let how: &[&str] = if harm == Harm::KillPod { &at_once } else { &[] };
                self.delete(pod, how)?;
                self.left(pod, &before)?;
            }
            Harm::CutZone => {
                let node = format!("node{}", 1 + self.random.below(3));
                let cut = CutOff::node(&node)?;
                thread::sleep(Duration::from_secs(seconds));
                drop(cut);
                self.missed_writes_are_noticed();
                return Ok(format!("{node} was cut off for {seconds} s"));
            }
            Harm::CutOneWay | Harm::LosePackets => {
                let node = format!("node{}", 1 + self.random.below(3));
                let way = *self.random.pick(&[Way::Out, Way::In]);
                let (percent, what) = match harm {
                    Harm::CutOneWay => (100, "was cut off"),
                    _ => (LOST_PERCENT, "lost packets"),
                };
                let loss = OneWay::losing(&node, way, percent)?;
                thread::sleep(Duration::from_secs(seconds));
                drop(loss);
                self.missed_writes_are_noticed();
                return Ok(format!("{node} {what} {way:?} for {seconds} s"));
            }
            Harm::FillDisk => {
                let told = self.fill_until_told(pod, uid);
                small_disk::free(uid)?;
                told?;
                self.missed_writes_are_noticed();
            }
            Harm::RestartOperator => {
                self.operator.begin_change()?;
                for pod in self.operator.pods()? {
                    let name = pod["metadata"]["name"].as_str().unwrap_or_default();
                    let namespace = dynomite_e2e::operator::NAMESPACE;
                    let args = ["delete", "pod", name, "-n", namespace, "--wait=false"];
                    self.cluster.kubectl(&args)?;
                }
                self.operator.wait_available()?;
                return Ok("the operator was restarted".to_owned());
            }
            Harm::StopApiServer => {
                let _stopped = NoApiServer::begin()?;
                thread::sleep(Duration::from_secs(seconds));
                return Ok(format!("the API server was away for {seconds} s"));
            }
            Harm::LiveSetting => {
                self.changes += 1;
                let hz = (10 + self.changes % 10).to_string();
                self.ring
                    .patch(&json!({"spec": {"store": {"settings": {"hz": hz}}}}))?;
                return Ok(format!("hz was set to {hz}"));
            }
            Harm::RollingChange => {
                self.changes += 1;
                let size = (16384 + 512 * (self.changes % 16)).to_string();
                self.ring
                    .patch(&json!({"spec": {"dynomite": {"settings": {"mbuf_size": size}}}}))?;
                self.ring.wait_replaced(uids, ROLL_TIMEOUT)?;
                return Ok(format!("mbuf_size {size} was rolled through"));
            }
            Harm::CutPower => {
                let before = self.lives(uids)?;
                self.unsynced.push(power::cut(uids)?);
                self.on_again = Some(Instant::now());
                for (pod, life) in &before {
                    self.left(pod, life)?;
                }
                return Ok("the power was cut".to_owned());
            }
            Harm::DeleteAllPods => {
                let pods: Vec<&str> = uids.keys().map(String::as_str).collect();
                let command = ["delete", "pod", "-n", self.ring.namespace()];
                self.cluster.kubectl(&[&command[..], &pods].concat())?;
                self.on_again = Some(Instant::now());
                return Ok("all pods were deleted".to_owned());
            }
            Harm::ApplyAgain => {
                let namespace = self.ring.namespace();
                let mut applied = self.ring.get()?;
                applied["metadata"] = json!({"name": self.ring.name});
                let delete = ["delete", "dyn", &self.ring.name, "-n", namespace];
                self.cluster.kubectl(&delete)?;
                self.cluster.apply(namespace, &applied.to_string())?;
                self.on_again = Some(Instant::now());
                self.ring.wait_replaced(uids, RECOVERY_TIMEOUT)?;
                return Ok("the ring was deleted and applied again".to_owned());
            }
        }
        Ok(format!("{harm:?} {pod}"))
    }

    fn delete(&self, pod: &str, how: &[&str]) -> Result<()> {
        let namespace = self.ring.namespace();
        let mut args = vec!["delete", "pod", pod, "-n", namespace, "--wait=false"];
        args.extend(how);
        self.cluster.kubectl(&args).map(drop)
    }

    /// A node's entry in the ring's status.
    fn node(&self, pod: &str) -> Result<Value> {
        let ring = self.ring.get()?;
        let racks = ring["status"]["racks"].as_array().into_iter().flatten();
        let mut nodes = racks.flat_map(|rack| rack["nodes"].as_array().into_iter().flatten());
        Ok(nodes
            .find(|node| node["name"] == pod)
            .cloned()
            .unwrap_or_default())
    }

    /// A node's pod UID, and the time of its last change of state, from the ring's status. A test
    /// compares these values to see whether a fault has affected the node.
    fn life(&self, pod: &str) -> Result<(Value, Value)> {
        let node = self.node(pod)?;
        Ok((node["podUid"].clone(), node["since"].clone()))
    }

    /// Each node's pod UID and the time of its last change of state; see [`Self::life`].
    fn lives(&self, uids: &BTreeMap<String, String>) -> Result<Vec<(String, (Value, Value))>> {
        let lives = uids.keys().map(|pod| Ok((pod.clone(), self.life(pod)?)));
        lives.collect()
    }

    /// Rewrites the file of recorded operations, so that writes which were not yet fsynced at a
    /// power cut count as possibly lost.
    fn allow_loss(&self, file: &Path) -> Result<()> {
        let mut history = History::load(BufReader::new(File::open(file)?))?;
        for unsynced in &self.unsynced {
            history.allow_loss(*unsynced);
        }
        history.save(&mut BufWriter::new(File::create(file)?))
    }

    /// Waits until the ring's status shows that a fault has affected `pod`. Otherwise the next
    /// fault would hit a ring that only looks healthy. Pod readiness cannot be used for this,
    /// because Kubernetes marks all pods of an unreachable Kubernetes node as not ready.
    fn left(&self, pod: &str, before: &(Value, Value)) -> Result<()> {
        wait_for(&format!("{pod} to leave"), DETECTION_TIMEOUT, || {
            let now = self.life(pod)?;
            Ok(if now == *before {
                Err(format!("since {}", before.1))
            } else {
                Ok(())
            })
        })
    }

    /// Keeps the disk full until the node reports that its store cannot save, or that copying data
    /// from a donor has run out of space. The disk must be refilled repeatedly, because the node
    /// first frees space. It deletes its replication backlog, and old data files that it had set
    /// aside.
    fn fill_until_told(&self, pod: &str, uid: &str) -> Result<()> {
        wait_for("the full disk to be told", DETECTION_TIMEOUT, || {
            small_disk::fill(uid)?;
            let findings = self.node(pod)?["findings"].to_string();
            let told = ["StoreCannotSave", "the data volume is full"];
            Ok(holds(
                told.iter().any(|words| findings.contains(words)),
                findings,
            ))
        })
    }

    /// Waits until the ring reports that replicas have diverged, as they do after a network
    /// partition under load. Until then the ring only looks healthy. A timeout is not a failure,
    /// because the partition may not have caused any missed write.
    fn missed_writes_are_noticed(&self) {
        if self.ordered {
            // Do not wait on a ring with leaders. Its followers get the missed writes from the
            // leader's log, and `settled` asks the engines whether they have caught up.
            return;
        }
        let noticed = wait_for(
            "missed writes to be noticed",
            DIVERGENCE_REPORT_TIMEOUT,
            || {
                let level = self.ring.condition("ReplicasLevel")?;
                Ok(holds(level.0 == "False", level.2))
            },
        );
        if noticed.is_err() {
            println!("no replica has missed a write");
        }
    }

    /// Waits until the ring is Ready, all nodes are endpoints, and nothing is left to do.
    fn settled(&self, limit: Duration) -> Result<()> {
        let begin = Instant::now();
        if self.ordered {
            // Wait until the restarted replica votes again. A second fault before that would leave
            // no majority, and quorum writes would wait for `spec.recovery.waitSeconds`.
            wait_ordered(self.cluster, self.ring, limit)?;
        }
        let limit = limit.saturating_sub(begin.elapsed());
        wait_for("the ring to be whole", limit, || {
            // Read the endpoints and pods first, so that the ring's status, read next, is at least
            // as recent.
            let endpoints = self.ring.endpoints(&self.ring.name)?.len();
            let pods = self.ring.pods()?;
            let ring = self.ring.get()?;
            let ready = said(&ring, "Ready");
            let reconciling = said(&ring, "Reconciling");
            let level = said(&ring, "ReplicasLevel");
            // Also accept the reason `NotNumbered`. Netflix's engine gives writes no sequence
            // numbers, so the status cannot tell whether its replicas are in sync.
            let level = level.0 == "True" || level.1 == "NotNumbered";
            let leaving = |pod: &&Value| !pod["metadata"]["deletionTimestamp"].is_null();
            let staying = pods.len() == 6 && !pods.iter().any(|pod| leaving(&pod));
            let told = ready.0 == "True" && reconciling.0 == "False" && level;
            let whole = told && endpoints == 6 && staying;
            Ok(holds(
                whole,
                format!(
                    "{endpoints} endpoints, Ready {}: {}; Reconciling {}: {}",
                    ready.0, ready.2, reconciling.0, reconciling.2
                ),
            ))
        })
    }

    /// Checks the data of every rack against the recorded operations in `file`.
    fn judge(&self, file: &Path) -> Result<()> {
        let racks = self.read(file)?;
        let history = History::load(BufReader::new(File::open(file)?))?;
        let verdict = check(&history, &racks);
        println!("{verdict}");
        ensure!(
            verdict.acknowledged > 1000,
            "hardly anything was written: the judgement would say nothing"
        );
        ensure!(
            verdict.complained == 0,
            "the history is left in {}: {verdict}",
            file.display()
        );
        Ok(())
    }

    /// Reads every completed backup as a restore would. Checks each backup against the writes that
    /// were recorded before and during that backup.
    fn judge_backups(
        &self,
        storage: &ObjectStorage,
        file: &Path,
        minutes: u64,
    ) -> Result<Vec<Judged>> {
        let made = self
            .cluster
            .json(&["get", "dynb", "-n", self.ring.namespace()])?;
        let mut directories = Vec::new();
        for backup in made["items"].as_array().into_iter().flatten() {
            let status = &backup["status"];
            if status["phase"] == "Completed" {
                directories.extend(status["directory"].as_str());
            } else {
                println!(
                    "backup {} is {}: {}",
                    backup["metadata"]["name"], status["phase"], status["message"]
                );
            }
        }
        ensure!(
            directories.len() as u64 > minutes / 2,
            "of {minutes} minutes only {directories:?} were backed up"
        );
        let path = file.to_str().context("a path in UTF-8")?;
        let args = [
            "backups",
            "--endpoint",
            &storage.endpoint()?,
            "--directories",
            &directories.join(","),
            "--history",
            path,
        ];
        let printed = Load::start_program("dynomite-history", &args)?.output()?;
        let judged: Vec<Judged> = serde_json::from_slice(&printed)?;
        ensure!(judged.len() == directories.len(), "not every one was read");
        for backup in &judged {
            println!(
                "{}: {} keys\n{}",
                backup.directory, backup.keys, backup.verdict
            );
        }
        let required: usize = judged.iter().map(|backup| backup.required).sum();
        ensure!(required > 1000, "only {required} writes had to be in them");
        let wrong = judged.iter().filter(|backup| backup.complained > 0).count();
        ensure!(
            wrong == 0,
            "{wrong} backups hold what never was; the history is left in {path}"
        );
        Ok(judged)
    }

    /// Restores one of the backups, and checks that every rack then has exactly the backup's data.
    fn restore(&mut self, backups: &[Judged], file: &Path) -> Result<()> {
        let backup = self.random.pick(backups);
        let id = backup.directory.trim_end_matches('/').rsplit('/').next();
        let restore = json!({
            "apiVersion": "dynomite.io/v1alpha1",
            "kind": "DynomiteRestore",
            "metadata": {"name": "back"},
            "spec": {"cluster": self.ring.name, "from": {"id": id}},
        });
        let namespace = self.ring.namespace();
        self.cluster.apply(namespace, &restore.to_string())?;
        wait_for("the backup to be restored", RESTORE_TIMEOUT, || {
            let args = ["get", "dynr", "back", "-n", namespace];
            let status = self.cluster.json(&args)?["status"].clone();
            let phase = status["phase"].as_str().unwrap_or_default();
            ensure!(phase != "Failed" && phase != "RolledBack", "{status}");
            Ok(holds(
                phase == "Completed",
                format!("{phase}: {}", status["message"]),
            ))
        })?;
        for (rack, state) in self.read(file)? {
            ensure!(
                digest(&state) == backup.holds,
                "{rack} has something else than {}",
                backup.directory
            );
        }
        println!("{} was restored to all racks", backup.directory);
        Ok(())
    }

    /// Reads the keys of the recorded operations in `file` from each rack, and returns their values
    /// by rack.
    fn read(&self, file: &Path) -> Result<BTreeMap<String, RackData>> {
        let path = file.to_str().context("a path in UTF-8")?;
        let targets = self.ring.rack_targets()?.join(",");
        let args = ["read", "--targets", &targets, "--history", path];
        let printed = Load::start_program("dynomite-history", &args)?.output()?;
        let racks: BTreeMap<String, RackData> = serde_json::from_slice(&printed)?;
        ensure!(racks.len() == 3, "not every rack was read");
        Ok(racks)
    }
}
