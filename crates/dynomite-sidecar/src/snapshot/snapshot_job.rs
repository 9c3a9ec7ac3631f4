//! Takes one snapshot of this node's store, as the operator has requested.
//!
//! ```text
//! Waiting ──inputs ready─▶ Running ──all whole, object complete──▶ Done
//!                             └──anything else──▶ parts and object removed ──▶ Failed
//! ```
//!
//! A snapshot waits while its store is busy, or has too little free memory or disk space to fork
//! and save.

use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::{
    BackupPlace, NodeDesired, SnapshotOrder, SnapshotReport, SnapshotState,
};
use dynomite_bucket::Bucket;
use dynomite_protocol::hash::Placement;
use dynomite_protocol::rescale::RescaleTask;
use dynomite_protocol::token::Token;
use dynomite_snapshot::contents::SnapshotFormat;
use dynomite_snapshot::databases::DatabaseShare;
use dynomite_snapshot::envelope::EncryptionKey;
use dynomite_snapshot::hidden_keys::HiddenKeyRemover;
use dynomite_snapshot::manifest::Snapshot;
use dynomite_snapshot::token_ranges::Ownership;
use jiff::Timestamp;
use tokio::sync::{oneshot, watch};

use super::catch_up::{self, CatchUp};
use super::log_position::PositionCheck;
use super::upload::{SnapshotUpload, directory};
use super::{SnapshotService, backups_of, staging};
use crate::driver_channels::SidecarView;
use crate::job_failure::JobFailure;
use crate::store::{StoreBackups, StoreBefore};

/// Interval between two checks whether the snapshot can start.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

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
    /// The snapshot includes all quorum writes up to this time.
    caught_up_at: Timestamp,
    position: Option<PositionCheck>,
}

impl SnapshotJob {
    /// Takes the snapshot and reports the result. `gone` fires if the operator withdraws its
    /// request, which cancels the snapshot.
    pub(super) async fn run(self, gone: oneshot::Receiver<()>) {
        let state = match self.take(gone).await.map(|it| it.map(serde_json::to_value)) {
            Ok(None) => return,
            Ok(Some(Ok(entry))) => SnapshotState::Done { entry },
            Ok(Some(Err(error))) => {
                JobFailure::permanent("Internal", error.to_string()).into_snapshot()
            }
            Err(broken) => broken.into_snapshot(),
        };
        tracing::info!(backup = self.order.backup, ?state, "the snapshot ended");
        self.say(state);
    }

    async fn take(&self, mut gone: oneshot::Receiver<()>) -> Result<Option<Snapshot>, JobFailure> {
        let (order, desired, store) = (&self.order, &self.desired, self.store()?);
        let directory = directory(&order.place.prefix, &desired.cluster, &order.backup)?;
        let token = token_of(desired)?;
        let ready = tokio::select! {
            ready = self.ready() => ready?,
            _ = &mut gone => return Ok(None),
        };
        self.say(SnapshotState::Running);
        let upload = SnapshotUpload {
            site: &self.snapshots.site,
            store,
            source: order.source,
            persistence: desired.store.persistence,
            before: &ready.store,
            bucket: &ready.bucket,
            directory,
            token,
            attempt: order.attempt,
            compress: order.compress,
            key: order.encryption_key.as_deref().zip(ready.key.as_ref()),
            bytes_per_second: order.bytes_per_second,
            started_at: ready.caught_up_at,
            node: &desired.node.name,
            rack: &desired.node.rack,
            progress: &|bytes, stored| self.progress(bytes, stored),
        };
        let outcome = tokio::select! {
            outcome = self.upload(&upload, &ready) => outcome,
            broken = self.proof_lost() => Err(broken),
            _ = &mut gone => Err(JobFailure::retryable("Cancelled", "the order was withdrawn")),
        };
        if outcome.is_err() {
            upload.remove().await;
        }
        outcome.map(Some)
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
        // Update the report only if it still belongs to this attempt, because the operator may have
        // requested another snapshot meanwhile.
        if let Some(report) = &mut self.snapshots.results().snapshot
            && (&report.backup, report.attempt) == (&self.order.backup, self.order.attempt)
        {
            change(report);
        }
    }

    /// Waits until everything that the snapshot needs is ready, such as the credentials and the
    /// store. Fails on a permanent error.
    async fn ready(&self) -> Result<SnapshotInputs, JobFailure> {
        let (bucket, key, store) = loop {
            match self.look().await {
                Ok(found) => break found,
                Err(broken) if broken.retry => self.say(broken.into_waiting()),
                Err(broken) => return Err(broken),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        let position = PositionCheck::prepare(self).await?;
        // Wait for the replicas' latest writes as the last step, so that the snapshot starts right
        // after the node has caught up.
        let catch_up = CatchUp {
            client: self.snapshots.client.get(),
            admin: self.snapshots.site.admin(),
            desired: &self.desired,
            max_wait: catch_up::CATCH_UP_TIMEOUT,
            waits: &|broken| self.say(broken.into_waiting()),
        };
        let caught_up_at = catch_up.reached().await?;
        Ok(SnapshotInputs {
            bucket,
            key,
            store,
            caught_up_at,
            position,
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

    /// The backup location from the newest version of the operator's request. When a Secret
    /// changes, its credentials get a new id, so waiting for the old id would never succeed.
    fn current_place(&self) -> BackupPlace {
        let view = self.view.borrow();
        let order = view.desired.as_ref().and_then(|it| it.snapshot.as_ref());
        let order = order.filter(|order| order.backup == self.order.backup);
        order.unwrap_or(&self.order).place.clone()
    }

    async fn proof_lost(&self) -> JobFailure {
        let mut view = self.view.clone();
        // Ignore an error, which means that the sidecar is shutting down.
        let _ = view.wait_for(|view| !view.donates).await;
        JobFailure::retryable("ProofLost", "the node's data was no longer proven")
    }

    async fn upload(
        &self,
        upload: &SnapshotUpload<'_>,
        ready: &SnapshotInputs,
    ) -> Result<Snapshot, JobFailure> {
        let has_home = self.desired.log.home.is_some();
        let share = match self.desired.log.first_group {
            None => DatabaseShare::ByToken,
            Some(first) if first.0 == self.desired.node.token.0 => DatabaseShare::All,
            Some(_) => DatabaseShare::Zero,
        };
        let mut remover = (upload.store.format() == SnapshotFormat::Rdb)
            .then(|| HiddenKeyRemover::new(range_of(&self.desired), has_home, share));
        match (&ready.position, remover.as_mut()) {
            (Some(position), Some(remover)) => position.upload(self, upload, remover).await,
            (_, remover) => upload.run(remover).await,
        }
    }
}

/// The token under which the snapshot is stored, which is the end of the node's hash range. After a
/// rescale, this may differ from the node's configured token, which only identifies its replica
/// group. Backups do not record that id.
fn token_of(desired: &NodeDesired) -> Result<Token, JobFailure> {
    let group = Token(desired.node.token.0);
    let Some(rescale) = &desired.rescale else {
        return Ok(group);
    };
    let is_settled = !matches!(rescale.task, Some(RescaleTask::HandOver(_)));
    let token = rescale.map.owners.token_of(group).filter(|_| is_settled);
    token.ok_or_else(|| JobFailure::retryable("RingMoving", "the node's range is changing"))
}

/// The node's key range, if the ring has been rescaled. The store may then also hold keys outside
/// that range.
fn range_of(desired: &NodeDesired) -> Option<(Placement, Ownership)> {
    let owners = &desired.rescale.as_ref()?.map.owners;
    let tokens: Vec<Token> = owners.list().iter().map(|it| it.token).collect();
    let end = owners.token_of(Token(desired.node.token.0))?;
    Some((
        staging::placement(&desired.engine.settings),
        Ownership::new(&tokens, end),
    ))
}
