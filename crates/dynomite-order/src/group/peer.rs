//! Detects from heartbeats whether one peer is reachable, unresponsive or down.

use std::time::Duration;

use dynomite_protocol::order::{LogIndex, OrderPosition, Term};

use super::clock::Skew;
use super::round_trips::RoundTrips;
use super::starts::Starts;
use crate::interface::{
    CallerId, Config, Member, NodeId, Now, PeerId, Protection, Protections, Uptime, WallTime,
    identify_bytes, streak,
};
use crate::limits::{
    HEARTBEAT_TIMEOUT_TICKS, MAX_ELECTION_TIMEOUT_TICKS, MAX_HEARTBEAT_ECHO_AGE, TICK,
};
use crate::log::Log;
use crate::message::{PeerState, Status};
use crate::volume::PeerSerial;

#[derive(Debug, Clone, Default)]
pub(crate) struct Peer {
    id: PeerId,
    rack: String,
    /// Whether the peer is a voter.
    votes: bool,
    /// Whether our outgoing connection to the peer is up.
    connected: bool,
    /// The peer's incoming connection to us.
    caller: Option<CallerId>,
    /// The peer's last heartbeat, and when it arrived by our clock.
    status: Option<Status>,
    status_at: Uptime,
    /// The last heartbeat from this rack's replica before its address changed.
    former: Option<Box<Status>>,
    /// `silent` counts the ticks since the last bytes from the peer. Once it reaches
    /// `heartbeat_timeout_ticks`, the peer counts as unreachable.
    silent: u32,
    heartbeat_timeout_ticks: u32,
    /// Consecutive ticks for which the peer has been of no use as a voter. It has been unreachable,
    /// stuck in one save of its Raft state, or its store has hung.
    missing: u32,
    skew: Option<Skew>,
    round_trips: RoundTrips,
    starts: Starts,
    /// The latest of our timestamps that the peer has echoed back.
    echo: Uptime,
    /// Whether the peer must get a heartbeat even if our state is unchanged.
    is_owed_status: bool,
}

impl Peer {
    pub(super) fn new(member: Member, known: Option<Self>) -> Self {
        let starts = known.as_ref().map_or_default(|it| it.starts);
        let former = known.as_ref().and_then(Self::last_word).cloned();
        let status_at = known.as_ref().map_or_default(Self::status_at);
        let peer = known
            .filter(|it| it.id == member.id)
            .unwrap_or_else(|| Self {
                starts,
                former: former.map(Box::new),
                status_at,
                id: member.id,
                rack: member.rack,
                heartbeat_timeout_ticks: HEARTBEAT_TIMEOUT_TICKS,
                is_owed_status: true,
                ..Self::default()
            });
        Self {
            votes: member.votes,
            ..peer
        }
    }

    /// Creates a peer for a replica in another datacenter. `channel` is the replication connection
    /// to that replica.
    pub(crate) fn behind(channel: CallerId) -> Self {
        Self {
            connected: true,
            caller: Some(channel),
            heartbeat_timeout_ticks: HEARTBEAT_TIMEOUT_TICKS,
            is_owed_status: true,
            ..Self::default()
        }
    }

    pub(crate) fn id(&self) -> PeerId {
        self.id
    }

    pub(crate) fn rack(&self) -> &str {
        &self.rack
    }

    pub(crate) fn votes(&self) -> bool {
        self.votes
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.connected
    }

    pub(crate) fn set_connected(&mut self, connected: bool) {
        self.connected = connected;
    }

    pub(super) fn caller(&self) -> Option<CallerId> {
        self.caller
    }

    /// Sets the peer's incoming connection. Returns whether the connection has changed.
    pub(crate) fn set_caller(&mut self, caller: Option<CallerId>) -> bool {
        std::mem::replace(&mut self.caller, caller) != caller
    }

    pub(crate) fn starts(&self) -> &Starts {
        &self.starts
    }

    /// Restores the version number of the peer's persistent Raft state, from the list that this
    /// replica saved before its restart.
    pub(super) fn recall(&mut self, saved: &mut Vec<PeerSerial>) {
        let rack = identify_bytes(self.rack.as_bytes());
        if let Some(saved) = saved.extract_if(.., |it| it.rack == rack).next() {
            self.starts = Starts::recalled(saved);
        }
    }

    pub(super) fn serial(&self) -> Option<PeerSerial> {
        self.starts.to_save(identify_bytes(self.rack.as_bytes()))
    }

    pub(crate) fn silent_ticks(&self) -> u32 {
        self.silent
    }

    pub(crate) fn note_bytes(&mut self) {
        self.silent = 0;
    }

    /// The peer's last heartbeat, however old.
    pub(crate) fn status(&self) -> Option<&Status> {
        self.status.as_ref()
    }

    /// The last heartbeat from this rack's replica, even if its address has changed since.
    pub(crate) fn last_word(&self) -> Option<&Status> {
        self.status().or(self.former.as_deref())
    }

    pub(crate) fn status_at(&self) -> Uptime {
        self.status_at
    }

    /// A lower bound of the peer's monotonic clock, from its last heartbeat. The time since that
    /// heartbeat is reduced by 1%, because clocks drift.
    pub(crate) fn their_time(&self, now: Now) -> Option<Duration> {
        let since = now.uptime().since(self.status_at);
        Some(self.status()?.sent_at.since(Uptime(0)) + since.saturating_sub(since / 100))
    }

    pub(crate) fn tick(&mut self, heartbeat_timeout_ticks: u32, protections: Protections) {
        // Change the timeout only while the peer has not timed out, because a longer timeout must
        // not make it look reachable again.
        if self.silent < self.heartbeat_timeout_ticks {
            self.heartbeat_timeout_ticks = heartbeat_timeout_ticks;
        }
        self.silent = self.silent.saturating_add(1);
        let is_useless = |it: &Status| it.state.volume.saving || it.state.store.hangs;
        let is_missing = (self.heard())
            .is_none_or(|it| is_useless(it) && protections.has(Protection::UselessVoter));
        self.missing = streak(self.missing, is_missing);
    }

    /// The peer's last heartbeat, if the peer is reachable in both directions.
    pub(crate) fn heard(&self) -> Option<&Status> {
        let is_heard =
            self.connected && self.caller.is_some() && self.silent < self.heartbeat_timeout_ticks;
        (self.status.as_ref()).filter(|it| is_heard && !it.misses_recipient)
    }

    pub(crate) fn with_log(&self) -> Option<(&PeerState, &OrderPosition)> {
        let status = self.heard()?;
        Some((&status.state, status.position.as_ref()?))
    }

    /// Whether the peer reports that it does not serve (it is on standby), or both connections to
    /// it are down. In the second case its process has probably exited, but it may still execute
    /// writes on the other side of a partition.
    pub(crate) fn is_away(&self) -> bool {
        let is_gone = !self.connected && self.caller.is_none();
        is_gone || self.heard().is_some_and(|status| status.state.is_away())
    }

    /// For how many ticks the peer has been *missing*: it is unreachable, or its volume or its
    /// store has been unresponsive for a long time. `None` if it is not missing.
    pub(crate) fn missing_ticks(&self) -> Option<u32> {
        let is_missing = self.heard().is_none() || self.missing >= MAX_ELECTION_TIMEOUT_TICKS;
        is_missing.then_some(self.missing.max(self.silent))
    }

    /// Whether the peer has been missing for longer than the configured limit
    /// (`DesiredOrder::wait`), so that the other replicas may continue without it. Always false if
    /// no limit is set.
    pub(crate) fn is_given_up(&self, config: &Config) -> bool {
        let wait = config.desired.and_then(|desired| desired.wait);
        let both = self.missing_ticks().zip(wait);
        both.is_some_and(|(ticks, wait)| TICK * ticks >= wait)
    }

    /// Whether the peer counts towards a majority. It must be a voter that was *admitted* (accepted
    /// again after its last restart), and its log must have this `history`, which is like Raft's
    /// cluster id.
    pub(crate) fn counts(&self, history: u64) -> bool {
        let is_admitted =
            |it: &Status| it.state.admitted && it.position.is_some_and(|at| at.history == history);
        self.votes && self.status().is_some_and(is_admitted)
    }

    pub(crate) fn hangs(&self) -> bool {
        self.status().is_some_and(|it| it.state.store.hangs)
    }

    pub(crate) fn follows(&self, term: Term) -> bool {
        self.heard()
            .is_some_and(|it| it.state.follows() == Some(term))
    }

    /// The milliseconds to add to the peer's expiry times; `None` until its clock offset is
    /// measured.
    pub(crate) fn clock_shift(&self) -> Option<i64> {
        self.skew.map(Skew::shift)
    }

    /// By how much the peer's clock may be ahead of ours after its expiry times are corrected. See
    /// [`Skew::lead`].
    pub(crate) fn clock_lead(&self) -> Option<Duration> {
        self.skew.map(Skew::lead)
    }

    pub(crate) fn has_same_time(&self) -> bool {
        self.skew.is_some_and(Skew::is_small)
    }

    pub(super) fn round_trips(&self) -> RoundTrips {
        self.round_trips
    }

    pub(crate) fn echo(&self) -> Uptime {
        self.echo
    }

    /// Whether the peer has answered a heartbeat that this replica has sent recently.
    pub(crate) fn has_heard_recently(&self, now: Now) -> bool {
        now.uptime().since(self.echo) <= MAX_HEARTBEAT_ECHO_AGE
    }

    pub(crate) fn note_echo(&mut self, echo: Uptime) {
        self.echo = self.echo.max(echo);
    }

    /// Records a heartbeat. Returns whether it is the first from a new incarnation (process) of the
    /// peer.
    pub(crate) fn handle_status(&mut self, now: Now, own_id: NodeId, status: Status) -> bool {
        let is_new = self
            .status()
            .is_none_or(|old| old.state.id != status.state.id);
        if is_new {
            (self.skew, self.echo, self.is_owed_status) = (None, Uptime(0), true);
        }
        self.status_at = now.uptime();
        if status.echo_of == own_id {
            self.is_owed_status |= self.skew.is_none();
            self.note_echo(status.echo);
            self.round_trips.note(status.round_trip(now));
            self.skew = Some(Skew::measure(self.skew, now, &status));
        }
        // Reset the count when the version of the peer's saved Raft state changes, because a save
        // has then finished. A replica of a durable ring may be saving all the time without being
        // stuck.
        if self.status().map(|it| it.state.volume.serial) != Some(status.state.volume.serial) {
            self.missing = 0;
        }
        self.starts.note(status.state);
        self.status = Some(status);
        is_new
    }

    pub(crate) fn owe_status(&mut self) {
        self.is_owed_status = true;
    }

    /// Prepares a heartbeat for the peer, if one is due or this replica's state has changed
    /// (`news`). Fills in the timestamps, and the first index and the terms of `log`, which the
    /// peer needs in order to follow this replica.
    pub(crate) fn next_status(
        &mut self,
        now: Now,
        news: bool,
        log: Option<&Log>,
    ) -> Option<Status> {
        let is_due = std::mem::take(&mut self.is_owed_status) || news;
        (is_due && self.connected).then(|| Status {
            first: log.map_or(LogIndex::ZERO, Log::first),
            terms: log.map_or(&[][..], Log::terms).to_vec(),
            sent_at: now.uptime(),
            wall: WallTime(now.unix_millis),
            echo: self.status().map_or(Uptime(0), |it| it.sent_at),
            echo_of: self.status().map_or(NodeId::NONE, |it| it.state.id),
            echo_age: now.uptime().since(self.status_at),
            earlier_serial: self.starts.earlier_serial(),
            repairs_rejections: true,
            knows_receipts: true,
            merges_entries: true,
            misses_recipient: self.status.is_some() && self.silent >= self.heartbeat_timeout_ticks,
            ..Status::default()
        })
    }
}
