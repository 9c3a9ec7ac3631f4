//! Tracks the free space and the errors of the data volume, and whether the store's files on it may
//! be damaged.

use dynomite_protocol::store::volume::reserve;

use crate::event::{AppendFile, FileFlaw, VolumeUse};

const WARN_PERCENT: u64 = 80;
/// The used percentage below which the warning about a nearly full volume clears. It is lower than
/// `WARN_PERCENT`, so that a volume near the limit does not cause a stream of Kubernetes Events.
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

    /// Records whether the store's files may be damaged (have a *flaw*). Only a proven node clears
    /// a flaw. On an unproven node, a report without the flaw may date from before the store's
    /// start.
    pub(crate) fn handle_flaw(&mut self, flaw: Option<FileFlaw>, is_proven: bool) {
        self.flaw = if is_proven { flaw } else { flaw.max(self.flaw) };
    }

    pub(crate) fn handle_write(&mut self, outcome: Result<(), String>) {
        self.failure = outcome.err();
    }

    /// The used percentage, while it is high enough for a warning.
    pub(crate) fn high_percent(&self) -> Option<u64> {
        self.percent().filter(|_| self.is_high)
    }

    pub(crate) fn percent(&self) -> Option<u64> {
        Some(self.used?.percent)
    }

    /// Advice for an administrator on how to get more free space. Some provisioners just provide a
    /// directory on the machine's disk, whatever size is requested. Growing the volume does not
    /// help there.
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

    /// Whether the store has started from damaged or repaired files, so that its data may be
    /// missing writes.
    pub(crate) fn has_loaded_flaw(&self) -> bool {
        self.flaw == Some(FileFlaw::Loaded)
    }

    /// Why the sidecar's last write to the volume has failed, if it has.
    pub(crate) fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Predicts the volume's state after clients have written `bytes` more bytes. The free space
    /// does not drop below the reserve, because the engine refuses writes from there on.
    pub(crate) fn after_writes(&self, bytes: u64) -> Self {
        let mut later = self.clone();
        if let Some(used) = &mut later.used {
            let spare = used.free_bytes.saturating_sub(reserve(used.capacity_bytes));
            used.free_bytes -= bytes.min(spare);
        }
        later
    }

    /// How many free bytes a rewrite of the append-only file needs; `None` unless the volume has
    /// fewer. The number includes half of the volume's reserve of free space for the store's other
    /// writes, because a store may exit on a full volume.
    pub(crate) fn lack_for_rewrite(&self, file: &AppendFile) -> Option<u64> {
        let used = self.used?;
        let needed = rewritten_bytes(file).saturating_add(reserve(used.capacity_bytes) / 2);
        (used.free_bytes < needed).then_some(needed)
    }

    /// Whether the rewritten append-only file would fit on the volume, without any safety margin.
    pub(crate) fn holds_rewritten(&self, file: &AppendFile) -> bool {
        self.used
            .is_none_or(|it| it.free_bytes >= rewritten_bytes(file))
    }

    /// Whether the volume will soon be too full for a rewrite of the append-only file.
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

/// A human-readable size in MiB, rounded up.
pub(crate) fn mebibytes(bytes: u64) -> String {
    format!("{} MiB", bytes.div_ceil(1 << 20))
}
