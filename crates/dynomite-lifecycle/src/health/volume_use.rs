//! The warning that comes before the data volume is full.

use dynomite_api::contract::Persistence;

use super::findings::Symptom;
use crate::lifecycle::Lifecycle;
use crate::reason;

const WARN_PERCENT: u64 = 80;
/// The warning ends at a lower level, so that a volume near the limit causes no series of Events.
const CLEAR_PERCENT: u64 = 75;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct VolumeUse {
    is_high: bool,
}

impl VolumeUse {
    pub(crate) fn measured(&mut self, percent: u64) {
        let limit = if self.is_high {
            CLEAR_PERCENT
        } else {
            WARN_PERCENT
        };
        self.is_high = percent >= limit;
    }
}

impl Lifecycle {
    pub(super) fn volume_nearly_full(&self) -> Option<Symptom> {
        // A memory-only node measures the disk of its machine, and its store writes nothing there.
        let saves = self.desired()?.store.persistence != Persistence::None;
        (saves && self.volume.is_high).then(|| {
            let message = format!("the data volume has reached {WARN_PERCENT} % of its space or inodes, and a store with a full volume refuses writes: raise spec.storage.size");
            Symptom::new(reason::VOLUME_NEARLY_FULL, message)
        })
    }
}
