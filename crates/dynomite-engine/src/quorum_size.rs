//! Which racks of the datacenter count for a quorum.
//!
//! Every rack gets every write. A rack that is still copying its data, or cannot start yet, must
//! not keep a quorum from being reached, so the operator names the racks that count:
//!
//! ```text
//!   racks of the ring     a   b   c   d   e   f
//!   racks that count      a   b   c                 a quorum is 2 of 3; d, e and f get the write too
//! ```
//!
//! Two coordinators may use two lists for a moment. The operator changes the list by one rack and
//! only when every coordinator has the current list: then two majorities always share a rack.

use dynomite_protocol::topology::Topology;
use smallvec::SmallVec;

use crate::command::Access;
use crate::engine::Engine;
use crate::job_and_merge::JobPart;
use crate::output::LinkId;

/// The racks in the order in which they are asked; racks that count come first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Voters {
    /// Position of each rack in [`Segment::local`](dynomite_protocol::topology::Segment::local).
    order: Vec<usize>,
    /// Position of the local rack in `order`.
    pub(crate) own: usize,
    /// How many racks at the front of `order` count.
    pub(crate) count: usize,
    /// How many of them must answer for a quorum.
    pub(crate) needed: usize,
}

impl Voters {
    /// The racks of the local datacenter, of which `counted` count; all if it is empty. A rack on
    /// the list that the ring does not have counts as one that is down.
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

    /// The owners of a segment, in the order in which their racks are asked.
    pub(crate) fn arrange(&self, owners: &[LinkId]) -> SmallVec<[LinkId; 3]> {
        self.order.iter().map(|&rack| owners[rack]).collect()
    }
}

impl JobPart {
    /// How many racks get it. Racks outside the quorum need every write, but no read.
    pub(crate) fn racks_asked(&self) -> usize {
        match self.question.access {
            Access::Read => self.question.voters,
            Access::Write => self.votes.len(),
        }
    }
}

impl Engine {
    /// Sets the racks that count for a quorum, in any order; empty means all. Requests in flight
    /// keep their old quorum.
    pub fn set_quorum_racks(&mut self, mut racks: Vec<String>) {
        racks.sort_unstable();
        racks.dedup();
        if racks != self.quorum_racks {
            tracing::info!(?racks, "quorum racks changed");
            self.voters = Voters::new(&self.topology, &racks);
            let former = std::mem::replace(&mut self.quorum_racks, racks);
            self.note_new_racks(former);
        }
    }
}
