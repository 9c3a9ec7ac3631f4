//! Implements Raft's leader election with pre-vote. All decisions are made from heartbeats.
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
//! 3. The candidate's log is at least as up to date as its own, by [`may_vote`]. Once the replica
//!    knows of a commit, both logs must also have the same cluster id (`history`).
//! 4. The term is above the term that it has promised, and the highest among such candidates.
//! 5. With several datacenters, it [may enter](epoch::may_enter) the term's epoch, a number that
//!    increases with each change of home.
//!
//! It then [stops leading or following](is_superseded) in any earlier elected term at once. With a
//! volume, it announces the vote only after the vote is synced to disk.
//!
//! Unlike in Raft, a replica may vote twice under one counter: for (5, A) and then for (5, B),
//! which is a higher term. It also votes while it can reach a leader, is not serving, is not a
//! voter, or may have lost state in a restart. The candidate decides what such a vote is worth, in
//! [`would_elect`].
//!
//! Safety rests on [`vote`], [`may_vote`], [`is_superseded`], [`has_won`] and [`may_shut_down`]. The other rules
//! here only choose who tries, and when.

use std::cmp::Reverse;

use dynomite_protocol::order::{LogIndex, OrderPosition, Term};

use super::{admission, announcement, durability, epoch, merging, resume};
use crate::election::Outlook;
use crate::group::Peer;
use crate::interface::{NodeId, Protection};
use crate::limits::{
    HEARTBEAT_TIMEOUT_TICKS, HOME_SETTINGS_TIMEOUT_TICKS, MAX_ELECTION_TIMEOUT_TICKS,
    MERGE_TIMEOUT_TICKS, STALE_HEARTBEAT_DELAY_TICKS, STALL_TIMEOUT_TICKS, TAKEOVER,
};
use crate::log::Log;
use crate::message::{Majority, PeerState};
use crate::state::{Role, Source};
use crate::store::StorePhase;
use crate::view::View;

/// Raft's election restriction: the candidate has every entry that the voter has confirmed. Logs compare by
/// their last entry of an elected term, first by term and then by index.
///
/// For example, A has entry 10 of term 3, and 50 more entries that it wrote as a leader without a
/// majority (*unelected*). B has entry 11 of term 3, which may be committed. A may vote for B, and
/// B may not vote for A.
fn may_vote(view: &View, voter: &OrderPosition, candidate: &OrderPosition) -> bool {
    let has_all = candidate.elected >= voter.elected || !view.protections.has(Protection::Replay);
    // Require the same cluster id (`history`) only once the voter knows of a commit. Several first
    // elections may follow each other, each with its own cluster id, and only one of them ever
    // commits.
    has_all && (voter.committed == LogIndex::ZERO || voter.history == candidate.history)
}

/// Returns the term for which this replica should vote now, if any.
pub(crate) fn vote(view: &View) -> Option<Term> {
    let own = view.life.log()?.position();
    let candidates = view
        .group
        .with_logs()
        .filter(|(state, at)| state.is_candidate() && may_vote(view, &own, at));
    let best = candidates.map(|(state, _)| state.promised).max();
    best.filter(|term| *term > view.election.promised() && epoch::may_enter(view, term.epoch()))
}

/// Whether this replica must stop leading or following, because it has voted for or learnt of a
/// higher term. A leader without a majority (an unelected leader) commits nothing, so its term
/// never ends in this way.
///
/// For example, C follows A in term 4, and votes for B in term 5. If C confirmed one more entry, A would commit
/// an entry that B lacks.
pub(crate) fn is_superseded(view: &View) -> bool {
    let promised = view.election.promised();
    let (term, limit) = match view.role {
        Role::Leader(leader) => {
            // Also step down if a peer has voted for a higher term. That peer cannot follow this
            // leader, and a new election brings it back.
            let comparable =
                |at: &OrderPosition| at.history == view.history() || at.committed == LogIndex::ZERO;
            // Count a peer that is not serving too, if this leader has a majority. A restarted
            // replica serves only after it has followed a leader.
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

/// Whether this candidate becomes the leader now. [Enough replicas](would_elect) must have voted
/// for exactly its term, and its own vote must be saved.
pub(crate) fn has_won(view: &View) -> bool {
    // In a planned change of home, wait until the store is in follower mode. The new term names the
    // next home (its `heir`), and its first entry closes the log. A store that still leads could
    // make changes after that entry.
    let may_seal = view.election.promised().heir().is_none() || view.phase == StorePhase::Following;
    // A restarted replica that does not count towards a majority yet may win only after its store
    // has executed all entries. A win makes it count with its whole log, but the store could still
    // reject an entry.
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

/// Returns the *founders*: the replicas that count towards the winner's majority as soon as they
/// follow it, even if they have restarted. After a first election, they have no earlier votes that
/// they could have forgotten. After an election that gives up on a missing voter (a
/// [takeover](admission::needs_takeover)), no forgotten vote can elect a later leader.
pub(crate) fn founders(view: &View) -> Vec<NodeId> {
    let (is_first, has_voted) = (view.history() == 0, |it: &Peer| has_voted(view, it));
    // Also check that this term has skipped ahead, as a takeover's term must. It has not if the
    // missing voter was given up only after the candidacy began.
    let takes_over = admission::needs_takeover(view, has_voted)
        && takeover_floor(view).is_some_and(|it| view.election.promised() > it);
    let peers = view.group.peers();
    let founders = peers.filter(|it| is_first || takes_over && has_voted(it));
    founders
        .filter_map(|it| Some(it.heard()?.state.id))
        .collect()
}

/// Returns the lower bound for the term of a *takeover*, an election that gives up on a missing
/// voter and must outrank it. The bound derives from the log, so it does not grow with each failed
/// candidacy.
fn takeover_floor(view: &View) -> Option<Term> {
    Some(view.life.log()?.last_elected().term.later_by(TAKEOVER))
}

/// Whether the winner of an election may be missing committed writes. That is so if the replicas
/// that had them have lost their data, or were down for too long. A restart of all replicas does
/// not count, because the recovery that has then chosen the data knows better what is lost.
pub(crate) fn wins_with_loss(view: &View) -> bool {
    let is_given_up = view.group.voters().any(|it| it.is_given_up(view.config));
    let is_admitted = view.admission.is_granted();
    // Detect that this replica's data may have been chosen after a restart of all replicas. The
    // chosen replica counts towards a majority at once. It keeps its cluster id (`history`) only in
    // a ring that syncs writes to disk, or that has a home.
    let may_be_chosen = is_admitted && (view.recovers_from_disk() || view.home().is_some());
    // Count only commits of the current home. The replicas of a datacenter that has just become the
    // home have confirmed nothing that they could forget.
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

/// Whether this replica and the voters that agree include a majority that has not restarted since
/// leader-based replication was switched on. Those replicas have forgotten nothing, even if the
/// winner of the first election has not admitted them yet.
fn have_begun(view: &View, agrees: impl Fn(&Peer) -> bool) -> bool {
    let has_begun = |peer: &Peer| peer.heard().is_some_and(|it| it.state.has_own_data);
    let others = view.group.voters().filter(|it| agrees(it) && has_begun(it));
    others.count() + usize::from(*view.source == Source::Own) >= view.group.majority()
}

/// Whether this replica should announce a clean shutdown, which tells its leader that it will never
/// vote again. A replica with a volume must not do that. Otherwise two later processes of this
/// replica could count towards a majority without knowing each other's votes: one admitted by the
/// leader, and one by its saved Raft state.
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
    // A first election needs only a majority that has not restarted. That majority remembers that
    // it has confirmed no writes, so there are none to preserve.
    let is_first = view.history() == 0 && have_begun(view, &agrees);
    // Check that this replica is still a voter, because its rack may be removed during its
    // election.
    view.group.votes()
        && view.group.voters().filter(|peer| agrees(peer)).count() + 1 >= view.group.majority()
        && (is_first || admission::are_enough(view, &agrees))
}

/// Returns the term in which this replica should become a candidate now, if any. In place of Raft's
/// random timeouts, the best replica goes first. Any other replica waits until it could have won
/// for [`HEARTBEAT_TIMEOUT_TICKS`] ticks.
pub(crate) fn candidacy(view: &View) -> Option<Term> {
    let election = view.election;
    let is_chosen =
        |state: &PeerState| state.is_candidate() && state.promised == election.promised();
    let is_running = election.is_candidate() || view.group.states().any(is_chosen);
    if is_running || !election.may_campaign() || !could_win(view) {
        return None;
    }
    let wait = if epoch::awaits_settings(view) {
        // The wait is limited, because the join may have been cancelled.
        HOME_SETTINGS_TIMEOUT_TICKS
    } else if !is_best(view, Peer::votes) {
        HEARTBEAT_TIMEOUT_TICKS
    } else if view.group.is_majority(|it| it.has_heard_recently(view.now)) {
        0
    } else {
        // Wait for fresh heartbeats. A process that was frozen first reads stale heartbeats, and
        // the election that they show may have a winner by now.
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
    // Do not campaign while a full copy is not yet on disk, because a win would make this replica
    // count too early. Nor while it cannot save its own vote, because it would only keep the others
    // from winning.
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
    // If there is an elected leader without a majority, count only the voters that could also
    // follow a new leader. Otherwise the new leader would have no majority either.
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

/// Returns a sort key for how well a replica would lead. The highest key is the best.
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

/// Whether this replica should now start to lead without an election. Such an *unelected* leader
/// accepts only writes at `DC_ONE`. After a second without a leader, the best of the replicas that
/// can reach each other becomes one.
pub(crate) fn leads_unelected(view: &View) -> bool {
    let is_sealing = view.election.is_candidate() && view.election.promised().heir().is_some();
    if !view.role.is_waiting() || !view.may_lead() || is_sealing || epoch::is_sealed(view) {
        return false;
    }
    let (group, waited) = (view.group, view.election.ticks_leaderless());
    // Do not lead if this rack was removed from the ring. It gets no messages from the other racks,
    // so no leader would ever merge its writes.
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
    // With two racks, no other leader can be elected. So wait less, by counting from the leader's
    // last message.
    let is_silent = |peer: &Peer| peer.silent_ticks() >= STALL_TIMEOUT_TICKS - 2;
    let is_left =
        group.size() == 2 && waited >= HEARTBEAT_TIMEOUT_TICKS - 2 && group.peers().all(is_silent);
    waited >= election_delay || is_left || group.peers().all(Peer::is_away)
}

/// Whether a replica with a failed store has waited in vain for a donor, because every peer has no
/// log or has been down for too long.
pub(crate) fn is_last_with_data(view: &View) -> bool {
    let is_empty = |peer: &Peer| peer.heard().is_some_and(resume::has_nothing);
    // In a ring that syncs writes to disk, continue from the store's files instead. Starting a new
    // log would give it a new cluster id, which would invalidate those files.
    let has_files = view.recovers_from_disk() && view.saved_data_id() != 0;
    view.election.ticks_leaderless() >= STALL_TIMEOUT_TICKS
        && !has_files
        && epoch::mandate(view).is_some()
        && view
            .group
            .peers()
            .all(|it| is_empty(it) || it.is_given_up(view.config))
}
