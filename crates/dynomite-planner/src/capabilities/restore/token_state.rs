//! Defines the states that a token goes through in a restore. The status stores them as text.

use dynomite_api::crd::{DynomiteRestoreStatus, RestoreTokenStatus};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TokenState {
    Waiting,
    Downloading,
    Staged,
    Saving,
    Loading,
    Loaded,
    /// The backup was loaded for this token, but no node has the restored data any more.
    Lost,
    Reverted,
    Failed,
}

/// Each state with its name in the status.
const NAMES: [(TokenState, &str); 9] = [
    (TokenState::Waiting, "Waiting"),
    (TokenState::Downloading, "Downloading"),
    (TokenState::Staged, "Staged"),
    (TokenState::Saving, "Saving"),
    (TokenState::Loading, "Loading"),
    (TokenState::Loaded, "Loaded"),
    (TokenState::Lost, "Lost"),
    (TokenState::Reverted, "Reverted"),
    (TokenState::Failed, "Failed"),
];

impl TokenState {
    pub(super) fn name(self) -> &'static str {
        let found = NAMES.iter().find(|(state, _)| *state == self);
        found.map_or("", |(_, name)| name)
    }
}

pub(super) trait Stateful {
    /// Parses the state from the status. An unknown name counts as `Waiting`.
    fn state(&self) -> TokenState;

    /// Sets the state. A new state counts as progress, so it restarts the timeout.
    fn enter(&mut self, state: TokenState);
}

impl Stateful for RestoreTokenStatus {
    fn state(&self) -> TokenState {
        let found = NAMES.iter().find(|(_, name)| *name == self.state);
        found.map_or(TokenState::Waiting, |(state, _)| *state)
    }

    fn enter(&mut self, state: TokenState) {
        if self.state() != state {
            state.name().clone_into(&mut self.state);
            self.waiting_since = None;
        }
    }
}

pub(super) fn all_are(status: &DynomiteRestoreStatus, state: TokenState) -> bool {
    status.tokens.iter().all(|token| token.state() == state)
}
