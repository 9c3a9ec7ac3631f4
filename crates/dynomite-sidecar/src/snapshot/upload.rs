//! Reads a snapshot from a store, and verifies, compresses, encrypts and uploads it.

use dynomite_api::contract::{ClusterRef, Persistence, SnapshotSource};
use dynomite_bucket::{Bucket, Throttle, Upload};
use dynomite_protocol::token::Token;
use dynomite_snapshot::contents::{Contents, Extent};
use dynomite_snapshot::envelope::{self, EncryptionKey, Secret};
use dynomite_snapshot::hidden_keys::HiddenKeyRemover;
use dynomite_snapshot::layout::{BackupId, BackupObject, Directory, Place};
use dynomite_snapshot::manifest::{
    Cipher, Compression, Encryption, Snapshot, SourceNode, TarFacts,
};
use dynomite_snapshot::transfer::SnapshotEncoder;
use jiff::Timestamp;

use super::orphaned_uploads::sweep;
use crate::job_failure::JobFailure;
use crate::site::Site;
use crate::store::{StoreBackups, StoreBefore};

/// The upload of one snapshot. The source is a node's store, or the temporary store of a
/// point-in-time restore.
pub struct SnapshotUpload<'a> {
    pub site: &'a Site,
    pub store: &'static dyn StoreBackups,
    pub source: SnapshotSource,
    pub persistence: Persistence,
    pub before: &'a StoreBefore,
    pub bucket: &'a Bucket,
    pub directory: Directory,
    pub token: Token,
    pub attempt: u32,
    pub compress: bool,
    /// The encryption key, with its id.
    pub key: Option<(&'a str, &'a EncryptionKey)>,
    pub bytes_per_second: Option<u64>,
    pub started_at: Timestamp,
    pub node: &'a str,
    pub rack: &'a str,
    /// Called with the bytes read from the store and the bytes uploaded so far. The first call
    /// comes after the snapshot's first bytes have arrived.
    pub progress: &'a (dyn Fn(u64, u64) + Sync),
}

impl SnapshotUpload<'_> {
    fn object(&self) -> BackupObject {
        BackupObject::Snapshot {
            token: self.token,
            attempt: self.attempt,
            format: self.store.format(),
            compressed: self.compress,
            encrypted: self.key.is_some(),
        }
    }

    /// Uploads the snapshot, and returns its entry for the backup's manifest. After a failure, call
    /// [`remove`](Self::remove).
    pub async fn run(
        &self,
        remover: Option<&mut HiddenKeyRemover>,
    ) -> Result<Snapshot, JobFailure> {
        let key = self.directory.key(self.object());
        tracing::info!(key, "the sidecar takes a snapshot");
        let Directory { place, id } = &self.directory;
        let context = envelope::context(place.uid(), &id.to_string(), self.token);
        let salt = random()?;
        let secret = self.key.map(|(_, key)| Secret {
            key,
            salt,
            context: &context,
        });
        let compression = if self.compress {
            Compression::Zstd
        } else {
            Compression::None
        };
        let pack = SnapshotEncoder::new(
            self.store.format(),
            compression,
            secret.as_ref(),
            self.started_at,
        )?;
        let attempt = (self.token, self.attempt);
        sweep(self.bucket, &self.directory, attempt).await;
        // Start the upload first, so that the store does not fork needlessly if the bucket fails.
        let object = self.bucket.upload(&key, self.before.bytes).await?;
        let sent = self.send(pack, object, remover).await?;
        self.check(&key, sent.stored).await?;
        let encryption = self.key.map(|(id, _)| Encryption {
            cipher: Cipher::Aes256GcmStream,
            key_id: id.to_owned(),
        });
        let rdb = sent.contents.rdb.as_ref();
        Ok(Snapshot {
            token: self.token,
            object: self.object().to_string(),
            stored: sent.stored,
            raw: sent.contents.raw,
            source: self.source(&sent),
            checksum: rdb.map(|it| it.checksum),
            rdb: rdb.map(|it| it.version),
            tar: sent.archive,
            functions: rdb.map_or(0, |it| it.functions),
            keys: rdb.map_or_default(|it| it.databases.clone()),
            memory_bytes: self.before.memory,
            compression,
            encryption,
            started_at: self.started_at,
            finished_at: Timestamp::now(),
            log: None,
        })
    }

    async fn send(
        &self,
        mut pack: SnapshotEncoder,
        mut object: Upload,
        mut remover: Option<&mut HiddenKeyRemover>,
    ) -> Result<Sent, JobFailure> {
        let mut snapshot = self
            .store
            .snapshot(self.site, self.source, self.persistence)
            .await?;
        let mut throttle = Throttle::new(self.bytes_per_second);
        let (mut kept, mut packed) = (Vec::new(), Vec::new());
        while let Some(piece) = snapshot.next().await? {
            throttle.pass(piece.len()).await;
            let mut raw = &piece[..];
            if let Some(remover) = &mut remover {
                remover.push(raw, &mut kept)?;
                raw = &kept;
            }
            object.push(pack.push(raw, &mut packed)?).await?;
            (self.progress)(pack.bytes(), object.stored());
        }
        let (history, archive) = (snapshot.history(), snapshot.tar());
        // Release the store's replication link before the last parts are uploaded.
        drop(snapshot);
        packed.clear();
        let (contents, stored) = pack.finish(&mut packed)?;
        object.push(&packed).await?;
        (self.progress)(contents.raw.bytes, object.complete().await?);
        Ok(Sent {
            history,
            archive,
            contents,
            stored,
        })
    }

    /// Deletes the object of a failed snapshot. The object may exist even though the storage
    /// reported an error.
    pub async fn remove(&self) {
        let key = self.directory.key(self.object());
        if let Err(error) = self.bucket.delete(&key).await {
            tracing::warn!(key, %error, "cannot delete the object of a failed snapshot");
        }
    }

    /// Checks the stored size, to catch a storage that confirms an upload but keeps something else.
    async fn check(&self, key: &str, stored: Extent) -> Result<(), JobFailure> {
        let found = self.bucket.head(key).await?;
        let found = found.map(|object| object.bytes);
        if found == Some(stored.bytes) {
            return Ok(());
        }
        let message = format!(
            "the storage has {found:?} bytes of {key} and was given {}",
            stored.bytes
        );
        Err(JobFailure::retryable("StoredDiffers", message))
    }

    /// Describes the node and the replication position that the snapshot comes from. For a saved
    /// RDB file, the replication id and offset are read from the file, if it has them.
    fn source(&self, sent: &Sent) -> SourceNode {
        let rdb = sent.contents.rdb.as_ref();
        let aux = |name: &str| rdb?.aux.get(name);
        let in_file = aux("repl-id").cloned().zip(aux("repl-offset"));
        let in_file = in_file.and_then(|(id, offset)| Some((id, offset.parse().ok()?)));
        let history = sent.history.clone().or(in_file);
        let (id, offset) = history.unwrap_or_else(|| self.before.history.clone());
        let version = rdb
            .and_then(|it| it.store_version())
            .unwrap_or(&self.before.version);
        SourceNode {
            node: self.node.to_owned(),
            rack: self.rack.to_owned(),
            replication_id: id,
            offset,
            store_version: version.to_owned(),
            doubt: None,
        }
    }
}

struct Sent {
    /// The snapshot's replication id and offset, if the store has announced them.
    history: Option<(String, u64)>,
    archive: Option<TarFacts>,
    contents: Contents,
    stored: Extent,
}

pub fn place(prefix: &str, cluster: &ClusterRef) -> Result<Place, JobFailure> {
    Place::new(prefix, &cluster.namespace, &cluster.name, &cluster.uid)
        .map_err(|error| JobFailure::permanent("Invalid", error.to_string()))
}

pub fn directory(
    prefix: &str,
    cluster: &ClusterRef,
    backup: &str,
) -> Result<Directory, JobFailure> {
    let place = place(prefix, cluster)?;
    let id = BackupId::parse(backup).ok_or_else(|| {
        JobFailure::permanent(
            "Invalid",
            format!("`{backup}` is not the name of a backup's directory"),
        )
    })?;
    Ok(Directory { place, id })
}

pub(super) fn random<const N: usize>() -> Result<[u8; N], JobFailure> {
    let mut bytes = [0; N];
    let filled = dynomite_tls::provider().secure_random.fill(&mut bytes);
    filled.map_err(|_| {
        JobFailure::permanent("Internal", "cannot get random numbers from the system")
    })?;
    Ok(bytes)
}
