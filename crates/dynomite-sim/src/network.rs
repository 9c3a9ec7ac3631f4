//! The network between nodes: partitions, packet loss, and the positions that coordinators send.

use std::collections::BTreeSet;

use crate::client_writes::{Delivery, Payload};
use crate::world::World;

/// How often a coordinator sends its position to its peers, milliseconds.
const POSITION_MS: u64 = 1000;
/// The least latency of a position, milliseconds.
const POSITION_LATENCY_MS: u64 = 10;
/// The least and the most delay of a retransmitted packet, milliseconds.
const SENT_AGAIN_MS: (u64, u64) = (200, 5000);

impl World {
    pub fn is_cut(&self, one: &str, other: &str) -> bool {
        let pair = |a: &str, b: &str| (a.to_owned(), b.to_owned());
        self.cuts.contains(&pair(one, other)) || self.cuts.contains(&pair(other, one))
    }

    /// Cuts a rack off from all other nodes; the operator and clients reach it.
    pub fn cut_rack(&mut self, letter: &str) {
        let mut names = self.declared();
        names.extend(self.nodes.keys().cloned());
        let inside = |name: &String| name.contains(&format!("dc1-{letter}-"));
        for one in names.iter().filter(|name| inside(name)) {
            for other in names.iter().filter(|name| !inside(name)) {
                self.cuts.insert((one.clone(), other.clone()));
            }
        }
        self.say(format!("rack dc1-{letter} is cut off"));
    }

    pub(crate) fn is_lost(&mut self) -> bool {
        let percent = self.config.loss_percent;
        percent > 0 && self.random.below(100) < percent
    }

    /// The extra delay of data that is sent now, milliseconds: a lost packet is retransmitted.
    pub(crate) fn late_by(&mut self) -> u64 {
        if self.is_lost() {
            self.random.between(SENT_AGAIN_MS.0, SENT_AGAIN_MS.1)
        } else {
            0
        }
    }

    /// Ends all partitions.
    pub fn heal(&mut self) {
        self.cuts.clear();
        self.say("the network is whole");
    }

    /// Delays a delivery so that a connection keeps its order.
    pub(crate) fn in_order(&mut self, incarnation: &str, node: &str, due: u64) -> u64 {
        let link = (incarnation.to_owned(), node.to_owned());
        let last = self.writes.links.entry(link).or_default();
        *last = due.max(*last);
        *last
    }

    /// Coordinators send their positions, and every engine notes which coordinators are connected.
    pub(crate) fn tell_numbers(&mut self) {
        if !self.config.numbers {
            return;
        }
        if self.now.is_multiple_of(POSITION_MS) {
            self.send_positions();
        }
        let names = self.running();
        for name in &names {
            let connected = self.heard_by(name);
            let now = self.now;
            if let Some(engine) = self.engine_of(name) {
                engine.numbers.hears(&connected, now);
            }
        }
    }

    fn send_positions(&mut self) {
        let mut words = Vec::new();
        for node in self.nodes.values() {
            let (Some(engine), Some(desired)) = (&node.engine, &node.disk.desired) else {
                continue;
            };
            for other in self.nodes.values().filter(|other| other.name != node.name) {
                let Some(theirs) = &other.disk.desired else {
                    continue;
                };
                let known = node.peers.get(&other.name) == Some(&other.address);
                if !known || theirs.node.datacenter != desired.node.datacenter {
                    continue;
                }
                let given = engine.numbers.given(theirs.node.token);
                let from = (node.name.clone(), engine.incarnation.clone());
                words.push((from, other.name.clone(), other.address.clone(), given));
            }
        }
        for (from, node, address, given) in words {
            let due = self.now + POSITION_LATENCY_MS + self.late_by();
            let due = self.in_order(&from.1, &node, due);
            self.writes.coming.push(Delivery {
                due,
                what: Payload::Position(given),
                from,
                node,
                address,
            });
        }
    }

    /// The incarnations that have a connection to a node, its own included.
    fn heard_by(&self, name: &str) -> BTreeSet<String> {
        let Some(own) = self.nodes.get(name) else {
            return BTreeSet::new();
        };
        let others = self.nodes.values().filter(|other| {
            let known = other.peers.get(name) == Some(&own.address);
            other.name == name || (known && !self.is_cut(&other.name, name))
        });
        others
            .filter_map(|other| Some(other.engine.as_ref()?.incarnation.clone()))
            .collect()
    }

    /// Performs an exact cut. The copy gets the donor's data, and its engine adopts the donor's
    /// received writes and keeps only later held writes. The engine's and the lifecycle's tests
    /// cover the real procedure.
    pub(crate) fn cut_exactly(&mut self, name: &str) {
        if !self.config.numbers {
            return;
        }
        let Some(donor) = self.nodes.get(name).and_then(|node| {
            let donor = node.life.as_ref()?.donor()?;
            self.nodes.get(&donor.name)
        }) else {
            return;
        };
        let (Some(theirs), Some(source)) = (&donor.store, &donor.engine) else {
            return;
        };
        let (has, numbers) = (theirs.has.clone(), source.numbers.clone());
        let Some(node) = self.nodes.get_mut(name) else {
            return;
        };
        let (Some(store), Some(engine)) = (&mut node.store, &mut node.engine) else {
            return;
        };
        store.has = has;
        let writes = &self.writes.all;
        let late = |write: usize| {
            let entry = writes.get(write).filter(|entry| entry.number > 0)?;
            let of = (entry.coordinator.1.clone(), entry.number);
            (!numbers.is_past(&of.0, of.1)).then_some(of)
        };
        engine.held.retain(|(_, write)| late(*write).is_some());
        let held: Vec<(String, u64)> = engine.held.iter().filter_map(|h| late(h.1)).collect();
        engine.numbers.adopt(&numbers, &held);
    }
}
