//! An administrator's request through Dynomite-manager's REST API, and the operator's answer.
//!
//! A node starts no backup and no restore on its own. It lists the call in its report while the
//! caller waits, and passes on the operator's answer.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// The most waiting calls per node. Further calls are refused.
pub const MAX_CALLS: usize = 8;

/// A call that waits for the operator's answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Call {
    /// Unique among the calls of all nodes.
    pub id: String,
    /// The request.
    #[serde(rename = "wish")]
    pub request: CallRequest,
    /// The common name of the caller's certificate.
    pub by: String,
    /// When the call arrived, by the node's clock.
    pub at: Timestamp,
}

/// The request of a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum CallRequest {
    /// A backup of the ring.
    Backup {
        /// The name of its `DynomiteBackup`; the operator's choice when absent.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        name: Option<String>,
    },
    /// A restore of the ring.
    Restore {
        /// The source, in the format of
        /// [`ANNOTATION_RESTORE`](crate::annotations::ANNOTATION_RESTORE).
        from: String,
    },
}

/// The operator's answer to a [`Call`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CallAnswer {
    /// [`Call::id`].
    pub id: String,
    /// The outcome.
    pub outcome: CallOutcome,
}

/// The outcome of a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum CallOutcome {
    /// A Kubernetes object carries out the request. Its status shows the progress.
    Made {
        /// Its kind: `DynomiteBackup` or `DynomiteRestore`.
        object: String,
        /// Its namespace.
        namespace: String,
        /// Its name.
        name: String,
    },
    /// The request is refused.
    Refused {
        /// The reason, and what the caller can do.
        why: String,
    },
}
