//! Injects and heals network partitions and frozen processes.

use super::network::Part;
use super::{Freeze, Node, Ring};
use crate::time::ms;

impl Ring {
    /// Blocks all packets from one node to another. The other direction still works.
    pub fn block(&mut self, from: usize, to: usize) {
        self.say(format!(
            "nothing arrives from {} at {}",
            self.nodes[from].name, self.nodes[to].name
        ));
        self.network.blocked.insert((from, to));
    }

    /// Makes the connections that one node opens to another carry no data. They are still accepted,
    /// as behind a broken proxy.
    pub fn block_dials(&mut self, from: usize, to: usize) {
        self.say(format!(
            "the connections from {} to {} lose their packets",
            self.nodes[from].name, self.nodes[to].name
        ));
        self.network.dead_dials.insert((from, to));
    }

    pub fn separate(&mut self, a: usize, b: usize) {
        self.block(a, b);
        self.block(b, a);
    }

    pub fn isolate(&mut self, node: usize) {
        self.cut_off(&[node]);
    }

    /// Cuts some nodes off from all other nodes. The operator and clients reach both sides.
    pub fn cut_off(&mut self, side: &[usize]) {
        for &node in side {
            self.say(format!("{} is cut off", self.nodes[node].name));
            for other in self.all().filter(|other| !side.contains(other)) {
                self.network.blocked.extend([(node, other), (other, node)]);
            }
        }
    }

    /// Resets the connections that cross the partition. Their packets in flight are lost.
    pub(crate) fn break_blocked_connections(&mut self) {
        for (from, to) in self.network.blocked.clone() {
            self.break_connections(from, to);
        }
    }

    pub(crate) fn is_partitioned(&self) -> bool {
        !self.network.blocked.is_empty() || !self.network.dead_dials.is_empty()
    }

    pub fn end_partitions(&mut self) {
        self.say("the network is whole");
        self.network.blocked.clear();
        self.network.dead_dials.clear();
        self.release();
    }

    /// Heals all faults of nodes and network links, except faults that involve one of the `broken`
    /// nodes.
    pub(crate) fn heal_except(&mut self, broken: &[usize]) {
        let stays = |way: &(usize, usize)| broken.contains(&way.0) || broken.contains(&way.1);
        self.network.blocked.retain(stays);
        self.network.dead_dials.retain(stays);
        self.network.loss_percent = 0;
        for node in self.all().filter(|it| !broken.contains(it)) {
            self.thaw(node);
            (self.nodes[node].slowdown, self.nodes[node].disk.fails) = (None, false);
        }
        self.release();
    }

    /// Whether the node, or a network link to or from it, has a lasting fault.
    pub(crate) fn is_troubled(&self, node: usize) -> bool {
        let pod = &self.nodes[node];
        pod.freeze != Freeze::Nothing
            || pod.slowdown.is_some()
            || pod.disk.fails
            || self.is_cut(node)
    }

    fn is_cut(&self, node: usize) -> bool {
        let mut ways = self.network.blocked.iter().chain(&self.network.dead_dials);
        ways.any(|way| way.0 == node || way.1 == node)
    }

    pub(super) fn date_cuts(&mut self) {
        for node in self.all() {
            let since = self.nodes[node].cut_at.unwrap_or(self.now);
            let cut_at = self.is_cut(node).then_some(since);
            let pod = &mut self.nodes[node];
            (pod.cut_at, pod.parted_at) = (cut_at, cut_at.or(pod.parted_at));
            if cut_at.is_some() {
                pod.cut_until = self.now;
            }
        }
    }

    pub fn heal_network(&mut self) {
        self.network.slow.clear();
        self.end_partitions();
    }

    pub fn freeze(&mut self, node: usize, what: Freeze) {
        let pod = &mut self.nodes[node];
        if pod.has_pod() && pod.freeze < what {
            (pod.freeze, pod.parted_at) = (what, Some(self.now));
            self.say(format!("{} is frozen: {what:?}", self.nodes[node].name));
        }
    }

    pub fn thaw(&mut self, node: usize) {
        if std::mem::take(&mut self.nodes[node].freeze) != Freeze::Nothing {
            self.say(format!("{} runs again", self.nodes[node].name));
            self.release();
            self.wake(node, ms(40));
        }
    }

    /// Simulates that Kubernetes deletes a pod by force while its machine is only frozen. The
    /// orphaned pod keeps its connections and its clients. It moves to a new node index, which this
    /// returns. The old index is left without a pod and a volume.
    pub fn orphan_pod(&mut self, node: usize) -> usize {
        self.freeze(node, Freeze::Pod);
        self.note_failure(node);
        let (orphan, name) = (self.nodes.len(), self.nodes[node].name.clone());
        let mut pod = std::mem::replace(&mut self.nodes[node], Node::new(name));
        pod.name.push_str("-orphan");
        pod.address.clone_from(&pod.name);
        self.nodes.push(pod);
        self.network.renumber(node, orphan);
        self.move_clients(node, orphan);
        self.start_ticks(orphan);
        orphan
    }

    pub(super) fn is_frozen(&self, node: usize, part: Part) -> bool {
        let freeze = self.nodes[node].freeze;
        match part {
            Part::Engine | Part::Sidecar => freeze == Freeze::Pod,
            Part::Store => freeze != Freeze::Nothing,
            Part::Client(_) | Part::Nobody => false,
        }
    }
}
