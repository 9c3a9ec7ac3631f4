//! Provides a read-only view of a replica, for decisions that depend on several parts of its state.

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
    /// The last entry that this replica has acknowledged. It is later than `applied` if entries
    /// were acknowledged before the store executed them.
    pub confirmed: LogIndex,
    pub deviates: bool,
    /// The store has rejected a replicated command, and the affected keys are not repaired yet.
    pub is_damaged: bool,
    pub protections: Protections,
}

impl View<'_> {
    /// Whether optional leadership transfers should wait. That is so while another node copies this
    /// store, or while the engine has suspended such transfers.
    pub(crate) fn keeps_leader(&self) -> bool {
        self.health.is_copied || self.is_leader_pinned
    }

    pub(crate) fn home(&self) -> Option<&DesiredHome> {
        self.config.desired.as_ref()?.home.as_ref()
    }

    /// The id of this replica's log, or 0 without a log. See [`OrderPosition::history`].
    pub(crate) fn history(&self) -> u64 {
        self.life.log().map_or(0, Log::history)
    }

    /// Whether this replica accepts client requests from the engines that route them.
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

    /// Whether this replica serves clients, and is able to follow or lead.
    pub(crate) fn is_active(&self) -> bool {
        self.config.serves && self.may_follow()
    }

    /// Whether this replica can follow a leader. A replica that restarts from its own files follows
    /// a leader before it serves clients.
    pub(crate) fn may_follow(&self) -> bool {
        let has_store = |log: &Log| match self.phase {
            StorePhase::Detached | StorePhase::Releasing => false,
            StorePhase::Attaching => log.has_base(),
            _ => true,
        };
        let is_on = self.config.serves || self.resume.catches_up() && !self.config.leaves;
        is_on && self.life.log().is_some_and(has_store)
    }

    /// Whether a replica outside the home can get requests executed in the home. The home's replica
    /// that it replicates from must be serving, and replication must not lag so much that requests
    /// time out.
    pub(crate) fn reaches_home(&self) -> bool {
        let source = self.role.reader().and_then(Reader::accepted_source);
        let channel = source.and_then(|it| self.remotes.get(it));
        let lag_threshold = LAG_THRESHOLD.max(self.config.timeout);
        channel.is_some_and(Channel::serves) && self.lag.was_in_sync_within(self.now, lag_threshold)
    }

    /// Whether this replica will acknowledge no entries until it has saved its Raft hard state
    /// again.
    pub(crate) fn has_stopped_confirming(&self) -> bool {
        self.role.is_waiting() && !self.may_follow()
    }

    /// Whether the leader of this replica's current term is reachable and still leads.
    pub(crate) fn hears_leader(&self) -> bool {
        self.group
            .states()
            .any(|it| it.leads() == Some(self.election.promised()))
    }

    /// The Raft hard state that this replica would need on disk if its process ended now.
    pub(crate) fn hard_state(&self) -> HardState {
        let debt = match *self.admission {
            Admission::Awaited => None,
            Admission::Suspended(debt) => Some(debt),
            Admission::Granted => self.life.log().map(|log| log.position().into()),
        };
        // Bound the entries to recover (`up_to`) only if the replica cannot acknowledge more
        // without saving again. In a durable ring, that includes a replica that does not count
        // towards a majority yet.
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

    /// Whether the current Raft hard state is saved. Until it is, a replica neither starts to
    /// follow a leader nor wins an election.
    pub(crate) fn has_saved_state(&self) -> bool {
        self.volume
            .is_none_or(|it| it.hard_state().holds(self.hard_state()))
    }

    pub(crate) fn is_saving(&self) -> bool {
        self.volume.is_some_and(|it| it.hard_state().is_saving())
    }

    /// Whether a slow volume has kept this replica from voting or acknowledging entries for a
    /// second, because its Raft hard state is not saved yet.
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

    /// The volume's health and free space, if the store keeps its files on that volume.
    fn condition(&self) -> Option<&VolumeCondition> {
        Some(self.volume.filter(|_| self.saves_position())?.condition())
    }

    pub(crate) fn is_nearly_full(&self) -> bool {
        self.health.is_nearly_full || self.condition().is_some_and(|it| it.is_nearly_full)
    }

    /// Whether writes that add data must be refused, because too few voters have free disk space.
    /// With three racks, one full volume only takes that replica out of service. With two racks,
    /// the replica with free space still serves `DC_ONE`.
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

    /// Whether the store saves its log position among its data. Sidecars of older releases do not
    /// ask for this, because they would include that position in backups.
    pub(crate) fn saves_position(&self) -> bool {
        self.volume.is_some()
            && self
                .config
                .desired
                .is_some_and(|it| matches!(it.backlog, BacklogSize::OnVolume(_)))
    }

    /// Whether the ring syncs every write to disk, so that the store's files take the place of
    /// Raft's persistent log.
    pub(crate) fn recovers_from_disk(&self) -> bool {
        self.config.is_durable() && self.saves_position()
    }

    pub(crate) fn saved_data_id(&self) -> u64 {
        self.volume.map_or(0, |it| it.hard_state().saved().data_id)
    }

    /// The id that ties the log position in the store's files to this replica's hard state. `None`
    /// if the store cannot have an exact position.
    pub(crate) fn data_id(&self) -> Option<u64> {
        // Return no id before the first commit, because until then the log may still be replaced by
        // an unrelated log.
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

    /// Whether this replica must fetch earlier entries before it may lead. That applies after a
    /// full copy from a leader that had no majority. Without that leader's earlier entries, this
    /// replica could not merge the writes of another replica that copied a moment before.
    ///
    /// There is no wait while leader-based replication is being switched off, because the leader
    /// then accepts no writes.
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
        // A nearly full volume makes a replica unfit to lead only while enough other replicas have
        // free space. Otherwise no other leader would do better.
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
                // A follower joins only after it has saved its Raft state, so a volume that has
                // stalled keeps it from confirming anything.
                let may_join = || peer.missing_ticks().is_none();
                peer.follows(leader.term())
                    && peer.counts(self.history())
                    && !peer.hangs()
                    && (leader.progress(peer.id()).is_some() || may_join())
            })
        })
    }

    /// Whether this replica knows a leader that is followed by a majority, or that was just
    /// elected. The leader may be this replica.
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

    /// Whether quorum requests are refused, because there has been no majority for longer than an
    /// election takes.
    pub(crate) fn refuses_quorum(&self) -> bool {
        self.election.ticks_without_majority()
            >= STALL_TIMEOUT_TICKS + self.heartbeat_timeout_ticks()
            && !self.has_quorum()
    }

    /// Whether requests at the ring's usual consistency levels fail at this replica, or are about
    /// to. An engine that routes requests then fails over to a working replica, if it can reach
    /// one.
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

    /// Whether this replica keeps up with its leader. See [`OrderPosition::in_sync`].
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
        // Do not report a former leader as in sync yet, although it still answers reads. It must
        // first follow the new leader, which merges its unreplicated writes.
        let awaits_merge =
            log.unconfirmed() > 0 && self.role.follower().is_some_and(|it| !it.has_joined());
        Some(OrderPosition {
            unconfirmed: log.unconfirmed(),
            in_sync: self.is_in_sync() && !awaits_merge,
            ..log.position_at(self.applied)
        })
    }

    /// The number by which replicas are ranked as possible leaders. See [`PeerState::preference`].
    pub(crate) fn preference(&self) -> u64 {
        let yields = if self.yields() { PeerState::YIELDS } else { 0 };
        let slow = self.pace.bottleneck().map_or(0, |_| PeerState::SLOW);
        self.health.rank << PeerState::BELOW_RANK | slow | yields | self.group.preference()
    }
}
