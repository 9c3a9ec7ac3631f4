//! The requests that an engine has refused, although a single server would take them.

use std::time::Duration;

/// A count begins anew when its command has not been refused for so long.
pub const REMEMBERED: Duration = Duration::from_hours(1);

/// The recent refusals of one command for one reason. It names no key, because it reaches the status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase", default))]
pub struct RefusedRequests {
    /// A name from the engine's or the store's own list, such as `CONFIG SET`.
    pub command: String,
    /// Whether they needed the keys of several nodes. Otherwise the ring does not support them.
    pub spans_nodes: bool,
    pub count: u64,
}
