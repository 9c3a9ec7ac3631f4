//! Tracks the progress of a restarted node that *resumes*: it catches up from its own files,
//! instead of copying a donor. [`rules::resume`](crate::rules::resume) has the steps.

use dynomite_protocol::order::LogIndex;

/// Why a node cannot resume. Each text completes the sentence "it copies a replica, because ...".
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("its engine keeps no log on the volume")]
    NoVolume,
    #[error(
        "its files have no position: the node led, or was inside a flush or a large write, when they were saved, or its store has rejected a write"
    )]
    NoPosition,
    #[error(
        "its files do not match its saved votes, the saved votes are corrupt, or its store has rejected a write"
    )]
    OtherDataId,
    #[error("the ring was restored or recovered while the node was down")]
    OtherHistory,
    #[error(
        "no backlog has the writes that follow its files: the node was down for too long (see spec.storage.backlogSize), or its last writes did not commit"
    )]
    TooFar,
    #[error("no leader has sent it the writes that it has missed")]
    NoLeader,
    #[error("its store has stopped, or the order was switched off, while it caught up")]
    Interrupted,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) enum Resume {
    #[default]
    Off,
    Reading,
    /// The node is fetching the entries after `from`. Its store has reached `applied`, and has made
    /// no progress for `stalled` ticks.
    CatchingUp {
        from: LogIndex,
        applied: LogIndex,
        stalled: u32,
    },
    Refused(Refusal),
}

impl Resume {
    pub(crate) fn catches_up(self) -> bool {
        matches!(self, Self::CatchingUp { .. })
    }

    pub(crate) fn interrupt(&mut self) {
        if matches!(self, Self::Reading | Self::CatchingUp { .. }) {
            *self = Self::Refused(Refusal::Interrupted);
        }
    }
}
