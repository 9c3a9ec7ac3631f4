//! Simulates the network between datacenters, and the *channels* over it. A channel is a
//! replication connection that the sidecars keep open between two replicas in different
//! datacenters.

use std::time::Duration;

use dynomite_api::contract::{Donor, NodeDesired};
use dynomite_protocol::home::CHANNEL_MARK;

use super::network::Part;
use super::{Ring, Timer};
use crate::time::ms;
use crate::world::{DATACENTERS, RACKS};

/// The time that a packet takes from one datacenter to another.
const DATACENTER_LATENCY: Duration = ms(50);
const RECONNECT_INTERVAL: Duration = ms(500);

/// Adds the home's other replicas as donors. Without the Secrets that link the datacenters, the
/// operator knows only the home's first replica.
pub(super) fn add_remote_donors(desired: &mut NodeDesired) {
    if let Some(first) = desired.donors.iter().find_map(|it| it.remote.clone())
        && desired.links.is_empty()
    {
        desired
            .donors
            .extend((1..RACKS.len()).map(|index| Donor::in_datacenter(&first.datacenter, index)));
    }
}

impl Ring {
    /// Divides the nodes evenly among datacenters, in the order of their indexes.
    pub(crate) fn spread_over(&mut self, datacenters: usize) {
        let size = self.nodes.len() / datacenters;
        for (index, node) in self.nodes.iter_mut().enumerate() {
            node.datacenter = index / size;
        }
        self.open_channels();
    }

    pub(super) fn are_distant(&self, a: usize, b: usize) -> bool {
        self.nodes[a].datacenter != self.nodes[b].datacenter
    }

    pub(super) fn distance(&self, a: usize, b: usize) -> Duration {
        DATACENTER_LATENCY * u32::from(self.are_distant(a, b))
    }

    pub(super) fn distance_to_donor(&self, node: usize) -> Duration {
        let donor = self.nodes[node].life().and_then(|it| it.donor());
        DATACENTER_LATENCY * u32::from(donor.is_some_and(|it| it.remote.is_some()))
    }

    /// Finds the index of the node that `donor` refers to. The donor may be in the datacenter of
    /// `node`, or in another datacenter.
    pub(super) fn find_donor(&self, node: usize, donor: &Donor) -> Option<usize> {
        let Some(remote) = &donor.remote else {
            return self.resolve(&donor.host);
        };
        let is_replica = |it: &usize| {
            let other = &self.nodes[*it];
            DATACENTERS[other.datacenter] == remote.datacenter
                && other.token() == self.nodes[node].token()
        };
        self.all()
            .filter(is_replica)
            .nth(remote.index)
            .filter(|it| self.are_linked(node, *it))
    }

    fn are_linked(&self, a: usize, b: usize) -> bool {
        let has_link = |from: usize, to: usize| {
            let desired = self.nodes[from].life().and_then(|it| it.desired());
            desired.is_some_and(|it| it.link(DATACENTERS[self.nodes[to].datacenter]).is_some())
        };
        !self.needs_links || has_link(a, b) && has_link(b, a)
    }

    pub(super) fn open_channels(&mut self) {
        self.after(RECONNECT_INTERVAL, Timer::Channels);
        for b in self.all() {
            for a in 0..b {
                let is_open = self
                    .channels
                    .get(&(a, b))
                    .is_some_and(|wire| self.is_open(*wire));
                if is_open && !self.are_linked(a, b) {
                    self.break_wires(a, b);
                }
                if !is_open
                    && self.are_linked(a, b)
                    && self.are_connected(a, b)
                    && let (Some(first), Some(second)) = (self.greeting(a, b), self.greeting(b, a))
                {
                    let wire = self.splice([a, b], [first.into(), second.into()]);
                    self.channels.insert((a, b), wire);
                }
            }
        }
    }

    /// The first line that the sidecar of `node` sends to its engine on a new connection to
    /// `other`, a replica in another datacenter. `None` if the sidecar opens no such connection.
    fn greeting(&self, node: usize, other: usize) -> Option<String> {
        let own = self.nodes[node].life()?.desired()?;
        let far = &self.nodes[other].life()?.desired()?.node;
        let is_linked =
            own.node.token == far.token && own.log.home.is_some() && self.are_distant(node, other);
        let runs = self.nodes[node].engine().is_some() && !self.is_frozen(node, Part::Sidecar);
        (is_linked && runs).then(|| format!("{}{}\n", char::from(CHANNEL_MARK), far.datacenter))
    }

    pub(super) fn break_channels(&mut self, node: usize) {
        let pairs = self
            .channels
            .keys()
            .filter(|(a, b)| node == *a || node == *b);
        for (a, b) in pairs.copied().collect::<Vec<_>>() {
            self.break_wires(a, b);
        }
    }

    /// Partitions two datacenters from each other. The connections between them are reset if
    /// `resets` is true, and otherwise just stop delivering.
    pub(crate) fn separate_datacenters(&mut self, pair: [usize; 2], resets: bool) {
        for a in self.all() {
            for b in self.all() {
                if [a, b].map(|it| self.nodes[it].datacenter) == pair {
                    self.network.blocked.extend([(a, b), (b, a)]);
                    if resets {
                        self.break_wires(a.min(b), a.max(b));
                    }
                }
            }
        }
    }
}
