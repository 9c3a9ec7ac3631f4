//! New watches wait here while a planned step of this engine waits for the open watches of its clients.

use super::Sessions;
use super::client::Mode;
use crate::interface::SessionId;

/// A step that ends watches.
#[derive(Debug, Clone, Copy)]
pub(crate) enum WatchEnd {
    /// Keys get another owner.
    Move,
    /// The store passes from the classical mode to its replica.
    FirstLeader,
}

/// Whether each [`WatchEnd`] is about to happen.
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

    /// A client may always add keys to its open watch.
    pub(crate) fn must_hold_watch(&self, id: SessionId) -> bool {
        self.watch_gate.0.contains(&true)
            && !self.is_in(id, Mode::Watch)
            && !self.is_in(id, Mode::Transaction)
    }
}
