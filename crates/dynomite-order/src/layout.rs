//! Where the host keeps its keys: the epoch of its ring map, and the group with its further databases.
//!
//! No vote and no commit depends on this. A replica passes the layout on to the archive in the stamps of
//! entries, and to linked rings in its heartbeats. Effects without a stamp tell the archive that it cannot go on.

use std::time::Duration;

use dynomite_protocol::archive::Stamp;

use crate::interface::{Config, Now};
use crate::limits::STAMP_PAUSE;
use crate::log::Entry;
use crate::message::LayoutNote;
use crate::store::EffectFormat;

#[derive(Debug, Clone)]
pub(crate) struct Layout {
    /// `None` while keys may move between groups.
    map_epoch: Option<u64>,
    /// When an entry without effects is stamped again.
    next_stamp: Duration,
}

impl Layout {
    pub(crate) fn new() -> Self {
        Self {
            map_epoch: Some(0),
            next_stamp: Duration::ZERO,
        }
    }

    pub(crate) fn set_map_epoch(&mut self, epoch: Option<u64>) {
        self.map_epoch = epoch;
    }

    pub(crate) fn keys_may_move(&self) -> bool {
        self.map_epoch.is_none()
    }

    /// See [`Stamp::layout`]; `None` while nothing is stamped.
    fn number(&self, config: &Config) -> Option<u64> {
        let desired = config.desired.as_ref().filter(|it| it.archives)?;
        Some(self.map_epoch? << 1 | u64::from(desired.first_group.is_some()))
    }

    /// Whether an entry without effects would get a stamp.
    pub(crate) fn is_stamp_due(&self, now: Now, config: &Config) -> bool {
        self.number(config).is_some() && now.since_start >= self.next_stamp
    }

    pub(crate) fn stamp(
        &mut self,
        now: Now,
        config: &Config,
        format: &dyn EffectFormat,
        entry: &mut Entry,
    ) {
        let Some(layout) = self.number(config) else {
            return;
        };
        let is_stamped = if entry.effects.is_empty() {
            now.since_start >= self.next_stamp
        } else {
            !format.changes_layout(&entry.effects)
        };
        if is_stamped {
            let unix_millis = now.unix_millis;
            entry.set_stamp(Stamp {
                unix_millis,
                layout,
            });
            self.next_stamp = now.since_start + STAMP_PAUSE;
        }
    }
}

/// The note for a replica of the own datacenter.
pub(crate) fn note(config: &Config) -> LayoutNote {
    LayoutNote {
        knows_databases: true,
        peers_know_databases: false,
        first_group: config.desired.and_then(|it| it.first_group),
    }
}

/// The note for another datacenter, from the notes of all peers. A peer that is not heard has none.
pub(crate) fn beacon_note(
    config: &Config,
    mut peers: impl Iterator<Item = Option<LayoutNote>>,
) -> LayoutNote {
    LayoutNote {
        peers_know_databases: peers.all(|it| it.is_some_and(|it| it.knows_databases)),
        ..note(config)
    }
}
