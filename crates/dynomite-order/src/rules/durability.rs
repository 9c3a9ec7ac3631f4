//! Raft's synced log, for a durable ring: the store's files are the log, and their position is its end.
//!
//! The store syncs before it answers, so an entry that a replica has confirmed is on its disk.
//! These rules ensure that after a restart, the position in the files never ranks below that entry
//! in an election.

use dynomite_protocol::applied_position::{AppliedPosition, Bound, Claim};
use dynomite_protocol::order::{OrderPosition, Term};

use super::admission;
use crate::driver::{Driver, Label};
use crate::interface::{Protection, Uptime};
use crate::state::Refusal;
use crate::store::{Store, Syncing};
use crate::view::View;
use crate::volume::Volume;

/// Whether the replica must not be admitted yet, because the store is still writing a full copy to
/// its files. A store that is not configured to sync is admitted as usual, so that a ring can
/// become durable while it serves.
pub(crate) fn awaits_files(view: &View) -> bool {
    view.recovers_from_disk()
        && view.health.syncing == Syncing::Soon
        && !view.admission.is_granted()
        && view.protections.has(Protection::WrittenCopy)
}

/// Whether the replica is admitted, and syncs each entry to its disk before it confirms the entry.
pub(crate) fn counts_on_disk(view: &View) -> bool {
    view.recovers_from_disk()
        && view.health.syncing == Syncing::Always
        && view.admission.is_granted()
}

/// The term in which the store executes requests as the leader. `None` once the log is sealed for a
/// switchover: then not even a key may expire, so the store stays a follower.
pub(crate) fn executing_term(view: &View) -> Option<Term> {
    let term = view.role.leader().filter(|it| !it.is_resigning())?.term();
    term.heir().is_none().then_some(term)
}

/// What the store's applied position should say about its files; `None` if the store must have no
/// applied position.
pub(crate) fn label(view: &View) -> Option<Label> {
    let leads = executing_term(view);
    if !view.recovers_from_disk() {
        return Some(Label {
            data_id: view.data_id().filter(|_| leads.is_none())?,
            ..Label::default()
        });
    }
    view.life.based_log().filter(|log| !log.has_ended())?;
    // Files that the replica has resumed from keep their claim to have all confirmed entries while
    // it waits for its peers' heartbeats.
    let has_all_confirmed = counts_on_disk(view)
        || view.health.syncing != Syncing::Off && admission::has_paid_debt(view);
    let led = leads.filter(|it| {
        it.is_elected() && has_all_confirmed && view.protections.has(Protection::LeaderRank)
    });
    let bound = match (led, leads, view.data_id()) {
        (Some(_), ..) => Bound::Term,
        (None, None, Some(_)) => Bound::Exact,
        _ => Bound::AtLeast,
    };
    Some(Label {
        data_id: Some(view.volume?.data_id()).filter(|it| *it != 0)?,
        claim: Some(Claim {
            bound,
            has_all_confirmed,
        }),
        led,
        protections: view.protections,
    })
}

/// Whether the position on the volume could still rank below an entry that the store has executed.
/// While that is so, a follower confirms nothing, and a leader accepts no follower and sends no
/// entry.
pub(crate) fn awaits_position(view: &View, driver: &Driver<impl Store>) -> bool {
    let is_saved = view
        .volume
        .is_some_and(|it| it.hard_state().saved() == view.hard_state());
    counts_on_disk(view) && label(view).is_some_and(|label| !is_saved || !driver.has_label(label))
}

/// The position that a replica may resume from, given the position in its files. A durable ring
/// also accepts an inexact position, so that an election, and not a guess, decides which files are
/// the best.
pub(crate) fn usable(view: &View, found: AppliedPosition) -> Result<AppliedPosition, Refusal> {
    let found = found.seen_from(view.volume.map_or(0, Volume::data_id));
    let found = found.ok_or(Refusal::OtherDataId)?;
    let is_usable = view.recovers_from_disk() || found.bound() == Bound::Exact;
    is_usable.then_some(found).ok_or(Refusal::NoPosition)
}

/// Whether a former leader must wait for a peer's heartbeat before it resumes. A stale snapshot of
/// its volume would outrank all later entries of its term, so a peer must have the chance to detect
/// that.
pub(crate) fn awaits_witness(view: &View, files: &AppliedPosition) -> bool {
    files.bound() == Bound::Term && view.group.peers().all(|it| it.echo() == Uptime(0))
}

/// The position at which a replica's log begins when it resumes from its files. Unless their
/// position is exact, that log ends in an entry that no other log has. So this replica copies a
/// leader, or it wins and the others copy it.
pub(crate) fn resumed_at(files: &AppliedPosition, unique: u64) -> OrderPosition {
    if files.bound() == Bound::Exact {
        return files.position;
    }
    let elected = files.rank();
    OrderPosition {
        term: Term {
            counter: 0,
            leader: unique,
        },
        last: elected.number.max(files.position.last) + 1,
        elected,
        ..files.position
    }
}
