//! The task that measures how full the data volume is.

use std::path::PathBuf;
use std::time::Duration;

use dynomite_lifecycle::Event;
use rustix::fs::{StatVfs, statvfs};
use tokio::sync::mpsc;

const INTERVAL: Duration = Duration::from_secs(5);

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
        tokio::time::sleep(INTERVAL).await;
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
