//! Knows the layout of the ring: which nodes own a key, and which racks count for a quorum.
//!
//! Every rack gets every write. A rack that is still copying its data, or cannot start yet, must
//! not prevent a quorum. So the operator lists the racks that count:
//!
//! ```text
//!   racks of the ring     a   b   c   d   e   f
//!   racks that count      a   b   c                 a quorum is 2 of 3; d, e and f get the write too
//! ```
//!
//! For a moment, two nodes may use different lists. The operator changes the list by one rack at a
//! time, and only when every node has the current list. So any two majorities always share a rack.

use std::sync::Arc;

use bytes::Bytes;
use dynomite_protocol::database::Database;
use dynomite_protocol::hash::Placement;
use dynomite_protocol::ring_map::{Owners, RingMap};
use dynomite_protocol::token::Token;
use dynomite_protocol::topology::{Member, Rack, Topology};
use smallvec::SmallVec;

use crate::error_text;
use crate::interface::{LinkId, Range};

/// A key's position in the ring. Unlike the index of its segment (range of key hashes), it stays
/// valid when the ring changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    Token(Token),
    /// The place of all keys of databases 1 to 15, which the replicas of a single token hold.
    FirstGroup,
}

/// A key range that a rescale is handing over to a new owner. Requests for the range are held back
/// meanwhile.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Hold {
    pub range: Range,
    /// Whether requests have been held back for longer than the request timeout. Requests for the
    /// range then fail at once.
    pub is_overdue: bool,
}

#[derive(Debug)]
pub(crate) struct Ring {
    own: Member<LinkId>,
    topology: Topology<LinkId>,
    owners: Option<Arc<Owners>>,
    changed_at: u64,
    hold: Option<Hold>,
    first_group: Option<Token>,
    /// The index of the key range of the token `first_group`, which holds databases 1 to 15.
    /// Derived from `first_group` and `topology`.
    first_segment: Option<usize>,
    /// Whether the peers are known, from the configuration file or from a seeds provider.
    is_known: bool,
    /// The racks that count for a quorum; empty means all.
    quorum_racks: Vec<String>,
    /// The racks in the order in which they are asked. Derived from `quorum_racks` and `topology`.
    voters: Voters,
}

impl Ring {
    pub(crate) fn new(own: Member<LinkId>) -> Self {
        let topology = Topology::new(&own, &[]);
        Self {
            own,
            voters: Voters::new(&topology, &[]),
            topology,
            owners: None,
            changed_at: 0,
            hold: None,
            first_group: None,
            first_segment: None,
            is_known: false,
            quorum_racks: Vec::new(),
        }
    }

    pub(crate) fn set_peers(&mut self, peers: &[Member<LinkId>]) {
        self.topology = Topology::new(&self.own, peers);
        if let Some(owners) = &self.owners {
            self.topology.set_owners(owners);
        }
        self.set_first_group(self.first_group);
        self.is_known = true;
        self.voters = Voters::new(&self.topology, &self.quorum_racks);
    }

    pub(crate) fn set_first_group(&mut self, group: Option<Token>) {
        self.first_group = group;
        self.first_segment = self
            .first_group()
            .and_then(|it| self.topology.ensure_segment(it));
    }

    /// The token whose replicas hold databases 1 to 15; `None` if clients have only database 0.
    pub(crate) fn first_group(&self) -> Option<Token> {
        // Several datacenters without a home have only database 0, because the writes that are
        // copied between them do not carry a database number.
        self.first_group
            .filter(|_| self.topology.datacenters().len() == 1)
    }

    /// How many databases the clients have.
    pub(crate) fn databases(&self) -> u8 {
        self.first_group().map_or(1, |_| Database::COUNT)
    }

    /// The index of the key range (segment) that contains `place`. Fails with the error for the
    /// client if no known peer holds databases 1 to 15.
    pub(crate) fn segment_at(&self, place: Place) -> Result<usize, Bytes> {
        match place {
            Place::Token(token) => Ok(self.topology.segment_of(token)),
            Place::FirstGroup => self
                .first_segment
                .ok_or_else(|| error_text::reply(error_text::PEER_NOT_CONNECTED)),
        }
    }

    /// Whether the replicas of the token `group` own a key range, or hold databases 1 to 15.
    pub(crate) fn has_keys(&self, group: Token) -> bool {
        self.segment_of_group(group).is_some() || self.first_group() == Some(group)
    }

    /// Sets the racks that count for a quorum. Returns the previous list if the list has changed.
    pub(crate) fn set_quorum_racks(&mut self, mut racks: Vec<String>) -> Option<Vec<String>> {
        racks.sort_unstable();
        racks.dedup();
        if racks == self.quorum_racks {
            return None;
        }
        tracing::info!(?racks, "quorum racks changed");
        self.voters = Voters::new(&self.topology, &racks);
        Some(std::mem::replace(&mut self.quorum_racks, racks))
    }

    pub(crate) fn topology(&self) -> &Topology<LinkId> {
        &self.topology
    }

    pub(crate) fn voters(&self) -> &Voters {
        &self.voters
    }

    pub(crate) fn quorum_racks(&self) -> &[String] {
        &self.quorum_racks
    }

    pub(crate) fn is_known(&self) -> bool {
        self.is_known
    }

    /// Fails with the error for the client until the peers are known.
    pub(crate) fn check_known(&self) -> Result<(), Bytes> {
        let unknown = || error_text::reply(error_text::STATE);
        self.is_known.then_some(()).ok_or_else(unknown)
    }

    /// The key range (segment) whose replicas get the requests without keys. It is this node's
    /// range, or the first range if this node owns none.
    pub(crate) fn own_segment(&self) -> usize {
        self.segment_of_group(self.own.token).unwrap_or(0)
    }

    /// The last key range (segment) of the token `group`; `None` if that token owns no range.
    pub(crate) fn segment_of_group(&self, group: Token) -> Option<usize> {
        let token = self.owners().map_or(Some(group), |it| it.token_of(group))?;
        Some(self.topology.segment_of(token))
    }

    /// The nodes of a rack that own a key range, each with its token.
    pub(crate) fn owners_in<'a>(
        &'a self,
        rack: &'a Rack<LinkId>,
    ) -> impl Iterator<Item = (Token, LinkId)> + 'a {
        rack.nodes
            .iter()
            .copied()
            .filter(|(group, _)| self.segment_of_group(*group).is_some())
    }

    /// Which token owns each key range. Returns `None` in a ring that has never been rescaled.
    pub(crate) fn owners(&self) -> Option<&Owners> {
        self.owners.as_deref()
    }

    /// The keys that the token `group` owns. Returns `None` if the ring has never been rescaled,
    /// because each store then has only its own keys.
    pub(crate) fn range_of(&self, placement: Placement, group: Token) -> Option<Range> {
        Some(Range::owned_by(placement, self.owners.clone()?, group))
    }

    /// The ring map's epoch (its version number) at which keys last changed their owner.
    pub(crate) fn changed_at(&self) -> u64 {
        self.changed_at
    }

    /// Applies a ring map, which assigns key ranges to tokens. Returns whether any keys have
    /// changed their owner.
    pub(crate) fn set_map(&mut self, map: &RingMap) -> bool {
        let has_moved = std::mem::replace(&mut self.changed_at, map.changed_at) != map.changed_at;
        if has_moved || self.owners.is_none() {
            self.topology.set_owners(&map.owners);
            self.owners = Some(map.owners.clone().into());
            self.set_first_group(self.first_group);
        }
        has_moved
    }

    pub(crate) fn hold(&self) -> Option<&Hold> {
        self.hold.as_ref()
    }

    pub(crate) fn replace_hold(&mut self, hold: Option<Hold>) -> Option<Hold> {
        std::mem::replace(&mut self.hold, hold)
    }

    /// The number of nodes in the local rack, once the peers are known.
    pub(crate) fn rack_size(&self) -> Option<usize> {
        let rack = self.topology.racks().get(self.topology.local_rack());
        rack.filter(|_| self.is_known).map(|it| it.nodes.len())
    }

    /// Whether a rack of this datacenter has its keys on several nodes, or is about to.
    pub(crate) fn is_spread(&self) -> bool {
        let mut racks = self.topology.racks().iter();
        racks.any(|rack| rack.nodes.len() > 1)
    }
}

/// The racks in the order in which they are asked. The racks that count for a quorum come first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Voters {
    /// Position of each rack in [`Segment::local`](dynomite_protocol::topology::Segment::local).
    order: Vec<usize>,
    /// Position of the local rack in `order`.
    pub own: usize,
    /// How many racks at the front of `order` count for a quorum.
    pub count: usize,
    /// How many of the counted racks must answer for a quorum.
    pub needed: usize,
}

impl Voters {
    /// Orders the racks of the local datacenter. The racks in `counted` count for a quorum, or all
    /// racks if that list is empty. A listed rack that the ring does not have is treated as down.
    pub(crate) fn new(topology: &Topology<LinkId>, counted: &[String]) -> Self {
        let racks = topology.racks();
        let counts = |name: &str| counted.is_empty() || counted.iter().any(|rack| rack == name);
        let (mut order, others): (Vec<usize>, Vec<usize>) =
            (0..racks.len()).partition(|&rack| counts(&racks[rack].name));
        let count = order.len();
        order.extend(others);
        let own = order
            .iter()
            .position(|&rack| rack == topology.local_rack())
            .unwrap_or(0);
        let listed = if counted.is_empty() {
            racks.len()
        } else {
            counted.len()
        };
        Self {
            order,
            own,
            count,
            needed: listed / 2 + 1,
        }
    }

    /// Sorts the replicas of a key range into the order in which their racks are asked.
    pub(crate) fn arrange(&self, owners: &[LinkId]) -> SmallVec<LinkId, 3> {
        self.order.iter().map(|&rack| owners[rack]).collect()
    }
}
