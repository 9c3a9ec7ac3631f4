//! Holds back new `WATCH` commands before a planned step that would break all watches, so that the
//! open watches can finish first.

use super::Sessions;
use super::client::Mode;
use crate::interface::SessionId;

/// A planned step that breaks open watches.
#[derive(Debug, Clone, Copy)]
pub(crate) enum WatchEnd {
    /// A rescale moves keys to another owner.
    Move,
    /// The ring switches from leaderless to leader-based replication, which then takes over the
    /// store.
    FirstLeader,
}

/// For each kind of [`WatchEnd`], whether it is about to happen. New `WATCH` commands wait while
/// any is.
#[derive(Debug, Default)]
pub(super) struct WatchGate([bool; 2]);

impl Sessions {
    pub(crate) fn has_watches(&self) -> bool {
        self.by_id.keys().any(|id| self.is_in(id, Mode::Watch))
    }

    pub(crate) fn hold_new_watches(&mut self, end: WatchEnd, is_near: bool) {
        if std::mem::replace(&mut self.watch_gate.0[end as usize], is_near) && !is_near {
            self.release_held();
        }
    }

    /// Whether a client's `WATCH` must wait. A client may always add keys to a watch that is
    /// already open.
    pub(crate) fn must_hold_watch(&self, id: SessionId) -> bool {
        self.watch_gate.0.contains(&true)
            && !self.is_in(id, Mode::Watch)
            && !self.is_in(id, Mode::Transaction)
    }
}
