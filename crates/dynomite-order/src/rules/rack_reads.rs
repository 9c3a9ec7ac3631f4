//! When a follower answers quorum reads from its own store, as in `request/rack_reads.rs`. Whatever is unusual
//! goes to the leader.

use crate::interface::Attempt;
use crate::store::StorePhase;
use crate::view::View;

/// The follower's attempt, if its store holds what the leader's store held at the same entry.
pub(crate) fn attempt(view: &View) -> Option<Attempt> {
    // Until it has caught up, its store may have the keys of an uncommitted suffix.
    let follower = view
        .role
        .follower()
        .filter(|it| it.has_caught_up(view.applied))?;
    let (leader, log) = (view.followed()?, view.life.based_log()?);
    let status = leader.heard()?;
    let is_equal = status.position.is_some_and(|it| it.base == log.base())
        && status.state.store.fit
        && view.is_fit()
        && view.health.rank != 0
        && status.state.store_rank() == view.health.rank;
    // One tick may fall between a request and its answer.
    let is_quick =
        view.phase == StorePhase::Following && view.health.silent_ticks < 2 && view.is_in_sync();
    // A store with a late clock would show a key after its expiry, until the leader deletes it.
    let is_punctual = leader.has_same_time();
    let may_read = status.gives_read_index && view.config.serves && view.has_quorum();
    follower
        .attempt()
        .filter(|_| may_read && is_equal && is_quick && is_punctual)
}
