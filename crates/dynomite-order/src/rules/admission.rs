//! Recovery without a synced log, as in Viewstamped Replication: when a restarted replica counts for a majority again.
//!
//! | it remembers | it counts when |
//! |---|---|
//! | its votes, and where its log ended, as whole files of a durable ring show | its store has that entry |
//! | only its votes | its store has caught up with an elected leader, which is of its promised term or later |
//! | nothing, but its leader has heard its clean shutdown | a majority, itself included, confirms a new entry of that leader |
//! | nothing | enough other replicas confirm a new entry |
//!
//! The first two rows also need the same history, and a trusted hard state if there is a volume. A new vote turns
//! the first row into the second. Three more replicas are admitted: the winner of an election, a founder of its
//! term that confirms a new entry, and a reader that has had nothing to forget.
//!
//! A replica that remembers nothing may have voted for a leader that the others do not know:
//!
//! ```text
//!   A leads term 1.  B stands for term 2, and wins with the vote of C.  C restarts and copies A.
//!   If C counted now, A and C would commit a write that B, the later leader, does not have.
//! ```
//!
//! So A first writes an entry, and admits C only when enough *other* replicas have confirmed that entry
//! in A's term. Here that takes B, which refuses.

use dynomite_protocol::order::{LogIndex, OrderPosition};

use super::durability;
use crate::group::Peer;
use crate::interface::Protection;
use crate::leader::Leader;
use crate::limits::ALONE;
use crate::message::Status;
use crate::state::Admission;
use crate::view::View;

/// Whether a suspended replica has all entries again that may have committed with its help.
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

/// Whether a suspended replica counts again.
pub(crate) fn has_recovered_entries(view: &View) -> bool {
    has_paid_debt(view)
        && !durability::awaits_files(view)
        && view.volume.is_none_or(|it| it.hard_state().is_trusted())
}

pub(crate) enum Verdict {
    Wait,
    Admit,
    /// A majority has forgotten its votes. It may have elected another leader, whose commits no replica has now.
    AdmitWithLoss,
    /// The leader resigns, because only a [takeover](needs_takeover) can admit the applicant.
    Elect,
}

/// Whether the leader admits `applicant`. The leader has written the entry `number` after the applicant joined,
/// so a confirmation of that entry is later than any vote that the applicant has forgotten.
pub(crate) fn verdict(view: &View, leader: &Leader, applicant: &Peer, number: LogIndex) -> Verdict {
    let has = |peer: &Peer| leader.progress(peer.id()).is_some_and(|it| it.has(number));
    // The majority shows that no later leader has admitted a start that this leader never heard.
    let counts = |peer: &Peer| peer.id() == applicant.id() || peer.counts(view.history());
    let restarted_cleanly = applicant.starts().inherits(leader.term())
        && view.group.is_majority(|it| counts(it) && has(it));
    // A replica whose store hangs confirms nothing. Of three replicas, it is the only possible candidate, and
    // its status can show that it has not stood. Of more, it could still vote for another.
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
    // The founders of a new leader may not have said yet that they are admitted.
    } else if leader.age() >= ALONE && view.group.is_majority(has) {
        Verdict::Elect
    } else {
        Verdict::Wait
    }
}

/// Whether this replica and those that agree can go on only without a voter that is given up. That voter may lead a
/// later term, and would undo their commits when it returns. So they hold an election, which outranks that term.
///
/// For example, A leads term 1 and is cut off. B and C elect C in term 2. B restarts and copies A, and C stays away.
pub(crate) fn needs_takeover(view: &View, agrees: impl Fn(&Peer) -> bool) -> bool {
    let is_given_up = |peer: &Peer| peer.is_given_up(view.config);
    view.history() != 0
        && view.group.voters().any(is_given_up)
        && !remember_enough(view, |it| agrees(it) && !is_given_up(it))
}

/// Quorum intersection: whether this replica and those for which `agrees` holds know of every acknowledged
/// write and of every vote. They do if their admitted voters overlap with every majority: 1 of 2, 2 of 3,
/// 2 of 4, or 3 of 5.
///
/// If too few are admitted, each other voter must agree, say that it has no data, or be
/// [given up](Peer::is_given_up). The best remaining log then wins, and writes that only the lost stores or the
/// absent voters had are lost.
pub(crate) fn are_enough(view: &View, agrees: impl Fn(&Peer) -> bool) -> bool {
    let (group, history) = (view.group, view.history());
    let has_committed = view
        .life
        .log()
        .is_some_and(|log| log.committed() > LogIndex::ZERO);
    // Until the own history has committed, every other history may be the true one.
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

/// Whether the admitted voters among this replica and those that agree overlap with every majority.
pub(crate) fn remember_enough(view: &View, agrees: impl Fn(&Peer) -> bool) -> bool {
    let group = view.group;
    let others = group
        .voters()
        .filter(|peer| agrees(peer) && peer.counts(view.history()));
    let remember = others.count() + usize::from(group.votes() && view.admission.is_granted());
    remember + group.majority() > group.size()
}
