//! Decides whether a restarted node can *resume*: catch up from the log position that is saved in
//! its store, instead of copying a donor. The node does not serve meanwhile.
//!
//! ```text
//!   Off ─ resume() ─▶ Reading ─ a valid position ─▶ CatchingUp ─ the node serves ─▶ Off
//!                        └──────────────────────────────┴─▶ Refused: the node must copy
//! ```

use dynomite_protocol::order::{OrderPosition, Resumption, Term};

use super::{admission, epoch, following};
use crate::interface::Uptime;
use crate::limits::{NO_MAJORITY_TIMEOUT_TICKS, RESUME_TIMEOUT_TICKS, STALL_TIMEOUT_TICKS, TICK};
use crate::message::{PeerState, Status};
use crate::state::{Admission, Refusal, Resume, Role};
use crate::store::StorePhase;
use crate::view::View;

/// Returns the cluster id (`history`) of the files that the store may still be loading. The other
/// replicas wait for those files as long as they would wait for a replica that is down.
pub(crate) fn history_of_files(view: &View) -> Option<u64> {
    let Admission::Suspended(debt) = view.admission else {
        return None;
    };
    let wait = view.config.desired.and_then(|it| it.wait);
    let is_refused = match view.resume {
        Resume::Refused(Refusal::Interrupted) => false,
        // In a ring that syncs writes to disk, these refusals are not final. The node tries to
        // resume again, unless a donor has everything that its files have.
        Resume::Refused(Refusal::NoLeader | Refusal::TooFar) => !view.recovers_from_disk(),
        other => matches!(other, Resume::Refused(_)),
    };
    let may_resume = view.volume?.data_id() != 0
        && view.life.log().is_none()
        && !is_refused
        && wait.is_none_or(|wait| TICK * view.election.ticks_without_majority() < wait);
    may_resume.then_some(debt.history)
}

/// Whether the store is at least as fresh as a copy of a leader would be: it is in sync with a
/// leader, or ahead of the leaders.
fn has_caught_up(view: &View) -> bool {
    let Some(own) = view.position() else {
        return false;
    };
    match view.role {
        // Count as caught up if the old home has just handed over to this datacenter, because no
        // leader can be elected until the replicas here serve.
        Role::Waiting | Role::Reader(_) if epoch::awaits_first_leader(view) => {
            view.phase == StorePhase::Following
        }
        // Count as caught up if the files are ahead of every leader. Copying a leader would destroy
        // writes that only these files may still have.
        Role::Waiting => {
            // Do not serve if the other replicas form a majority. They have all committed writes,
            // and could not fetch this replica's further writes.
            let others = view
                .group
                .voters()
                .filter(|it| it.heard().is_some() && it.counts(own.history));
            // But the others may be unable to reach each other, so serve after all if they elect no
            // leader.
            let is_needed = view.election.ticks_leaderless() >= NO_MAJORITY_TIMEOUT_TICKS
                && !view.group.states().any(PeerState::has_majority);
            let is_ahead = is_ahead_of(view, &own, |it| it.leads().is_some())
                .unwrap_or_else(|| is_needed && is_ahead_of_donors(view, &own));
            (others.count() < view.group.majority() || is_needed)
                && is_ahead
                && view.phase == StorePhase::Following
        }
        Role::Reader(reader) => own.in_sync || reader.has_waited_for_home(),
        _ => own.in_sync,
    }
}

/// Whether this log is ahead of the logs of all peers that `matter`; `None` if there is no such
/// peer.
fn is_ahead_of(view: &View, own: &OrderPosition, matter: fn(&PeerState) -> bool) -> Option<bool> {
    let logs = view.group.with_logs().filter(|(state, _)| matter(state));
    let is_behind = logs.map(|(_, at)| at.history == own.history && at.elected < own.elected);
    is_behind.reduce(|all, it| all && it)
}

/// Whether every replica that this node could copy has older data. Such replicas may be unable to
/// lead, because they do not vote or have lost their logs.
fn is_ahead_of_donors(view: &View, own: &OrderPosition) -> bool {
    let have_nothing = || {
        view.group
            .peers()
            .all(|it| it.heard().is_some_and(has_nothing))
    };
    epoch::mandate(view).is_some()
        && is_ahead_of(view, own, |it| !it.is_away()).unwrap_or_else(have_nothing)
}

/// Whether a peer has no log, and will not get one from its files. A peer that has just restarted
/// gets the time to resume.
pub(crate) fn has_nothing(peer: &Status) -> bool {
    let is_new = peer.sent_at.since(Uptime(0)) < TICK * RESUME_TIMEOUT_TICKS;
    peer.position.is_none() && !(is_new && peer.state.volume.files_of.is_some())
}

/// Whether this replica should wait to vote before it makes a full copy. That applies in a ring
/// that syncs writes to disk, if the replica has all entries that it has confirmed. Without its
/// vote, the former leader would have to win, and all other replicas would have to copy that
/// leader.
fn may_help_to_elect(view: &View) -> bool {
    let mut terms = view.group.states().filter_map(PeerState::leads);
    view.recovers_from_disk() && admission::has_paid_debt(view) && !terms.any(Term::is_elected)
}

/// Returns the state of the restarted node's catch-up after one more tick. The node gives up if it
/// cannot get the missing entries, or makes no progress.
pub(crate) fn tick(view: &View) -> Resume {
    let Resume::CatchingUp {
        from,
        applied,
        stalled,
    } = view.resume
    else {
        return view.resume;
    };
    let is_stuck = (following::needs_copy(view) || view.lag.is_apart())
        && !(stalled < 2 * STALL_TIMEOUT_TICKS && may_help_to_elect(view));
    let moves = view.applied != applied || view.is_busy() || has_caught_up(view);
    if is_stuck
        && view
            .group
            .with_logs()
            .any(|(it, at)| it.leads().is_some() && at.history != view.history())
    {
        Resume::Refused(Refusal::OtherHistory)
    } else if is_stuck {
        Resume::Refused(Refusal::TooFar)
    } else if stalled >= RESUME_TIMEOUT_TICKS {
        Resume::Refused(Refusal::NoLeader)
    } else {
        Resume::CatchingUp {
            from,
            applied: view.applied,
            stalled: if moves { 0 } else { stalled + 1 },
        }
    }
}

pub(crate) fn report(view: &View) -> Option<Resumption> {
    Some(match view.resume {
        Resume::Off => return None,
        Resume::Reading => Resumption::Running { done: 0, left: 0 },
        Resume::Refused(why) => Resumption::Refused {
            why: why.to_string(),
        },
        Resume::CatchingUp { from, .. } => {
            let done = view.applied.since(from);
            let own = view.position().unwrap_or_default();
            let ahead = view.group.with_logs().map(|(_, at)| own.lags(at));
            if has_caught_up(view) {
                Resumption::CaughtUp { done }
            } else {
                Resumption::Running {
                    done,
                    left: ahead.max().unwrap_or(0),
                }
            }
        }
    })
}
