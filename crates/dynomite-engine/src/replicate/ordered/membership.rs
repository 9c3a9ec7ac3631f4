//! Lists the replicas of this node's token, and determines which of them vote and which rack is
//! preferred as the leader.

use dynomite_order::{Member, Membership};
use dynomite_protocol::home::DatacenterId;

use crate::interface::Settings;
use crate::ring::Ring;

pub(super) fn membership(settings: &Settings, ring: &Ring) -> Membership {
    let (racks, own_rack) = (ring.topology().racks(), ring.topology().local_rack());
    let counted = ring.quorum_racks();
    let counts = |rack: &String| counted.is_empty() || counted.contains(rack);
    let others = racks.iter().enumerate().filter(|(at, _)| *at != own_rack);
    let peers = others.filter_map(|(_, rack)| {
        let &(_, link) = rack.nodes.iter().find(|(its, _)| *its == settings.token)?;
        Some(Member {
            id: link.into(),
            rack: rack.name.clone(),
            votes: counts(&rack.name),
        })
    });
    // Each token prefers a different rack for its leader, which spreads the leaders over the racks.
    let place = racks[own_rack]
        .nodes
        .iter()
        .position(|(its, _)| *its == settings.token)
        .unwrap_or(0);
    Membership {
        datacenter: DatacenterId::of(&settings.datacenter),
        peers: peers.collect(),
        votes: counts(&settings.rack),
        voters: if counted.is_empty() {
            racks.len()
        } else {
            counted.len()
        },
        preference: ((own_rack + racks.len() - place % racks.len()) % racks.len()) as u64,
    }
}
