//! The replicas of this node's token: which of them vote, and which rack is preferred as the leader.

use super::replica_silence::Peer;
use crate::engine::Engine;

impl Engine {
    /// Gives the replica the other replicas of its token, after a change of the ring or its racks.
    pub(crate) fn find_replicas(&mut self) {
        let (token, own_rack) = (self.settings.token, self.topology.local_rack());
        let counts = |rack: &str| {
            self.quorum_racks.is_empty() || self.quorum_racks.iter().any(|it| it == rack)
        };
        let mut known = std::mem::take(&mut self.replica.peers);
        let racks = self.topology.racks();
        for (_, rack) in racks.iter().enumerate().filter(|(at, _)| *at != own_rack) {
            let Some(&(_, link)) = rack.nodes.iter().find(|(its, _)| *its == token) else {
                continue;
            };
            let old = known
                .iter()
                .position(|peer| peer.link == link)
                .map(|at| known.swap_remove(at));
            let mut peer = old.unwrap_or_else(|| Peer::new(link, rack.name.clone()));
            peer.votes = counts(&rack.name);
            self.replica.peers.push(peer);
        }
        let voters = if self.quorum_racks.is_empty() {
            racks.len()
        } else {
            self.quorum_racks.len()
        };
        let own_rack_counts = counts(&self.settings.rack);
        // Each token prefers another rack, which spreads the leaders.
        let place = racks[own_rack]
            .nodes
            .iter()
            .position(|(its, _)| *its == token)
            .unwrap_or(0);
        self.replica.preference =
            ((own_rack + racks.len() - place % racks.len()) % racks.len()) as u64;
        (self.replica.voters, self.replica.votes, self.replica.review) =
            (voters, own_rack_counts, true);
        self.routes.is_due = true;
        self.find_sessions_of_replicas();
    }

    pub(crate) fn note_new_racks(&mut self, former: Vec<String>) {
        if self.replica.has_settled_racks() {
            self.switch.former_racks = former;
        }
        self.find_replicas();
        self.replica.note_new_racks();
    }

    pub(super) fn find_sessions_of_replicas(&mut self) {
        let token = u64::from(self.settings.token.0);
        for index in 0..self.replica.peers.len() {
            let peer = &mut self.replica.peers[index];
            let its = self
                .switch
                .hellos
                .iter()
                .filter(|(_, (it, _))| it.token == token && it.rack == peer.rack);
            let newest = its.max_by_key(|(_, (_, heard))| *heard).map(|(id, _)| *id);
            if std::mem::replace(&mut peer.session, newest) != newest {
                self.replica.start_over_with(index);
            }
        }
    }
}
