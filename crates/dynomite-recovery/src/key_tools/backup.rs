//! Reads chosen keys from one of the ring's backups.

use anyhow::{Context as _, Result};
use dynomite_api::contract::MAX_SMALL_OBJECT;
use dynomite_protocol::database::Database;
use dynomite_snapshot::commands::{DumpedKey, KeyDumps};
use dynomite_snapshot::layout::BackupObject;
use dynomite_snapshot::manifest::{Manifest, Snapshot};
use dynomite_snapshot::rdb::RdbKey;
use dynomite_snapshot::token_ranges::Ownership;

use super::job::KeyJob;
use crate::raw_snapshot::RawSnapshot;
use dynomite_sidecar::snapshot::upload;

pub(super) struct Backup<'a> {
    job: &'a KeyJob,
    directory: String,
    pub(super) manifest: Manifest,
}

pub(super) trait KeyVisitor: Send {
    fn wants(&self, database: Database, key: &[u8]) -> bool;
    fn visit(&mut self, dumped: DumpedKey) -> impl Future<Output = Result<()>> + Send;
    /// Called after the last key of a snapshot, once the snapshot has passed verification.
    fn finish(&mut self, snapshot: &Snapshot) -> impl Future<Output = Result<()>> + Send;
}

impl<'a> Backup<'a> {
    pub(super) async fn open(job: &'a KeyJob, name: &str) -> Result<Self> {
        let directory = upload::directory(job.ring.prefix(), &job.desired.cluster, name)?;
        let key = directory.key(BackupObject::Manifest);
        let text = job.bucket()?.get(&key, MAX_SMALL_OBJECT).await?;
        let manifest = Manifest::read(&text.with_context(|| {
            format!("there is no {key}: delete its DynomiteBackup, and try again")
        })?)?;
        Ok(Self {
            job,
            directory: directory.to_string(),
            manifest,
        })
    }

    pub(super) async fn download(&self, snapshot: &Snapshot) -> Result<RawSnapshot> {
        let encryption = snapshot.encryption.as_ref();
        let secret = encryption
            .map(|it| self.job.service.key(&it.key_id))
            .transpose()?;
        let bucket = self.job.bucket()?;
        RawSnapshot::open(
            &bucket,
            &self.directory,
            &self.manifest,
            snapshot,
            secret.as_ref(),
        )
        .await
    }

    /// Passes the keys of the backup to `visitor`. A key comes with its serialised value only if
    /// that value has at most `held` bytes.
    pub(super) async fn read(&self, held: usize, visitor: &mut impl KeyVisitor) -> Result<()> {
        let Self { job, manifest, .. } = self;
        let (mut done, all) = (0, manifest.snapshots.iter().map(|it| it.raw.bytes).sum());
        job.report(done, all);
        let placement = manifest.ring.placement()?;
        for snapshot in &manifest.snapshots {
            let owned = Ownership::new(&manifest.ring.tokens, snapshot.token);
            // Skip keys that a node stored although its token did not own them: no client could see
            // those keys.
            let is_seen = |key: &RdbKey| {
                key.database != 0 || !key.whole || owned.owns(placement.token(&key.name))
            };
            let (mut raw, mut dumps) = (self.download(snapshot).await?, KeyDumps::new(held));
            while let Some(mut piece) = raw.next_piece().await? {
                done += piece.len() as u64;
                while let Some(dumped) = dumps.read(&mut piece, |key| {
                    Database::new(key.database).is_some_and(|it| visitor.wants(it, &key.name))
                        && is_seen(key)
                })? {
                    visitor.visit(dumped).await?;
                }
                job.report(done, all);
                tokio::task::yield_now().await;
            }
            visitor.finish(snapshot).await?;
        }
        Ok(())
    }
}
