//! Takes a snapshot and uploads it.
//!
//! ```text
//! Waiting ──inputs ready─▶ Running ──all whole, object complete──▶ Done
//!                             └──anything else──▶ parts and object removed ──▶ Failed
//! ```
//!
//! A snapshot waits while its store is busy, or lacks the memory or the disk to fork.

use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::{
    BackupPlace, NodeDesired, SnapshotOrder, SnapshotReport, SnapshotState,
};
use dynomite_bucket::{Bucket, Throttle, Upload};
use dynomite_protocol::hash::Placement;
use dynomite_protocol::rescale::RescaleTask;
use dynomite_protocol::token::Token;
use dynomite_snapshot::contents::{Contents, SnapshotFormat};
use dynomite_snapshot::databases::DatabaseShare;
use dynomite_snapshot::envelope::{self, EncryptionKey, SALT, Secret};
use dynomite_snapshot::hidden_keys::HiddenKeyRemover;
use dynomite_snapshot::layout::{BackupId, BackupObject, Directory, Place};
use dynomite_snapshot::manifest::{
    Archive, Cipher, Compression, Encryption, Extent, Snapshot, SourceNode,
};
use dynomite_snapshot::token_ranges::Ownership;
use dynomite_snapshot::transfer::SnapshotEncoder;
use jiff::Timestamp;
use rustls::crypto::ring::default_provider;
use tokio::sync::{oneshot, watch};

use super::catch_up::{self, CatchUp, Moment};
use super::failure::JobFailure;
use super::orphaned_uploads::sweep;
use super::{SnapshotService, backups_of, staging};
use crate::driver_channels::SidecarView;
use crate::store::{StoreBackups, StoreBefore};

/// Pause between two checks whether the snapshot can start.
const LOOK: Duration = Duration::from_millis(500);

pub(super) struct SnapshotJob {
    pub(super) snapshots: Arc<SnapshotService>,
    pub(super) order: SnapshotOrder,
    pub(super) desired: Arc<NodeDesired>,
    pub(super) view: watch::Receiver<SidecarView>,
}

struct SnapshotInputs {
    bucket: Bucket,
    key: Option<EncryptionKey>,
    store: StoreBefore,
    moment: Moment,
}

/// The object's location, and the context that binds its encryption to that location.
struct Target {
    token: Token,
    directory: Directory,
    key: String,
    name: String,
    context: Vec<u8>,
}

impl SnapshotJob {
    /// Takes the snapshot and reports the result, unless the order is `gone` first.
    pub(super) async fn run(self, mut gone: oneshot::Receiver<()>) {
        let target = match self.target() {
            Ok(target) => target,
            Err(broken) => return self.say(broken.into_snapshot()),
        };
        let ready = tokio::select! {
            ready = self.ready() => ready,
            _ = &mut gone => return,
        };
        let ready = match ready {
            Ok(ready) => ready,
            Err(broken) => return self.say(broken.into_snapshot()),
        };
        self.say(SnapshotState::Running);
        tracing::info!(key = target.key, "the sidecar takes a snapshot");
        let outcome = tokio::select! {
            outcome = self.upload(&ready, &target) => outcome,
            broken = self.proof_lost() => Err(broken),
            _ = &mut gone => Err(JobFailure::retryable("Cancelled", "the order is gone")),
        };
        let state = match outcome {
            Ok(entry) => match serde_json::to_value(&entry) {
                Ok(entry) => SnapshotState::Done { entry },
                Err(error) => JobFailure::permanent("Internal", error.to_string()).into_snapshot(),
            },
            Err(broken) => {
                remove(&ready.bucket, &target.key).await;
                broken.into_snapshot()
            }
        };
        tracing::info!(key = target.key, ?state, "the snapshot ended");
        self.say(state);
    }

    fn store(&self) -> Result<&'static dyn StoreBackups, JobFailure> {
        backups_of(self.desired.store.kind)
    }

    fn say(&self, state: SnapshotState) {
        self.update(|report| report.state = state);
    }

    fn progress(&self, bytes: u64, stored_bytes: u64) {
        self.update(|report| (report.bytes, report.stored_bytes) = (bytes, stored_bytes));
    }

    fn update(&self, change: impl FnOnce(&mut SnapshotReport)) {
        // The order may have changed meanwhile.
        if let Some(report) = &mut self.snapshots.results().snapshot
            && (&report.backup, report.attempt) == (&self.order.backup, self.order.attempt)
        {
            change(report);
        }
    }

    fn target(&self) -> Result<Target, JobFailure> {
        let invalid = |why: String| JobFailure::permanent("Invalid", why);
        let cluster = &self.desired.cluster;
        let prefix = &self.order.place.prefix;
        let place = Place::new(prefix, &cluster.namespace, &cluster.name, &cluster.uid);
        let place = place.map_err(|error| invalid(error.to_string()))?;
        let backup = &self.order.backup;
        let id = BackupId::parse(backup)
            .ok_or_else(|| invalid(format!("`{backup}` is no name of a backup's directory")))?;
        let token = token_of(&self.desired)?;
        let object = BackupObject::Snapshot {
            token,
            attempt: self.order.attempt,
            format: self.store()?.format(),
            compressed: self.order.compress,
            encrypted: self.order.encryption_key.is_some(),
        };
        let directory = Directory { place, id };
        Ok(Target {
            token,
            key: directory.key(object),
            directory,
            name: object.to_string(),
            context: envelope::context(&cluster.uid, &self.order.backup, token),
        })
    }

    /// Waits until all inputs are available. Fails on a permanent error.
    async fn ready(&self) -> Result<SnapshotInputs, JobFailure> {
        let (bucket, key, store) = loop {
            match self.look().await {
                Ok(found) => break found,
                Err(broken) if broken.retry => self.say(broken.into_waiting()),
                Err(broken) => return Err(broken),
            }
            tokio::time::sleep(LOOK).await;
        };
        // Last, so that nothing comes between this moment and the snapshot.
        let catch_up = CatchUp {
            client: self.snapshots.client.get(),
            admin: self.snapshots.site.admin(),
            desired: &self.desired,
            attempt: self.order.attempt,
            patience: catch_up::PATIENCE,
            waits: &|broken| self.say(broken.into_waiting()),
        };
        let moment = catch_up.reached().await?;
        Ok(SnapshotInputs {
            bucket,
            key,
            store,
            moment,
        })
    }

    async fn look(&self) -> Result<(Bucket, Option<EncryptionKey>, StoreBefore), JobFailure> {
        if !self.view.borrow().donates {
            let message = "the node's data is not proven now";
            return Err(JobFailure::retryable("Unproven", message));
        }
        let bucket = self.snapshots.open(&self.current_place())?;
        let key = self.order.encryption_key.as_deref();
        let key = key.map(|id| self.snapshots.key(id)).transpose()?;
        let store = self
            .store()?
            .prepare(&self.snapshots.site, self.order.source)
            .await?;
        Ok((bucket, key, store))
    }

    /// The place as the order names it now. When a Secret changes, its old id never comes back.
    fn current_place(&self) -> BackupPlace {
        let view = self.view.borrow();
        let order = view.desired.as_ref().and_then(|it| it.snapshot.as_ref());
        let order = order.filter(|order| order.backup == self.order.backup);
        order.unwrap_or(&self.order).place.clone()
    }

    async fn proof_lost(&self) -> JobFailure {
        let mut view = self.view.clone();
        // An error means that the sidecar is shutting down.
        let _ = view.wait_for(|view| !view.donates).await;
        JobFailure::retryable("ProofLost", "the node's data was no longer proven")
    }

    async fn upload(
        &self,
        ready: &SnapshotInputs,
        target: &Target,
    ) -> Result<Snapshot, JobFailure> {
        let started = ready.moment.at;
        let salt = salt()?;
        let secret = ready.key.as_ref().map(|key| Secret {
            key,
            salt,
            context: &target.context,
        });
        let compression = if self.order.compress {
            Compression::Zstd
        } else {
            Compression::None
        };
        let pack = SnapshotEncoder::new(
            self.store()?.format(),
            compression,
            secret.as_ref(),
            started,
        )?;
        let attempt = (target.token, self.order.attempt);
        sweep(&ready.bucket, &target.directory, attempt).await;
        // Start the upload first, so that a failure there costs the store no fork.
        let object = ready.bucket.upload(&target.key, ready.store.bytes).await?;
        let sent = self.send(pack, object).await?;
        self.check(ready, target, sent.stored).await?;
        let encryption = self.order.encryption_key.clone().map(|key_id| Encryption {
            cipher: Cipher::Aes256GcmStream,
            key_id,
        });
        let rdb = sent.contents.rdb.as_ref();
        Ok(Snapshot {
            token: target.token,
            object: target.name.clone(),
            stored: sent.stored,
            raw: sent.contents.raw,
            source: self.source(ready, &sent),
            checksum: rdb.map(|it| it.checksum),
            rdb: rdb.map(|it| it.version),
            archive: sent.archive,
            functions: rdb.map_or(0, |it| it.functions),
            keys: rdb.map(|it| it.databases.clone()).unwrap_or_default(),
            memory_bytes: ready.store.memory,
            compression,
            encryption,
            started_at: started,
            finished_at: Timestamp::now(),
        })
    }

    async fn send(
        &self,
        mut pack: SnapshotEncoder,
        mut object: Upload,
    ) -> Result<Sent, JobFailure> {
        let (store, site) = (self.store()?, &self.snapshots.site);
        let persistence = self.desired.store.persistence;
        let mut snapshot = store.snapshot(site, self.order.source, persistence).await?;
        let mut throttle = Throttle::new(self.order.bytes_per_second);
        let has_home = self.desired.log.home.is_some();
        let share = match self.desired.log.first_group {
            None => DatabaseShare::ByToken,
            Some(first) if first.0 == self.desired.node.token.0 => DatabaseShare::All,
            Some(_) => DatabaseShare::Zero,
        };
        let mut remover = (store.format() == SnapshotFormat::Rdb)
            .then(|| HiddenKeyRemover::new(range_of(&self.desired), has_home, share));
        let (mut kept, mut packed) = (Vec::new(), Vec::new());
        while let Some(piece) = snapshot.next().await? {
            throttle.pass(piece.len()).await;
            let mut raw = &piece[..];
            if let Some(remover) = &mut remover {
                remover.push(raw, &mut kept)?;
                raw = &kept;
            }
            object.push(pack.push(raw, &mut packed)?).await?;
            self.progress(pack.bytes(), object.stored());
        }
        let (history, archive) = (snapshot.history(), snapshot.archive());
        // The store need not keep the link while the last parts go up.
        drop(snapshot);
        packed.clear();
        let (contents, stored) = pack.finish(&mut packed)?;
        object.push(&packed).await?;
        self.progress(contents.raw.bytes, object.complete().await?);
        Ok(Sent {
            history,
            archive,
            contents,
            stored,
        })
    }

    /// Checks the stored size, to catch a storage that confirms an upload but keeps something else.
    async fn check(
        &self,
        ready: &SnapshotInputs,
        target: &Target,
        stored: Extent,
    ) -> Result<(), JobFailure> {
        let found = ready.bucket.head(&target.key).await?;
        let found = found.map(|object| object.bytes);
        if found == Some(stored.bytes) {
            return Ok(());
        }
        let message = format!(
            "the storage has {found:?} bytes of {} and was given {}",
            target.key, stored.bytes
        );
        Err(JobFailure::retryable("StoredDiffers", message))
    }

    /// Describes the snapshot's origin. A saved file has its own replication id and offset, if the
    /// store had any.
    fn source(&self, ready: &SnapshotInputs, sent: &Sent) -> SourceNode {
        let rdb = sent.contents.rdb.as_ref();
        let aux = |name: &str| rdb?.aux.get(name);
        let in_file = aux("repl-id").cloned().zip(aux("repl-offset"));
        let in_file = in_file.and_then(|(id, offset)| Some((id, offset.parse().ok()?)));
        let history = sent.history.clone().or(in_file);
        let (id, offset) = history.unwrap_or_else(|| ready.store.history.clone());
        let version = rdb
            .and_then(|it| it.store_version())
            .unwrap_or(&ready.store.version);
        SourceNode {
            node: self.desired.node.name.clone(),
            rack: self.desired.node.rack.clone(),
            replication_id: id,
            offset,
            store_version: version.to_owned(),
            doubt: ready.moment.doubt.clone(),
        }
    }
}

struct Sent {
    /// Replication id and offset.
    history: Option<(String, u64)>,
    archive: Option<Archive>,
    contents: Contents,
    stored: Extent,
}

/// A backup knows no groups. It names each snapshot by the token at which its range ends.
fn token_of(desired: &NodeDesired) -> Result<Token, JobFailure> {
    let group = Token(desired.node.token.0);
    let Some(wish) = &desired.rescale else {
        return Ok(group);
    };
    let is_settled = !matches!(wish.task, Some(RescaleTask::HandOver(_)));
    let token = wish.map.owners.token_of(group).filter(|_| is_settled);
    token.ok_or_else(|| JobFailure::retryable("RingMoving", "the node's range is changing"))
}

/// The node's keys, if the ring is rescaled. Its store may then hold other keys too.
fn range_of(desired: &NodeDesired) -> Option<(Placement, Ownership)> {
    let owners = &desired.rescale.as_ref()?.map.owners;
    let tokens: Vec<Token> = owners.list().iter().map(|it| it.token).collect();
    let end = owners.token_of(Token(desired.node.token.0))?;
    Some((
        staging::placement(&desired.engine.settings),
        Ownership::new(&tokens, end),
    ))
}

fn salt() -> Result<[u8; SALT], JobFailure> {
    let mut salt = [0; SALT];
    let filled = default_provider().secure_random.fill(&mut salt);
    filled.map_err(|_| JobFailure::permanent("Internal", "the machine gives no random numbers"))?;
    Ok(salt)
}

/// The object may exist even though the storage reported an error.
async fn remove(bucket: &Bucket, key: &str) {
    if let Err(error) = bucket.delete(key).await {
        tracing::warn!(key, %error, "cannot delete the object of a failed snapshot");
    }
}
