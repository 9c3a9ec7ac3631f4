//! Saves the store's data to the data volume, so that a restore that replaces the only copy can
//! roll back.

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
            // A save is running already. A second save would write the same file.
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

/// Returns the number of keys and of expiring keys.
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
    // Sync the directory: the lifecycle next records durably that the data is saved, so the file
    // name must be durable too.
    let directory = fs::File::open(directory).await.map_err(unwritable)?;
    directory.sync_all().await.map_err(unwritable)?;
    Ok((counts.total(), counts.expiring))
}
