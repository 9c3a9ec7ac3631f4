//! Tracks the Raft group, which is the replicas of one token, and what this replica knows about
//! each peer.

mod clock;
mod peer;
mod round_trips;
mod starts;

use std::ops::{Index, IndexMut};
use std::slice;
use std::time::Duration;

use dynomite_protocol::order::{LogIndex, OrderPosition};
use smallvec::SmallVec;

pub(crate) use self::clock::has_jumped;
pub(crate) use self::peer::Peer;
pub(crate) use self::round_trips::RoundTrips;
use crate::interface::{CallerId, Membership, Now, PeerId, Uptime};
use crate::message::{PeerState, Status};
use crate::volume::PeerSerial;

/// The Raft group as this replica sees it. See [`Membership`] for the fields. A peer's index is
/// valid until the membership changes.
#[derive(Debug, Clone)]
pub(crate) struct Group {
    peers: Vec<Peer>,
    votes: bool,
    /// Whether this replica has been one of several members of its Raft group, and a voter, at any
    /// time since the process started.
    has_voted: bool,
    size: usize,
    preference: u64,
    /// When a replica was last seen to lose its data or its votes, by our clock.
    last_loss: Uptime,
    /// The saved version numbers of peers' persistent Raft state, for racks that have not been
    /// members since this process started.
    absent: Vec<PeerSerial>,
}

impl Group {
    pub(crate) fn of_one() -> Self {
        Self {
            peers: Vec::new(),
            votes: true,
            has_voted: false,
            size: 1,
            preference: 0,
            last_loss: Uptime(0),
            absent: Vec::new(),
        }
    }

    pub(crate) fn set(&mut self, membership: Membership) {
        let mut known = std::mem::take(&mut self.peers);
        for member in membership.peers {
            let at = known.iter().position(|peer| peer.rack() == member.rack);
            self.peers
                .push(Peer::new(member, at.map(|at| known.swap_remove(at))));
        }
        (self.votes, self.size) = (membership.votes, membership.voters);
        self.has_voted |= self.votes && !self.peers.is_empty();
        self.preference = membership.preference;
        self.recall(&[]);
    }

    /// Restores the version numbers of the peers' persistent Raft state, which this replica saved
    /// before its restart. They reveal a peer that restarts from a stale volume.
    pub(crate) fn recall(&mut self, saved: &[PeerSerial]) {
        self.absent.extend(saved);
        for peer in &mut self.peers {
            peer.recall(&mut self.absent);
        }
    }

    pub(crate) fn serials(&self) -> Vec<PeerSerial> {
        let present = self.peers().filter_map(Peer::serial);
        present.chain(self.absent.iter().copied()).collect()
    }

    /// Whether this replica is no longer a voter, because its rack is being removed from the ring.
    pub(crate) fn is_dismissed(&self) -> bool {
        self.has_voted && !self.votes
    }

    /// Whether this replica is a voter.
    pub(crate) fn votes(&self) -> bool {
        self.votes
    }

    /// How many voters the Raft group has.
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    pub(crate) fn majority(&self) -> usize {
        self.size / 2 + 1
    }

    /// Whether this replica and the voters for which `holds` is true are a majority.
    pub(crate) fn is_majority(&self, holds: impl Fn(&Peer) -> bool) -> bool {
        self.voters().filter(|peer| holds(peer)).count() + usize::from(self.votes)
            >= self.majority()
    }

    pub(crate) fn peers(&self) -> slice::Iter<'_, Peer> {
        self.peers.iter()
    }

    pub(crate) fn peers_mut(&mut self) -> slice::IterMut<'_, Peer> {
        self.peers.iter_mut()
    }

    /// The peers that vote.
    pub(crate) fn voters(&self) -> impl Iterator<Item = &Peer> {
        self.peers().filter(|peer| peer.votes())
    }

    pub(crate) fn index_of(&self, id: PeerId) -> Option<usize> {
        self.peers().position(|peer| peer.id() == id)
    }

    pub(crate) fn index_of_caller(&self, caller: CallerId) -> Option<usize> {
        self.peers().position(|peer| peer.caller() == Some(caller))
    }

    /// The state of each reachable peer.
    pub(crate) fn states(&self) -> impl Iterator<Item = &PeerState> {
        self.peers().filter_map(Peer::heard).map(|it| &it.state)
    }

    /// The state and the last log position of each reachable peer that has a log.
    pub(crate) fn with_logs(&self) -> impl Iterator<Item = (&PeerState, &OrderPosition)> {
        self.peers().filter_map(Peer::with_log)
    }

    pub(crate) fn note_loss(&mut self, now: Now) {
        self.last_loss = now.uptime();
    }

    /// Whether the peer's last heartbeat was sent after any replica last lost its data. An older
    /// heartbeat that says "I have no data" proves nothing, because the peer may since have
    /// received and confirmed the lost writes.
    pub(crate) fn has_spoken_since_last_loss(&self, peer: &Peer) -> bool {
        peer.echo() > self.last_loss
    }

    /// The last entry that all peers have executed and know to be committed. They have answered all
    /// requests up to that entry.
    pub(crate) fn answered(&self) -> LogIndex {
        let answered = |it: &Status| Some(it.position?.committed.back(it.unapplied));
        self.peers()
            .map(|peer| peer.status().and_then(answered).unwrap_or_default())
            .min()
            .unwrap_or(LogIndex::MAX)
    }

    /// The round-trip time within which a majority of voters replies; zero if no majority is
    /// reachable.
    pub(crate) fn round_trip_to_majority(&self, pick: fn(RoundTrips) -> Duration) -> Duration {
        let heard = self.voters().filter(|peer| peer.heard().is_some());
        let mut times: SmallVec<Duration, 5> = heard.map(|it| pick(it.round_trips())).collect();
        times.extend(self.votes.then_some(Duration::ZERO));
        times.sort_unstable();
        times.get(self.majority() - 1).copied().unwrap_or_default()
    }

    pub(crate) fn newest_store_rank(&self) -> Option<u64> {
        self.peers()
            .filter_map(Peer::status)
            .map(|it| it.state.store_rank())
            .max()
    }

    /// By how many milliseconds this replica's clock is ahead of most other replicas.
    pub(crate) fn clock_ahead(&self) -> i64 {
        let heard = self.peers().filter(|peer| peer.heard().is_some());
        let shifts = heard.filter_map(Peer::clock_shift);
        let differing = shifts.clone().filter(|shift| *shift != 0);
        let most = differing.clone().count() * 2 > shifts.count();
        differing
            .min_by_key(|shift| shift.abs())
            .filter(|_| most)
            .unwrap_or(0)
    }

    /// This replica's rank as a candidate for leader; the lowest number is preferred. A skewed
    /// clock makes a replica the last choice, because the leader's clock interprets the absolute
    /// expiry times that clients send.
    pub(crate) fn preference(&self) -> u64 {
        self.preference + if self.clock_ahead() == 0 { 0 } else { 1 << 16 }
    }
}

impl Index<usize> for Group {
    type Output = Peer;

    fn index(&self, index: usize) -> &Peer {
        &self.peers[index]
    }
}

impl IndexMut<usize> for Group {
    fn index_mut(&mut self, index: usize) -> &mut Peer {
        &mut self.peers[index]
    }
}
