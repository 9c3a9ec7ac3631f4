//! Defines the states of a replica: whether it takes part in leader-based replication (the
//! *order*), where its data came from, and its role.

mod admission;
mod resume;

use std::time::Duration;

use dynomite_protocol::order::LogIndex;

pub(crate) use self::admission::Admission;
pub(crate) use self::resume::{Refusal, Resume};
use crate::follower::Follower;
use crate::interface::Operation;
use crate::leader::Leader;
use crate::log::{Cursor, Log};
use crate::remote::Reader;

/// The replica's lifecycle. It says whether the replica takes part in leader-based replication, and
/// so has a log that describes its store's data.
///
/// ```text
///   any state ── begin, adopt ──▶ Ordered ── the last entry ──▶ Ended ── the timeout ──▶ Off
///                                    └────── the store fails ─▶ Lost ─── standby ──────▶ Off
/// ```
#[derive(Debug, Clone, Default)]
pub(crate) enum Life {
    #[default]
    Off,
    /// The store has executed a prefix of this log, and nothing else changes the store.
    Ordered(Log),
    /// The store's data became unknown while the node served. `overrun` says that the store had
    /// requests in flight.
    Lost { overrun: bool },
    /// Leader-based replication was switched off at this time. The log is kept for a while, to
    /// answer retried requests.
    Ended(Log, Duration),
}

impl Life {
    pub(crate) fn log(&self) -> Option<&Log> {
        match self {
            Self::Ordered(log) => Some(log),
            _ => None,
        }
    }

    pub(crate) fn log_mut(&mut self) -> Option<&mut Log> {
        match self {
            Self::Ordered(log) => Some(log),
            _ => None,
        }
    }

    /// The log, once its initial data has an id (its `base`). Only then is the log announced to
    /// other replicas.
    pub(crate) fn based_log(&self) -> Option<&Log> {
        self.log().filter(|log| log.has_base())
    }

    /// Returns the log, also for a while after leader-based replication was switched off.
    pub(crate) fn last_log(&self) -> Option<&Log> {
        match self {
            Self::Ordered(log) | Self::Ended(log, _) => Some(log),
            Self::Off | Self::Lost { .. } => None,
        }
    }

    /// The log in which requests find their answers.
    pub(crate) fn answering_log(&mut self) -> Option<&mut Log> {
        match self {
            Self::Ordered(log) | Self::Ended(log, _) => Some(log),
            Self::Off | Self::Lost { .. } => None,
        }
    }

    /// Removes and returns the log, which changes the state from `Ordered` to `Off`. In any other
    /// state, does nothing.
    pub(crate) fn take_log(&mut self) -> Option<Log> {
        let log = std::mem::take(self.log_mut()?);
        *self = Self::Off;
        Some(log)
    }

    /// Returns the index of the last entry, or 0 if the replica has no active log.
    pub(crate) fn last(&self) -> LogIndex {
        self.log().map_or(LogIndex::ZERO, Log::last)
    }

    /// Whether the store may have wrong values that no leader has replaced or adopted yet. It has
    /// kept (*salvaged*) them after it rejected a replicated command, because no leader could
    /// repair it.
    pub(crate) fn has_salvaged_values(&self, role: &Role) -> bool {
        self.log().is_some_and(Log::ends_in_salvage)
            && role.leader().is_none()
            && !role.follower().is_some_and(Follower::has_joined)
    }

    pub(crate) fn ends_at(&self, cursor: Cursor) -> bool {
        self.log().is_some_and(|it| cursor == it.position().into())
    }

    pub(crate) fn is_lost(&self) -> bool {
        matches!(self, Self::Lost { .. })
    }

    pub(crate) fn has_ended(&self) -> bool {
        matches!(self, Self::Ended(..))
    }
}

/// Where the store's data came from, which determines what the replica may have forgotten.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// The replica had this data itself when leader-based replication was switched on.
    Own,
    /// The data is a copy, so the replica may have forgotten its vote in the first election.
    Copy,
    /// A full copy, or the store's own files, that the replica took over at the time `at`. The
    /// replica does not know the ids of the requests up to `entry` until a leader sends them, so it
    /// cannot recognise their retries.
    FreshCopy { entry: LogIndex, at: Duration },
    /// A full copy whose request ids are still unknown. All requests from before the copy have
    /// timed out, so they will not be retried.
    AgedCopy { entry: LogIndex },
}

impl Source {
    /// Returns the entry up to which this replica does not know the request ids, or 0 if it knows
    /// all.
    pub(crate) fn unknown_ids(self) -> LogIndex {
        match self {
            Self::FreshCopy { entry, .. } | Self::AgedCopy { entry } => entry,
            Self::Own | Self::Copy => LogIndex::ZERO,
        }
    }

    pub(crate) fn note_ids(&mut self) {
        if matches!(self, Self::FreshCopy { .. } | Self::AgedCopy { .. }) {
            *self = Self::Copy;
        }
    }

    /// Whether duplicate requests can be detected. A new copy does not know which requests it
    /// includes, so this is false until they have timed out.
    pub(crate) fn detects_duplicates(self) -> bool {
        !matches!(self, Self::FreshCopy { entry, .. } if entry > LogIndex::ZERO)
    }

    /// Whether executing `operation` could repeat it unnoticed, because a new copy may already
    /// include it. A request that was issued after the copy is safe.
    pub(crate) fn may_include(self, operation: &Operation) -> bool {
        !self.detects_duplicates()
            && !operation.repeatable
            && matches!(self, Self::FreshCopy { at, .. } if operation.issued_at <= at)
    }

    /// Returns the `AgedCopy` that a `FreshCopy` becomes after one request timeout. The caller must
    /// first fail the waiting requests that the copy [may include](Self::may_include).
    pub(crate) fn aged(self, now: Duration, timeout: Duration) -> Option<Self> {
        match self {
            Self::FreshCopy { entry, at } if entry > LogIndex::ZERO && now >= at + timeout => {
                Some(Self::AgedCopy { entry })
            }
            _ => None,
        }
    }
}

/// Raft's server state. Unlike in Raft, "candidate" is not a role. A replica that leads without a
/// majority continues to serve `DC_ONE` while it is a candidate.
#[derive(Debug, Clone, Default)]
pub(crate) enum Role {
    #[default]
    Waiting,
    Follower(Follower),
    Leader(Box<Leader>),
    /// The replica's datacenter is not the home, so it only reads the home's committed entries.
    Reader(Reader),
}

impl Role {
    pub(crate) fn leader(&self) -> Option<&Leader> {
        match self {
            Self::Leader(leader) => Some(leader),
            _ => None,
        }
    }

    pub(crate) fn elected_leader(&self) -> Option<&Leader> {
        self.leader().filter(|leader| leader.term().is_elected())
    }

    pub(crate) fn follower(&self) -> Option<&Follower> {
        match self {
            Self::Follower(follower) => Some(follower),
            _ => None,
        }
    }

    pub(crate) fn reader(&self) -> Option<&Reader> {
        match self {
            Self::Reader(reader) => Some(reader),
            _ => None,
        }
    }

    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self, Self::Waiting)
    }
}
