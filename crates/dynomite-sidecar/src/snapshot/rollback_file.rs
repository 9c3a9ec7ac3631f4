//! Saves the store's current data to the data volume before a restore. So a restore can be rolled
//! back even if it replaces the only copy of the data.

use std::sync::Arc;

use dynomite_api::contract::StoreKind;
use dynomite_lifecycle::DataObservation;
use tokio::fs;

use super::restore_files::in_format;
use super::{SnapshotService, backups_of};
use crate::job_failure::{JobFailure, unwritable};

impl SnapshotService {
    /// Starts to save the rollback file. [`Self::previous`] reports the progress.
    pub fn save_previous(self: &Arc<Self>, kind: StoreKind, restore: String) {
        let mut results = self.results();
        if matches!(&results.previous, Some(DataObservation::Coming { restore: of, .. }) if *of == restore)
        {
            // Return if a save is running already, because a second save would write the same file.
            return;
        }
        results.previous = Some(DataObservation::Coming {
            restore: restore.clone(),
            bytes: 0,
        });
        drop(results);
        let work = Arc::clone(self);
        self.worker.spawn(async move {
            let sight = match save(&work, kind, &restore).await {
                Ok((keys, expiring)) => DataObservation::Ready {
                    restore,
                    keys,
                    expiring,
                },
                Err(broken) => DataObservation::Failed {
                    restore,
                    why: broken.message,
                },
            };
            tracing::info!(?sight, "saving the rollback file ended");
            work.results().previous = Some(sight);
        });
    }
}

/// Saves the store's data to the rollback file. Returns the number of keys, and the number of keys
/// with a TTL.
async fn save(
    snapshots: &SnapshotService,
    kind: StoreKind,
    restore: &str,
) -> Result<(u64, u64), JobFailure> {
    let (site, store) = (&snapshots.site, backups_of(kind)?);
    let directory = site.restore_dir();
    fs::create_dir_all(&directory).await.map_err(unwritable)?;
    let progress = |bytes| {
        let restore = restore.to_owned();
        snapshots.results().previous = Some(DataObservation::Coming { restore, bytes });
    };
    let path = in_format(site.previous(restore), store.format());
    let counts = store.save(site, &path, &progress).await?;
    // Sync the directory, so that the file's name is durable. The node's state machine next records
    // durably that the file exists.
    let directory = fs::File::open(directory).await.map_err(unwritable)?;
    directory.sync_all().await.map_err(unwritable)?;
    Ok((counts.total(), counts.expiring))
}
