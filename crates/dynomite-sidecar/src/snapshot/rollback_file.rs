//! Saves the store's data to the data volume, so that a restore that replaces the only copy can
//! roll back.

use std::path::Path;
use std::sync::Arc;

use dynomite_lifecycle::DataSight;
use dynomite_protocol::store::Info;
use dynomite_snapshot::rdb::Verifier;
use jiff::Timestamp;
use tokio::fs;
use tokio::io::AsyncWriteExt as _;

use super::SnapshotService;
use super::bgsave::ask;
use super::failure::{JobFailure, unwritable};
use super::psync::SnapshotStream;

use crate::store::redis::facts;

impl SnapshotService {
    /// Starts to save the rollback file. [`Self::previous`] reports the progress.
    pub(crate) fn save_previous(self: &Arc<Self>, restore: String) {
        let mut results = self.results();
        if matches!(&results.previous, Some(DataSight::Coming { restore: of, .. }) if *of == restore)
        {
            // A save is running already. A second save would write the same file.
            return;
        }
        results.previous = Some(DataSight::Coming {
            restore: restore.clone(),
            bytes: 0,
        });
        drop(results);
        let work = Arc::clone(self);
        self.worker.spawn(async move {
            let sight = match save(&work, &restore).await {
                Ok((keys, expiring)) => DataSight::Ready {
                    restore,
                    keys,
                    expiring,
                },
                Err(broken) => DataSight::Failed {
                    restore,
                    why: broken.message,
                },
            };
            tracing::info!(?sight, "saving the rollback file ended");
            work.results().previous = Some(sight);
        });
    }
}

/// Returns the number of keys and of expiring keys. The file gets its final name only when it is
/// complete, verified and synced.
async fn save(snapshots: &SnapshotService, restore: &str) -> Result<(u64, u64), JobFailure> {
    let site = &snapshots.site;
    let (path, directory) = (site.previous(restore), site.restore_dir());
    let part = path.with_extension("part");
    fs::create_dir_all(&directory).await.map_err(unwritable)?;
    leave_dead_feed(&crate::store::sockets::current(site)).await?;
    let (private, public) = (site.store_private_socket(), site.store_socket());
    let mut snapshot = SnapshotStream::ask(&[&private, &public]).await?;
    let mut file = fs::File::create(&part).await.map_err(unwritable)?;
    let mut verifier = Verifier::new(Timestamp::now());
    let mut bytes = 0;
    while let Some(piece) = snapshot.next().await? {
        verifier.update(&piece).map_err(damaged)?;
        file.write_all(&piece).await.map_err(unwritable)?;
        bytes += piece.len() as u64;
        snapshots.results().previous = Some(DataSight::Coming {
            restore: restore.to_owned(),
            bytes,
        });
    }
    let counts = verifier.finish().map_err(damaged)?.counts();
    file.sync_all().await.map_err(unwritable)?;
    fs::rename(&part, &path).await.map_err(unwritable)?;
    // The lifecycle next records the save durably, so the file name must be durable too.
    let directory = fs::File::open(directory).await.map_err(unwritable)?;
    directory.sync_all().await.map_err(unwritable)?;
    Ok((counts.total(), counts.expiring))
}

/// A replica gives no snapshot while its link is down, as after a restart of its engine. The restore
/// is about to replace the data, so the store need not wait for its feed.
async fn leave_dead_feed(socket: &Path) -> Result<(), JobFailure> {
    let text = ask(socket, &["INFO"]).await?;
    let info = Info::parse(&text);
    if facts::follows_feed(&info) && info.text("master_link_status") != "up" {
        ask(socket, &["REPLICAOF", "NO", "ONE"]).await?;
    }
    Ok(())
}

fn damaged(error: dynomite_snapshot::rdb::RdbError) -> JobFailure {
    JobFailure::retryable(
        "StreamBroke",
        format!("the store's snapshot is damaged: {error}"),
    )
}
