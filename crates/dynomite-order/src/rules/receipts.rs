//! Decides when a follower confirms entries on receipt, before its store has executed them, as a
//! Raft follower does. That applies only to entries whose commands [cannot
//! fail](crate::EffectFormat::is_infallible).
//!
//! For a moment, such an entry is only in the memory of the follower's engine. So a follower does
//! this only while all replicas are healthy.

use dynomite_protocol::order::Term;

use crate::group::Peer;
use crate::store::{StorePhase, Syncing};
use crate::view::View;

/// Returns the term whose entries this replica may confirm on receipt, or `None` if it must wait
/// for its store.
pub(crate) fn term(view: &View) -> Option<Term> {
    let term = view.role.follower().filter(|it| it.has_joined())?.term();
    // Exclude a ring that syncs writes to disk, because it needs each confirmed entry on disk.
    // Exclude linked datacenters too, because their local writes build on the data in the store.
    let is_plain = view
        .config
        .desired
        .is_some_and(|it| !it.is_durable && it.home.is_none());
    // Exclude a store that is configured to sync each write, because its user expects answered
    // writes to be in the files.
    let syncs = view.health.syncing == Syncing::Always;
    let is_ready = view.config.serves
        && view.admission.is_granted()
        && view.phase == StorePhase::Following
        && view.is_fit()
        && view.health.rank != 0;
    let agrees = |peer: &Peer| {
        peer.heard().is_some_and(|it| {
            it.knows_receipts
                && it.state.can_lead()
                && it.state.leads().or(it.state.follows()) == Some(term)
                && it.state.store_rank() == view.health.rank
        })
    };
    (term.is_elected() && is_plain && !syncs && is_ready && view.group.peers().all(agrees))
        .then_some(term)
}
