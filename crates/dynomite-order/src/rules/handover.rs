//! Implements Raft's leadership transfer. It decides when a leader hands over, and to which
//! follower. The successor still needs an ordinary election.

use dynomite_protocol::limits::ENDLESS_SCRIPT_THRESHOLD;

use super::{epoch, slowness};
use crate::group::Peer;
use crate::interface::{Bottleneck, NodeId};
use crate::leader::{Leader, Progress};
use crate::limits::{HAND_BACK_DELAY_TICKS, STALL_TIMEOUT_TICKS, TICK};
use crate::store::StorePhase;
use crate::view::View;

/// A follower that could lead. The follower that sorts lowest is the best.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Successor {
    has_other_base: bool,
    is_not_favoured: bool,
    preference: u64,
    /// Whether a leadership transfer is due, provided that this follower is preferred over the
    /// leader.
    is_due: bool,
    id: NodeId,
}

fn best_successor(view: &View, leader: &Leader) -> Option<Successor> {
    let base = view.life.log()?.base();
    let candidates = view.group.voters().filter_map(|peer| {
        let (follower, (state, at)) = (leader.moving(peer)?, peer.with_log()?);
        let is_calm =
            follower.age() >= HAND_BACK_DELAY_TICKS && !state.keeps_leader && !view.keeps_leader();
        // Transfer the leadership at once to a replica with an older store version, because that
        // store may not understand this store's replicated commands.
        let is_older = state.store_rank() < view.health.rank && follower.confirmed().is_some();
        let is_asked = view.yields() && !state.yields() && follower.confirmed().is_some();
        state.can_lead().then_some(Successor {
            has_other_base: at.base != base,
            is_not_favoured: !leader.favours(state.id),
            preference: state.preference,
            is_due: (is_calm || is_older || is_asked) && at.base == base && !state.store.busy,
            id: state.id,
        })
    });
    candidates.min()
}

/// Returns the id of the follower that would lead best.
pub(crate) fn successor(view: &View) -> Option<NodeId> {
    Some(best_successor(view, view.role.leader()?)?.id)
}

/// Returns the follower to which this slow leader should transfer its leadership now, and where the
/// leader is slower (engine, store or network).
pub(crate) fn quicker_successor(view: &View) -> Option<(NodeId, Bottleneck)> {
    let leader = view
        .role
        .leader()
        .filter(|it| !it.is_resigning() && view.is_followed_by_majority())?;
    let (base, reading) = (view.life.log()?.base(), view.pace.reading()?);
    let candidates = view.group.voters().filter_map(|peer| {
        let (follower, (state, at)) = (leader.moving(peer)?, peer.with_log()?);
        let part = slowness::beside(view, reading, peer)?;
        // A transfer is costly if it would interrupt a full copy or a rescale, or go to a replica
        // that was slow itself. The leader must then be slow for longer.
        let is_costly = view.keeps_leader() || state.keeps_leader || state.is_slow();
        let is_due = follower.confirmed().is_some()
            && at.base == base
            && state.store_rank() <= view.health.rank
            && !state.store.busy
            && view.pace.allows_handover(view.now.since_start, is_costly);
        is_due.then_some((state, part))
    });
    let (state, part) = candidates.min_by_key(|(state, _)| state.preference)?;
    Some((state.id, part))
}

/// Whether a new leader must execute nothing yet, because another replica is about to join it and
/// take over. That replica has an older store version, or it can answer the retries that this
/// leader, a new copy, would have to fail.
pub(crate) fn awaits_successor(view: &View, leader: &Leader) -> bool {
    let mut voters = view.group.voters().filter_map(Peer::with_log);
    let is_new_copy = !view.source.detects_duplicates();
    leader.age() < STALL_TIMEOUT_TICKS
        && voters
            .any(|(it, _)| it.can_lead() && (is_new_copy || it.store_rank() < view.health.rank))
}

fn has_majority_of_followers(view: &View, leader: &Leader) -> bool {
    let counts = |peer: &&Peer| peer.follows(leader.term()) && peer.counts(view.history());
    view.group.peers().filter(counts).count() >= view.group.majority()
}

/// Whether another replica could lead in place of this leader, whose store is stuck.
///
/// That replica need not qualify as a [successor](best_successor), because a leader accepts no
/// follower before its store is in leader mode. Even a store that is not `fit` is better than a
/// store that hangs. For that case the leader waits an extra second, so that a peer whose store has
/// stalled at the same time can report that.
fn has_working_replica(view: &View, leader: &Leader) -> bool {
    let hangs =
        TICK * view.health.unresponsive_ticks >= view.config.timeout + TICK * STALL_TIMEOUT_TICKS;
    view.group.voters().any(|peer| {
        let is_damaged = (leader.progress(peer.id())).is_some_and(Progress::awaits_repair);
        peer.with_log().is_some_and(|(it, _)| {
            it.is_active()
                && (it.admitted || !leader.term().is_elected())
                && (it.store.fit || hangs && !it.store.hangs && !is_damaged)
        })
    })
}

/// Whether the leader must begin a leadership transfer now, and so stop executing requests.
pub(crate) fn is_due(view: &View) -> bool {
    let Some(leader) = view.role.leader().filter(|it| !it.is_resigning()) else {
        return false;
    };
    // An unresponsive store may be working on a slow request, which would stall the next leader
    // too. So a leader waits until the request has timed out before it steps down.
    let silent = view.health.unresponsive_ticks;
    let had_time = TICK * leader.age().saturating_sub(silent).max(silent) >= view.config.timeout;
    // Stay the leader during a slow or large request if the followers alone are no majority. A
    // successor would have no majority either, and undoing a large write may need a full copy.
    let is_needed = view.health.has_heavy_work
        && TICK * silent < ENDLESS_SCRIPT_THRESHOLD
        && !has_majority_of_followers(view, leader);
    let is_unfit =
        !view.is_fit() && (had_time && !is_needed || !view.health.is_stuck) || !view.group.votes();
    let yields = best_successor(view, leader)
        .is_some_and(|it| is_unfit || it.is_due && it.preference < view.preference());
    let is_useless = is_unfit && view.health.is_stuck && has_working_replica(view, leader);
    // Step down if this rack was removed from the ring and has no majority, because no other leader
    // would merge its writes.
    let is_left_behind =
        view.group.is_dismissed() && (!leader.term().is_elected() || view.refuses_quorum());
    yields
        || is_useless
        || is_left_behind
        || epoch::needs_new_term(view)
        || !view.config.serves
        || view.health.declines && view.phase == StorePhase::Leading
}

/// Whether a due leadership transfer is planned and not caused by a fault, so that it can wait for
/// short transactions.
pub(crate) fn is_planned(view: &View) -> bool {
    view.is_fit()
        && !view.health.declines
        && (view.config.serves || view.config.leaves)
        && view.is_followed_by_majority()
        && (successor(view).is_some() || epoch::needs_new_term(view))
}

/// Whether a leader that is transferring its leadership should step down now. It does so when its
/// followers have all entries, or will not get them.
pub(crate) fn is_complete(view: &View) -> bool {
    let Some(leader) = view.role.leader() else {
        return false;
    };
    let is_drained = matches!(view.phase, StorePhase::Following | StorePhase::Attaching);
    leader.ticks_resigning().is_some_and(|ticks| {
        is_drained && leader.followers_have(view.group, view.life.last())
            || ticks >= STALL_TIMEOUT_TICKS
            || view.health.is_stuck
    })
}
