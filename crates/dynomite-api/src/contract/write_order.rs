//! Whether a node is to put the writes of its token into one order.

use std::time::Duration;

use dynomite_protocol::order::OrderWish;
use serde::{Deserialize, Serialize};

/// How the writes of a token are to reach its replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum DesiredWriteOrder {
    /// Each coordinator distributes its own writes.
    #[default]
    Classical,
    /// One replica, the leader, orders the writes.
    One {
        /// The [`OrderWish::wait`] in seconds; absent means for ever.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        wait_seconds: Option<u32>,
    },
}

impl DesiredWriteOrder {
    /// Whether coordinators distribute their own writes.
    pub fn is_classical(&self) -> bool {
        *self == Self::Classical
    }

    /// The wish that the sidecar passes on to its engine.
    pub fn wish(self) -> Option<OrderWish> {
        match self {
            Self::Classical => None,
            Self::One { wait_seconds } => Some(OrderWish {
                wait: wait_seconds.map(|seconds| Duration::from_secs(seconds.into())),
            }),
        }
    }
}
