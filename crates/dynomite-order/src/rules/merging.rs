//! Decides what happens to unreplicated writes, which are writes at `DC_ONE` that only one replica
//! has.
//!
//! A leader can [merge](crate::merge) them only if its log reaches back to the entry at which the
//! two logs have diverged. That is not so if the leader has restarted since. The replica with the
//! writes then names a follower whose log does reach back, the *lender*. The leader fetches the
//! earlier entries from the lender.

use dynomite_protocol::order::{LogIndex, LoneWrites, LossCause, OrderPosition};

use super::following;
use crate::follower::Follower;
use crate::group::Peer;
use crate::interface::{NodeId, Protection, Uptime};
use crate::leader::Leader;
use crate::limits::{MERGE_TIMEOUT_TICKS, STALL_TIMEOUT_TICKS, TICK};
use crate::log::{Entry, Log, Span, last_shared};
use crate::message::Status;
use crate::view::View;

/// The last entry that this replica's log shares with a peer's log, as of the peer's last
/// heartbeat.
fn shared_with(log: &Log, peer: &Status, first: LogIndex) -> Option<LogIndex> {
    let is_related = peer.position?.history == log.history();
    let common = log.common_with(first, &peer.terms, None);
    common.filter(|_| is_related).map(|it| it.number)
}

/// Whether a peer's log ends with entries from a leader without a majority (an unelected leader).
/// Such a peer probably has acknowledged writes that are not committed. Heartbeats do not count
/// those writes, because that takes a scan of the log.
fn ends_unelected(peer: &Status) -> bool {
    peer.position.is_some_and(|it| it.last > it.elected.number)
}

/// Whether a peer has unreplicated writes that the elected leader cannot merge, because the two
/// logs diverge before the leader's first entry.
fn is_stranded(view: &View, peer: &Status) -> bool {
    let is_out_of_reach = |leader: &Status| {
        let leads = leader.state.leads().filter(|it| it.is_elected());
        let shared = last_shared(&peer.terms, &leader.terms, leads);
        leads.is_some() && shared.is_none_or(|it| it.number < leader.first)
    };
    let mut statuses = view.group.peers().filter_map(Peer::heard);
    ends_unelected(peer) && statuses.any(is_out_of_reach)
}

/// Returns a follower that has the older entries that the leader needs to merge this replica's
/// writes. The follower's store must be `fit`. Otherwise its clock may have been wrong, and its
/// entries may have wrong expiry times.
pub(crate) fn lender(view: &View) -> Option<NodeId> {
    let log = view.life.log()?;
    let has_hope = view
        .lag
        .ticks_out_of_reach()
        .is_some_and(|it| it < MERGE_TIMEOUT_TICKS)
        && view.protections.has(Protection::LentEntries)
        && log.unconfirmed() > 0;
    // Two replicas with the same diverged entries would wait for each other, so one of them gives
    // up.
    let has_asked_first = |it: &Status| {
        it.state.lender == view.id
            && it.state.id < view.id
            && !view.backfill.has_hope(view.group, log)
    };
    let statuses = view.group.peers().filter_map(Peer::status);
    let mut able = statuses.filter(|it| {
        has_hope
            && !has_asked_first(it)
            && it.state.is_active()
            && it.state.store.fit
            && it.state.leads().is_none()
            && view.lag.may_join(it.state.promised, log.position().entry())
            && shared_with(log, it, it.first).is_some()
            && !is_stranded(view, it)
    });
    able.next().map(|it| it.state.id)
}

/// Returns a follower from which this leader should fetch older entries, and the range of those
/// entries. Another replica has named that follower as its `lender`, because the leader needs the
/// entries to merge that replica's writes.
pub(crate) fn loan<'a>(view: &View<'a>) -> Option<(&'a Peer, Span)> {
    let (leader, log) = view.role.leader().zip(view.life.log())?;
    view.group
        .peers()
        .filter_map(Peer::heard)
        .find_map(|asker| {
            let is_named = |it: &&Peer| {
                it.heard()
                    .is_some_and(|it| it.state.id == asker.state.lender)
            };
            let peer = view.group.peers().find(is_named)?;
            leader.moving(peer)?.confirmed()?;
            let span = Span {
                after: last_shared(&asker.terms, &peer.heard()?.terms, None)?.number,
                last: log.first(),
            };
            (!span.is_empty()).then_some((peer, span))
        })
}

/// Whether a reachable peer has this replica's `DC_ONE` writes after `common`, and later entries
/// too. That peer should join the leader first. Its later entries may have requests that the leader
/// has executed as well, and the leader would otherwise take those for conflicting writes.
pub(crate) fn has_longer_suffix(view: &View, log: &Log, common: LogIndex) -> bool {
    let own = log.position();
    // The leader that wrote the last entry may have written more since its last heartbeat.
    let is_longer = |it: &Status| {
        it.state.leads() == Some(own.term)
            || it.position.is_some_and(|at| at.last > own.last)
                && shared_with(log, it, LogIndex::ZERO) == Some(own.last)
    };
    let mut statuses = view.group.peers().filter_map(Peer::heard);
    common < own.last && statuses.any(is_longer) && log.after(common).any(Entry::is_at_one)
}

/// Returns the last entry of this log that does not exist only here. It is committed, or the leader
/// has merged it, or a peer for which `counts` holds also has it.
fn last_shared_with(view: &View, log: &Log, counts: fn(&Peer) -> bool) -> LogIndex {
    let peers = view.group.peers().filter(|it| counts(it));
    let statuses = peers.filter_map(Peer::status);
    let shared = statuses.filter_map(|it| shared_with(log, it, LogIndex::ZERO));
    let merged = view.lag.merged().filter(|it| log.reaches(*it));
    shared
        .chain(merged.map(|it| it.number))
        .fold(log.committed(), LogIndex::max)
}

fn has_majority(peer: &Peer) -> bool {
    peer.status().is_some_and(|it| it.state.has_majority())
}

/// Whether this replica can leave its writes to a peer that has them. A peer that does not vote
/// may be in a removed rack, which never passes them on.
fn keeps_writes(peer: &Peer) -> bool {
    peer.votes() || has_majority(peer)
}

fn could_take_writes(view: &View, peer: &Status) -> bool {
    !peer.state.is_away() && !following::needs_copy(view)
}

fn has_taker(view: &View) -> bool {
    let mut statuses = view.group.peers().filter_map(Peer::last_word);
    // Assume that an unknown voter could take over the writes, because a node that has just started
    // may never have reached a voter that serves.
    statuses.any(|it| could_take_writes(view, it))
        || view.group.voters().any(|it| it.last_word().is_none())
}

pub(crate) fn lone_writes(view: &View) -> Option<LoneWrites> {
    let log = view.life.log()?;
    let shared = last_shared_with(view, log, keeps_writes);
    let mut heard = view.group.peers().filter_map(Peer::heard);
    (shared < log.last()).then(|| LoneWrites {
        count: log.acknowledged_writes_after(shared),
        has_taker: has_taker(view),
        hears_taker: heard.any(|it| could_take_writes(view, it)),
    })
}

/// Whether this leader must execute no more requests, because it is shutting down and no other
/// store works. Its writes would reach no replica.
pub(crate) fn would_strand_writes(view: &View) -> bool {
    view.config.desired.is_some_and(|it| it.drains)
        && view.group.peers().len() > 0
        && view.group.peers().all(Peer::hangs)
}

/// Whether a serving peer has writes that this replica's log does not have, or has recently become
/// unreachable and so may have such writes.
pub(crate) fn awaits_writes(view: &View) -> bool {
    // Do not wait if this rack was removed from the ring, because the other racks no longer list it
    // as a peer.
    let Some(log) = view.life.log().filter(|_| view.group.votes()) else {
        return false;
    };
    let leader = view.role.leader().map(Leader::term);
    let term = leader.or(view.role.follower().map(Follower::term));
    view.group.peers().any(|peer| {
        let is_apart = |it: &Status| {
            let has_more = it.position.is_some_and(|at| {
                // Count extra entries of any term but the current leader's, because a deposed
                // leader continues to write in its old term. The current leader has all entries of
                // its own term.
                let is_deposed = Some(at.term) != term;
                match shared_with(log, it, LogIndex::ZERO) {
                    Some(shared) => shared < at.last && (ends_unelected(it) || is_deposed),
                    None => ends_unelected(it),
                }
            });
            has_more && (term.is_none() || it.state.leads() != term)
        };
        // Trust only a recent heartbeat. After a partition, the first heartbeats to arrive are
        // stale, because they have waited in the connection.
        let current = peer.heard().filter(|_| peer.has_heard_recently(view.now));
        peer.last_word().is_some_and(|it| !it.state.is_away())
            && current.map_or(peer.silent_ticks() < MERGE_TIMEOUT_TICKS, is_apart)
    })
}

/// Whether the store has uncommitted entries that the log never had, as after a full copy. A
/// leader with a diverging log could neither undo them, nor merge what this replica writes on top
/// of them.
pub(crate) fn is_unmergeable(view: &View) -> bool {
    // Entries of an elected leader are a problem only if another replica serves. They can be
    // overwritten only after an election, which needs such a replica.
    let mut statuses = view.group.peers().filter_map(Peer::last_word);
    let has_rival = statuses.any(|it| !it.state.is_away());
    view.life.log().is_some_and(|log| {
        log.committed() < log.start() && (has_rival || !log.term_at(log.first()).is_elected())
    })
}

/// Returns how many acknowledged writes may be lost if this log is dropped now, with the
/// cause. No writes are lost if all replicas stop, because the restart then uses the newest files.
pub(crate) fn loss(view: &View) -> Option<(LossCause, u64)> {
    let log = view.life.log().filter(|_| !view.life.has_ended())?;
    let has_crashed = view.config.serves && !view.config.leaves;
    // Without a majority, count a write as safe only if a leader with a majority has it. Any other
    // peer may have to discard these entries too, or its store may have failed at the same moment.
    let (cause, keeps): (_, fn(&Peer) -> bool) = if view.lag.ticks_out_of_reach().is_some() {
        (LossCause::Unmerged, has_majority)
    } else if !has_taker(view) {
        return None;
    } else if has_crashed && !view.has_quorum() {
        (LossCause::Unshared, has_majority)
    } else {
        (LossCause::Unshared, keeps_writes)
    };
    let shared = last_shared_with(view, log, keeps);
    (log.acknowledged_writes_after(shared) > 0).then(|| (cause, log.most_writes_after(shared)))
}

/// Whether unreplicated writes may have been lost when a peer's previous process exited. `status`
/// is the first heartbeat of its new process.
pub(crate) fn has_ended_alone(view: &View, peer: &Peer, status: &Status) -> bool {
    let (now, log) = (view.now, view.life.log());
    peer.last_word().is_some_and(|last| {
        // Measure from when the last heartbeat was sent, because a partition that heals delivers
        // old heartbeats.
        let age = (last.echo_of == view.id).then(|| last.round_trip(now));
        let silence = age.unwrap_or_else(|| now.uptime().since(peer.status_at()));
        let had_time = silence >= TICK * STALL_TIMEOUT_TICKS + status.sent_at.since(Uptime(0));
        let has_served = last.state.is_active() && (last.state.leads().is_some() || had_time);
        last.state.id != status.state.id
            && (has_served || log.is_some_and(|it| has_dropped_suffix(it, last)))
    })
}

/// If this peer is cut off and may have accepted writes since its last heartbeat, returns the id of
/// its process.
pub(crate) fn run_that_is_alone(peer: &Peer) -> Option<NodeId> {
    let last = peer.last_word().filter(|it| it.state.is_active())?;
    (peer.silent_ticks() >= STALL_TIMEOUT_TICKS).then_some(last.state.id)
}

/// Whether this peer was serving, and is now unreachable or has been silent for a second. Silence
/// alone does not show a partition that has just healed, because it delivers old heartbeats, even
/// from a peer that has exited since.
pub(crate) fn is_cut_off(peer: &Peer) -> bool {
    let has_served = peer.last_word().is_some_and(|it| it.state.is_active());
    has_served && peer.heard().is_none() || run_that_is_alone(peer).is_some()
}

/// Whether this log has different entries in place of a stopped peer's last entries. That peer
/// never joins the leader again, so the writes in its entries are lost.
fn has_dropped_suffix(log: &Log, peer: &Status) -> bool {
    // Uncommitted entries are lost as soon as this log has others in their place.
    let own_end = |at: &OrderPosition| {
        if at.last > at.committed {
            log.last()
        } else {
            log.committed()
        }
    };
    let end = peer.position.map(|it| it.last.min(own_end(&it)));
    if let Some(shared) = shared_with(log, peer, LogIndex::ZERO) {
        return Some(shared) < end;
    }
    // The logs share no known entry, so judge by the peer's position alone. Either the peer has
    // missed the first election, or it was the leader and this log has compacted its last commit.
    let has_led = |at: OrderPosition| at.term.leader == peer.state.id.0 && at.last > at.committed;
    (ends_unelected(peer) || peer.position.is_some_and(has_led)) && end > Some(LogIndex::ZERO)
}
