//! Defines how a rescaled ring's state is stored in the ConfigMap with its tokens. A ring switches
//! to this format (format 3) with its first rescale.
//!
//! This state replaces the plain list of tokens under the same key. So an operator of an older
//! release fails to parse it, and leaves the ring alone.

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
    /// Since when no node has stored keys that it does not own. It is `None` from the start of a
    /// key migration until the cleanup (the *sweep*) has deleted those keys.
    pub(crate) swept_at: Option<Timestamp>,
    /// Identifies the nodes that had restarted from their own files before the last cleanup, by the
    /// time of each node's proof. That cleanup has covered their files, so these restarts need no
    /// further cleanup.
    pub(crate) swept_proofs: BTreeSet<Timestamp>,
    pub(crate) setback: Option<Setback>,
}

/// A rescale in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Change {
    /// Which replica group owned which key range when the goal of this rescale was chosen.
    pub(crate) start: Owners,
    /// The assignment of key ranges that the rescale must reach. `None` if the stored state was
    /// lost and has been rebuilt.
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

    /// Parses the stored state of a rescaled ring. Returns `None` for a text without a format
    /// number, such as the plain list of tokens of a ring that was never rescaled.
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

    /// Cancels the current task by increasing the ring map's epoch (its version number). The owners
    /// of the key ranges stay the same. Must not be called while a key range is being handed over
    /// to its new owner, because only the engines may end that handover.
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

/// A sort key for the rescale instructions that the operator sends to the nodes. A later
/// instruction sorts after an earlier one.
pub(super) fn sequence(desired: &DesiredRescale) -> ((u64, u64), u8) {
    let task = match desired.task {
        None => 0,
        Some(RescaleTask::Sweep) => 1,
        Some(RescaleTask::Copy(_)) => 2,
        Some(RescaleTask::HandOver(_)) => 3,
    };
    (desired.map.rank(), task)
}
