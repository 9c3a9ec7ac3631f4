//! Loads objects of backups into a scratch store, and compares what the store has then with the manifest.
//!
//! ```text
//!  object ─stage─▶ file ─▶ primary ══copy══▶ an empty store ══copy══▶ verify ─▶ counts = manifest?
//! ```
//!
//! The store loads the copy like a restored node, and is then copied itself, which shows what it
//! has understood. A replica with a live link removes no expired keys, so the counts must match the
//! manifest exactly.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use dynomite_api::contract::{BackupPlace, BucketAnswer, RestoreGoal, RestoreOrder, RestorePart};
use dynomite_protocol::hash::Placement;
use dynomite_protocol::store::Info;
use dynomite_snapshot::manifest::Snapshot as Entry;
use dynomite_snapshot::rdb::{Counts, Summary, Verifier};
use jiff::Timestamp;
use redis::ConnectionAddr;
use tokio::sync::{Mutex, watch};

use super::SnapshotService;
use super::failure::JobFailure;
use super::psync;
use super::staging::{self, Staging};
use crate::launch;
use crate::site::Site;
use crate::store::connect;
use crate::store::redis::scratch_conf;
use crate::tunnel::{FileSource, Gate, Opened, Play, Source, fresh_history};

/// The name of the staged file. A pod loads one object at a time.
const NAME: &str = "scratch";

/// How often the store is polled.
const LOOK: Duration = Duration::from_millis(100);

/// How long a store without data may take to start, or to end.
const STORE_PATIENCE: Duration = Duration::from_mins(1);

/// How long a store that is told to end may take before it is killed.
const GRACE: Duration = Duration::from_secs(2);

/// How often a store may request the copy. A store that cannot load it retries for ever.
const COPIES: usize = 3;

/// Databases that a store has by default.
const DATABASES: u32 = 16;

/// The state of the store's process, as its launcher reports it.
#[derive(Clone, Debug, Default)]
pub(crate) struct ScratchProcess {
    /// Whether the launcher is connected. Commands are dropped until it is.
    pub(crate) launcher: bool,
    pub(crate) running: bool,
    pub(crate) last_exit: String,
}

/// A store that only loads backups to verify them.
#[derive(Debug)]
pub(crate) struct Scratch {
    pub(crate) site: Arc<Site>,
    /// The store finds its copy at the tunnel of this gate.
    pub(crate) gate: Arc<Gate>,
    pub(crate) launcher: launch::LauncherClient,
    pub(crate) process: watch::Receiver<ScratchProcess>,
    /// Cached answers, for a caller that lost its answer and asks again. Locked during a load.
    pub(crate) done: Mutex<BTreeMap<String, BucketAnswer>>,
}

/// The staged file, and how often it was asked for.
#[derive(Debug)]
struct Counted {
    file: FileSource,
    opened: Arc<AtomicUsize>,
}

impl Source for Counted {
    fn open(&self) -> Pin<Box<dyn Future<Output = io::Result<Opened>> + Send + '_>> {
        self.opened.fetch_add(1, Ordering::Relaxed);
        self.file.open()
    }
}

impl Scratch {
    /// Loads an object and compares, unless that was done before.
    pub(super) async fn load(
        &self,
        snapshots: &Arc<SnapshotService>,
        place: BackupPlace,
        part: RestorePart,
        bytes_per_second: Option<u64>,
    ) -> BucketAnswer {
        let order = RestoreOrder {
            pod_uid: self.site.pod_uid.clone(),
            restore: NAME.to_owned(),
            attempt: 0,
            goal: RestoreGoal::Stage,
            place,
            parts: vec![part],
            keep: None,
            bytes_per_second,
            save_previous: false,
            direct: false,
            remove_expiry: false,
        };
        let question = staging::digest(&order);
        let mut done = self.done.lock().await;
        if let Some(answer) = done.get(&question) {
            return answer.clone();
        }
        let loaded = self.try_load(snapshots, order).await;
        self.gate.plays(None);
        self.launcher.stop(GRACE);
        staging::tidy(&self.site.restore_dir(), "");
        let answer = match loaded {
            Ok(keys) => BucketAnswer::Loaded { keys },
            Err(broken) => broken.into_answer(),
        };
        tracing::info!(?answer, "an object of a backup was loaded");
        if !matches!(answer, BucketAnswer::Failed { retry: true, .. }) {
            done.insert(question, answer.clone());
        }
        answer
    }

    async fn try_load(
        &self,
        snapshots: &Arc<SnapshotService>,
        order: RestoreOrder,
    ) -> Result<u64, JobFailure> {
        let entry = order.parts.first().and_then(|part| part.entry.as_ref());
        let Some(entry) = entry else {
            let message = "an object cannot be verified without its manifest entry";
            return Err(JobFailure::permanent("Invalid", message));
        };
        let expected = staging::read_entry(entry)?;
        staging::tidy(&self.site.restore_dir(), "");
        let staging = Staging {
            snapshots: Arc::clone(snapshots),
            order,
            placement: Placement::default(),
        };
        // Staging would wait for missing credentials. Fail instead, and let the operator wait.
        staging.look()?;
        staging.stage().await?;
        self.begin_store(&expected).await?;
        self.check_format(&expected).await?;
        self.copy(staging.file()).await?;
        check_against_manifest(&expected, &self.read_back().await?)
    }

    /// A backup that this store is too old for is not damaged.
    async fn check_format(&self, expected: &Entry) -> Result<(), JobFailure> {
        let info = self.ask(&redis::cmd("INFO")).await;
        let info = info.map_err(|why| away(format!("the scratch store does not answer: {why}")))?;
        match Info::parse(&info).release() {
            Some(store) if !store.format().covers(expected.rdb) => {
                let (writer, readers) = (&expected.source.store_version, expected.rdb.readers());
                let message = format!(
                    "{store} cannot read the backup of version {writer}: it needs {readers}"
                );
                Err(JobFailure::permanent("DoesNotFit", message))
            }
            _ => Ok(()),
        }
    }

    /// Starts the store without any data.
    async fn begin_store(&self, expected: &Entry) -> Result<(), JobFailure> {
        let mut process = self.process.clone();
        if process.borrow().running {
            self.launcher.stop(GRACE);
        }
        let ended = process.wait_for(|process| process.launcher && !process.running);
        if tokio::time::timeout(STORE_PATIENCE, ended).await.is_err() {
            let message = if self.process.borrow().launcher {
                "the scratch store does not end"
            } else {
                "the scratch store's container does not run"
            };
            return Err(away(message));
        }
        let write = || -> io::Result<()> {
            let directory = self.site.store_dir();
            std::fs::remove_dir_all(&directory)?;
            std::fs::create_dir_all(&directory)?;
            let highest = expected.keys.keys().max().map_or(0, |last| last + 1);
            let text = scratch_conf(&self.site, highest.max(DATABASES));
            std::fs::write(self.site.store_conf(), text)
        };
        write().map_err(|error| {
            let message = format!("the scratch store's files cannot be written: {error}");
            JobFailure::retryable("DiskFull", message)
        })?;
        self.launcher.start();
        let socket = self.site.store_private_socket();
        let answers = async {
            loop {
                let running = process.borrow().running;
                if running && connect(ConnectionAddr::Unix(socket.clone())).await.is_ok() {
                    return;
                }
                tokio::time::sleep(LOOK).await;
            }
        };
        let began = tokio::time::timeout(STORE_PATIENCE, answers).await;
        began.map_err(|_| {
            let exit = process.borrow().last_exit.clone();
            let message = format!("the scratch store does not answer; it ended last: {exit:?}");
            away(message)
        })
    }

    /// Makes the store copy the file, and waits until it reports the complete copy.
    async fn copy(&self, file: PathBuf) -> Result<(), JobFailure> {
        let once = format!("{} {}", self.site.pod_uid, Timestamp::now());
        let history = fresh_history(&once);
        let opened = Arc::<AtomicUsize>::default();
        let source = Counted {
            file: FileSource(file),
            opened: Arc::clone(&opened),
        };
        self.gate.plays(Some(Arc::new(Play {
            history: history.clone(),
            source: Box::new(source),
        })));
        let tunnel = self.site.replication();
        let mut command = redis::cmd("REPLICAOF");
        command.arg(tunnel.ip().to_string()).arg(tunnel.port());
        let copies = self.ask(&command).await;
        copies.map_err(|why| away(format!("the scratch store does not copy: {why}")))?;
        loop {
            if !self.process.borrow().running {
                let exit = self.process.borrow().last_exit.clone();
                let message = format!(
                    "the store ended while it loaded: {exit}; its log says why, and where it was \
                     killed for its memory, raise spec.store.resources"
                );
                return Err(JobFailure::permanent("StoreEnded", message));
            }
            // A store that loads may not answer for a while.
            if let Ok(text) = self.ask(&redis::cmd("INFO")).await {
                let info = Info::parse(&text);
                if info.text("master_link_status") == "up" && info.text("master_replid") == history
                {
                    return Ok(());
                }
            }
            if opened.load(Ordering::Relaxed) > COPIES {
                let message = format!(
                    "the store has given up loading it {COPIES} times: its log says why; a store \
                     that is older than the one that wrote it cannot read it"
                );
                return Err(JobFailure::permanent("NotLoaded", message));
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    async fn ask(&self, command: &redis::Cmd) -> Result<String, redis::RedisError> {
        let socket = self.site.store_private_socket();
        let mut connection = connect(ConnectionAddr::Unix(socket)).await?;
        command.query_async(&mut connection).await
    }

    /// Summarises the store's data, read back through replication.
    async fn read_back(&self) -> Result<Summary, JobFailure> {
        let socket = self.site.store_private_socket();

        let mut snapshot = psync::SnapshotStream::ask(&[&socket]).await?;
        let mut verifier = Verifier::new(Timestamp::now());
        let unreadable = |error: dynomite_snapshot::rdb::RdbError| {
            let message = format!("the scratch store's snapshot cannot be read: {error}");
            JobFailure::retryable("StreamBroke", message)
        };
        while let Some(piece) = snapshot.next().await? {
            verifier.update(&piece).map_err(unreadable)?;
        }
        verifier.finish().map_err(unreadable)
    }
}

/// Checks the store's data against the manifest, and returns the number of keys.
fn check_against_manifest(expected: &Entry, found: &Summary) -> Result<u64, JobFailure> {
    let databases = |all: &BTreeMap<u32, Counts>| -> BTreeMap<u32, Counts> {
        let held = all.iter().filter(|(_, counts)| counts.total() > 0);
        held.map(|(number, counts)| {
            let mut counts = counts.clone();
            // This count depends on the time of reading.
            counts.expired = 0;
            counts.keys.retain(|_, count| *count > 0);
            (*number, counts)
        })
        .collect()
    };
    let (said, has) = (databases(&expected.keys), databases(&found.databases));
    if said != has {
        let message = format!("the manifest says {said:?}, and the store has {has:?}");
        return Err(JobFailure::permanent("KeysDiffer", message));
    }
    if expected.functions != found.functions {
        let message = format!(
            "the manifest says {} libraries of functions, and the store has {}",
            expected.functions, found.functions
        );
        return Err(JobFailure::permanent("FunctionsDiffer", message));
    }
    Ok(found.counts().total())
}

fn away(message: impl Into<String>) -> JobFailure {
    JobFailure::retryable("StoreAway", message)
}
