//! What the host tells a replica about its surroundings.

use std::time::Duration;

use dynomite_protocol::home::DatacenterId;
use dynomite_protocol::order::DesiredOrder;

use super::id::PeerId;

/// The settings of a replica. They may change at any time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Config {
    /// `None` asks for no order: a leader then writes the last entry.
    pub desired: Option<DesiredOrder>,
    /// Whether another node says that it does not want the order.
    pub is_opposed: bool,
    /// How long a coordinator may submit an operation again.
    pub timeout: Duration,
    /// Whether writes may reach the store. A leader that stops serving hands over.
    pub serves: bool,
    /// Whether the process ends as soon as the replica is [at rest](crate::Replica::is_at_rest).
    pub leaves: bool,
    /// Whether reads usually go to the leader. Only then may a follower get entries a moment later.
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

/// The replicas of a group, as one of them sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Membership {
    pub datacenter: DatacenterId,
    /// The other replicas.
    pub peers: Vec<Member>,
    /// Whether this replica counts for a majority.
    pub votes: bool,
    /// How many replicas count, including any that are missing from `peers`.
    pub voters: usize,
    /// Among equal replicas, the lowest number leads. It must be below 65,536.
    pub preference: u64,
}

/// Another replica of the group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub id: PeerId,
    /// Its name in reports.
    pub rack: String,
    /// Whether it counts for a majority.
    pub votes: bool,
}

/// What is known about a store's data when the order begins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Beginning {
    /// Other replicas may have other data, although they have as many keys.
    pub may_differ: bool,
    /// With `may_differ`: this store has missed writes, so it leads only if no other can.
    pub has_missed_writes: bool,
    /// An engine that is cut off may have distributed writes that this store lacks, and no gap shows them.
    pub lacks_peer: bool,
    /// The data was copied while the order was wanted, so this replica may have forgotten an election.
    pub is_late_copy: bool,
}
