//! Raft's leader election with pre-vote, decided from heartbeats.
//!
//! There is no message for a vote. A candidate's heartbeats name its term, which is a counter and the
//! candidate's id. A replica votes by *promising* that term, and its own heartbeats repeat the promise.
//!
//! # When a replica votes
//!
//! [`vote`] runs after each heartbeat and each tick. The replica votes if all of this holds:
//!
//! 1. It has a log whose [initial data is identified](Log::has_base), and has not announced a
//!    [clean shutdown](may_shut_down).
//! 2. The candidate is reachable: both connections are up, and its heartbeat timeout has not expired.
//! 3. The candidate's log is at least as up to date as its own, by [`may_vote`]. Once the replica knows of a
//!    commit, both logs must also have the same history.
//! 4. The term is above its promise, and the highest among such candidates.
//! 5. With several datacenters, it [may enter](epoch::may_enter) the term's epoch.
//!
//! It then [leaves](is_superseded) any earlier elected term at once. With a volume, it announces the vote only
//! after its hard state is synced.
//!
//! Unlike in Raft, it may vote twice under one counter: for (5, A) and then for (5, B), which is a
//! higher term. It also votes while it can reach a leader, is on standby, is not a voter, or is not
//! admitted. The candidate decides what such a vote is worth, in [`would_elect`].
//!
//! Safety rests on [`vote`], [`may_vote`], [`is_superseded`], [`has_won`] and [`may_shut_down`]. The other rules
//! here only choose who tries, and when.

use std::cmp::Reverse;

use dynomite_protocol::order::{LogIndex, OrderPosition, Term};

use super::{admission, announcement, durability, epoch, merging};
use crate::election::Outlook;
use crate::group::Peer;
use crate::interface::{NodeId, Protection};
use crate::limits::{
    HEARTBEAT_TIMEOUT_TICKS, MAX_ELECTION_TIMEOUT_TICKS, MERGE_TIMEOUT_TICKS,
    STALE_HEARTBEAT_DELAY_TICKS, STALL_TIMEOUT_TICKS, TAKEOVER,
};
use crate::log::Log;
use crate::message::{Majority, PeerState};
use crate::state::{Role, Source};
use crate::store::StorePhase;
use crate::view::View;

/// Raft's election restriction: the candidate has every entry that the voter has confirmed. Logs compare by
/// their last entry of an elected term, first by term and then by index.
///
/// For example, A has entry 10 of term 3, and 50 more entries that it wrote unelected. B has entry 11 of
/// term 3, which may be committed. A may vote for B, and B may not vote for A.
fn may_vote(view: &View, voter: &OrderPosition, candidate: &OrderPosition) -> bool {
    let has_all = candidate.elected >= voter.elected || !view.protections.has(Protection::Replay);
    // Several first elections may follow each other, each with its own history id. Only one of
    // these histories ever commits.
    has_all && (voter.committed == LogIndex::ZERO || voter.history == candidate.history)
}

/// The term for which this replica votes now.
pub(crate) fn vote(view: &View) -> Option<Term> {
    let own = view.life.log()?.position();
    let candidates = view
        .group
        .with_logs()
        .filter(|(state, at)| state.is_candidate() && may_vote(view, &own, at));
    let best = candidates.map(|(state, _)| state.promised).max();
    best.filter(|term| *term > view.election.promised() && epoch::may_enter(view, term.epoch()))
}

/// Whether a higher promised term ends the term in which this replica leads or follows. An
/// unelected term commits nothing, so it is never ended in this way.
///
/// For example, C follows A in term 4, and votes for B in term 5. If C confirmed one more entry, A would commit
/// an entry that B lacks.
pub(crate) fn is_superseded(view: &View) -> bool {
    let promised = view.election.promised();
    let (term, limit) = match view.role {
        Role::Leader(leader) => {
            // A peer that has promised a higher term cannot follow this leader. So the leader steps
            // down, and a new election brings that peer back.
            let comparable =
                |at: &OrderPosition| at.history == view.history() || at.committed == LogIndex::ZERO;
            // A replica that resumes after a restart is on standby, and becomes active only after
            // it has followed a leader.
            let wants_to_follow =
                |it: &PeerState| it.is_active() || it.is_away() && view.is_followed_by_majority();
            let peers = view
                .group
                .with_logs()
                .filter(|(state, at)| wants_to_follow(state) && comparable(at));
            let theirs = peers.map(|(state, _)| state.promised);
            (leader.term(), theirs.fold(promised, Term::max))
        }
        Role::Follower(follower) => (follower.term(), promised),
        Role::Waiting | Role::Reader(_) => return false,
    };
    term.is_elected() && term < limit && view.protections.has(Protection::Promise)
}

/// Whether this candidate becomes the leader now: [enough replicas](would_elect) promise exactly its term, and
/// its own vote is saved.
pub(crate) fn has_won(view: &View) -> bool {
    // In a switchover, the term names the next home (its heir), and its first entry is the seal
    // that closes the log. A store that still leads could add effects after the seal.
    let may_seal = view.election.promised().heir().is_none() || view.phase == StorePhase::Following;
    // A win admits this replica with its whole log. So an unadmitted replica's store must first
    // execute all effects, or it could still reject one.
    let keeps_log = || {
        view.admission.is_granted()
            || view
                .life
                .log()
                .is_some_and(|log| !log.has_effects_after(view.applied))
    };
    view.election.is_candidate()
        && keeps_log()
        && !durability::awaits_files(view)
        && may_seal
        && view.is_active()
        && view.has_saved_state()
        && would_elect(view, |peer| has_voted(view, peer))
}

fn has_voted(view: &View, peer: &Peer) -> bool {
    peer.with_log()
        .is_some_and(|(it, _)| it.promised == view.election.promised())
}

/// The *founders*: replicas that the winner admits as soon as they follow. After a first election,
/// they have no earlier votes that they could have forgotten. After a
/// [takeover](admission::needs_takeover), no forgotten vote can elect a later leader.
pub(crate) fn founders(view: &View) -> Vec<NodeId> {
    let (is_first, has_voted) = (view.history() == 0, |it: &Peer| has_voted(view, it));
    // Check the term too: if the voter was given up only after the candidacy began, this term has
    // not skipped ahead.
    let takes_over = admission::needs_takeover(view, has_voted)
        && takeover_floor(view).is_some_and(|it| view.election.promised() > it);
    let peers = view.group.peers();
    let founders = peers.filter(|it| is_first || takes_over && has_voted(it));
    founders
        .filter_map(|it| Some(it.heard()?.state.id))
        .collect()
}

/// A takeover's term must be above this term. It derives from the log, so it does not grow with
/// each failed candidacy.
fn takeover_floor(view: &View) -> Option<Term> {
    Some(view.life.log()?.last_elected().term.later_by(TAKEOVER))
}

/// Whether the winner may be missing committed writes, because the replicas that had them are given
/// up or have lost their data. This excludes a restart of all replicas: there the host has chosen
/// the data, and knows better what is lost.
pub(crate) fn wins_with_loss(view: &View) -> bool {
    let is_given_up = view.group.voters().any(|it| it.is_given_up(view.config));
    let is_admitted = view.admission.is_granted();
    // Only a durable ring and a home keep their history when the host chooses the data. The chosen
    // replica is then admitted.
    let may_be_chosen = is_admitted && (view.recovers_from_disk() || view.home().is_some());
    // The replicas of a datacenter that becomes the home have confirmed nothing that they could forget.
    let follows_commits = view.life.log().is_some_and(|log| {
        log.committed() > LogIndex::ZERO
            && log.last_elected().term.epoch() == view.election.promised().epoch()
    });
    let has_followed = is_admitted && view.lag.was_ever_in_sync();
    view.history() != 0
        && (is_given_up || has_followed || follows_commits && !may_be_chosen)
        && !admission::remember_enough(view, |peer| has_voted(view, peer))
        && !have_begun(view, |peer| has_voted(view, peer))
}

/// Whether a majority, made of this replica and the voters that agree, has not restarted since it
/// began the order. Those replicas have forgotten nothing, although the winner of a first election
/// may not have admitted them yet.
fn have_begun(view: &View, agrees: impl Fn(&Peer) -> bool) -> bool {
    let has_begun = |peer: &Peer| peer.heard().is_some_and(|it| it.state.has_own_data);
    let others = view.group.voters().filter(|it| agrees(it) && has_begun(it));
    others.count() + usize::from(*view.source == Source::Own) >= view.group.majority()
}

/// Whether this replica announces a clean shutdown, which tells its leader its final promised term.
/// A replica with a volume must not do that. Otherwise two later incarnations could be admitted,
/// one by the leader and one by its hard state, without knowing each other's votes.
pub(crate) fn may_shut_down(view: &View) -> bool {
    view.config.leaves
        && view.volume.is_none()
        && view.has_stopped_confirming()
        && view.hears_leader()
}

/// Whether this replica and the voters that agree can elect a leader. They must be a majority, as in Raft.
/// Except in the first election, they must also [remember enough](admission::are_enough).
///
/// For example, A and C commit a write, and C restarts and copies B, which lacks the write. B and C are a
/// majority, but only B is admitted. So B cannot win, and the election waits for A.
fn would_elect(view: &View, agrees: impl Fn(&Peer) -> bool) -> bool {
    // In a first election there are no earlier writes to preserve, because a majority remembers
    // that it has confirmed none.
    let is_first = view.history() == 0 && have_begun(view, &agrees);
    // A candidate may stop being a voter during its election.
    view.group.votes()
        && view.group.voters().filter(|peer| agrees(peer)).count() + 1 >= view.group.majority()
        && (is_first || admission::are_enough(view, &agrees))
}

/// The term in which this replica becomes a candidate now. In place of Raft's random timeouts, the best
/// replica goes first, and any other only after it could have won for [`HEARTBEAT_TIMEOUT_TICKS`] ticks.
pub(crate) fn candidacy(view: &View) -> Option<Term> {
    let election = view.election;
    let is_chosen =
        |state: &PeerState| state.is_candidate() && state.promised == election.promised();
    let is_running = election.is_candidate() || view.group.states().any(is_chosen);
    if is_running || !election.may_campaign() || !could_win(view) {
        return None;
    }
    let wait = if !is_best(view, Peer::votes) {
        HEARTBEAT_TIMEOUT_TICKS
    } else if view.group.is_majority(|it| it.has_heard_recently(view.now)) {
        0
    } else {
        // A process that was frozen first reads stale heartbeats. The election that they show may
        // have a winner by now.
        STALE_HEARTBEAT_DELAY_TICKS
    };
    if election.ticks_electable() < wait {
        return None;
    }
    let promises = view.group.states().map(|state| state.promised);
    let mut highest = promises.fold(election.promised(), Term::max);
    if admission::needs_takeover(view, |it| it.heard().is_some()) {
        highest = highest.max(takeover_floor(view)?);
    }
    Some(Term {
        counter: epoch::next_counter(view, highest)?,
        leader: view.id.0,
    })
}

/// Raft's pre-vote: whether the peers' heartbeats show that this replica would win an election.
fn could_win(view: &View) -> bool {
    let Some(own) = view.life.log().map(Log::position) else {
        return false;
    };
    // A win would admit this replica before its copy is on disk. And a candidate that cannot save
    // its own vote would only keep the others from winning.
    if durability::awaits_files(view)
        || view
            .volume
            .is_some_and(|it| it.saving_ticks() >= STALL_TIMEOUT_TICKS)
    {
        return false;
    }
    let is_elected = view.role.elected_leader().is_some();
    if !view.may_lead() || view.role.reader().is_some() || is_elected || view.knows_majority() {
        return false;
    }
    // A leader without a majority is replaced only if the voters for the new leader could also
    // follow it and form a majority.
    let has_leader = view.group.with_logs().any(|(state, at)| {
        let is_valid = |term: Term| term.is_elected() && term >= view.election.promised();
        state.leads().is_some_and(is_valid) && at.history == own.history
    });
    would_elect(view, |peer| {
        peer.with_log().is_some_and(|(state, at)| {
            let helps = state.is_active()
                && !state.store.hangs
                && state.leads().is_none_or(|it| !it.is_elected());
            state.majority == Majority::Missing
                && may_vote(view, at, &own)
                && (helps || !has_leader)
        })
    })
}

pub(crate) fn outlook(view: &View) -> Outlook {
    let awaits_volume = view.is_saving() || view.group.states().any(|it| it.volume.saving);
    Outlook {
        could_win: could_win(view),
        is_leaderless: view.role.is_waiting(),
        has_quorum: view.has_quorum(),
        vote_ticks: if awaits_volume {
            MAX_ELECTION_TIMEOUT_TICKS
        } else {
            view.election_ticks()
        },
    }
}

/// Whether this replica would be a better leader than every peer for which `competes` holds.
fn is_best(view: &View, competes: impl Fn(&Peer) -> bool) -> bool {
    let Some(own) = view.life.log().map(Log::position) else {
        return false;
    };
    let named = view.group.with_logs().map(|(state, _)| state.successor);
    let successor = named.fold(view.election.successor(), NodeId::max);
    if successor != NodeId::NONE {
        return successor == view.id;
    }
    let own = merit(&announcement::own_state(view), &own);
    let others = view.group.peers().filter(|peer| competes(peer));
    let mut others = others.filter_map(Peer::with_log);
    others.all(|(state, at)| !state.is_active() || merit(state, at) < own)
}

/// Orders replicas by how well they would lead.
fn merit(state: &PeerState, position: &OrderPosition) -> impl Ord + use<> {
    let fitness = (state.store.fit, state.leads().is_some(), state.admitted);
    (
        position.elected,
        fitness,
        position.last,
        Reverse(state.preference),
        state.id,
    )
}

/// Whether this replica becomes an unelected leader now, which accepts writes at `DC_ONE`. After a
/// second without a leader, the best of the replicas that can reach each other does so.
pub(crate) fn leads_unelected(view: &View) -> bool {
    let is_sealing = view.election.is_candidate() && view.election.promised().heir().is_some();
    if !view.role.is_waiting() || !view.may_lead() || is_sealing || epoch::is_sealed(view) {
        return false;
    }
    let (group, waited) = (view.group, view.election.ticks_leaderless());
    // A rack that was removed gets no messages from the other racks, and no leader would merge its
    // writes.
    if group.is_dismissed() || !group.votes() && group.voters().any(Peer::is_connected) {
        return false;
    }
    let awaits_merge = merging::is_unmergeable(view) && view.config.desired.is_some();
    if awaits_merge && waited < MERGE_TIMEOUT_TICKS && !group.peers().all(Peer::is_away) {
        return false;
    }
    let election_delay = if is_best(view, |_| true) {
        STALL_TIMEOUT_TICKS
    } else {
        STALL_TIMEOUT_TICKS + HEARTBEAT_TIMEOUT_TICKS
    };
    // With two racks, no other leader can be elected. So the time since the leader's last message
    // already counts towards the wait.
    let is_silent = |peer: &Peer| peer.silent_ticks() >= STALL_TIMEOUT_TICKS - 2;
    let is_left =
        group.size() == 2 && waited >= HEARTBEAT_TIMEOUT_TICKS - 2 && group.peers().all(is_silent);
    waited >= election_delay || is_left || group.peers().all(Peer::is_away)
}

/// Whether a replica whose store is lost has waited in vain for a donor: every peer has no log, or
/// is given up.
pub(crate) fn is_last_with_data(view: &View) -> bool {
    let is_empty = |peer: &Peer| peer.heard().is_some_and(|it| it.position.is_none());
    // A new history would invalidate the files of a durable ring. Such a node resumes from its
    // files instead.
    let has_files = view.recovers_from_disk() && view.saved_data_id() != 0;
    view.election.ticks_leaderless() >= STALL_TIMEOUT_TICKS
        && !has_files
        && epoch::mandate(view).is_some()
        && view
            .group
            .peers()
            .all(|it| is_empty(it) || it.is_given_up(view.config))
}
