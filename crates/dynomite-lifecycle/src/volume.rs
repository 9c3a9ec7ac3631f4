//! What the node knows of its data volume, and of the store's files on it.

use dynomite_protocol::store::volume::reserve;

use crate::event::{AppendFile, FileFlaw, VolumeUse};

const WARN_PERCENT: u64 = 80;
/// The warning clears at a lower level than it is raised, so that a volume near the limit does not
/// cause a stream of Events.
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

    /// Only a proven node clears a flaw. For an unproven node, an observation without the flaw may
    /// be from before the store's start.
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

    /// The advice on how to get more free space. Some provisioners just provide a directory on the
    /// machine's disk, whatever size is requested, and growing the volume does not help there.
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

    /// Whether the store has started from flawed files, so that its data may be missing writes.
    pub(crate) fn has_loaded_flaw(&self) -> bool {
        self.flaw == Some(FileFlaw::Loaded)
    }

    /// Why the sidecar's last write has failed.
    pub(crate) fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// The volume as it will be after clients have written `bytes` more bytes. The engine refuses
    /// further writes when only the reserve is free.
    pub(crate) fn after_writes(&self, bytes: u64) -> Self {
        let mut later = self.clone();
        if let Some(used) = &mut later.used {
            let spare = used.free_bytes.saturating_sub(reserve(used.capacity_bytes));
            used.free_bytes -= bytes.min(spare);
        }
        later
    }

    /// The free bytes that a rewrite needs, if the volume has fewer. The number includes half of
    /// the reserve for the store's own writes, because a store may exit on a full volume.
    pub(crate) fn lack_for_rewrite(&self, file: &AppendFile) -> Option<u64> {
        let used = self.used?;
        let needed = rewritten_bytes(file).saturating_add(reserve(used.capacity_bytes) / 2);
        (used.free_bytes < needed).then_some(needed)
    }

    /// Whether the rewritten file would fit, without any safety margin.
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

/// A human-readable size in MiB, rounded up.
pub(crate) fn mebibytes(bytes: u64) -> String {
    format!("{} MiB", bytes.div_ceil(1 << 20))
}
