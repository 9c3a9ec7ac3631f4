//! Format 3 of the token record, which a ring gets with its first change of size.
//!
//! It takes the place of the list of tokens, under the same key, so earlier operators refuse it.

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
    /// Since when no node has had foreign keys; absent from the start of a move until its sweep ends.
    pub(crate) swept_at: Option<Timestamp>,
    /// The proofs of the nodes that had started from their own files before the last sweep.
    pub(crate) swept_proofs: BTreeSet<Timestamp>,
    pub(crate) setback: Option<Setback>,
}

/// A change of size that has not ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Change {
    /// The owners when the goal was chosen.
    pub(crate) start: Owners,
    /// Absent in a rebuilt record.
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

    /// `None` for a text without the number of a format, such as a list of tokens.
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

    /// Ends the task, and keeps the owners. Only the engines may end a handover.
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

/// Orders a ring's desired states by the time at which they were recorded.
pub(super) fn sequence(desired: &DesiredRescale) -> ((u64, u64), u8) {
    let task = match desired.task {
        None => 0,
        Some(RescaleTask::Sweep) => 1,
        Some(RescaleTask::Copy(_)) => 2,
        Some(RescaleTask::HandOver(_)) => 3,
    };
    (desired.map.rank(), task)
}
