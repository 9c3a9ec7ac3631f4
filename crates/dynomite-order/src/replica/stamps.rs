//! The times in a log that is archived. Effects without a stamp tell the archive that it cannot go on.

use dynomite_protocol::archive::Stamp;

use super::Replica;
use crate::extension::Extension;
use crate::limits::STAMP_PAUSE;
use crate::log::Entry;
use crate::store::Store;

impl<S: Store, E: Extension<S>> Replica<S, E> {
    /// Sets the epoch of the ring map, which is 0 at first; `None` while keys may move between groups.
    pub fn set_map_epoch(&mut self, epoch: Option<u64>) {
        self.map_epoch = epoch;
    }

    /// See [`Stamp::layout`]; `None` while nothing is stamped.
    fn layout(&self) -> Option<u64> {
        let wish = self.config.desired.as_ref().filter(|it| it.archives)?;
        Some(self.map_epoch? << 1 | u64::from(wish.first_group.is_some()))
    }

    pub(super) fn stamp(&mut self, entry: &mut Entry) {
        let Some(layout) = self.layout() else { return };
        let is_stamped = if entry.effects.is_empty() {
            self.now.since_start >= self.next_stamp
        } else {
            !self.store().effect_format().changes_layout(&entry.effects)
        };
        if is_stamped {
            entry.set_stamp(Stamp {
                unix_millis: self.now.unix_millis,
                layout,
            });
            self.next_stamp = self.now.since_start + STAMP_PAUSE;
        }
    }

    /// Shows the archive that nothing was written until now. Call it only while the leader may execute
    /// requests: to the consensus, this entry is then the same as the entry of a read.
    pub(super) fn stamp_idle_log(&mut self) {
        if self.layout().is_some()
            && self.now.since_start >= self.next_stamp
            && self.store().is_idle()
            && self.view().is_followed_by_majority()
        {
            self.write_empty_entry();
        }
    }
}
