//! Tracks the *layout*, which is how the engine distributes keys over the tokens' Raft groups. It
//! consists of the version number (epoch) of the ring map, and of the token that holds the
//! databases other than 0.
//!
//! No vote and no commit depends on the layout. A replica reports it to linked datacenters in its
//! heartbeats. It also reports it to the archive for point-in-time restores, in *stamps*. A stamp
//! is the time and the layout, attached to a log entry. If an entry changes data but has no stamp,
//! the archive knows that it cannot continue past that entry.

use std::time::Duration;

use dynomite_protocol::archive::Stamp;

use crate::interface::{Config, Now};
use crate::limits::IDLE_STAMP_INTERVAL;
use crate::log::Entry;
use crate::message::LayoutNote;
use crate::store::EffectFormat;

#[derive(Debug, Clone)]
pub(crate) struct Layout {
    /// The version number of the ring map. `None` during a rescale, while keys may move between
    /// tokens.
    map_epoch: Option<u64>,
    /// The earliest time at which an entry that changes no data gets a stamp again.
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

    /// The layout as one number, for [`Stamp::layout`]. `None` while entries get no timestamps for
    /// the archive.
    fn number(&self, config: &Config) -> Option<u64> {
        let desired = config.desired.as_ref().filter(|it| it.archives)?;
        Some(self.map_epoch? << 1 | u64::from(desired.first_group.is_some()))
    }

    /// Whether it is time to give even an entry that changes no data a timestamp for the archive.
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
            self.next_stamp = now.since_start + IDLE_STAMP_INTERVAL;
        }
    }
}

/// What a heartbeat to a replica of the same datacenter says about the databases other than 0.
pub(crate) fn note(config: &Config) -> LayoutNote {
    LayoutNote {
        knows_databases: true,
        peers_know_databases: false,
        first_group: config.desired.and_then(|it| it.first_group),
    }
}

/// What a heartbeat to another datacenter says about the databases other than 0, including whether
/// all peers support them. An unreachable peer is `None` in `peers`.
pub(crate) fn beacon_note(
    config: &Config,
    mut peers: impl Iterator<Item = Option<LayoutNote>>,
) -> LayoutNote {
    LayoutNote {
        peers_know_databases: peers.all(|it| it.is_some_and(|it| it.knows_databases)),
        ..note(config)
    }
}
