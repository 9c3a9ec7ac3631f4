//! Tests the verification of backups, which loads a backup into a temporary store and compares the
//! data with the backup's manifest.

use std::io::{Read as _, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::{BucketAction, BucketAnswer, BucketRequest, RestorePart};
use dynomite_rig::stores;
use dynomite_sidecar::fixture;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};

use super::bench::{self, Bench, KEYS};
use super::{TEST_TIMEOUT, entry};
use dynomite_sidecar::certificates::Certificates;
use dynomite_sidecar::copy_stream::Gate;
use dynomite_sidecar::driver_channels::{INPUT_QUEUE, ProcessName};
use dynomite_sidecar::peer_client::PeerClient;
use dynomite_sidecar::site::Site;
use dynomite_sidecar::snapshot::SnapshotService;
use dynomite_sidecar::tunnel::Tunnel;

/// A fake launcher, which starts and stops a real store at the sidecar's command. It runs while a
/// sidecar is connected.
fn launcher(listener: &UnixListener, server: &Path, site: &Site) {
    while let Ok((mut stream, _)) = listener.accept() {
        let _ = stream.set_read_timeout(Some(Duration::from_millis(10)));
        let say = |stream: &mut UnixStream, line: &str| writeln!(stream, "{line}").is_ok();
        let status =
            r#"{"event":"status","running":null,"starts":0,"last_exit":"","terminating":false}"#;
        let mut child: Option<Child> = None;
        let mut alive = say(&mut stream, status);
        let (mut buffer, mut heard) = ([0; 1024], Vec::new());
        while alive {
            match stream.read(&mut buffer) {
                Ok(0) => break,
                Ok(count) => heard.extend_from_slice(&buffer[..count]),
                Err(_) => {}
            }
            while let Some(end) = heard.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = heard.drain(..=end).collect();
                let line = String::from_utf8_lossy(&line).into_owned();
                if line.contains("start") && child.is_none() {
                    let started = Command::new(server)
                        .args(server.ends_with("kvrocks").then_some("-c"))
                        .arg(site.store_conf())
                        .stdin(Stdio::null())
                        .stdout(Stdio::null())
                        .spawn();
                    child = Some(started.expect("the store starts"));
                    let started = r#"{"event":"started","pid":7,"incarnation":"a-1","starts":1}"#;
                    alive &= say(&mut stream, started);
                } else if line.contains("stop")
                    && let Some(running) = &mut child
                {
                    let _ = running.kill();
                }
            }
            if child
                .as_mut()
                .is_some_and(|it| it.try_wait().is_ok_and(|exit| exit.is_some()))
            {
                child = None;
                alive &= say(&mut stream, r#"{"event":"exited","how":"signal 9"}"#);
            }
        }
        if let Some(mut child) = child {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// The sidecar of a verification pod, which loads backups into a temporary store (the scratch
/// store).
pub(super) struct ScratchPod {
    pub(super) snapshots: Arc<SnapshotService>,
    _directory: tempfile::TempDir,
    _view: watch::Sender<dynomite_sidecar::driver_channels::SidecarView>,
}

impl ScratchPod {
    async fn start() -> Option<Self> {
        Self::with_launcher(|_| true).await
    }

    /// Creates a pod whose store container starts only once `may_begin` returns true.
    async fn with_launcher(may_begin: fn(&Site) -> bool) -> Option<Self> {
        Some(Self::with_store(stores::first()?, may_begin).await)
    }

    pub(super) async fn with_store(server: PathBuf, may_begin: fn(&Site) -> bool) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let mut site = fixture::site_in(directory.path());
        let port = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        site.ports.replication = port.local_addr().expect("it is bound").port();
        let site = Arc::new(site);
        let socket = site.launcher_socket(ProcessName::Store);
        let of_launcher = Arc::clone(&site);
        std::thread::spawn(move || {
            while !may_begin(&of_launcher) {
                std::thread::sleep(Duration::from_millis(5));
            }
            let listener = UnixListener::bind(socket).expect("a socket");
            launcher(&listener, &server, &of_launcher);
        });
        let snapshots = Arc::new(SnapshotService::new(Arc::clone(&site)).expect("a thread"));
        snapshots.take_credentials(bench::credentials(true));
        let (inputs, heard) = mpsc::channel(INPUT_QUEUE);
        let gate = Arc::<Gate>::default();
        crate::verifier::scratch(&site, &gate, &snapshots, &inputs, heard);
        let view = watch::Sender::new(fixture::view());
        let client = PeerClient::new(Certificates::default());
        let traffic = Arc::default();
        let tunnel = Tunnel::new(
            Arc::new(dynomite_sidecar::fixture::site()),
            client,
            inputs,
            view.subscribe(),
            traffic,
            gate,
        );
        tokio::spawn(tunnel.run(port));
        Self {
            snapshots,
            _directory: directory,
            _view: view,
        }
    }

    pub(super) async fn load(
        &self,
        bench: &Bench,
        pod_uid: &str,
        part: &RestorePart,
    ) -> BucketAnswer {
        let load = BucketAction::Load {
            pod_uid: pod_uid.to_owned(),
            part: Box::new(part.clone()),
            bytes_per_second: None,
        };
        self.ask(bench, load).await
    }

    pub(super) async fn ask(&self, bench: &Bench, action: BucketAction) -> BucketAnswer {
        let place = bench.server.place();
        let request = BucketRequest { place, action };
        let asked = Arc::clone(&self.snapshots).answer_request(request);
        let answered = tokio::time::timeout(TEST_TIMEOUT, asked).await;
        answered.expect("it ends")
    }
}

pub(super) fn refusal(answer: &BucketAnswer) -> (&str, bool) {
    match answer {
        BucketAnswer::Failed { reason, retry, .. } => (reason, *retry),
        other => panic!("{other:?} is no refusal"),
    }
}

#[tokio::test]
async fn a_store_loads_what_was_stored_and_what_was_changed_is_found() {
    let (Some(mut bench), Some(pod)) = (Bench::start().await, ScratchPod::start().await) else {
        return;
    };
    // Add a key with a short TTL. The key may be in the backup, and has expired by the time the
    // backup is loaded.
    bench.ask("SET soon x PX 1500");
    bench.ask(
        "EVAL \"for i=1,90 do redis.call('HSET','h:'..i%9,i,i) redis.call('ZADD','z',i,i) end\" 0",
    );
    bench.order(|order| {
        order.compress = true;
        order.encryption_key = Some("2026".to_owned());
    });
    let entry = entry(bench.ended().await);
    let part = bench::part(&entry);
    let over = async {
        while bench.ask("EXISTS soon").contains(":1") {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, over)
        .await
        .expect("it expires");
    let keys = entry.counts().total();
    assert!(keys >= KEYS + 10, "{keys}");
    let loaded = BucketAnswer::Loaded { keys };
    assert_eq!(pod.load(&bench, "uid", &part).await, loaded);
    // Delete the object, to show that a repeated request gets the cached result and loads nothing.
    let object = bench
        .server
        .inside()
        .objects
        .remove(&part.key)
        .expect("it is there");
    assert_eq!(pod.load(&bench, "uid", &part).await, loaded);

    let put = |bench: &Bench, key: &str, content: &[u8]| {
        let content = bytes::Bytes::copy_from_slice(content);
        bench
            .server
            .inside()
            .objects
            .insert(key.to_owned(), content);
        RestorePart {
            key: key.to_owned(),
            ..part.clone()
        }
    };
    let mut flipped = object.to_vec();
    let middle = flipped.len() / 2;
    flipped[middle] ^= 1;
    let bad = put(&bench, "flipped", &flipped);
    let answer = pod.load(&bench, "uid", &bad).await;
    assert_eq!(refusal(&answer), ("Damaged", false));
    // Verification must fail if the backup's manifest claims more keys than the file has.
    let mut lying = put(&bench, "lying", &object);
    let said = lying.entry.as_mut().expect("it has one");
    said["keys"]["0"]["keys"]["string"] = (KEYS + 7).into();
    let answer = pod.load(&bench, "uid", &lying).await;
    assert_eq!(refusal(&answer), ("KeysDiffer", false), "{answer:?}");
    // After those failures, a good object still loads into a fresh store.
    let good = put(&bench, "good", &object);
    assert_eq!(pod.load(&bench, "uid", &good).await, loaded);
}

#[tokio::test]
async fn missing_inputs_are_requested_and_a_ring_node_refuses_a_load() {
    let (Some(mut bench), Some(pod)) = (Bench::start().await, ScratchPod::start().await) else {
        return;
    };
    bench.order(|order| order.encryption_key = Some("2026".to_owned()));
    let entry = entry(bench.ended().await);
    let part = bench::part(&entry);
    let other = pod.load(&bench, "another", &part).await;
    assert_eq!(refusal(&other), ("NoScratchStore", false));
    let node = ScratchPod {
        snapshots: Arc::clone(&bench.snapshots),
        _directory: tempfile::tempdir().expect("a directory"),
        _view: watch::Sender::new(fixture::view()),
    };
    let by_node = node.load(&bench, "uid", &part).await;
    assert_eq!(refusal(&by_node), ("NoScratchStore", false));
    pod.snapshots.take_credentials(bench::credentials(false));
    let without = pod.load(&bench, "uid", &part).await;
    assert_eq!(refusal(&without), ("EncryptionKeyMissing", true));
    pod.snapshots.take_credentials(bench::credentials(true));
    let loaded = BucketAnswer::Loaded { keys: KEYS };
    assert_eq!(pod.load(&bench, "uid", &part).await, loaded);
}

/// Tests that a request succeeds if it arrives before the store's container is running, as can
/// happen while a pod starts.
#[tokio::test]
async fn a_store_is_started_when_its_late_launcher_connects() {
    let late = |site: &Site| site.staged("scratch").is_file();
    let pod = ScratchPod::with_launcher(late).await;
    let (Some(mut bench), Some(pod)) = (Bench::start().await, pod) else {
        return;
    };
    bench.order(|_| {});
    let part = bench::part(&entry(bench.ended().await));
    let loaded = BucketAnswer::Loaded { keys: KEYS };
    assert_eq!(pod.load(&bench, "uid", &part).await, loaded);
}
