//! Builds the state that a replica reports in its heartbeats. This takes the place of Raft's
//! `RequestVote` and its reply.

use dynomite_protocol::order::Term;

use super::{epoch, merging, resume};
use crate::interface::NodeId;
use crate::leader::Leader;
use crate::limits::TICK;
use crate::message::{
    Availability, Majority, PeerRole, PeerState, StoreState, VolumeState, Voting,
};
use crate::state::{Life, Role, Source};
use crate::view::View;

pub(crate) fn own_state(view: &View) -> PeerState {
    let is_away = !view.config.serves || view.life.is_lost();
    PeerState {
        id: view.id,
        availability: Availability::of(is_away, view.is_active() && !view.lag.is_too_far()),
        role: match view.role {
            Role::Leader(leader) => PeerRole::Leader(leader.term()),
            Role::Follower(follower) => PeerRole::Follower(follower.term()),
            Role::Reader(_) | Role::Waiting => PeerRole::Outside {
                in_sync: view.reaches_home() && view.lag.is_in_sync(view.now),
                may_inherit: epoch::is_ready_to_inherit(view),
            },
        },
        promised: told_promise(view),
        voting: Voting::of(view.election.is_candidate(), view.election.has_shut_down()),
        majority: Majority::of(
            welcomes_election(view),
            view.is_followed_by_majority(),
            view.role.leader().is_some_and(Leader::is_just_elected),
        ),
        admitted: view.admission.is_granted(),
        has_own_data: *view.source == Source::Own,
        keeps_leader: view.keeps_leader(),
        preference: view.preference(),
        successor: view.election.successor(),
        lender: merging::lender(view).unwrap_or(NodeId::NONE),
        store: StoreState {
            fit: view.is_fit(),
            busy: view.is_busy(),
            overrun: matches!(view.life, Life::Lost { overrun: true }) || view.health.is_endless,
            hangs: view.health.is_stuck
                && TICK * view.health.unresponsive_ticks >= view.config.timeout,
        },
        volume: VolumeState {
            serial: view.volume.map_or(0, |it| it.hard_state().serial()),
            saving: view.is_saving(),
            has_backlog: view.volume.is_some_and(|it| it.archived().is_some()),
            files_of: resume::history_of_files(view),
            is_nearly_full: view.is_nearly_full(),
        },
    }
}

/// Whether this replica grants pre-votes. A replica that leads without a majority refuses them
/// while it can reach the winner of its last vote. Its log cannot be joined with that winner's, nor
/// with the next winner's. Otherwise two candidates that cannot reach each other would win its vote
/// in turn, for ever.
fn welcomes_election(view: &View) -> bool {
    let is_apart = view.role.leader().is_some_and(|it| !it.term().is_elected())
        && view.election.promised().is_elected()
        && view.hears_leader();
    !view.knows_majority() && !is_apart
}

/// Returns the term and vote (`promised`) to announce in heartbeats. A vote is announced only once
/// it is saved. A candidate may ask for votes at once, because its own vote takes effect only when
/// it wins.
fn told_promise(view: &View) -> Term {
    let promised = view.election.promised();
    let saved = view.volume.filter(|_| promised.leader != view.id.0);
    saved.map_or(promised, |it| it.hard_state().saved().promised)
}
