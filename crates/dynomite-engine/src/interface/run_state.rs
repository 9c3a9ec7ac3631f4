//! Defines the node's run state, which decides which requests may reach the local store.
//!
//! ```text
//!            standby              writes_only            resuming           normal
//!   NORMAL ──────────▶ STANDBY ──────────────▶ WRITES_ONLY ────────▶ RESUMING ───────▶ NORMAL
//!   reads, writes      neither                 writes are held       writes, the       reads,
//!                                              back in order         held ones first   writes
//! ```
//!
//! Any state may follow any other. The state guards only the local store: requests for other nodes
//! are forwarded in every state.

use std::fmt;

/// How a node treats requests for its own store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RunState {
    /// Refuse all requests.
    Standby,
    /// Refuse reads, and buffer writes while the store gets a copy of the data.
    WritesOnly,
    /// Refuse reads, and execute writes.
    Resuming,
    /// Execute all requests.
    Normal,
}

impl RunState {
    /// The name the admin port uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Standby => "STANDBY",
            Self::WritesOnly => "WRITES_ONLY",
            Self::Resuming => "RESUMING",
            Self::Normal => "NORMAL",
        }
    }
}

impl fmt::Display for RunState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
