//! Defines an engine's report on the requests that it has refused, although a single Redis server
//! would accept them.

use std::time::Duration;

/// A command's count is reset when the command has not been refused for this long.
pub const REFUSAL_RETENTION: Duration = Duration::from_hours(1);

/// The recent refusals of one command for one reason. It contains no key names, because it is shown
/// in the status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase", default))]
pub struct RefusedRequests {
    /// The command's name, such as `CONFIG SET`. It is always a name that the engine or the store
    /// knows, never arbitrary client input.
    pub command: String,
    /// Whether the requests were refused because their keys are on several nodes. If not, the ring
    /// does not support the command.
    pub spans_nodes: bool,
    pub count: u64,
}
