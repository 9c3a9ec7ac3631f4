//! Builds the status report that the engine's admin port serves for a replica. No decision of the
//! consensus depends on it.

mod datacenters;

use dynomite_protocol::order::{OrderFacts, OrderRole};

pub(crate) use self::datacenters::Observations;
use crate::driver::Driver;
use crate::group::{Group, Peer};
use crate::interface::PeerId;
use crate::limits::{MAX_ELECTION_TIMEOUT_TICKS, SECOND};
use crate::losses::Losses;
use crate::rules::{durability, following, merging, resume};
use crate::state::Role;
use crate::store::Store;
use crate::view::View;

/// A peer may answer this node's requests, but send no messages of its own. After this many ticks,
/// that peer must have removed this node from its peers, because an engine probes its token's
/// replicas every second.
const DROPPED_THRESHOLD_TICKS: u32 = 5 * SECOND;

pub(crate) fn facts(
    view: &View,
    driver: &Driver<impl Store>,
    seen: &Observations,
    losses: &Losses,
    rack: &str,
) -> OrderFacts {
    let is_ordered = view.life.log().is_some();
    let (role, leader) = match view.role {
        Role::Leader(_) => (OrderRole::Leader, rack),
        Role::Follower(_) | Role::Reader(_) => {
            (OrderRole::Follower, view.followed().map_or("", Peer::rack))
        }
        Role::Waiting if is_ordered || view.life.is_lost() => (OrderRole::Waiting, ""),
        Role::Waiting => (OrderRole::Classical, ""),
    };
    OrderFacts {
        wanted: view.config.desired.is_some(),
        obstacle: String::new(),
        role,
        leader: leader.to_owned(),
        majority: view.has_quorum(),
        admitted: view.admission.is_granted() && !view.is_held_by_volume(),
        refuses_quorum: is_ordered && view.is_available() && view.refuses_quorum(),
        misses_token: false,
        voters: voting_racks(view, rack),
        unheard_seconds: unheard_seconds(view.group).filter(|_| is_ordered || view.life.is_lost()),
        dropped: false,
        position: view.position(),
        needs_copy: following::needs_copy(view) || view.life.is_lost(),
        cannot_repeat: driver.recovery().cannot_repeat(),
        rejections: driver.recovery().rejections(),
        apart: view.lag.is_apart() && merging::lender(view).is_none(),
        // Report 0 without leader-based replication, because clock offsets are then not measured
        // and the last value would be stale.
        clock_ahead_ms: if is_ordered {
            view.group.clock_ahead()
        } else {
            0
        },
        conflicts: driver.conflicts(),
        lone_writes: merging::lone_writes(view),
        awaits_writes: merging::awaits_writes(view),
        losses: Some(losses.report(rack)),
        knows_homes: true,
        knows_databases: true,
        knows_modules: true,
        knows_search: true,
        knows_archive: true,
        rescale: None,
        resumable: view.data_id() == Some(view.saved_data_id()),
        data_id: Some(view.saved_data_id()),
        counts_on_disk: durability::counts_on_disk(view),
        refuses_growth: view.role.reader().is_none() && view.refuses_growth(),
        volume_failure: volume_failure(view),
        resumption: resume::report(view),
        home: seen.facts(view),
    }
}

fn voting_racks(view: &View, own: &str) -> Option<Vec<String>> {
    let leader = view.role.leader()?;
    // Leave out a peer that is still saving its vote, because a follower joins only once its vote
    // is saved.
    let awaits_volume = |peer: &Peer| {
        peer.heard().is_some_and(|it| it.state.volume.saving)
            && leader.progress(peer.id()).is_none()
    };
    let votes = |peer: &&Peer| {
        peer.counts(view.history()) && peer.follows(leader.term()) && !awaits_volume(peer)
    };
    let others = view.group.peers().filter(votes).map(Peer::rack);
    let own = (view.group.votes() && view.admission.is_granted()).then_some(own);
    Some(others.chain(own).map(str::to_owned).collect())
}

fn volume_failure(view: &View) -> Option<String> {
    let volume = view.volume?;
    let hangs = volume.saving_ticks() >= MAX_ELECTION_TIMEOUT_TICKS;
    let hang = || hangs.then(|| "the votes cannot be saved".to_owned());
    volume.condition().failure.clone().or_else(hang)
}

fn unheard_seconds(group: &Group) -> Option<u64> {
    let missing = group.voters().filter_map(Peer::missing_ticks);
    missing.map(|ticks| u64::from(ticks / SECOND)).min()
}

/// Whether most other voters have removed this node from their peers. Such a voter answers this
/// node's requests, but sends no messages of its own. A replica that answers this node can also
/// receive from it. So two replicas never blame each other, and the replicas of a token are never
/// all dropped.
pub(crate) fn is_dropped(view: &View, answers: impl Fn(PeerId) -> bool) -> bool {
    let voters = || view.group.voters();
    let ignores = |peer: &&Peer| {
        peer.is_connected() && answers(peer.id()) && peer.silent_ticks() >= DROPPED_THRESHOLD_TICKS
    };
    !view.has_quorum() && 2 * voters().filter(ignores).count() > voters().count()
}
