//! Describes why a snapshot, the download for a restore, or a bucket request failed, in the form
//! that the node reports to the operator.

use dynomite_api::contract::{
    BucketAnswer, FAILURE_DAMAGED, FAILURE_DIGEST_DIFFERS, FAILURE_NOT_WHOLE, RestoreState,
    SnapshotState,
};

/// A failure of a backup or restore job, which the node reports to the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct JobFailure {
    /// The machine-readable reason: one word in `CamelCase`.
    pub(crate) reason: &'static str,
    /// The human-readable description, with advice on what to do.
    pub message: String,
    /// Whether a retry may succeed, later or on another node.
    pub retry: bool,
}

impl JobFailure {
    pub fn retryable(reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
            retry: true,
        }
    }

    /// A failure that a retry cannot fix, so an administrator must act.
    pub fn permanent(reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            retry: false,
            ..Self::retryable(reason, message)
        }
    }

    pub fn into_answer(self) -> BucketAnswer {
        BucketAnswer::Failed {
            reason: self.reason.to_owned(),
            message: self.message,
            retry: self.retry,
        }
    }

    pub(crate) fn into_snapshot(self) -> SnapshotState {
        SnapshotState::Failed {
            reason: self.reason.to_owned(),
            message: self.message,
            retry: self.retry,
        }
    }

    pub(crate) fn into_restore(self) -> RestoreState {
        RestoreState::Failed {
            reason: self.reason.to_owned(),
            message: self.message,
            retry: self.retry,
            touched: false,
        }
    }

    pub(crate) fn into_waiting(self) -> SnapshotState {
        SnapshotState::Waiting {
            reason: self.reason.to_owned(),
            message: self.message,
        }
    }
}

impl From<dynomite_bucket::BucketError> for JobFailure {
    fn from(error: dynomite_bucket::BucketError) -> Self {
        Self {
            reason: error.reason.word(),
            message: error.for_status(),
            retry: error.reason.is_passing(),
        }
    }
}

impl From<dynomite_snapshot::hidden_keys::RemoverError> for JobFailure {
    fn from(error: dynomite_snapshot::hidden_keys::RemoverError) -> Self {
        use dynomite_snapshot::hidden_keys::RemoverError as Of;
        let reason = match &error {
            Of::Rdb(_) => FAILURE_NOT_WHOLE,
            Of::KeyTwice(_) => "SameKeyTwice",
        };
        Self::retryable(reason, error.to_string())
    }
}

impl From<dynomite_snapshot::log::WalkError> for JobFailure {
    fn from(error: dynomite_snapshot::log::WalkError) -> Self {
        Self::permanent(error.reason(), error.to_string())
    }
}

impl From<dynomite_snapshot::transfer::TransferError> for JobFailure {
    fn from(error: dynomite_snapshot::transfer::TransferError) -> Self {
        use dynomite_snapshot::transfer::TransferError as Of;
        let reason = match &error {
            Of::Rdb(_) | Of::Tar(_) => FAILURE_NOT_WHOLE,
            Of::Envelope(_) => FAILURE_DAMAGED,
            Of::Key(_) => "EncryptionKeyMissing",
            Of::Differs { .. } => FAILURE_DIGEST_DIFFERS,
        };
        Self::retryable(reason, error.to_string())
    }
}

#[expect(
    clippy::needless_pass_by_value,
    reason = "map_err passes the error by value"
)]
pub fn unwritable(error: std::io::Error) -> JobFailure {
    let message = format!("it cannot be written to the data volume: {error}; enlarge the volume");
    JobFailure::retryable("DiskFull", message)
}
