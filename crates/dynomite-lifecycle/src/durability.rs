//! What `durability: Disk` changes in a node's life: its files may be the last holder of an acknowledged write.
//!
//! | step | without `Disk` | with `Disk` |
//! |---|---|---|
//! | start | the node decides at once whether it copies | it first [reads the position](awaits_position) in its [`files`] |
//! | warm-up | any donor with a proof will do | a donor must not be [behind](Standing) those files |
//! | after a loss of all replicas | the accepted node begins a new history | it goes on with its log, so that an election finds the last writes |
//! | the engine loses its store | the node copies | it [returns to its files](must_return_to_files) |

use dynomite_api::contract::{AppliedPosition, Bound, OrderRole, StoreRole, StoredPosition};
use jiff::Timestamp;

use crate::context::Context;
use crate::event::DonorObservation;

/// Engines that have just started need a moment to hear each other.
const AWAY_SECONDS: u64 = 5;

/// The position of files with which the node can take part in an election of a durable ring.
pub(crate) fn files(cx: &Context) -> Option<AppliedPosition> {
    let copies = cx.store.last()?.facts.role != StoreRole::Primary;
    let found = cx.applied_position().found().copied();
    found.filter(|it| it.claim.is_some() && it.position.history != 0 && !copies)
}

/// Only the applied position shows whether the files may be replaced.
pub(crate) fn awaits_position(cx: &Context) -> bool {
    cx.desired.recovers_from_disk() && cx.applied_position() == StoredPosition::Unread
}

/// Whether the files of a durable ring and the donor have one history. Such a donor has given up no write.
pub(crate) fn shares_history(cx: &Context, donor: &DonorObservation) -> bool {
    let theirs = donor.order.as_ref().and_then(|it| it.position);
    let is_same =
        |own: &AppliedPosition| theirs.is_some_and(|it| it.history == own.position.history);
    cx.desired.recovers_from_disk() && cx.applied_position().found().is_some_and(is_same)
}

/// How a donor stands to the own files of a durable ring.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    /// A copy of it destroys no acknowledged write.
    Sufficient,
    /// It lacks some of their entries, and gets them from its leader.
    CatchingUp,
    /// These files may be the last holder of a write. For example, A and B have entry 9 on their disks and lose
    /// their power, and B never returns. C ends at entry 8, and serves. So A must resume and be elected,
    /// whatever else has told it to copy.
    Behind,
}

pub(crate) fn standing(cx: &Context, donor: &DonorObservation) -> Standing {
    let order = donor
        .order
        .as_ref()
        .filter(|it| it.role != OrderRole::Classical);
    let (Some(own), Some(order)) = (files(cx), order) else {
        return Standing::Sufficient;
    };
    let is_behind = order
        .position
        .is_none_or(|it| it.history == own.position.history && it.elected < own.rank());
    let is_replaced = cx.follows_home() || cx.desired.get().is_some_and(|it| it.hold.is_some());
    match (is_behind && !is_replaced, order.majority) {
        (false, _) => Standing::Sufficient,
        (true, true) => Standing::CatchingUp,
        (true, false) => Standing::Behind,
    }
}

/// Whether this node has led, and a recovery has chosen one of its followers, which hears all other replicas.
pub(crate) fn followers_elect(
    cx: &Context,
    donor: &DonorObservation,
    was_unproven_before: impl FnOnce(Timestamp) -> bool,
) -> bool {
    files(cx).is_some_and(|it| it.bound() == Bound::Term)
        && donor.accepted.is_some_and(was_unproven_before)
        && donor.order.as_ref().is_some_and(|it| {
            it.unheard_seconds
                .is_none_or(|seconds| seconds < AWAY_SECONDS)
        })
}

/// Whether the engine has lost track of its store. The node then ends its proof, because the files still have a
/// position, and the other replicas may need them.
pub(crate) fn must_return_to_files(cx: &Context) -> bool {
    cx.desired.recovers_from_disk() && cx.has_engine_lost_store()
}
