//! Decides when a restarted replica is *admitted*, so that it counts towards a majority again. This
//! is recovery without a synced log, as in Viewstamped Replication.
//!
//! | it remembers | it counts when |
//! |---|---|
//! | its votes, and where its log ended, as the complete files of a durable ring show | its store has that entry |
//! | only its votes | its store has caught up with an elected leader of its promised term or a later term |
//! | nothing, but its leader has seen its clean shutdown | a majority, itself included, confirms a new entry of that leader |
//! | nothing | enough other replicas confirm a new entry |
//!
//! The first two rows also need the same cluster id (`history`). If there is a volume, they also
//! need a saved Raft state that is not stale. A new vote turns the first row into the second.
//!
//! Three more kinds of replica are admitted: the winner of an election, a
//! [founder](super::election::founders) of the winner's term that confirms a new entry, and a
//! replica outside the home that cannot have forgotten any vote.
//!
//! A replica that remembers nothing may have voted for a leader that the others do not know:
//!
//! ```text
//!   A leads term 1.  B stands for term 2, and wins with the vote of C.  C restarts and copies A.
//!   If C counted now, A and C would commit a write that B, the later leader, does not have.
//! ```
//!
//! So A first writes an entry, and admits C only when enough *other* replicas have confirmed that
//! entry in A's term. In the example that needs B, which refuses.

use dynomite_protocol::order::{LogIndex, OrderPosition};

use super::durability;
use crate::group::Peer;
use crate::interface::Protection;
use crate::leader::Leader;
use crate::limits::STALL_TIMEOUT_TICKS;
use crate::message::Status;
use crate::state::Admission;
use crate::view::View;

/// Whether a restarted replica has paid its *debt*: it again has all entries that may have
/// committed with its confirmation.
///
/// For example, C confirms entry 9, and a power cut takes its store back to entry 7. If C counted now, it could
/// elect B, which ends at entry 8. So C first catches up with an elected leader.
pub(crate) fn has_paid_debt(view: &View) -> bool {
    let (Admission::Suspended(debt), Some(log)) = (view.admission, view.life.based_log()) else {
        return false;
    };
    let has_entries = debt
        .up_to
        .is_some_and(|last| last <= log.position_at(view.applied).elected)
        || view
            .role
            .follower()
            .is_some_and(|it| it.has_caught_up(view.applied))
        || !view.protections.has(Protection::Debt);
    has_entries && debt.history == log.history()
}

/// Whether a restarted replica that remembers its votes may count towards a majority again.
pub(crate) fn has_recovered_entries(view: &View) -> bool {
    has_paid_debt(view)
        && !durability::awaits_files(view)
        && view.volume.is_none_or(|it| it.hard_state().is_trusted())
}

pub(crate) enum Verdict {
    Wait,
    Admit,
    /// Admit the replica, but record a possible loss. A majority has forgotten its votes, and may
    /// have elected another leader whose commits no replica has now.
    AdmitWithLoss,
    /// The leader steps down. The restarted replica can be admitted only by a new election that
    /// gives up on a missing voter (a [takeover](needs_takeover)).
    Elect,
}

/// Decides whether the leader lets the restarted replica `applicant` count towards a majority
/// again. The leader has written the entry `number` after the applicant joined. So a confirmation
/// of that entry is later than any vote that the applicant has forgotten.
pub(crate) fn verdict(view: &View, leader: &Leader, applicant: &Peer, number: LogIndex) -> Verdict {
    let has = |peer: &Peer| leader.progress(peer.id()).is_some_and(|it| it.has(number));
    // Even after a clean shutdown, require a majority to confirm the entry. The applicant may have
    // run once more in between, unseen by this leader. The majority shows that no later leader has
    // admitted it then.
    let counts = |peer: &Peer| peer.id() == applicant.id() || peer.counts(view.history());
    let restarted_cleanly = applicant.starts().inherits(leader.term())
        && view.group.is_majority(|it| counts(it) && has(it));
    // Also count a replica whose store hangs, although it confirms nothing. Among three replicas it
    // is the only possible rival candidate, and its heartbeat can show that it has not campaigned.
    // With more replicas it does not count, because it could still vote for another candidate.
    let vouches = |peer: &Peer| {
        let is_loyal = |it: &Status| !it.state.store.fit && it.state.promised <= leader.term();
        view.group.size() <= 3
            && peer.follows(leader.term())
            && peer.heard().is_some_and(is_loyal)
            && view.group.has_spoken_since_last_loss(peer)
    };
    let agrees = |peer: &Peer| has(peer) || vouches(peer);
    let is_known = leader.is_founder(applicant) || restarted_cleanly;
    let forgetful = view.group.voters().filter(|it| it.starts().has_forgotten());
    if !has(applicant) || !is_known && !are_enough(view, agrees) {
        Verdict::Wait
    } else if is_known || !applicant.votes() || remember_enough(view, agrees) {
        Verdict::Admit
    } else if !needs_takeover(view, agrees) {
        if forgetful.count() >= view.group.majority() {
            Verdict::AdmitWithLoss
        } else {
            Verdict::Admit
        }
    // Wait a second first, because the voters that a new leader admits at once may not have
    // reported their admission yet.
    } else if leader.age() >= STALL_TIMEOUT_TICKS && view.group.is_majority(has) {
        Verdict::Elect
    } else {
        Verdict::Wait
    }
}

/// Whether this replica and the peers that agree can continue only by giving up on a missing voter.
/// That voter may lead a later term, and would undo their commits when it returns. So they hold a
/// *takeover*: an election that skips enough terms to outrank that voter.
///
/// For example, A leads term 1 and is cut off. B and C elect C in term 2. B restarts and copies A,
/// and C stays down.
pub(crate) fn needs_takeover(view: &View, agrees: impl Fn(&Peer) -> bool) -> bool {
    let is_given_up = |peer: &Peer| peer.is_given_up(view.config);
    view.history() != 0
        && view.group.voters().any(is_given_up)
        && !remember_enough(view, |it| agrees(it) && !is_given_up(it))
}

/// Whether this replica and the peers for which `agrees` holds together know of every acknowledged
/// write and every vote. Only *admitted* voters count, which have lost nothing in a restart. They
/// must overlap with every majority: 1 of 2, 2 of 3, 2 of 4, or 3 of 5.
///
/// If too few voters are admitted, each other voter must agree, report that it has no data, or be
/// [given up](Peer::is_given_up). The best remaining log then wins, and writes that only the lost
/// stores or the absent voters had are lost.
pub(crate) fn are_enough(view: &View, agrees: impl Fn(&Peer) -> bool) -> bool {
    let (group, history) = (view.group, view.history());
    let has_committed = view
        .life
        .log()
        .is_some_and(|log| log.committed() > LogIndex::ZERO);
    // Ignore a peer's log with another cluster id (`history`) only once this replica's log has a
    // commit. Until then, the peer's cluster may be the true one.
    let is_void = |at: OrderPosition| at.history != history && has_committed;
    let knows_nothing = |peer: &Peer| {
        let is_empty = |it: &Status| {
            it.position.is_none_or(is_void) && it.state.volume.files_of != Some(history)
        };
        peer.heard().is_some_and(is_empty) && group.has_spoken_since_last_loss(peer)
    };
    remember_enough(view, &agrees)
        || group
            .voters()
            .all(|peer| agrees(peer) || knows_nothing(peer) || peer.is_given_up(view.config))
        || !view.protections.has(Protection::Admission)
}

/// Whether enough voters agree to overlap with every majority. This replica is included. Only
/// admitted voters count, which have lost no vote or entry in a restart.
pub(crate) fn remember_enough(view: &View, agrees: impl Fn(&Peer) -> bool) -> bool {
    let group = view.group;
    let others = group
        .voters()
        .filter(|peer| agrees(peer) && peer.counts(view.history()));
    let remember = others.count() + usize::from(group.votes() && view.admission.is_granted());
    remember + group.majority() > group.size()
}
