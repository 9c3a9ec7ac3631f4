//! Decides when a replica uploads its backlog (its recent log entries) to the point-in-time
//! archive, and when it begins a new chain.
//!
//! A *segment* is an uploaded piece of the log. A *chain* is a backup plus the unbroken series of
//! segments that follow it. The *head* is an object in the bucket that records how far the archive
//! of one token reaches. In each *round*, a replica reads the head, and may upload a segment and
//! advance the head.
//!
//! Uploads take no lock. Two replicas that upload at once only cause overlapping segments. A new
//! chain costs a backup and leaves a period that cannot be restored, so it is the last resort.
//!
//! A ring can be restored only up to the earliest time among the heads of its tokens. So while any
//! token gets writes, all leaders keep advancing their heads. A leader *idles*, and leaves its head
//! unchanged, only while no token gets writes.
//!
//! Times are durations since an arbitrary fixed moment, so that a jump of the wall clock cannot end
//! a chain.

use std::time::Duration;

use dynomite_api::contract::{EngineState, NodePhase, NodeReport};
use dynomite_protocol::order::OrderRole;

/// The backoff after an attempt that could not extend the archive.
const RETRY_BACKOFF: Duration = Duration::from_secs(2);
/// How long the leader waits for a follower to upload log entries that the leader does not have.
const FOLLOWER_UPLOAD_TIMEOUT: Duration = Duration::from_secs(20);
/// How long an engine may need to write its last log entries to the backlog, from which they are
/// uploaded.
const FLUSH_DELAY: Duration = Duration::from_millis(500);
/// The longest time between two updates of the archive's head (its end marker in the bucket) while
/// the ring gets no writes.
const IDLE_HEAD_INTERVAL: Duration = Duration::from_mins(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArchiveRole {
    /// A leader with a majority. Only such a leader knows which entries come next in the log.
    Leader,
    /// Any other replica, including a replica whose engine is down.
    Follower,
    /// A node that is out of service, so that it gets no more log entries to archive.
    Resting,
}

impl ArchiveRole {
    pub fn of(report: &NodeReport, has_hold: bool) -> Self {
        let engine = report.engine.as_ref();
        let order = engine.and_then(|it| it.order.as_ref());
        let is_held = has_hold || report.phase == NodePhase::Held;
        if is_held && engine.is_none_or(|it| it.state == EngineState::Standby) {
            Self::Resting
        } else if !has_hold && order.is_some_and(|it| it.role == OrderRole::Leader && it.majority) {
            Self::Leader
        } else {
            Self::Follower
        }
    }
}

/// The result of one attempt to extend the archive. The *head* is the object in the bucket that
/// records where the archive ends. The *backlog* is the node's own copy of the recent log entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArchiveOutcome {
    /// The node has only read the head, and has not tried to upload.
    Watched,
    /// The head has advanced, and more entries are waiting to be uploaded.
    More,
    /// The archive has all entries of the backlog.
    Complete,
    /// The archive already reaches beyond the end of this node's backlog.
    Behind,
    /// The backlog does not have the entries that come next in the archive. Another replica may
    /// have them.
    Gap,
    /// No replica can continue the archive without a gap, or the archive has no base backup yet.
    Broken,
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArchiveStep {
    Wait(Duration),
    /// Report that the node has archived all its log entries, and wait.
    Drained(Duration),
    BeginChain,
}

/// Decides when one replica uploads to the archive. The sidecar creates a new value whenever the
/// replica's role or the operator's archiving instructions change.
#[derive(Clone, Debug)]
pub struct ArchiveDuty {
    role: ArchiveRole,
    interval: Duration,
    /// When this node last saw that another replica had written the head, the object that records
    /// where the archive ends.
    moved_at: Duration,
    /// Since when the archive has been stuck, which means that the bucket is reachable but no
    /// replica extends the archive.
    stuck_since: Option<Duration>,
}

impl ArchiveDuty {
    /// Starts archiving in a role. All times that the caller passes in later count from this
    /// moment.
    pub fn new(role: ArchiveRole, interval: Duration) -> Self {
        Self {
            role,
            interval,
            moved_at: Duration::ZERO,
            stuck_since: None,
        }
    }

    /// How often a follower polls the archive's head (its end marker). A working leader updates the
    /// head within this interval.
    pub fn follower_poll_interval(&self) -> Duration {
        self.interval * 3 / 2 + RETRY_BACKOFF
    }

    /// Records that another replica has extended the archive.
    pub fn note_moved_head(&mut self, now: Duration) {
        (self.moved_at, self.stuck_since) = (now, None);
    }

    pub fn uploads(&self, now: Duration) -> bool {
        self.role != ArchiveRole::Follower || now >= self.moved_at + self.follower_poll_interval()
    }

    /// How often an idle leader checks for new writes, in its own log and in the archives of the
    /// other tokens. All leaders learn of a write within three polls, which take only a little
    /// longer than one archive interval.
    pub fn idle_poll_interval(&self) -> Duration {
        self.interval * 2 / 5
    }

    /// Whether a leader counts as idle, given the time since it last uploaded log entries. Until it
    /// is idle, the leaders of the other tokens keep updating their archives' heads (end markers).
    /// That makes the whole ring restorable up to the time of that upload.
    pub fn is_idle(&self, since_segment: Duration) -> bool {
        self.role == ArchiveRole::Leader && since_segment >= 2 * self.interval
    }

    /// Whether an idle leader may keep leaving its archive unchanged, given the time since its last
    /// update.
    pub fn may_idle(&self, since_round: Duration) -> bool {
        since_round + self.idle_poll_interval() < IDLE_HEAD_INTERVAL
    }

    /// Decides what to do after an attempt to extend the archive, which ran from `began` until
    /// `now`.
    pub fn next(&mut self, outcome: ArchiveOutcome, began: Duration, now: Duration) -> ArchiveStep {
        use ArchiveOutcome::{Behind, Broken, Complete, Failed, Gap, More, Watched};
        use ArchiveRole::{Follower, Leader, Resting};
        let stuck_since = self.stuck_since.take().unwrap_or(now);
        ArchiveStep::Wait(match (self.role, outcome) {
            (_, More) => Duration::ZERO,
            (_, Failed) | (Resting, Gap | Broken) => RETRY_BACKOFF,
            (Follower, _) | (_, Watched) => self.follower_poll_interval(),
            (Resting, Complete | Behind) if began < FLUSH_DELAY => FLUSH_DELAY,
            (Resting, Complete | Behind) => return ArchiveStep::Drained(self.interval),
            (Leader, Complete) => (began + self.interval).saturating_sub(now),
            // Wait, because a follower may have the missing entries. A follower needs two polls to
            // see that the archive is stuck, and then time to upload.
            (Leader, Gap | Behind)
                if now
                    < stuck_since + 2 * self.follower_poll_interval() + FOLLOWER_UPLOAD_TIMEOUT =>
            {
                self.stuck_since = Some(stuck_since);
                RETRY_BACKOFF
            }
            (Leader, Gap | Behind | Broken) => {
                // Starting a new chain (a new backup and its log) fails until the log has a
                // timestamp. So keep `stuck_since`, which lets the next attempt try again without
                // waiting for a follower.
                self.stuck_since = Some(stuck_since);
                return ArchiveStep::BeginChain;
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::ArchiveOutcome::{Behind, Broken, Complete, Failed, Gap, More, Watched};
    use super::ArchiveRole::{Follower, Leader, Resting};
    use super::ArchiveStep::{BeginChain, Drained, Wait};
    use super::*;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn only_a_leader_begins_a_chain_and_only_when_nobody_continues_the_head() {
        for (role, rounds, step) in [
            (Leader, &[(0, Complete)][..], Wait(at(9))),
            (Leader, &[(0, More)], Wait(at(0))),
            (Leader, &[(0, Broken)], BeginChain),
            (Leader, &[(0, Gap), (53, Gap)], Wait(RETRY_BACKOFF)),
            (Leader, &[(0, Gap), (54, Gap)], BeginChain),
            (Leader, &[(0, Behind), (54, Behind), (55, Gap)], BeginChain),
            (
                Leader,
                &[(0, Gap), (50, Failed), (99, Gap)],
                Wait(RETRY_BACKOFF),
            ),
            (
                Leader,
                &[(0, Gap), (50, Complete), (99, Gap)],
                Wait(RETRY_BACKOFF),
            ),
            (Follower, &[(0, Watched)], Wait(at(17))),
            (Follower, &[(0, Gap), (99, Broken)], Wait(at(17))),
            (Resting, &[(0, Complete)], Wait(FLUSH_DELAY)),
            (Resting, &[(1, Complete)], Drained(at(10))),
            (Resting, &[(1, Behind)], Drained(at(10))),
            (Resting, &[(0, Gap), (99, Gap)], Wait(RETRY_BACKOFF)),
            (Resting, &[(9, Broken)], Wait(RETRY_BACKOFF)),
        ] {
            let (mut duty, mut last) = (ArchiveDuty::new(role, at(10)), None);
            for &(began, outcome) in rounds {
                last = Some(duty.next(outcome, at(began), at(began + 1)));
            }
            assert_eq!(last, Some(step), "{role:?} {rounds:?}");
        }
    }

    #[test]
    fn a_moving_head_keeps_the_other_replicas_waiting() {
        for role in [Leader, Follower] {
            let mut duty = ArchiveDuty::new(role, at(10));
            duty.next(Gap, at(0), at(0));
            duty.note_moved_head(at(90));
            assert_ne!(duty.next(Gap, at(90), at(90)), BeginChain);
            assert_eq!(duty.uploads(at(106)), role == Leader);
            assert!(duty.uploads(at(107)));
        }
    }
}
