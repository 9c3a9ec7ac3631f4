//! Defines the error that says why an action of a plan has failed.

use crate::api::errors::is_conflict;
use crate::authority::CertificateError;
use crate::leadership::NotLeader;
use crate::nodes::client::NodeError;

#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    #[error(transparent)]
    NotLeader(#[from] NotLeader),
    #[error("{0}")]
    Api(#[from] kube::Error),
    /// The node refused or could not be reached.
    #[error("{0}")]
    Node(#[from] NodeError),
    /// There is no client or no valid address for the node.
    #[error("{0}")]
    NoClient(String),
    #[error("{0}")]
    Certificate(#[from] CertificateError),
    /// The node rejected the configuration that the operator sent, usually because the node already
    /// has a conflicting configuration. Repeated rejections are reported in the status.
    #[error("{0}")]
    Refused(String),
    /// Another object already has the name.
    #[error("{0}")]
    Taken(String),
    /// The object changed since it was observed, or a PodDisruptionBudget blocks its eviction. The
    /// next reconcile plans again.
    #[error("the object has changed meanwhile")]
    Outdated,
}

impl ApplyError {
    /// Converts the error of a write with preconditions. A conflict becomes [`Self::Outdated`],
    /// because it only means that the operator's cache was stale.
    pub(crate) fn of_write(error: kube::Error) -> Self {
        if is_conflict(&error) {
            Self::Outdated
        } else {
            Self::Api(error)
        }
    }
}
