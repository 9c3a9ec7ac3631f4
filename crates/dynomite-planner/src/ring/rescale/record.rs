//! Format 3 of the token record, which a ring gets with its first rescale.
//!
//! It replaces the list of tokens under the same key, so that older operators fail to parse it and
//! leave the ring alone.

use std::collections::BTreeSet;

use dynomite_protocol::rescale::{DesiredRescale, RescaleTask};
use dynomite_protocol::ring_map::{Owners, RingMap};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::groups::Groups;
use super::setback::Setback;

const FORMAT: u32 = 3;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Record {
    format: u32,
    pub(crate) groups: Groups,
    #[serde(rename = "wish")]
    pub(crate) desired: DesiredRescale,
    pub(crate) change: Option<Change>,
    /// Since when no node has stored keys that it does not own. `None` from the start of a move
    /// until the sweep that deletes those keys ends.
    pub(crate) swept_at: Option<Timestamp>,
    /// The proof times of the nodes that had restarted from their own files before the last sweep,
    /// and so were covered by it.
    pub(crate) swept_proofs: BTreeSet<Timestamp>,
    pub(crate) setback: Option<Setback>,
}

/// A rescale in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Change {
    /// The owners when the goal was chosen.
    pub(crate) start: Owners,
    /// The ring map to reach; `None` in a record that was rebuilt after a loss.
    pub(crate) goal: Option<Owners>,
    pub(crate) started: Timestamp,
}

impl Record {
    pub(crate) fn new(groups: Groups, map: RingMap) -> Self {
        Self {
            format: FORMAT,
            groups,
            desired: DesiredRescale {
                map,
                task: None,
                bytes_per_second: None,
            },
            change: None,
            swept_at: None,
            swept_proofs: BTreeSet::new(),
            setback: None,
        }
    }

    /// Parses the record. Returns `None` for a text without a format number, such as a plain list
    /// of tokens.
    pub(crate) fn read(text: &str) -> Result<Option<Self>, String> {
        #[derive(Deserialize)]
        struct Numbered {
            format: u32,
        }
        match serde_json::from_str(text) {
            Ok(Numbered { format: FORMAT }) => {}
            Ok(Numbered { format }) => {
                return Err(format!("a later release wrote its format {format}"));
            }
            Err(_) => return Ok(None),
        }
        let record: Self = serde_json::from_str(text).map_err(|error| error.to_string())?;
        if !record.groups.is_valid() || !record.groups.missing(record.owners()).is_empty() {
            return Err("its groups do not match its ring map".to_owned());
        }
        Ok(Some(record))
    }

    pub(crate) fn owners(&self) -> &Owners {
        &self.desired.map.owners
    }

    pub(crate) fn goal(&self) -> Option<&Owners> {
        self.change.as_ref()?.goal.as_ref()
    }

    /// Begins a new epoch with the same owners and no task. Must not be called during a handover,
    /// which only the engines may end.
    pub(crate) fn begin_epoch(&mut self) {
        assert!(!matches!(self.desired.task, Some(RescaleTask::HandOver(_))));
        self.desired.map = self.desired.map.abandoned();
        self.desired.task = None;
    }

    pub(crate) fn change_groups(&mut self, change: impl FnOnce(&mut Groups)) {
        self.begin_epoch();
        self.groups.epoch = self.desired.map.epoch;
        change(&mut self.groups);
    }
}

/// A sort key that puts a ring's desired rescale states in the order in which they were recorded.
pub(super) fn sequence(desired: &DesiredRescale) -> ((u64, u64), u8) {
    let task = match desired.task {
        None => 0,
        Some(RescaleTask::Sweep) => 1,
        Some(RescaleTask::Copy(_)) => 2,
        Some(RescaleTask::HandOver(_)) => 3,
    };
    (desired.map.rank(), task)
}
