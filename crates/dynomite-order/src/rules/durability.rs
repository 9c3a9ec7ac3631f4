//! Provides the guarantees of Raft's synced log in a *durable* ring, which syncs each write to
//! disk. The store's files serve as the log, and the log position that is saved in them marks its
//! end.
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

/// Whether the replica must not count towards a majority yet, because the store is still writing a
/// full copy to its files. This does not apply to a store that is not configured to sync, so that a
/// ring can become durable while it serves.
pub(crate) fn awaits_files(view: &View) -> bool {
    view.recovers_from_disk()
        && view.health.syncing == Syncing::Soon
        && !view.admission.is_granted()
        && view.protections.has(Protection::WrittenCopy)
}

/// Whether the replica counts towards a majority, and syncs each entry to its disk before it
/// confirms the entry.
pub(crate) fn counts_on_disk(view: &View) -> bool {
    view.recovers_from_disk()
        && view.health.syncing == Syncing::Always
        && view.admission.is_granted()
}

/// Returns the term in which the store executes requests as the leader. `None` once the log is
/// closed for a planned change of home. Not even a key may expire then, so the store stays a
/// follower.
pub(crate) fn executing_term(view: &View) -> Option<Term> {
    let term = view.role.leader().filter(|it| !it.is_resigning())?.term();
    term.heir().is_none().then_some(term)
}

/// Returns the metadata to save in the store with its log position: the id of the data, and how
/// exact the position is. `None` if the store must have no saved position.
pub(crate) fn label(view: &View) -> Option<Label> {
    let leads = executing_term(view);
    if !view.recovers_from_disk() {
        return Some(Label {
            data_id: view.data_id().filter(|_| leads.is_none())?,
            ..Label::default()
        });
    }
    view.life.based_log().filter(|log| !log.has_ended())?;
    // After a restart, keep marking complete files as complete while the replica waits for its
    // peers' heartbeats. The files still have all entries that it has confirmed.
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

/// Whether replication must wait until the store's log position is saved. Until then, the position
/// on the volume could rank below an executed entry in an election. Meanwhile a follower confirms
/// nothing, and a leader accepts no follower and sends no entry.
pub(crate) fn awaits_position(view: &View, driver: &Driver<impl Store>) -> bool {
    let is_saved = view
        .volume
        .is_some_and(|it| it.hard_state().saved() == view.hard_state());
    counts_on_disk(view) && label(view).is_some_and(|label| !is_saved || !driver.has_label(label))
}

/// Checks whether a restarted replica may continue from the log position `found` in its store's
/// files. A durable ring also accepts an inexact position, so that an election, and not a guess,
/// decides which files are the best.
pub(crate) fn usable(view: &View, found: AppliedPosition) -> Result<AppliedPosition, Refusal> {
    let found = found.seen_from(view.volume.map_or(0, Volume::data_id));
    let found = found.ok_or(Refusal::OtherDataId)?;
    let is_usable = view.recovers_from_disk() || found.bound() == Bound::Exact;
    is_usable.then_some(found).ok_or(Refusal::NoPosition)
}

/// Whether a restarted former leader must wait for a peer's heartbeat before it continues from its
/// files. A stale snapshot of its volume would outrank all later entries of its term, so a peer
/// must have the chance to detect that.
pub(crate) fn awaits_witness(view: &View, files: &AppliedPosition) -> bool {
    files.bound() == Bound::Term && view.group.peers().all(|it| it.echo() == Uptime(0))
}

/// Returns the position at which a restarted replica's log begins when it continues from its
/// store's files. If the position in the files is not exact, the log gets a last entry that no
/// other log has. Then this replica must copy a leader, or it wins the election and the others copy
/// it.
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
