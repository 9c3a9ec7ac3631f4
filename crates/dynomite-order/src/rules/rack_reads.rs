//! Decides when a follower may answer quorum reads from its own store; see `request/rack_reads.rs`.
//! In any unusual state, reads go to the leader.

use crate::interface::Attempt;
use crate::store::StorePhase;
use crate::view::View;

/// Returns the id of the follower's replication session, if follower reads are allowed. They are
/// allowed only if the follower's store holds what the leader's store held at the same entry.
pub(crate) fn attempt(view: &View) -> Option<Attempt> {
    // Require that the follower has caught up. Until then, its store may have values from entries
    // that the leader does not have.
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
    // Allow one tick without a reply from the store, because a tick may fall between a request and
    // its answer.
    let is_quick = view.phase == StorePhase::Following
        && view.health.unresponsive_ticks < 2
        && view.is_in_sync();
    // Require that the clocks agree. A store whose clock is behind would show a key after its
    // expiry, until the leader deletes the key.
    let is_punctual = leader.has_same_time();
    let may_read = status.gives_read_index && view.config.serves && view.has_quorum();
    follower
        .attempt()
        .filter(|_| may_read && is_equal && is_quick && is_punctual)
}
