//! Tests the sidecar's main loop (the driver) against a fake pod that speaks the real protocols.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::{
    Distrust, Donor, FINDING_SETTING_REFUSED, Grant, NodeAccess, NodeDesired, NodePhase,
    Persistence, ProofKind,
};
use dynomite_lifecycle::{DesiredRefusal, ProcessCall};
use dynomite_protocol::access::AccessFile;
use rustix::fs::{Mode, OFlags};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;

use super::desired_file::{DesiredFile, ReadOutcome};
use super::donor_task::PeerAccess;
use super::driver::{Driver, Services};
use super::fakes::Fakes;
use crate::certificates::Certificates;
use crate::comparison::Comparer;
use crate::driver_channels::{INPUT_QUEUE, Input, ReplicationAsk, SidecarView};
use crate::fixture;
use crate::fixture::site_in;
use crate::peer_client::PeerClient;
use crate::secure_port::tests::Node;
use crate::site::Site;
use crate::snapshot::SnapshotService;

/// A timeout that is longer than any step takes, even on a busy machine.
const TEST_TIMEOUT: Duration = Duration::from_mins(1);

/// A node under test, whose sidecar's main loop is running.
struct DrivenNode {
    view: watch::Receiver<SidecarView>,
    inputs: mpsc::Sender<Input>,
    driver: JoinHandle<()>,
}

impl DrivenNode {
    fn start(site: &Site) -> Self {
        let (inputs, heard) = mpsc::channel(INPUT_QUEUE);
        let credentials = Certificates::watch(site.tls_dir.clone());
        let client = PeerClient::new(credentials.clone());
        let reach = PeerAccess {
            client: client.clone(),
            gate: Arc::default(),
        };
        let site = Arc::new(site.clone());
        let snapshots =
            Arc::new(SnapshotService::new(Arc::clone(&site)).expect("a thread can be had"));
        let comparer = Arc::new(Comparer::new(Arc::clone(&site), client));
        let beside = Services {
            snapshots,
            comparer,
            credentials,
        };
        let driver = Driver::new(site, heard, &inputs, reach, beside);
        Self {
            view: driver.view(),
            inputs,
            driver: tokio::spawn(driver.run()),
        }
    }

    async fn desire(&self, desired: &NodeDesired) -> Result<NodePhase, DesiredRefusal> {
        let (answer, answered) = oneshot::channel();
        let input = Input::Desired(Box::new(desired.clone()), answer);
        self.inputs.send(input).await.expect("the driver listens");
        match answered.await.expect("the driver answers") {
            Ok(report) => Ok(report.phase),
            Err(refused) => Err(refused.why),
        }
    }

    async fn until(&mut self, what: &str, holds: impl FnMut(&SidecarView) -> bool) -> SidecarView {
        let wait = async {
            let view = self.view.wait_for(holds).await;
            view.expect("the driver lives").clone()
        };
        if let Ok(view) = tokio::time::timeout(TEST_TIMEOUT, wait).await {
            return view;
        }
        panic!("never: {what}; now {:#?}", self.view.borrow().report)
    }

    /// Simulates a crash of the sidecar.
    async fn crash(self) {
        self.driver.abort();
        let _ = self.driver.await;
    }
}

fn bootstrap() -> NodeDesired {
    NodeDesired {
        grant: Some(Grant::Bootstrap {
            pod_uid: "uid".to_owned(),
        }),
        ..fixture::desired()
    }
}

/// Returns the configuration of [`bootstrap`], with a donor whose sidecar is running, and that
/// sidecar. Call this before the node starts.
fn with_donor(site: &Site) -> (Node, NodeDesired) {
    let sidecar = Node::new();
    sidecar.certify(&site.tls_dir);
    let mut desired = bootstrap();
    desired.donors[0] = Donor {
        name: desired.donors[0].name.clone(),
        ..sidecar.donor()
    };
    (sidecar, desired)
}

/// Tests that a copy needs the donor's status report. The report decides whether this node must
/// keep its old files before the copy replaces them.
#[tokio::test]
async fn no_copy_begins_without_the_donors_report() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut site = site_in(directory.path());
    let fakes = Fakes::start(&mut site).await;
    let mut node = DrivenNode::start(&site);
    // Give the node no certificate. The donor's store then answers, but the donor's sidecar cannot
    // be asked for its report.
    node.desire(&fixture::desired()).await.expect("is taken");
    let refused = |view: &SidecarView| view.report.message.contains("report could not be read");
    let decided = |view: &SidecarView| refused(view) || view.ready;
    let view = node.until("decided", decided).await;
    assert!(refused(&view), "{:?}", view.report);
    assert!(!fakes.pod().replica && fakes.pod().keys == 0);
    node.driver.abort();
}

#[tokio::test]
async fn no_copy_begins_until_the_socket_is_withdrawn() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut site = site_in(directory.path());
    let fakes = Fakes::start(&mut site).await;
    let (_donor, mut desired) = with_donor(&site);
    let mut node = DrivenNode::start(&site);
    node.desire(&desired).await.expect("is taken");
    let view = node.until("ready", |view| view.ready).await;
    // Keep the sidecar from moving the store's socket to its private path, away from the engine. A
    // socket cannot be renamed onto a directory.
    std::fs::create_dir(site.store_private_socket()).expect("the path is free");
    (desired.generation, desired.grant) = (2, None);
    desired.distrust = Some(Distrust {
        pod_uid: site.pod_uid.clone(),
        proof_since: view.report.proof.since.expect("a proof"),
        why: "it missed writes".to_owned(),
        drops: None,
    });
    node.desire(&desired).await.expect("is taken");
    node.until("out", |view| !view.ready).await;
    node.inputs
        .send(Input::NotReadySeen)
        .await
        .expect("the driver listens");
    node.until("refused", |view| {
        view.report.message.contains("store's socket")
    })
    .await;
    assert_eq!(fakes.pod().keys, 0);
    std::fs::remove_dir(site.store_private_socket()).expect("it is empty");
    node.until("withdrawn", |_| !site.store_socket().exists())
        .await;
    node.driver.abort();
}

#[tokio::test]
async fn a_waiting_node_polls_slowly_and_starts_without_delay() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut site = site_in(directory.path());
    let fakes = Fakes::start(&mut site).await;
    let mut node = DrivenNode::start(&site);
    let mut desired = fixture::desired();
    desired.donors.clear();
    // Use a very long interval, so that the test times out if any step waits for a regular health
    // check.
    desired.health.interval_ms = 3_600_000;
    node.desire(&desired).await.expect("is taken");
    let waits = |view: &SidecarView| view.report.awaiting.is_some() && view.report.engine.is_some();
    let since = node.until("waiting", waits).await.report.at;
    let before = fakes.pod().engine_checks;
    let later = since + Duration::from_secs(1);
    node.until("still driven", |view| view.report.at >= later)
        .await;
    let checks = fakes.pod().engine_checks - before;
    assert!(checks <= 3, "{checks} checks");
    (desired.generation, desired.grant) = (2, bootstrap().grant);
    node.desire(&desired).await.expect("is taken");
    node.until("ready", |view| view.ready).await;
    node.driver.abort();
}

#[tokio::test]
async fn a_node_lives() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut site = site_in(directory.path());
    let fakes = Fakes::start(&mut site).await;
    let (_donor, desired) = with_donor(&site);
    let mut node = DrivenNode::start(&site);
    let view = node.until("shown", |_| true).await;
    assert!(!view.started && !view.ready);

    assert_eq!(node.desire(&desired).await, Ok(NodePhase::Starting));
    assert!(site.store_conf().exists() && site.engine_conf().exists());
    let again = node.desire(&desired).await;
    assert!(
        matches!(again, Err(DesiredRefusal::Generation { .. })),
        "{again:?}"
    );
    let view = node.until("ready", |view| view.ready).await;
    assert!(view.started && view.donates);
    assert_eq!(view.report.proof.kind, ProofKind::Bootstrap);
    assert_eq!(view.store_socket, site.store_socket());

    // A setting that can change at run time must reach the running store.
    let mut desired = desired;
    desired.generation = 2;
    desired.store.max_memory_bytes = 1 << 20;
    node.desire(&desired).await.expect("follows");
    node.until("set", |_| {
        fakes.pod().settings.get("maxmemory").map(String::as_str) == Some("1048576")
    })
    .await;

    // Crash and restart the sidecar. The node must continue in its previous state.
    node.crash().await;
    let mut node = DrivenNode::start(&site);
    let view = node.until("ready again", |view| view.ready).await;
    assert_eq!(view.report.proof.kind, ProofKind::Bootstrap);
    assert!(fakes.pod().engine_told.is_empty(), "nobody was disturbed");

    // Kill the store. The node must become unready at once, and serve again only after it has
    // copied the donor.
    fakes.kill_store();
    let view = node.until("out", |view| !view.ready).await;
    assert!(!view.donates);
    node.inputs
        .send(Input::NotReadySeen)
        .await
        .expect("the driver listens");
    let view = node.until("warm", |view| view.ready).await;
    assert_eq!(view.report.proof.kind, ProofKind::WarmUp);
    assert_eq!(view.report.store.map(|store| store.keys), Some(3));
    let mut told = fakes.pod().engine_told.clone();
    // Skip the state changes of failed attempts. On a busy machine, the switch from copying to live
    // writes can take too long, and is then undone and retried.
    while told.starts_with(&["STANDBY", "WRITES_ONLY", "STANDBY"].map(str::to_owned)) {
        told.drain(..2);
    }
    assert_eq!(told, ["STANDBY", "WRITES_ONLY", "RESUMING", "NORMAL"]);

    // On SIGTERM, the node must leave the ring and stop both processes.
    node.inputs
        .send(Input::Terminate)
        .await
        .expect("the driver listens");
    tokio::time::timeout(TEST_TIMEOUT, node.driver)
        .await
        .expect("it ends")
        .expect("in good order");
    assert!(!fakes.pod().store_runs && !fakes.pod().engine_runs);
}

/// The configuration (desired document) of a single node, as a user would write it by hand.
const WRITTEN_BY_HAND: &str = r#"
cluster: {namespace: "", name: ring, uid: ring}
clusterGeneration: 1
generation: 1
node: {name: one, datacenter: dc1, rack: one, token: 1383429731, host: 127.0.0.1}
peers: []
grant: {kind: acceptLocal, podUid: ""}
serve: true
consistency: {read: DC_ONE, write: DC_ONE}
engine: {timeoutMs: 5000}
store: {kind: redis, persistence: aof, maxMemoryBytes: 0}
health: {intervalMs: 500, timeoutMs: 1000, failureThreshold: 2}
"#;

#[tokio::test]
async fn a_node_without_an_operator_follows_its_file() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut site = site_in(directory.path());
    site.pod_uid.clear();
    let fakes = Fakes::start(&mut site).await;
    let mut node = DrivenNode::start(&site);
    let path = directory.path().join("desired.yaml");
    let mut file = DesiredFile {
        path: path.clone(),
        site: Arc::new(site),
        view: node.view.clone(),
        inputs: node.inputs.clone(),
        seen: None,
    };
    let mut says = async |text: &str| {
        std::fs::write(&path, text).expect("can be written");
        let looked = file.look().await;
        assert_eq!(file.look().await, ReadOutcome::Same, "it is told once");
        looked
    };
    let document = WRITTEN_BY_HAND.to_owned();
    assert_eq!(says(&document).await, ReadOutcome::Taken);
    node.until("ready", |view| view.ready).await;
    let changed = document.replace("maxMemoryBytes: 0", "maxMemoryBytes: 1048576");
    assert_eq!(says(&changed).await, ReadOutcome::Taken);
    node.until("set", |_| {
        fakes.pod().settings.get("maxmemory").map(String::as_str) == Some("1048576")
    })
    .await;
    // The node must refuse a file that changes its identity, and a partial file.
    for (wrong, expected) in [
        (
            document.replace("rack: one", "rack: two"),
            "and cannot change",
        ),
        (
            document
                .replace("kind: redis", "kind: kvrocks")
                .replace("order:", "#"),
            "add `order",
        ),
        (document[..document.len() / 2].to_owned(), "understood"),
    ] {
        let looked = says(&wrong).await;
        assert!(
            matches!(&looked, ReadOutcome::Refused(why) if why.contains(expected)),
            "{looked:?}"
        );
    }
    assert_eq!(
        says(&changed).await,
        ReadOutcome::Same,
        "the node lives by it still"
    );
    assert!(node.view.borrow().ready);
    let with_log = format!("{changed}log: {{backlogBytes: 1048576}}\n");
    assert_eq!(says(&with_log).await, ReadOutcome::Taken);
    let harmful = with_log.replace("aof,", "aof, settings: {maxmemory-clients: 1mb},");
    assert_eq!(says(&harmful).await, ReadOutcome::Taken);
    node.until("the safe value", |view| {
        let settings = view
            .desired
            .iter()
            .flat_map(|it| it.store.settings.values());
        settings.eq(["0"])
    })
    .await;
    node.driver.abort();
}

#[tokio::test]
async fn a_process_that_a_person_stopped_stays_stopped_through_a_crash_of_the_sidecar() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut site = site_in(directory.path());
    let fakes = Fakes::start(&mut site).await;
    let (_donor, desired) = with_donor(&site);
    let mut node = DrivenNode::start(&site);
    node.desire(&desired).await.expect("the first");
    node.until("ready", |view| view.ready).await;
    let tell = async |node: &DrivenNode, word| {
        let (answer, answered) = oneshot::channel();
        let input = Input::ProcessCall(word, "dynomite-admin".to_owned(), answer);
        node.inputs.send(input).await.expect("the driver listens");
        answered.await.expect("the driver answers")
    };
    assert!(matches!(tell(&node, ProcessCall::StopEngine).await, Ok(())));
    // Crash at once. The node must remember the stop, because it saved the change before it
    // answered.
    node.crash().await;
    let mut node = DrivenNode::start(&site);
    let view = node
        .until("stopped", |view| {
            view.report.phase == NodePhase::Held && !fakes.pod().engine_runs
        })
        .await;
    assert!(fakes.pod().store_runs);
    let message = &view.report.message;
    assert!(message.contains("stop of dynomite-admin"), "{message}");
    assert!(matches!(
        tell(&node, ProcessCall::StartEngine).await,
        Ok(())
    ));
    let view = node.until("ready", |view| view.ready).await;
    // The node must have warmed up again, because other nodes may have accepted writes meanwhile.
    assert_eq!(view.report.proof.kind, ProofKind::WarmUp);
}

#[tokio::test]
async fn settings_that_the_store_refuses_are_told_apart_and_left_out_of_its_file() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut site = site_in(directory.path());
    let fakes = Fakes::start(&mut site).await;
    let mut node = DrivenNode::start(&site);
    let mut desired = bootstrap();
    node.desire(&desired).await.expect("is taken");
    node.until("ready", |view| view.ready).await;
    desired.generation = 2;
    let settings = [
        ("maxmemory-polcy", "allkeys-lru"),
        ("hz", "often"),
        ("databases", "32"),
        ("maxclients", "100"),
    ];
    desired.store.settings = settings.map(|(k, v)| (k.into(), v.into())).into();
    desired.engine.timeout_ms = 3000;
    node.desire(&desired).await.expect("is taken");
    let told = |view: &SidecarView| {
        let found = view.report.findings.iter();
        let mut found = found.filter(|finding| finding.reason == FINDING_SETTING_REFUSED);
        found.next().map(|finding| finding.message.clone())
    };
    let all =
        |view: &SidecarView| told(view).is_some_and(|t| t.contains("polcy") && t.contains("hz"));
    let view = node.until("told", all).await;
    let message = told(&view).unwrap_or_default();
    assert!(message.contains("does not know it"), "{message}");
    assert!(message.contains("into an integer"), "{message}");
    assert!(!message.contains("databases"), "{message}");
    let view = node
        .until("the rest", |view| {
            view.report.restart_required == ["store.databases"]
        })
        .await;
    assert!(view.ready);
    assert!(fakes.pod().settings.contains_key("maxclients"));
    assert_eq!(fakes.pod().engine_timeout, "3000");
    let file = std::fs::read_to_string(site.store_conf()).expect("there is a file");
    assert!(!file.contains("polcy") && !file.contains("often"), "{file}");
    assert!(file.contains("databases 34"), "{file}");
    node.driver.abort();
}

/// A file that simulates a stalled disk. It blocks every writer until this value is dropped.
struct StandsStill(PathBuf);

impl StandsStill {
    fn at(path: PathBuf) -> Self {
        // Use a FIFO, because opening it for writing blocks until a reader opens it.
        let mode = Mode::RUSR | Mode::WUSR;
        rustix::fs::mkfifoat(rustix::fs::CWD, &path, mode).expect("can be made");
        Self(path)
    }
}

impl Drop for StandsStill {
    fn drop(&mut self) {
        let both = rustix::fs::open(&self.0, OFlags::RDWR, Mode::empty());
        // Keep the FIFO open, because the writer may not have arrived yet.
        std::mem::forget(both);
    }
}

// Use several threads, so that the test can still run if the sidecar's main loop wrongly blocks on
// the disk.
#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_stands_still_hides_no_crash() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut site = site_in(directory.path());
    let fakes = Fakes::start(&mut site).await;
    let mut node = DrivenNode::start(&site);
    let mut desired = bootstrap();
    node.desire(&desired).await.expect("is taken");
    node.until("ready", |view| view.ready).await;

    let disk = StandsStill::at(site.data_dir.join(".dynomite/desired.new"));
    desired.generation = 2;
    let (answer, mut answered) = oneshot::channel();
    let input = Input::Desired(Box::new(desired), answer);
    node.inputs.send(input).await.expect("the driver listens");
    fakes.kill_store();
    let view = node.until("out", |view| !view.ready).await;
    assert_eq!(view.report.desired.map(|mark| mark.generation), Some(2));
    let early = answered.try_recv();
    assert!(early.is_err(), "it is not kept yet: {early:?}");

    drop(disk);
    let answer = tokio::time::timeout(TEST_TIMEOUT, answered).await;
    let answer = answer.expect("in time").expect("the driver answers");
    assert!(answer.is_ok(), "{answer:?}");
    node.driver.abort();
}

#[tokio::test]
async fn a_store_that_cannot_save_is_read_until_another_takes_writes() {
    const FULL: &str = "MISCONF Errors writing to the AOF file: No space left on device";
    let directory = tempfile::tempdir().expect("a directory");
    let mut site = site_in(directory.path());
    let fakes = Fakes::start(&mut site).await;
    let (_donor, desired) = with_donor(&site);
    let mut node = DrivenNode::start(&site);
    node.desire(&desired).await.expect("is taken");
    node.until("ready", |view| view.ready).await;

    FULL.clone_into(&mut fakes.pod().donor_complaint);
    FULL.clone_into(&mut fakes.pod().complaint);
    let asked = "ring-dc1-b-0: its store refuses writes";
    let told = |view: &SidecarView| view.report.message.contains(asked);
    node.until("told", told).await;
    let heard = async {
        while fakes.pod().complained < 3 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let heard = tokio::time::timeout(TEST_TIMEOUT, heard).await;
    heard.expect("the client port is asked");
    // A single check shows that the node never went out of service. Otherwise it would still be
    // unready, because it would be waiting for a readiness probe to notice.
    let view = node.view.borrow().clone();
    assert!(view.ready && view.donates);
    assert_eq!(view.report.proof.kind, ProofKind::Bootstrap);

    fakes.pod().donor_complaint.clear();
    node.until("given up", |view| {
        view.report.proof.kind == ProofKind::Unproven
    })
    .await;
    fakes.pod().complaint.clear();
    let seen = node.inputs.send(Input::NotReadySeen).await;
    seen.expect("the driver listens");
    let view = node.until("warm", |view| view.ready).await;
    assert_eq!(view.report.proof.kind, ProofKind::WarmUp);
    node.driver.abort();
}

/// Tests that the sidecar removes old data files before it starts a store without persistence. A
/// cancelled backup or a change of settings can leave such a file behind, and the store would load
/// stale data from it.
#[tokio::test]
async fn a_store_that_writes_no_files_never_finds_old_ones() {
    for (persistence, is_left) in [(Persistence::None, false), (Persistence::Rdb, true)] {
        let directory = tempfile::tempdir().expect("a directory");
        let mut site = site_in(directory.path());
        let fakes = Fakes::start(&mut site).await;
        let file = site.data_dir.join("store/dump.rdb");
        let mut node = DrivenNode::start(&site);
        let mut desired = bootstrap();
        desired.store.persistence = persistence;
        std::fs::write(&file, "of before").expect("can be written");
        node.desire(&desired).await.expect("is taken");
        node.until("ready", |view| view.ready).await;
        assert!(file.exists(), "its first store loads what there is");
        fakes.kill_store();
        node.until("started again", |_| fakes.pod().store_starts == 2)
            .await;
        assert_eq!(file.exists(), is_left, "{persistence:?}");
        node.driver.abort();
    }
}

#[tokio::test]
async fn a_store_that_writes_no_files_does_not_start_until_old_files_are_gone() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut site = site_in(directory.path());
    let fakes = Fakes::start(&mut site).await;
    let mut node = DrivenNode::start(&site);
    let mut desired = bootstrap();
    desired.store.persistence = Persistence::None;
    node.desire(&desired).await.expect("is taken");
    node.until("ready", |view| view.ready).await;
    // Make the removal fail: even root cannot remove a path whose parent is a regular file.
    std::fs::remove_dir(site.store_dir()).expect("is empty");
    std::fs::write(site.store_dir(), "").expect("can be written");
    fakes.kill_store();
    let restarted = || fakes.pod().store_starts == 2;
    let refused = |view: &SidecarView| view.report.message.contains("cannot be removed");
    node.until("decided", |view| refused(view) || restarted())
        .await;
    assert!(!restarted());
    std::fs::remove_file(site.store_dir()).expect("is a file");
    node.until("started again", |_| restarted()).await;
    node.driver.abort();
}

#[tokio::test]
async fn a_store_without_room_for_a_fork_is_not_copied() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut site = site_in(directory.path());
    let fakes = Fakes::start(&mut site).await;
    fakes.pod().used_memory = 100;
    let limit = site.run_dir.join("launch/store.memory");
    std::fs::write(&limit, "120").expect("can be written");
    let mut node = DrivenNode::start(&site);
    node.desire(&bootstrap()).await.expect("is taken");
    node.until("ready", |view| view.ready).await;
    let asks = async |begun: bool| {
        let (answer, answered) = oneshot::channel();
        let ask = ReplicationAsk {
            node: "b".to_owned(),
            cluster_uid: "cluster".to_owned(),
            token: fixture::desired().node.token,
        };
        let input = Input::Replication(ask, begun, answer);
        node.inputs.send(input).await.expect("the driver listens");
        answered.await.expect("the driver answers")
    };
    let why = asks(false).await.expect_err("there is no room").to_string();
    assert!(why.contains("100 of 120 bytes"), "{why}");
    std::fs::write(&limit, "125").expect("can be written");
    assert_eq!(asks(false).await, Ok(()));
    std::fs::write(&limit, "120").expect("can be written");
    assert_eq!(asks(true).await, Ok(()), "its copy has forked already");
    assert!(asks(false).await.is_err(), "the next copy forks again");
    node.driver.abort();
}

#[tokio::test]
async fn a_closed_node_stays_closed_until_it_is_told_to_open() {
    let directory = tempfile::tempdir().expect("a directory");
    let site = site_in(directory.path());
    let id_for_engine = || {
        let file = std::fs::read(site.access_file()).ok()?;
        Some(serde_json::from_slice::<AccessFile>(&file).ok()?.id)
    };
    let document = |generation, access| NodeDesired {
        generation,
        access,
        ..fixture::desired()
    };
    let closed = NodeAccess {
        id: "closed".to_owned(),
        ..NodeAccess::default()
    };
    let node = DrivenNode::start(&site);
    assert!(node.desire(&document(1, Some(closed))).await.is_ok());
    // Send no access settings, as an operator of an older release does. The node must keep its
    // current settings.
    assert!(node.desire(&document(2, None)).await.is_ok());
    assert_eq!(id_for_engine().as_deref(), Some("closed"));

    // Simulate a new pod, which has only the files on the data volume.
    node.crash().await;
    std::fs::remove_file(site.access_file()).expect("it is there");
    std::fs::remove_file(site.engine_conf()).expect("it is there");
    let mut node = DrivenNode::start(&site);
    node.until("rendered", |_| site.engine_conf().exists())
        .await;
    assert_eq!(id_for_engine().as_deref(), Some("closed"));

    let open = document(3, Some(NodeAccess::default()));
    assert!(node.desire(&open).await.is_ok());
    assert_eq!(id_for_engine().as_deref(), Some(""));
}

#[tokio::test]
async fn an_engine_without_passwords_does_not_serve_a_closed_ring() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut site = site_in(directory.path());
    let _fakes = Fakes::start(&mut site).await;
    let mut node = DrivenNode::start(&site);
    assert!(node.desire(&bootstrap()).await.is_ok());
    node.until("ready", |view| view.ready).await;
    let closed = NodeDesired {
        generation: 2,
        access: Some(NodeAccess {
            users: "user default off".into(),
            ..NodeAccess::default()
        }),
        ..bootstrap()
    };
    assert!(node.desire(&closed).await.is_ok());
    let is_out =
        |view: &SidecarView| !view.ready && view.report.message.contains("spec.dynomite.image");
    node.until("out of service", is_out).await;
}
