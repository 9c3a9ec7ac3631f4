//! Defines the faults that the tests inject into a key migration, and the nodes that they hit.

use dynomite_lifecycle::ProcessName;
use dynomite_sim::time::ms;

use super::mover::{BYSTANDER, Mover, SOURCE, TARGET};

#[derive(Clone, Copy, Debug)]
pub(super) enum Role {
    Leader(usize),
    Follower(usize),
}

pub(super) const ROLES: [Role; 5] = [
    Role::Leader(SOURCE),
    Role::Leader(TARGET),
    Role::Follower(SOURCE),
    Role::Follower(TARGET),
    Role::Follower(BYSTANDER),
];

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    PowerCut,
    Kill(ProcessName),
    SidecarCrash,
    FrozenPod,
    FrozenStore,
    Partition,
    /// The node reaches only the replicas of its own token, so it stays their leader or follower.
    PartitionFromOtherGroups,
    /// The node's messages arrive, but it receives no messages.
    Deafness,
    BrokenConnections,
}

pub(super) const FAULTS: [Fault; 10] = [
    Fault::PowerCut,
    Fault::Kill(ProcessName::Engine),
    Fault::Kill(ProcessName::Store),
    Fault::SidecarCrash,
    Fault::FrozenPod,
    Fault::FrozenStore,
    Fault::Partition,
    Fault::PartitionFromOtherGroups,
    Fault::Deafness,
    Fault::BrokenConnections,
];

impl Fault {
    /// Whether the node loses writes that it has confirmed. Two such faults among the replicas of a
    /// token may lose acknowledged writes.
    pub(super) fn is_crash(self) -> bool {
        matches!(self, Self::PowerCut | Self::Kill(_))
    }
}

impl Mover {
    pub(super) fn node(&mut self, role: Role) -> usize {
        let (Role::Leader(group) | Role::Follower(group)) = role;
        let leader = self.world.leader(group).unwrap_or(group);
        let followers: Vec<usize> = self
            .world
            .replicas(group)
            .filter(|it| *it != leader)
            .collect();
        match role {
            Role::Leader(_) => leader,
            Role::Follower(_) => self.world.random.choose(&followers),
        }
    }

    pub(super) fn strike(&mut self, node: usize, fault: Fault) {
        let world = &mut self.world;
        let others = world.all().filter(|it| *it != node);
        match fault {
            Fault::PowerCut => world.kill(node),
            Fault::Kill(process) => world.kill_process(node, process),
            Fault::SidecarCrash => world.crash_sidecar(node, ms(500)),
            Fault::FrozenPod => world.freeze(node),
            Fault::FrozenStore => world.freeze_store(node),
            Fault::Partition => world.isolate(node),
            Fault::PartitionFromOtherGroups => {
                let group: Vec<usize> = world.replicas(node).collect();
                others
                    .filter(|it| !group.contains(it))
                    .for_each(|other| world.separate(node, other));
            }
            Fault::Deafness => others.for_each(|other| world.block(other, node)),
            Fault::BrokenConnections => others.for_each(|other| {
                world.break_connections(node, other);
                world.break_connections(other, node);
            }),
        }
    }

    pub(super) fn heal(&mut self) {
        self.world.heal_network();
        self.unreached.clear();
        for node in self.world.all() {
            self.world.thaw(node);
            if !self.world.nodes[node].has_pod() {
                self.world.restart(node);
            }
        }
        self.rush();
    }
}
