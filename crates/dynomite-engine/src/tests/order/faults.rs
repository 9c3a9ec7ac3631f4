//! Faults of nodes and of the network, and their ends.

use super::network::Part;
use super::sidecar::Sidecar;
use super::store::Store;
use super::world::World;
use crate::RunState;

impl World {
    /// Nothing arrives from one node at another; the other direction still works.
    pub(super) fn block(&mut self, from: usize, to: usize) {
        self.trace(format_args!("FAULT n{from} > n{to} is blocked"));
        self.network.blocked.insert((from, to));
    }

    pub(super) fn separate(&mut self, a: usize, b: usize) {
        self.block(a, b);
        self.block(b, a);
    }

    pub(super) fn isolate(&mut self, node: usize) {
        for other in self.all().filter(|other| *other != node) {
            self.separate(node, other);
        }
    }

    pub(super) fn heal_network(&mut self) {
        self.trace(format_args!("FAULT ends: the network is whole"));
        self.network.blocked.clear();
        self.network.slow.clear();
        self.release();
    }

    /// Engine and store stand still; their clocks go on.
    pub(super) fn freeze(&mut self, node: usize) {
        self.trace(format_args!("FAULT n{node} is frozen"));
        self.nodes[node].is_frozen = true;
    }

    pub(super) fn freeze_store(&mut self, node: usize) {
        self.trace(format_args!("FAULT the store of n{node} is frozen"));
        self.nodes[node].is_store_frozen = true;
    }

    pub(super) fn thaw(&mut self, node: usize) {
        self.trace(format_args!("FAULT ends: n{node} runs"));
        self.nodes[node].is_frozen = false;
        self.nodes[node].is_store_frozen = false;
        self.release();
    }

    /// Engine and store end at once, and lose their memory.
    pub(super) fn kill(&mut self, node: usize) {
        self.trace(format_args!("FAULT n{node} is killed"));
        let place = &mut self.nodes[node];
        place.engine = None;
        place.sidecar = Sidecar::default();
        place.is_frozen = false;
        place.is_store_frozen = false;
        self.close_all(node, Part::Engine);
        let empty = Store::new(self.random.below(u64::MAX));
        self.replace_store(node, empty);
    }

    pub(super) fn replace_store(&mut self, node: usize, store: Store) {
        self.close_all(node, Part::Store);
        self.nodes[node].store = store;
        self.nodes[node].store_generation += 1;
    }

    /// Starts a killed node on standby; its sidecar copies another replica.
    pub(super) fn restart(&mut self, node: usize) {
        self.trace(format_args!("FAULT ends: n{node} starts"));
        self.start(node, RunState::Standby);
        self.nodes[node].sidecar.warm_up();
    }

    pub(super) fn set_state(&mut self, node: usize, state: RunState) {
        self.with_engine(node, |engine, now| engine.handle_state(now, state));
    }
}
