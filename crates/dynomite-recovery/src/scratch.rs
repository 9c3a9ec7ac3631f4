//! Loads a snapshot of a backup into a *scratch store*, a temporary store outside the ring. Then
//! compares the loaded data with the backup's manifest, which describes the snapshot's contents.
//!
//! ```text
//!  object ─stage─▶ volume ─▶ primary ══copy══▶ an empty store ─▶ its data = manifest?
//! ```
//!
//! The store loads the snapshot in the same way as during a real restore: as a full sync from a
//! simulated primary.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::{BackupPlace, BucketAnswer, RestoreGoal, RestoreOrder, RestorePart};
use dynomite_protocol::hash::Placement;
use dynomite_protocol::store::Info;
use dynomite_snapshot::manifest::Snapshot as Entry;
use jiff::Timestamp;
use redis::ConnectionAddr;
use tokio::sync::{Mutex, watch};

use dynomite_sidecar::copy_stream::{Gate, Primary, fresh_history};
use dynomite_sidecar::job_failure::{JobFailure, unwritable};
use dynomite_sidecar::launch;
use dynomite_sidecar::site::Site;
use dynomite_sidecar::snapshot::staging::{StagedFile, Staging};
use dynomite_sidecar::snapshot::{SnapshotService, backups_of, restore_files, staging};
use dynomite_sidecar::store::redis::modules::check_types;
use dynomite_sidecar::store::{StoreBackups, connect};

/// The name of the file into which the snapshot is downloaded. One name is enough, because a pod
/// loads one snapshot at a time.
const NAME: &str = "scratch";

/// How often the store is polled.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How long a store without data may take to start or to exit.
const STORE_TIMEOUT: Duration = Duration::from_mins(1);

/// How long the store may take to shut down before it is killed.
const STOP_GRACE_PERIOD: Duration = Duration::from_secs(2);

/// How many times the store may request a full sync before the load fails. A store that cannot load
/// the data would otherwise retry for ever.
const COPIES: u64 = 3;

/// The state of the store's process, as reported by its launcher (the parent process that starts
/// and stops the store).
#[derive(Clone, Debug, Default)]
pub(crate) struct ScratchProcess {
    /// Whether the launcher is connected to the sidecar. Until then, commands to start or stop the
    /// store are dropped.
    pub(crate) launcher: bool,
    pub(crate) running: bool,
    pub(crate) last_exit: String,
}

/// A temporary store outside the ring, used only to verify backups and to build point-in-time
/// backups.
#[derive(Debug)]
pub(crate) struct Scratch {
    pub(crate) site: Arc<Site>,
    /// Sends the downloaded snapshot to the store, when the store connects to the sidecar's
    /// replication port for a full sync.
    pub(crate) gate: Arc<Gate>,
    pub(crate) launcher: launch::LauncherClient,
    pub(crate) process: watch::Receiver<ScratchProcess>,
    /// The cached result of each finished request, for a caller that has lost the response and asks
    /// again. The lock is held during a load, so that only one load runs at a time.
    pub(crate) done: Mutex<BTreeMap<String, BucketAnswer>>,
}

impl Scratch {
    /// Loads a snapshot, and compares the data with the snapshot's entry in the backup manifest. A
    /// repeated request gets the cached result.
    pub(crate) async fn verify(
        &self,
        snapshots: &Arc<SnapshotService>,
        place: BackupPlace,
        part: RestorePart,
        bytes_per_second: Option<u64>,
    ) -> BucketAnswer {
        let expected = entry_of(&part);
        let order = self.staging_order(place, part, bytes_per_second);
        let question = staging::digest(&order);
        let load = async {
            let expected = expected?;
            let store = backups_of(expected.store_kind())?;
            let (file, staged) = self.stage(snapshots, order).await?;
            self.begin_store(store, &expected).await?;
            // Check the store's release first. Otherwise a backup would be reported as damaged when
            // this store is merely too old to load it.
            store.check_release(&self.site, &expected).await?;
            check_types(&self.site, &staged.module_types).await?;
            self.copy(store, file).await?;
            let keys = store.check_loaded(&self.site, &expected).await?;
            Ok(BucketAnswer::Loaded { keys })
        };
        self.once(question, Box::pin(load)).await
    }

    pub(crate) fn staging_order(
        &self,
        place: BackupPlace,
        part: RestorePart,
        bytes_per_second: Option<u64>,
    ) -> RestoreOrder {
        RestoreOrder {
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
            databases: None,
        }
    }

    /// Runs `work` with exclusive use of the store, then stops the store and deletes the downloaded
    /// files. `question` identifies the request: if its result is cached, returns that result
    /// instead.
    pub(crate) async fn once(
        &self,
        question: String,
        work: impl Future<Output = Result<BucketAnswer, JobFailure>>,
    ) -> BucketAnswer {
        let mut done = self.done.lock().await;
        if let Some(answer) = done.get(&question) {
            return answer.clone();
        }
        let answer = work.await.unwrap_or_else(JobFailure::into_answer);
        self.gate.plays(None);
        self.launcher.stop(STOP_GRACE_PERIOD);
        restore_files::tidy(&self.site.restore_dir(), "");
        tracing::info!(
            ?answer,
            "the scratch store has finished its work on a snapshot"
        );
        if !matches!(answer, BucketAnswer::Failed { retry: true, .. }) {
            done.insert(question, answer.clone());
        }
        answer
    }

    pub(crate) async fn stage(
        &self,
        snapshots: &Arc<SnapshotService>,
        order: RestoreOrder,
    ) -> Result<(PathBuf, StagedFile), JobFailure> {
        restore_files::tidy(&self.site.restore_dir(), "");
        let staging = Staging {
            snapshots: Arc::clone(snapshots),
            order,
            placement: Placement::default(),
        };
        // Fail at once if credentials are missing, because the download would wait for them. The
        // operator does the waiting instead.
        staging.look()?;
        // Delete the files of the previous load first, to free their disk space.
        restore_files::tidy(&self.site.store_dir(), "");
        Ok((staging.file(), staging.stage().await?))
    }

    /// Starts the store without any data.
    pub(crate) async fn begin_store(
        &self,
        store: &dyn StoreBackups,
        expected: &Entry,
    ) -> Result<(), JobFailure> {
        let mut process = self.process.clone();
        if process.borrow().running {
            self.launcher.stop(STOP_GRACE_PERIOD);
        }
        let ended = process.wait_for(|process| process.launcher && !process.running);
        if tokio::time::timeout(STORE_TIMEOUT, ended).await.is_err() {
            let message = if self.process.borrow().launcher {
                "the scratch store does not exit"
            } else {
                "the scratch store's container is not running"
            };
            return Err(away(message));
        }
        let write = || -> io::Result<()> {
            let directory = self.site.store_dir();
            std::fs::remove_dir_all(&directory)?;
            std::fs::create_dir_all(&directory)?;
            let text = store.scratch_configuration(&self.site, expected)?;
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
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let began = tokio::time::timeout(STORE_TIMEOUT, answers).await;
        began.map_err(|_| {
            let exit = process.borrow().last_exit.clone();
            let message = format!("the scratch store does not answer; its last exit: {exit:?}");
            away(message)
        })
    }

    pub(crate) fn new_history(&self) -> String {
        fresh_history(&format!("{} {}", self.site.pod_uid, Timestamp::now()))
    }

    /// Makes the store a replica of `primary`.
    pub(crate) async fn follow(&self, primary: Arc<dyn Primary>) -> Result<(), JobFailure> {
        self.gate.plays(Some(primary));
        let tunnel = self.site.replication();
        let mut command = redis::cmd("REPLICAOF");
        command.arg(tunnel.ip().to_string()).arg(tunnel.port());
        let copies = self.ask(&command).await;
        copies.map_err(|why| {
            away(format!(
                "the scratch store does not copy: {}",
                dynomite_sidecar::store::describe(&why)
            ))
        })?;
        Ok(())
    }

    /// Waits until the store has exited, and returns that as a failure.
    pub(crate) async fn store_ended(&self) -> JobFailure {
        // Ignore an error, which only means that the sidecar is shutting down.
        let _ = self.process.clone().wait_for(|it| !it.running).await;
        let exit = self.process.borrow().last_exit.clone();
        let message = format!(
            "the store exited while it was loading: {exit}; its log says why. If it ran \
             out of memory, raise spec.store.resources"
        );
        JobFailure::permanent("StoreEnded", message)
    }

    /// Makes the store load the file by a full sync, and waits until the store reports that the
    /// sync is complete.
    async fn copy(&self, store: &dyn StoreBackups, file: PathBuf) -> Result<(), JobFailure> {
        let (primary, _) = store
            .primary(&self.site, file, self.new_history())
            .map_err(unwritable)?;
        let copies_before = self.gate.copied().begun;
        self.follow(primary).await?;
        loop {
            if !self.process.borrow().running {
                return Err(self.store_ended().await);
            }
            // Keep polling if `INFO` fails, because the store may be unresponsive while it loads
            // the data.
            if let Ok(text) = self.ask(&redis::cmd("INFO")).await
                && Info::parse(&text).text("master_link_status") == "up"
            {
                return Ok(());
            }
            if self.gate.copied().begun > copies_before + COPIES {
                let message = format!(
                    "the store has given up loading it {COPIES} times: its log says why; a store \
                     that is older than the one that wrote it cannot read it"
                );
                return Err(JobFailure::permanent("NotLoaded", message));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    pub(crate) async fn ask(&self, command: &redis::Cmd) -> Result<String, redis::RedisError> {
        let socket = self.site.store_private_socket();
        let mut connection = connect(ConnectionAddr::Unix(socket)).await?;
        command.query_async(&mut connection).await
    }
}

pub(crate) fn entry_of(part: &RestorePart) -> Result<Entry, JobFailure> {
    let message = "a scratch store loads no object without its manifest entry";
    let missing = || JobFailure::permanent("Invalid", message);
    staging::read_entry(part.entry.as_ref().ok_or_else(missing)?)
}

fn away(message: impl Into<String>) -> JobFailure {
    JobFailure::retryable("StoreAway", message)
}
