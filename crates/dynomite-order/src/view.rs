//! A read-only view of a replica, for the rules that depend on several of its parts.

use std::time::Duration;

use dynomite_protocol::home::DesiredHome;
use dynomite_protocol::order::{BacklogSize, LogIndex, OrderPosition};

use crate::election::Election;
use crate::follower::{Backfill, Lag};
use crate::group::{Group, Peer, RoundTrips};
use crate::interface::{Config, NodeId, Now, Protections};
use crate::leader::Leader;
use crate::limits::{
    EARLIER_ENTRIES_TIMEOUT_TICKS, HEARTBEAT_TIMEOUT_TICKS, LAG_THRESHOLD,
    MAX_ELECTION_TIMEOUT_TICKS, MAX_HEARTBEAT_TIMEOUT_TICKS, STALL_TIMEOUT_TICKS, TICK,
};
use crate::log::Log;
use crate::message::PeerState;
use crate::output::VolumeCondition;
use crate::pace::Pace;
use crate::remote::{Channel, Reader, Remotes};
use crate::state::{Admission, Life, Resume, Role, Source};
use crate::store::{StoreHealth, StorePhase};
use crate::volume::{Debt, HardState, Volume};
use crate::workload::Workload;

pub(crate) struct View<'a> {
    pub id: NodeId,
    pub now: Now,
    pub config: &'a Config,
    pub group: &'a Group,
    pub remotes: &'a Remotes,
    pub life: &'a Life,
    pub source: &'a Source,
    pub role: &'a Role,
    pub admission: &'a Admission,
    pub election: &'a Election,
    pub lag: &'a Lag,
    pub backfill: &'a Backfill,
    pub workload: &'a Workload,
    pub pace: &'a Pace,
    pub volume: Option<&'a Volume>,
    pub resume: Resume,
    pub phase: StorePhase,
    pub health: StoreHealth,
    pub is_leader_pinned: bool,
    pub applied: LogIndex,
    /// The last confirmed entry: `applied`, or a later entry that was confirmed on receipt.
    pub confirmed: LogIndex,
    pub deviates: bool,
    /// The store has rejected an effect, and its keys are not repaired yet.
    pub is_damaged: bool,
    pub protections: Protections,
}

impl View<'_> {
    /// Whether a needless change of the leader would interrupt a copy of the store, or the host's work.
    pub(crate) fn keeps_leader(&self) -> bool {
        self.health.is_copied || self.is_leader_pinned
    }

    pub(crate) fn home(&self) -> Option<&DesiredHome> {
        self.config.desired.as_ref()?.home.as_ref()
    }

    /// See [`OrderPosition::history`].
    pub(crate) fn history(&self) -> u64 {
        self.life.log().map_or(0, Log::history)
    }

    /// Whether this replica accepts operations from coordinators.
    pub(crate) fn is_available(&self) -> bool {
        let is_left_behind =
            || self.is_held_by_volume() && self.group.states().any(|it| it.leads().is_some());
        let awaits_repair =
            self.is_damaged && self.election.ticks_leaderless() >= STALL_TIMEOUT_TICKS;
        self.config.serves
            && !self.life.is_lost()
            && !self.lag.is_too_far()
            && !is_left_behind()
            && !awaits_repair
    }

    /// Whether this replica serves, and can follow or lead.
    pub(crate) fn is_active(&self) -> bool {
        self.config.serves && self.may_follow()
    }

    /// Whether this replica can follow a leader. A replica that resumes after a restart follows
    /// before it serves.
    pub(crate) fn may_follow(&self) -> bool {
        let has_store = |log: &Log| match self.phase {
            StorePhase::Detached | StorePhase::Releasing => false,
            StorePhase::Attaching => log.has_base(),
            _ => true,
        };
        let is_on = self.config.serves || self.resume.catches_up() && !self.config.leaves;
        is_on && self.life.log().is_some_and(has_store)
    }

    /// Whether a reader's operations can succeed: its source serves, and their entries would arrive in time.
    pub(crate) fn reaches_home(&self) -> bool {
        let source = self.role.reader().and_then(Reader::accepted_source);
        let channel = source.and_then(|it| self.remotes.get(it));
        let lag_threshold = LAG_THRESHOLD.max(self.config.timeout);
        channel.is_some_and(Channel::serves) && self.lag.was_in_sync_within(self.now, lag_threshold)
    }

    /// Whether this replica will confirm nothing until it has saved another hard state.
    pub(crate) fn has_stopped_confirming(&self) -> bool {
        self.role.is_waiting() && !self.may_follow()
    }

    /// Whether the winner of the promised term is reachable and leads.
    pub(crate) fn hears_leader(&self) -> bool {
        self.group
            .states()
            .any(|it| it.leads() == Some(self.election.promised()))
    }

    /// The hard state that this replica would need if its process ended now.
    pub(crate) fn hard_state(&self) -> HardState {
        let debt = match *self.admission {
            Admission::Awaited => None,
            Admission::Suspended(debt) => Some(debt),
            Admission::Granted => self.life.log().map(|log| log.position().into()),
        };
        // In a durable ring, the next hard state is saved before a confirmation counts.
        let confirms_nothing = self.has_stopped_confirming()
            || self.recovers_from_disk() && !self.admission.is_granted();
        HardState {
            promised: self.election.promised(),
            debt: debt.map(|debt| Debt {
                up_to: debt.up_to.filter(|_| confirms_nothing),
                ..debt
            }),
            data_id: self.volume.map_or(0, Volume::data_id),
        }
    }

    /// Whether the current hard state is saved. Until it is, a replica neither joins a leader nor
    /// wins an election.
    pub(crate) fn has_saved_state(&self) -> bool {
        self.volume
            .is_none_or(|it| it.hard_state().holds(self.hard_state()))
    }

    pub(crate) fn is_saving(&self) -> bool {
        self.volume.is_some_and(|it| it.hard_state().is_saving())
    }

    /// Whether this replica has been unable to vote or confirm for a second, because its hard state
    /// is not saved yet.
    pub(crate) fn is_held_by_volume(&self) -> bool {
        let Some(volume) = self
            .volume
            .filter(|it| it.saving_ticks() >= STALL_TIMEOUT_TICKS)
        else {
            return false;
        };
        match self.role {
            Role::Leader(_) | Role::Reader(_) => false,
            Role::Follower(follower) if follower.has_joined() => {
                self.recovers_from_disk() && volume.hard_state().saved() != self.hard_state()
            }
            Role::Follower(_) | Role::Waiting => true,
        }
    }

    /// The volume's condition, if the store keeps its files there.
    fn condition(&self) -> Option<&VolumeCondition> {
        Some(self.volume.filter(|_| self.saves_position())?.condition())
    }

    pub(crate) fn is_nearly_full(&self) -> bool {
        self.health.is_nearly_full || self.condition().is_some_and(|it| it.is_nearly_full)
    }

    /// Whether writes that add data must be refused, because too few voters have free space. With
    /// three racks, one full volume only takes its replica out. With two racks, the other volume
    /// still serves `DC_ONE`.
    pub(crate) fn refuses_growth(&self) -> bool {
        let voters = self.group.voters().filter_map(Peer::heard);
        let active = voters.filter(|it| it.state.is_active());
        let others = active.map(|it| it.state.volume.is_nearly_full);
        let (mut full, mut with_room) = (0, 0);
        for is_full in others.chain([self.is_nearly_full()]) {
            *(if is_full { &mut full } else { &mut with_room }) += 1;
        }
        let needed = match self.group.size() {
            ..=2 => 1,
            _ => self.group.majority(),
        };
        full > 0 && with_room < needed
    }

    /// Whether the store keeps an applied position. Sidecars of older releases do not ask for this,
    /// and would put the position into backups.
    pub(crate) fn saves_position(&self) -> bool {
        self.volume.is_some()
            && self
                .config
                .desired
                .is_some_and(|it| matches!(it.backlog, BacklogSize::OnVolume(_)))
    }

    /// Whether the ring is durable, so that the store's files serve as the replica's synced log.
    pub(crate) fn recovers_from_disk(&self) -> bool {
        self.config.is_durable() && self.saves_position()
    }

    pub(crate) fn saved_data_id(&self) -> u64 {
        self.volume.map_or(0, |it| it.hard_state().saved().data_id)
    }

    /// The data id of the store's applied position; `None` if the store can have no exact position.
    pub(crate) fn data_id(&self) -> Option<u64> {
        // Before the first commit, the history may still change.
        let is_lasting = self
            .life
            .based_log()
            .is_some_and(|log| log.committed() > LogIndex::ZERO && !log.has_ended());
        let data_id = self.volume?.data_id();
        (data_id != 0 && is_lasting && self.saves_position() && !self.deviates).then_some(data_id)
    }

    pub(crate) fn yields(&self) -> bool {
        self.config.desired.is_some_and(|it| it.yields)
    }

    pub(crate) fn may_lead(&self) -> bool {
        self.is_active()
            && !self.lag.is_too_far()
            && !self.health.is_stuck
            && !self.is_damaged
            && !self.awaits_earlier_entries()
    }

    /// Whether a replica that has copied an unelected leader must wait for that leader's earlier
    /// entries before it leads. Without them, it could not merge the writes of a replica that has
    /// copied a moment before. There is no wait if the order is ending, because the leader then
    /// accepts no writes.
    fn awaits_earlier_entries(&self) -> bool {
        let lacks =
            |log: &Log| log.committed() < log.first() && !log.term_at(log.first()).is_elected();
        !self.recovers_from_disk()
            && self.config.desired.is_some()
            && self.life.log().is_some_and(lacks)
            && !self.lag.was_ever_in_sync()
            && self.election.ticks_leaderless() < EARLIER_ENTRIES_TIMEOUT_TICKS
    }

    pub(crate) fn is_fit(&self) -> bool {
        // A nearly full volume makes a replica unfit only while enough other replicas have free
        // space. Otherwise all lead equally well.
        let lacks_room = self.is_nearly_full() && !self.refuses_growth();
        !self.health.cannot_save
            && !lacks_room
            && self.condition().is_none_or(|it| it.failure.is_none())
            && !self.health.is_stuck
            && !self.deviates
            && !self.is_damaged
            && !self.life.has_salvaged_values(self.role)
            && self.source.detects_duplicates()
    }

    /// The peer that this replica follows.
    pub(crate) fn followed(&self) -> Option<&Peer> {
        self.role.follower()?.leader_in(self.group)
    }

    pub(crate) fn is_followed_by_majority(&self) -> bool {
        self.role.elected_leader().is_some_and(|leader| {
            self.group.is_majority(|peer| {
                peer.follows(leader.term()) && peer.counts(self.history()) && !peer.hangs()
            })
        })
    }

    /// Whether this replica knows a leader that has a majority, or that was just elected. The
    /// leader may be this replica.
    pub(crate) fn knows_majority(&self) -> bool {
        self.reaches_home()
            || self.role.leader().is_some_and(Leader::is_just_elected)
            || self.is_followed_by_majority()
            || self.group.with_logs().any(|(state, position)| {
                let is_valid = state.leads() >= Some(self.election.promised())
                    || position.history != self.history();
                (state.has_majority() || state.is_just_elected()) && is_valid
            })
    }

    /// Whether requests at `DC_QUORUM` can succeed through this replica.
    pub(crate) fn has_quorum(&self) -> bool {
        let leader = self.followed().and_then(Peer::heard);
        let has_majority =
            self.is_followed_by_majority() || leader.is_some_and(|it| it.state.has_majority());
        let hands_over = self.election.promised().heir().is_some();
        has_majority && !hands_over || self.reaches_home()
    }

    /// Whether the majority has been missing for longer than an election takes.
    pub(crate) fn refuses_quorum(&self) -> bool {
        self.election.ticks_without_majority()
            >= STALL_TIMEOUT_TICKS + self.heartbeat_timeout_ticks()
            && !self.has_quorum()
    }

    /// Whether requests at the ring's usual consistency levels fail here, or are about to. A
    /// coordinator then fails over to a replica that serves, if it can reach one.
    pub(crate) fn fails_requests(&self) -> bool {
        let needs_majority = self.config.reads_at_leader || self.config.writes_at_quorum;
        let lacks_majority =
            self.election.ticks_without_majority() >= STALL_TIMEOUT_TICKS && !self.has_quorum();
        let lacks_leader =
            self.role.is_waiting() && self.election.ticks_leaderless() >= 2 * STALL_TIMEOUT_TICKS;
        self.role.reader().is_none() && (needs_majority && lacks_majority || lacks_leader)
    }

    /// The current heartbeat timeout: ticks without a message after which a peer counts as
    /// unreachable.
    pub(crate) fn heartbeat_timeout_ticks(&self) -> u32 {
        if self.workload.needs_longer_timeout(self.now) {
            MAX_HEARTBEAT_TIMEOUT_TICKS
        } else {
            self.election.heartbeat_timeout_ticks()
        }
    }

    /// The election timeout: ticks for which a candidate waits for votes, and a new leader for its
    /// followers. It grows with the round-trip time, because a slow network would never finish an
    /// election within a fixed timeout.
    pub(crate) fn election_ticks(&self) -> u32 {
        let round_trip = self.group.round_trip_to_majority(RoundTrips::shortest);
        let ticks = u32::try_from(3 * round_trip.as_millis() / TICK.as_millis());
        ticks.map_or(MAX_ELECTION_TIMEOUT_TICKS, |it| {
            it.clamp(HEARTBEAT_TIMEOUT_TICKS, MAX_ELECTION_TIMEOUT_TICKS)
        })
    }

    /// The requests that arrived before this time have timed out.
    pub(crate) fn timed_out_before(&self) -> Duration {
        let timeout = self.config.timeout;
        self.workload.timed_out_before(self.now, timeout)
    }

    /// Whether this replica's store works on a slow or large request, or a large entry is in flight
    /// to a follower.
    pub(crate) fn is_busy(&self) -> bool {
        let sends = self
            .role
            .leader()
            .is_some_and(|it| it.sends_large_entry(self.group));
        (sends || self.health.has_heavy_work) && !self.health.is_stuck
    }

    /// See [`OrderPosition::in_sync`].
    pub(crate) fn is_in_sync(&self) -> bool {
        match self.role {
            Role::Leader(_) => true,
            Role::Follower(_) | Role::Reader(_) => {
                self.lag.is_in_sync(self.now) && !self.is_damaged
            }
            Role::Waiting => false,
        }
    }

    /// The position of the last entry that the store has executed.
    pub(crate) fn position(&self) -> Option<OrderPosition> {
        let log = self.life.based_log()?;
        // A former leader still answers reads, but does not count as in sync until it has joined
        // and its last writes are merged.
        let awaits_merge =
            log.unconfirmed() > 0 && self.role.follower().is_some_and(|it| !it.has_joined());
        Some(OrderPosition {
            unconfirmed: log.unconfirmed(),
            in_sync: self.is_in_sync() && !awaits_merge,
            ..log.position_at(self.applied)
        })
    }

    /// See [`PeerState::preference`].
    pub(crate) fn preference(&self) -> u64 {
        let yields = if self.yields() { PeerState::YIELDS } else { 0 };
        let slow = self.pace.bottleneck().map_or(0, |_| PeerState::SLOW);
        self.health.rank << PeerState::BELOW_RANK | slow | yields | self.group.preference()
    }
}
