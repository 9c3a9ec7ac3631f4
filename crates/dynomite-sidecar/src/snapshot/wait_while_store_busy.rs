//! When a snapshot waits, because its store is busy, or lacks the memory or the disk to fork.

use dynomite_api::contract::SnapshotSource;
use dynomite_lifecycle::room_for_copy;

use super::failure_reasons::JobFailure;
use super::fork_and_upload::SnapshotJob;
use super::{bgsave, volume_room};
use crate::launch;
use crate::store::info_reply::Info;

/// The store's state just before the snapshot.
pub(super) struct StoreBefore {
    pub(super) version: String,
    pub(super) memory: u64,
    /// Replication id and offset.
    pub(super) history: (String, u64),
}

impl SnapshotJob {
    /// Asks the store whether it may fork now.
    pub(super) async fn ask_store(&self) -> Result<StoreBefore, JobFailure> {
        let socket = self.view.borrow().store_socket.clone();
        let text = bgsave::ask(&socket, &["INFO"]).await?;
        let info = Info::parse(&text);
        if let Some(busy) = info.forks() {
            let message = format!("{busy}; the snapshot waits until that has ended");
            return Err(JobFailure::retryable("StoreBusy", message));
        }
        let memory = info.number("used_memory");
        if let Some(limit) = launch::read_memory_limit::of_store(&self.snapshots.site) {
            room_for_copy(memory, limit)
                .map_err(|why| JobFailure::retryable("NoMemory", why.to_string()))?;
        }
        if self.order.source == SnapshotSource::File {
            volume_room::for_bgsave(&self.snapshots.site, memory)?;
        }
        Ok(StoreBefore {
            version: info.version().to_owned(),
            memory,
            history: (
                info.text("master_replid").to_owned(),
                info.number("master_repl_offset"),
            ),
        })
    }
}
