//! What becomes of writes at `DC_ONE` that only their replica has.
//!
//! A leader [merges](crate::merge) them if its log reaches back to the entry at which the two have parted. The
//! log of a replica that has restarted since does not. So the replica with the writes names a follower whose log
//! does, the *lender*, and the leader fetches the earlier entries from there.

use dynomite_protocol::order::{LogIndex, LoneWrites, LossCause, OrderPosition};

use super::following;
use crate::follower::Follower;
use crate::group::Peer;
use crate::interface::{NodeId, Now, Protection, Uptime};
use crate::leader::Leader;
use crate::limits::{ALONE, MERGE, TICK};
use crate::log::{Log, Span, last_shared};
use crate::message::Status;
use crate::view::View;

/// The last entry that the own log shares with a peer's, as of its last status.
fn shared_with(log: &Log, peer: &Status, first: LogIndex) -> Option<LogIndex> {
    let is_related = peer.position?.history == log.history();
    let common = log.common_with(first, &peer.terms, None);
    common.filter(|_| is_related).map(|it| it.number)
}

/// Whether a peer's last writes are an unelected leader's. A status does not count the acknowledged writes, because
/// that takes a search of the log.
fn ends_unelected(peer: &Status) -> bool {
    peer.position.is_some_and(|it| it.last > it.elected.number)
}

/// Whether a peer has writes of its own that the elected leader cannot merge. Its log does not lead to that
/// leader's first entry.
fn is_stranded(view: &View, peer: &Status) -> bool {
    let is_out_of_reach = |leader: &Status| {
        let leads = leader.state.leads().filter(|it| it.is_elected());
        let shared = last_shared(&peer.terms, &leader.terms, leads);
        leads.is_some() && shared.is_none_or(|it| it.number < leader.first)
    };
    let mut statuses = view.group.peers().filter_map(Peer::heard);
    ends_unelected(peer) && statuses.any(is_out_of_reach)
}

/// The follower with the entries that a leader needs to merge the own writes. An unfit store may have had a wrong
/// clock, and then its entries have wrong expiry times.
pub(crate) fn lender(view: &View) -> Option<NodeId> {
    let log = view.life.log()?;
    let has_hope = view.lag.ticks_out_of_reach().is_some_and(|it| it < MERGE)
        && view.protections.has(Protection::LentEntries)
        && log.unconfirmed() > 0;
    let statuses = view.group.peers().filter_map(Peer::status);
    let mut able = statuses.filter(|it| {
        has_hope
            && it.state.is_active()
            && it.state.store.fit
            && it.state.leads().is_none()
            && view.lag.is_repairable_in(it.state.promised)
            && shared_with(log, it, it.first).is_some()
            && !is_stranded(view, it)
    });
    able.next().map(|it| it.state.id)
}

/// The lender that another replica names, and the entries that a leader lacks for that replica's merge.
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

/// The last own entry that is committed or merged, or that such a peer has.
fn last_shared_with(view: &View, log: &Log, counts: fn(&Status) -> bool) -> LogIndex {
    let statuses = view.group.peers().filter_map(Peer::status);
    let statuses = statuses.filter(|it| counts(it));
    let shared = statuses.filter_map(|it| shared_with(log, it, LogIndex::ZERO));
    let merged = view.lag.merged().filter(|it| log.reaches(*it));
    shared
        .chain(merged.map(|it| it.number))
        .fold(log.committed(), LogIndex::max)
}

pub(crate) fn lone_writes(view: &View) -> Option<LoneWrites> {
    let log = view.life.log()?;
    let shared = last_shared_with(view, log, |_| true);
    let serves = |it: &Status| !it.state.is_away() && !following::needs_copy(view);
    // A node that has just started may never have reached a voter that serves.
    let is_unknown = |it: &Peer| it.last_word().is_none();
    (shared < log.last()).then(|| LoneWrites {
        count: log.acknowledged_writes_after(shared),
        has_taker: view.group.peers().filter_map(Peer::last_word).any(serves)
            || view.group.voters().any(is_unknown),
        hears_taker: view.group.peers().filter_map(Peer::heard).any(serves),
    })
}

/// Whether a replica that serves has just fallen silent, or has writes that the own log lacks.
pub(crate) fn awaits_writes(view: &View) -> bool {
    // The other racks do not list a rack that has left any more.
    let Some(log) = view.life.log().filter(|_| view.group.votes()) else {
        return false;
    };
    let leader = view.role.leader().map(Leader::term);
    let term = leader.or(view.role.follower().map(Follower::term));
    view.group.peers().any(|peer| {
        let is_apart = |it: &Status| {
            let has_more = it.position.is_some_and(|at| {
                // A deposed leader goes on in its elected term. The present leader has all entries of its own term.
                let is_deposed = Some(at.term) != term;
                match shared_with(log, it, LogIndex::ZERO) {
                    Some(shared) => shared < at.last && (ends_unelected(it) || is_deposed),
                    None => ends_unelected(it),
                }
            });
            has_more && (term.is_none() || it.state.leads() != term)
        };
        // After a partition, the first statuses are those that have waited in the connection.
        let current = peer.heard().filter(|_| peer.has_heard_recently(view.now));
        peer.last_word().is_some_and(|it| !it.state.is_away())
            && current.map_or(peer.silent_ticks() < MERGE, is_apart)
    })
}

/// Whether the store has uncommitted entries that the log lacks, as after a copy. No leader of another branch could
/// undo them, or merge what this replica writes on top of them.
pub(crate) fn is_unmergeable(view: &View) -> bool {
    // Another branch replaces an elected leader's entries only by an election, which needs replicas that serve.
    let mut statuses = view.group.peers().filter_map(Peer::last_word);
    let has_rival = statuses.any(|it| !it.state.is_away());
    view.life.log().is_some_and(|log| {
        log.committed() < log.first() && (has_rival || !log.term_at(log.first()).is_elected())
    })
}

/// What is lost if the log ends now. The writes stay if all replicas stop, because the freshest files then count.
pub(crate) fn loss(view: &View) -> Option<(LossCause, u64)> {
    let log = view.life.log().filter(|_| !view.life.has_ended())?;
    let (cause, writes) = if view.lag.ticks_out_of_reach().is_some() {
        // A peer without a majority may have to give these entries up too, and counts only those that it has answered.
        let last = last_shared_with(view, log, |it| it.state.has_majority());
        (LossCause::Unmerged, log.acknowledged_writes_after(last))
    } else {
        let lone = lone_writes(view).filter(|it| it.has_taker)?;
        (LossCause::Unshared, lone.count)
    };
    (writes > 0).then_some((cause, writes))
}

/// Whether the last run of a peer may have taken writes with it. `status` is the first of its next run.
pub(crate) fn has_ended_alone(now: Now, log: Option<&Log>, peer: &Peer, status: &Status) -> bool {
    let silence = now.uptime().since(peer.status_at());
    let had_time = silence >= TICK * ALONE + status.sent_at.since(Uptime(0));
    peer.last_word().is_some_and(|last| {
        let has_served = last.state.is_active() && (last.state.leads().is_some() || had_time);
        last.state.id != status.state.id
            && (has_served || log.is_some_and(|it| has_dropped_suffix(it, last)))
    })
}

/// The run of a peer that is cut off, and may have taken writes since it was last heard.
pub(crate) fn run_that_is_alone(peer: &Peer) -> Option<NodeId> {
    let last = peer.last_word().filter(|it| it.state.is_active())?;
    (peer.silent_ticks() >= ALONE).then_some(last.state.id)
}

/// Whether other entries have committed in place of a peer's last entries. A peer that stops does not join, so no
/// merge takes their writes.
fn has_dropped_suffix(log: &Log, peer: &Status) -> bool {
    let end = peer.position.map(|it| it.last.min(log.committed()));
    if let Some(shared) = shared_with(log, peer, LogIndex::ZERO) {
        return Some(shared) < end;
    }
    // The peer may have missed the first election. Or it has led, and the own log no longer has its last commit.
    let has_led = |at: OrderPosition| at.term.leader == peer.state.id.0 && at.last > at.committed;
    (ends_unelected(peer) || peer.position.is_some_and(has_led)) && end > Some(LogIndex::ZERO)
}
