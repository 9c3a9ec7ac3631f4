//! Defines the settings and the membership that the engine gives a replica.

use std::time::Duration;

use dynomite_protocol::home::DatacenterId;
use dynomite_protocol::order::DesiredOrder;

use super::id::PeerId;

/// The settings of a replica. They may change at any time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Config {
    /// The settings of leader-based replication. `None` switches it off, and the leader then
    /// appends a final entry that ends the log.
    pub desired: Option<DesiredOrder>,
    /// Whether another node reports that leader-based replication is switched off in its settings.
    pub is_opposed: bool,
    /// The request timeout: for how long the engine that received a client's request may retry it.
    pub timeout: Duration,
    /// Whether clients' writes may reach the store. A leader that stops serving transfers its
    /// leadership.
    pub serves: bool,
    /// Whether the process is shutting down. It exits as soon as the replica has [no unfinished
    /// work](crate::Replica::is_at_rest).
    pub leaves: bool,
    /// Whether reads usually go to the leader. Only then may the leader delay entries to a follower
    /// briefly, to batch them.
    pub reads_at_leader: bool,
    /// Whether writes usually need a majority.
    pub writes_at_quorum: bool,
}

impl Config {
    /// Whether a write is confirmed only once it is on disk. See [`DesiredOrder::is_durable`].
    pub fn is_durable(&self) -> bool {
        self.desired.is_some_and(|it| it.is_durable)
    }
}

/// The members of a Raft group, as one replica sees them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Membership {
    pub datacenter: DatacenterId,
    /// The other replicas.
    pub peers: Vec<Member>,
    /// Whether this replica is a voter.
    pub votes: bool,
    /// The number of voters, including any that are not listed in `peers`.
    pub voters: usize,
    /// Among equally suitable replicas, the replica with the lowest number leads. The number must
    /// be below 65,536.
    pub preference: u64,
}

/// Another replica in the same Raft group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub id: PeerId,
    /// The name of its rack, which identifies the replica in reports.
    pub rack: String,
    /// Whether the replica is a voter.
    pub votes: bool,
}

/// What is known about a store's data when leader-based replication starts on it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Beginning {
    /// Other replicas may have different data, even if they have the same number of keys.
    pub may_differ: bool,
    /// This store has missed writes, so its replica leads only if no other replica can. Applies
    /// only together with `may_differ`.
    pub has_missed_writes: bool,
    /// This store may be missing writes without knowing it. An engine that is now unreachable may
    /// have sent them while the ring had no leaders, and no gap in sequence numbers would reveal
    /// that.
    pub lacks_peer: bool,
    /// The data was copied from a donor when leader-based replication was already on. So this
    /// replica may have voted before, and forgotten its vote.
    pub is_late_copy: bool,
}
