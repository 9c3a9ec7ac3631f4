//! The states of a replica: whether it is in the order, where its data came from, and its role.

mod admission;
mod resume;

use std::time::Duration;

use dynomite_protocol::order::LogIndex;

pub(crate) use self::admission::Admission;
pub(crate) use self::resume::{Refusal, Resume};
use crate::follower::Follower;
use crate::leader::Leader;
use crate::log::{Cursor, Log};
use crate::remote::Reader;

/// How the store's data relates to the order.
///
/// ```text
///   any state ── begin, adopt ──▶ Ordered ── the last entry ──▶ Ended ── the timeout ──▶ Off
///                                    └────── the store fails ─▶ Lost ─── standby ──────▶ Off
/// ```
#[derive(Debug, Clone, Default)]
pub(crate) enum Life {
    #[default]
    Off,
    /// The store has a prefix of this log, and nothing else changes it.
    Ordered(Log),
    /// The store's data became unknown while the node served. `overrun` says that it had open requests.
    Lost { overrun: bool },
    /// The order ended at this time. Its log still answers requests that are sent again.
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

    /// The log, once it describes the store's data well enough to be shown to others.
    pub(crate) fn based_log(&self) -> Option<&Log> {
        self.log().filter(|log| log.has_base())
    }

    /// The log, also for a while after the order has ended.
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

    /// Goes from `Ordered` to `Off`. Other states stay.
    pub(crate) fn take_log(&mut self) -> Option<Log> {
        let log = std::mem::take(self.log_mut()?);
        *self = Self::Off;
        Some(log)
    }

    /// The number of the last entry; 0 outside the order.
    pub(crate) fn last(&self) -> LogIndex {
        self.log().map_or(LogIndex::ZERO, Log::last)
    }

    /// Whether the store has salvaged values that no leader has replaced or taken yet.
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

/// Where the store's data came from, and so what the replica cannot know.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// It began the order with its own data.
    Own,
    /// It may have forgotten the first election.
    Copy,
    /// A copy that also lacks the request ids up to this entry, until a leader sends them.
    FreshCopy { entry: LogIndex, at: Duration },
    /// The same, once the coordinators have given up all requests from before the copy.
    AgedCopy { entry: LogIndex },
}

impl Source {
    /// The entry up to which request ids are unknown; 0 if all are known.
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

    /// A new copy does not know which requests it has, until their coordinators have given up.
    pub(crate) fn detects_duplicates(self) -> bool {
        !matches!(self, Self::FreshCopy { entry, .. } if entry > LogIndex::ZERO)
    }

    /// Returns whether the wait for the coordinators ends now. Any request that has arrived during
    /// that wait may be in the copy already.
    pub(crate) fn age(&mut self, now: Duration, timeout: Duration) -> bool {
        match *self {
            Self::FreshCopy { entry, at } if entry > LogIndex::ZERO && now >= at + timeout => {
                *self = Self::AgedCopy { entry };
                true
            }
            _ => false,
        }
    }
}

/// Unlike in Raft, a candidacy is not a role: an unelected leader goes on serving while it is a candidate.
#[derive(Debug, Clone, Default)]
pub(crate) enum Role {
    #[default]
    Waiting,
    Follower(Follower),
    Leader(Box<Leader>),
    /// Its datacenter is not the home.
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
