//! Defines how a sidecar passes an administrator's REST request for a backup or a restore to the
//! operator. The REST API is that of Netflix's sidecar, Dynomite-manager.
//!
//! A node starts no backup and no restore on its own. While the caller waits, the node lists the
//! request in its report to the operator. It then passes the operator's answer on to the caller.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// The most REST calls that may wait for the operator's answer at one node. The node refuses
/// further calls.
pub const MAX_CALLS: usize = 8;

/// An administrator's REST call to a node, which waits for the operator's answer.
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

/// What an administrator's REST call asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum CallRequest {
    /// A backup of the ring.
    Backup {
        /// The name for the new `DynomiteBackup`. If absent, the operator chooses a name.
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
    /// The operator has created a Kubernetes object for the request. The object's status shows the
    /// progress.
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
