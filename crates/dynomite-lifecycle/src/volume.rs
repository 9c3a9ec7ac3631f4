//! What the node knows of its data volume, and of the store's files on it.

use dynomite_protocol::store::volume::reserve;

use crate::event::{AppendFile, FileFlaw, VolumeUse};

const WARN_PERCENT: u64 = 80;
/// The warning ends at a lower level, so that a volume near the limit causes no series of Events.
const CLEAR_PERCENT: u64 = 75;

#[derive(Clone, Debug, Default)]
pub(crate) struct DataVolume {
    used: Option<VolumeUse>,
    is_high: bool,
    flaw: Option<FileFlaw>,
    failure: Option<String>,
}

impl DataVolume {
    pub(crate) fn handle_use(&mut self, used: VolumeUse) {
        let stays_high = self.is_high && used.percent >= CLEAR_PERCENT;
        self.is_high = stays_high || used.percent >= WARN_PERCENT;
        self.used = Some(used);
    }

    /// An observation may be older than the store's start, so only a proof lets a flaw end.
    pub(crate) fn handle_flaw(&mut self, flaw: Option<FileFlaw>, is_proven: bool) {
        self.flaw = if is_proven { flaw } else { flaw.max(self.flaw) };
    }

    pub(crate) fn handle_write(&mut self, outcome: Result<(), String>) {
        self.failure = outcome.err();
    }

    /// The used share, while that calls for a warning.
    pub(crate) fn high_percent(&self) -> Option<u64> {
        self.percent().filter(|_| self.is_high)
    }

    pub(crate) fn percent(&self) -> Option<u64> {
        Some(self.used?.percent)
    }

    /// What makes room. Some provisioners give a directory on the machine's disk, whatever size is asked for.
    pub(crate) fn remedy(&self) -> String {
        let shared = self.used.and_then(|used| {
            let taken = used.capacity_bytes.saturating_sub(used.free_bytes);
            let is_shared = |own: &u64| taken.saturating_sub(*own) > used.capacity_bytes / 4;
            used.own_bytes.filter(is_shared)
        });
        shared.map_or_else(
            || "raise spec.storage.size".to_owned(),
            |own| format!(
                "the volume shares a disk with other files, and this node has only {} there, so free space on that disk",
                mebibytes(own)
            ),
        )
    }

    pub(crate) fn has_flaw(&self) -> bool {
        self.flaw.is_some()
    }

    /// Whether data that came from these files may lack writes.
    pub(crate) fn has_loaded_flaw(&self) -> bool {
        self.flaw == Some(FileFlaw::Loaded)
    }

    /// Why the sidecar's last write has failed.
    pub(crate) fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// The volume once clients have written so many more bytes. The engine stops them at the reserve.
    pub(crate) fn after_writes(&self, bytes: u64) -> Self {
        let mut later = self.clone();
        if let Some(used) = &mut later.used {
            let spare = used.free_bytes.saturating_sub(reserve(used.capacity_bytes));
            used.free_bytes -= bytes.min(spare);
        }
        later
    }

    /// The free bytes that a rewrite needs, if the volume has fewer. It leaves half of the reserve to the store,
    /// which a full volume may end.
    pub(crate) fn lack_for_rewrite(&self, file: &AppendFile) -> Option<u64> {
        let used = self.used?;
        let needed = rewritten_bytes(file).saturating_add(reserve(used.capacity_bytes) / 2);
        (used.free_bytes < needed).then_some(needed)
    }

    /// Whether the new file fits, with nothing to spare.
    pub(crate) fn holds_rewritten(&self, file: &AppendFile) -> bool {
        self.used
            .is_none_or(|it| it.free_bytes >= rewritten_bytes(file))
    }

    /// Whether a rewrite will soon no longer fit.
    pub(crate) fn is_tight_for(&self, file: &AppendFile) -> bool {
        self.used.is_some_and(|used| {
            let spare = used.free_bytes.saturating_sub(rewritten_bytes(file));
            spare < 2 * reserve(used.capacity_bytes)
        })
    }
}

fn rewritten_bytes(file: &AppendFile) -> u64 {
    file.bytes.min(file.data_bytes)
}

/// A size for people, rounded up.
pub(crate) fn mebibytes(bytes: u64) -> String {
    format!("{} MiB", bytes.div_ceil(1 << 20))
}
