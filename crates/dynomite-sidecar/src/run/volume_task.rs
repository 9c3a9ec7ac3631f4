//! The tasks that measure how full the data volume is, and look after the store's files.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use dynomite_lifecycle::Event;
use rustix::fs::{StatVfs, statvfs};
use tokio::sync::{mpsc, watch};

use crate::driver_channels::SidecarView;
use crate::rhythm;
use crate::site::Site;

const INTERVAL: Duration = Duration::from_secs(5);
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Measures until the driver ends, and off its thread, because a network volume may hang.
pub(super) async fn attend(directory: PathBuf, events: mpsc::Sender<Event>) {
    while !events.is_closed() {
        let directory = directory.clone();
        match tokio::task::spawn_blocking(move || statvfs(directory)).await {
            Ok(Ok(volume)) => {
                let percent = used_percent(&volume);
                // The loop ends if the driver is gone.
                let _ = events.send(Event::VolumeUsed { percent }).await;
            }
            Ok(Err(error)) => tracing::warn!(%error, "cannot measure the data volume"),
            Err(_) => return,
        }
        rhythm::wait(INTERVAL).await;
    }
}

/// Repeats the store's upkeep until the driver ends.
pub(super) async fn keep_up(site: Arc<Site>, mut view: watch::Receiver<SidecarView>) {
    let store = view
        .wait_for(|it| it.desired.is_some())
        .await
        .map(|it| it.store());
    let Some(mut upkeep) = store.ok().and_then(|store| store.upkeep(&site)) else {
        return;
    };
    let mut has_failed = false;
    while view.has_changed().is_ok() {
        let Ok((outcome, again)) = tokio::task::spawn_blocking(|| (upkeep(), upkeep)).await else {
            return;
        };
        if let (Err(error), false) = (&outcome, has_failed) {
            tracing::error!(%error, "cannot sync or trim the store's files: check the data volume");
        }
        (upkeep, has_failed) = (again, outcome.is_err());
        rhythm::wait(UPKEEP_INTERVAL).await;
    }
}

/// Counts as `df` does: the reserve for root is neither used nor available.
fn used_percent(volume: &StatVfs) -> u64 {
    let share = |all: u64, free: u64, available: u64| {
        let used = all.saturating_sub(free);
        // Some file systems count no inodes.
        used.saturating_mul(100) / used.saturating_add(available).max(1)
    };
    let space = share(volume.f_blocks, volume.f_bfree, volume.f_bavail);
    space.max(share(volume.f_files, volume.f_ffree, volume.f_favail))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scarcer_of_space_and_inodes_counts() {
        let mut volume = statvfs(".").expect("a file system");
        (volume.f_blocks, volume.f_bfree, volume.f_bavail) = (105, 25, 20);
        for (inodes, free, expected) in [(0, 0, 80), (100, 90, 80), (100, 3, 97)] {
            (volume.f_files, volume.f_ffree, volume.f_favail) = (inodes, free, free);
            assert_eq!(used_percent(&volume), expected);
        }
    }
}
