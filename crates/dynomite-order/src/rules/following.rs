//! Decides which leader a replica follows, and when it cannot catch up and needs a full copy.

use dynomite_protocol::order::{EntryId, LogIndex, OrderPosition, Term};

use super::{epoch, merging, reading};
use crate::follower::Gap;
use crate::interface::{PeerId, Protection};
use crate::leader::Leader;
use crate::limits::{HEARTBEAT_TIMEOUT_TICKS, STALL_TIMEOUT_TICKS};
use crate::log::Log;
use crate::message::Status;
use crate::view::View;

/// This replica's relation to a reachable leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Relation {
    /// This replica can follow that leader.
    Joinable,
    /// This replica must follow that leader, but cannot catch up from that leader's log.
    TooFar,
    /// The two logs have diverged and cannot be merged, and nothing decides which log wins.
    Apart,
    /// That leader is outranked and will step down, so this replica ignores it.
    Superseded,
}

/// Returns the best leader that this replica can follow, and the `Gap`: whether there is a leader
/// whose log it cannot catch up with.
pub(crate) fn choose_leader(view: &View, log: &Log) -> (Option<(PeerId, Term)>, Gap) {
    let joined = view.role.follower().filter(|it| it.has_joined());
    let rank = |(term, elected, _): (Term, EntryId, PeerId)| (term.counter, elected, term);
    let (mut best, mut too_far, mut apart) = (None, None, false);
    for peer in view.group.peers() {
        let Some(status) = peer.heard().filter(|_| peer.clock_shift().is_some()) else {
            continue;
        };
        let leads = status
            .state
            .leads()
            .filter(|term| epoch::may_follow(view, *term));
        let (Some(term), Some(at)) = (leads, &status.position) else {
            continue;
        };
        // Do not compare the logs again for the current leader: its last heartbeat is older than
        // the entries that it has sent since.
        let relation = if joined.is_some_and(|it| it.follows(peer.id(), term)) {
            Relation::Joinable
        } else {
            relation(view, log, status, term, at)
        };
        too_far = too_far.max((relation == Relation::TooFar).then_some(term.counter));
        apart |= relation == Relation::Apart;
        let found = (term, at.elected, peer.id());
        if relation == Relation::Joinable && best.is_none_or(|best| rank(found) > rank(best)) {
            best = Some(found);
        }
    }
    // Do not follow a leader of an earlier term while a later leader is too far ahead to join. The
    // later leader may need this replica for its majority.
    let is_current = |term: &Term| too_far.is_none_or(|it| term.counter >= it);
    let best = best.filter(|(term, ..)| view.may_follow() && is_current(term));
    // Ignore a diverged leader if this replica has a majority, because only that leader's side then
    // needs a full copy.
    let apart = apart && !view.has_quorum();
    let gap = if too_far.is_some() && best.is_none() && !view.is_followed_by_majority() {
        Gap::TooFar { apart }
    } else if apart {
        Gap::Apart
    } else {
        Gap::None
    };
    (best.map(|(term, _, peer)| (peer, term)), gap)
}

fn relation(view: &View, log: &Log, leader: &Status, term: Term, at: &OrderPosition) -> Relation {
    let own = log.position();
    let is_related = at.history == own.history
        || own.history == 0
        || own.committed == LogIndex::ZERO && term.is_elected() && at.elected > own.elected;
    let leads = view.role.leader().map(Leader::term);
    let outranks = if term.is_elected() {
        term >= view.election.promised()
            || !view.protections.has(Protection::Promise) && leads.is_none()
    } else {
        // Follow a leader without a majority only if its log is at least as up to date, so that it
        // has all entries that this replica has confirmed.
        let rank = |at: &OrderPosition, term: Term| (at.elected, at.history != 0, term);
        let is_better = |ours: Term| !ours.is_elected() && rank(at, term) > rank(&own, ours);
        at.elected >= own.elected && leads.is_none_or(is_better)
    };
    let has_common = common_entry(view, leader).is_some();
    let majority = leader.state.has_majority();
    // Wait for a leader whose log predates the first election, because it will itself join this
    // log. That is possible as long as neither log is compacted.
    let will_join = at.history == 0
        && own.history != 0
        && leader.first == LogIndex::ZERO
        && log.first() == LogIndex::ZERO;
    let has_unmerged_writes = log.unconfirmed() > 0 && view.lag.merged() != Some(own.entry());
    if has_common && outranks && (is_related || majority) {
        Relation::Joinable
    } else if at.history == own.history && !outranks || has_common && is_related || will_join {
        Relation::Superseded
    } else if majority || at.history == own.history && own.history != 0 && !has_unmerged_writes {
        Relation::TooFar
    } else {
        Relation::Apart
    }
}

/// The last entry that this replica's log shares with a leader's log, if this replica can join from
/// there.
pub(crate) fn common_entry(view: &View, leader: &Status) -> Option<EntryId> {
    let (log, term) = (view.life.log()?, leader.state.leads()?);
    let common = log.common_with(leader.first, &leader.terms, Some(term))?;
    // Compare the cluster ids (`history`) too. Entry 0 matches in the logs of all clusters,
    // although each begins with different data.
    let is_same = leader.position?.history == log.history() || log.committed() == LogIndex::ZERO;
    (is_same && view.lag.may_join(term, log.position().entry())).then_some(common)
}

/// Whether this replica needs a full copy, because neither the leader's log nor any peer's log
/// files have the entries that it needs next.
pub(crate) fn needs_copy(view: &View) -> bool {
    let has_hope = |log| view.backfill.has_hope(view.group, log);
    reading::needs_copy(view)
        || view.lag.is_too_far()
            && !view.life.log().is_some_and(has_hope)
            && merging::lender(view).is_none()
}

/// Whether this replica cannot get the final entry that switches leader-based replication off, and
/// so must stop without it. A non-voter never leads, so it cannot append that entry itself.
pub(crate) fn misses_end(view: &View) -> bool {
    let is_left = view.role.is_waiting()
        && view.election.ticks_leaderless() >= STALL_TIMEOUT_TICKS + HEARTBEAT_TIMEOUT_TICKS;
    view.lag.is_too_far() || is_left && !view.group.votes()
}
