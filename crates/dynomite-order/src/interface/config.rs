//! The settings and the membership that the host gives a replica.

use std::time::Duration;

use dynomite_protocol::home::DatacenterId;
use dynomite_protocol::order::DesiredOrder;

use super::id::PeerId;

/// The settings of a replica. They may change at any time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Config {
    /// The settings of the order. `None` switches the order off: the leader then appends a final
    /// entry that ends the log.
    pub desired: Option<DesiredOrder>,
    /// Whether another node reports that the order is switched off in its settings.
    pub is_opposed: bool,
    /// The request timeout: for how long a coordinator may retry an operation.
    pub timeout: Duration,
    /// Whether clients' writes may reach the store. A leader that stops serving transfers its
    /// leadership.
    pub serves: bool,
    /// Whether the process is shutting down, and exits as soon as the replica is [at
    /// rest](crate::Replica::is_at_rest).
    pub leaves: bool,
    /// Whether reads usually go to the leader. Only then may the leader delay entries to a follower
    /// briefly, to batch them.
    pub reads_at_leader: bool,
    /// Whether writes usually need a majority.
    pub writes_at_quorum: bool,
}

impl Config {
    /// See [`DesiredOrder::is_durable`].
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

/// Another replica of the group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub id: PeerId,
    /// The name of its rack, which identifies the replica in reports.
    pub rack: String,
    /// Whether the replica is a voter.
    pub votes: bool,
}

/// What is known about a store's data when the order begins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Beginning {
    /// Other replicas may have different data, even if they have the same number of keys.
    pub may_differ: bool,
    /// Only with `may_differ`: this store has missed writes, so it leads only if no other replica
    /// can.
    pub has_missed_writes: bool,
    /// An unreachable engine may have replicated writes without a leader that never arrived here,
    /// and no gap would reveal them.
    pub lacks_peer: bool,
    /// The data was copied when the order was already switched on, so this replica may have voted
    /// before and forgotten it.
    pub is_late_copy: bool,
}
