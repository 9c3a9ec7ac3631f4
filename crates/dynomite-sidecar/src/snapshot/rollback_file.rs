//! Saves the store's data to the data volume, so that a restore that replaces the only copy can
//! roll back.

use std::path::Path;
use std::sync::Arc;

use dynomite_lifecycle::DataSight;
use dynomite_snapshot::rdb::Verifier;
use jiff::Timestamp;
use tokio::fs;
use tokio::io::AsyncWriteExt as _;

use super::SnapshotService;
use super::bgsave::ask;
use super::failure::JobFailure;
use super::psync::Snapshot;
use super::staging::unwritable;
use crate::store::info_reply::Info;

/// Starts to save. [`SnapshotService::previous`] reports the progress.
pub(super) fn begin(snapshots: &Arc<SnapshotService>, restore: String) {
    let work = Arc::clone(snapshots);
    {
        let mut results = snapshots.results();
        let coming = results.previous.as_ref();
        if coming.is_some_and(
            |sight| matches!(sight, DataSight::Coming { restore: of, .. } if *of == restore),
        ) {
            // A save is running already. A second save would write the same file.
            return;
        }
        results.previous = Some(DataSight::Coming {
            restore: restore.clone(),
            bytes: 0,
        });
    }
    snapshots.worker.spawn(async move {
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

/// Returns the number of keys and of expiring keys. The file gets its final name only when it is
/// complete, verified and synced.
async fn save(snapshots: &SnapshotService, restore: &str) -> Result<(u64, u64), JobFailure> {
    let path = snapshots.site.previous(restore);
    let part = path.with_extension("part");
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory).await.map_err(unwritable)?;
    }
    let (private, public) = (
        snapshots.site.store_private_socket(),
        snapshots.site.store_socket(),
    );
    let sockets: [&Path; 2] = [&private, &public];
    leave_dead_feed(&crate::store::sockets::current(&snapshots.site)).await?;
    let mut snapshot = Snapshot::ask(&sockets).await?;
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
    if let Some(directory) = path.parent() {
        let directory = fs::File::open(directory).await.map_err(unwritable)?;
        directory.sync_all().await.map_err(unwritable)?;
    }
    Ok((counts.total(), counts.expiring))
}

/// A replica gives no snapshot while its link is down, as after a restart of its engine. The restore
/// is about to replace the data, so the store need not wait for its feed.
async fn leave_dead_feed(socket: &Path) -> Result<(), JobFailure> {
    let text = ask(socket, &["INFO"]).await?;
    let info = Info::parse(&text);
    if info.follows_feed() && info.text("master_link_status") != "up" {
        ask(socket, &["REPLICAOF", "NO", "ONE"]).await?;
    }
    Ok(())
}

fn damaged(error: dynomite_snapshot::rdb::RdbError) -> JobFailure {
    JobFailure::retryable(
        "StreamBroke",
        format!("what the store sent is damaged: {error}"),
    )
}
