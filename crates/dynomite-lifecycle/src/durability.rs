//! Implements the rules that `durability: Disk` adds to a node's lifecycle. In such a *durable*
//! ring, the node's files may hold the last copy of an acknowledged write.
//!
//! | step | without `Disk` | with `Disk` |
//! |---|---|---|
//! | start | the node decides at once whether it copies | it first [reads the log position](awaits_position) in its [`files`] |
//! | warm-up | any donor with a proof will do | a donor must not be [behind](Standing) those files |
//! | after a loss of all replicas | the chosen node starts a new log history | it continues its log, so that an election finds the last writes |
//! | the engine loses track of its store | the node copies | it [resumes from its files](must_return_to_files) |

use dynomite_api::contract::{AppliedPosition, Bound, OrderRole, StoreRole, StoredPosition};
use jiff::Timestamp;

use crate::context::Context;
use crate::event::DonorObservation;

/// A replica counts as down after it has been unreachable for this long. Engines that have just
/// started need a moment to connect to each other.
const UNREACHABLE_THRESHOLD_SECONDS: u64 = 5;

/// The log position in the store's files, if the node may use that position in a leader election
/// under `durability: Disk`.
pub(crate) fn files(cx: &Context) -> Option<AppliedPosition> {
    let copies = cx.store.last()?.facts.role != StoreRole::Primary;
    let found = cx.applied_position().found().copied();
    found.filter(|it| it.claim.is_some() && it.position.history != 0 && !copies)
}

/// Whether the node must first read the log position in its files. Only that position shows whether
/// a copy from a donor may safely replace the files.
pub(crate) fn awaits_position(cx: &Context) -> bool {
    cx.desired.recovers_from_disk() && cx.applied_position() == StoredPosition::Unread
}

/// Whether this node's files and the donor belong to the same log history (the same continuous
/// log), under `durability: Disk`. Such a donor has discarded no write.
pub(crate) fn shares_history(cx: &Context, donor: &DonorObservation) -> bool {
    let theirs = donor.order.as_ref().and_then(|it| it.position);
    let is_same =
        |own: &AppliedPosition| theirs.is_some_and(|it| it.history == own.position.history);
    cx.desired.recovers_from_disk() && cx.applied_position().found().is_some_and(is_same)
}

/// How a donor's log position compares with the position in this node's files, under `durability:
/// Disk`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    /// Copying the donor destroys no acknowledged write.
    Sufficient,
    /// The donor is missing some log entries that this node's files have, but is getting them from
    /// its leader.
    CatchingUp,
    /// This node's files may hold the last copy of a write. For example, A and B have entry 9 on
    /// disk and lose power, and B never returns. C has only entry 8, and serves. So A must restart
    /// from its own files and be elected, even if it has other reasons to copy a donor.
    Behind,
}

/// Whether this node's files count against a donor that lacks their writes. They do not count if
/// the home's data or a backup is to replace them.
pub(crate) fn may_have_last_copy(cx: &Context) -> bool {
    let is_replaced = cx.follows_home() || cx.desired.get().is_some_and(|it| it.hold.is_some());
    files(cx).is_some() && !is_replaced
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
    match (is_behind && may_have_last_copy(cx), order.majority) {
        (false, _) => Standing::Sufficient,
        (true, true) => Standing::CatchingUp,
        (true, false) => Standing::Behind,
    }
}

/// Whether this node's former followers can elect a leader without it. That is so if this node was
/// the leader, the operator has since let the donor serve to recover the token, and the donor
/// reaches all other replicas.
pub(crate) fn followers_elect(
    cx: &Context,
    donor: &DonorObservation,
    was_unproven_before: impl FnOnce(Timestamp) -> bool,
) -> bool {
    files(cx).is_some_and(|it| it.bound() == Bound::Term)
        && donor.accepted.is_some_and(was_unproven_before)
        && donor.order.as_ref().is_some_and(|it| {
            it.unheard_seconds
                .is_none_or(|seconds| seconds < UNREACHABLE_THRESHOLD_SECONDS)
        })
}

/// Whether the node must drop its proof and resume from its files. Under `durability: Disk`, it
/// does so when the engine has lost track of which entries its store has applied. The files still
/// record a log position, and other replicas may need the writes in them.
pub(crate) fn must_return_to_files(cx: &Context) -> bool {
    cx.desired.recovers_from_disk() && cx.has_engine_lost_store()
}
