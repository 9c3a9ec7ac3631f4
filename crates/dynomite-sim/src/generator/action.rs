//! Defines the faults and operations from which the generator builds a random test schedule.

use serde::{Deserialize, Serialize};

use super::shape::Shape;
use crate::random::Random;
use crate::ring::{Freeze, Slowdown};

/// Selects a node by its role at the moment of the action, so that a saved schedule keeps its
/// meaning even if elections have other winners. An index beyond the last replica wraps around.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Who {
    /// The leader of the token that the schedule's step targets, or that token's first replica if
    /// there is no leader.
    Leader,
    /// The replica with this index among the token's replicas other than `Leader`.
    Other(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Victim {
    Store,
    Engine,
    StoreContainer,
    EngineContainer,
    /// The pod is removed at once, without a graceful shutdown.
    Pod,
    /// The machine loses power, which loses up to the last second of writes to its files.
    Power,
    /// The pod is removed, and no new pod can be scheduled in its zone.
    Zone,
    Volume,
}

/// A fault or an operation that a test schedule applies to the ring. A `u8` is a set of racks as a
/// bit mask, whose lowest bit is rack `a`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Action {
    Kill(Who, Victim),
    /// All replicas of the token fail together, except the selected replica.
    KillAllBut(Who, Victim),
    KillSidecar(Who),
    /// An administrator deletes the pod gracefully.
    Delete(Who),
    /// All machines lose their power.
    Blackout,
    Freeze(Who, Freeze),
    Slow(Who, Slowdown),
    /// The engine's file operations fail with `EIO`.
    FailVolume(Who),
    /// Offsets a machine's clock by this number of milliseconds.
    SetClock(Who, i64),
    Isolate(Who),
    CutRacks(u8),
    Separate(Who, Who),
    /// Drops all packets from the first node to the second.
    Block(Who, Who),
    /// The connections that the first node opens to the second lose their packets.
    BlockDials(Who, Who),
    /// Resets the connections that cross a network partition.
    Reset,
    /// The network loses this percentage of packets.
    LosePackets(u64),
    /// A client sends a write that the leader's store executes, but that every follower's store
    /// rejects.
    Reject,
    /// A client flushes a database that has none of the keys that the simulation checks.
    Flush,
    /// The operator is down for this number of milliseconds.
    KillOperator(u64),
    /// The operator cannot reach a node's sidecar for this number of milliseconds.
    Mute(Who, u64),
    /// The datacenter that this step targets is cut off from the other datacenters.
    CutDatacenter,
    /// All faults end.
    Heal,
    /// All faults end, and the simulation runs until the ring has settled.
    Settle,

    Roll,
    Replace(Who),
    SetRacks(u8),
    SetSize(u32),
    /// Switches the ring between the mode with leaders and the classical (leaderless) mode.
    SwitchOrder,
    /// The datacenter that this step targets becomes the home.
    Switchover,
}

type Draw = fn(&mut Random) -> Action;

fn who(random: &mut Random) -> Who {
    if random.one_in(3) {
        Who::Leader
    } else {
        Who::Other(random.choose(&[0, 1, 2, 3]))
    }
}

fn pair(random: &mut Random, make: fn(Who, Who) -> Action) -> Action {
    let first = who(random);
    let second = match first {
        Who::Other(_) if !random.one_in(3) => Who::Leader,
        Who::Other(number) => Who::Other(number + 1),
        Who::Leader => Who::Other(random.choose(&[0, 1, 2, 3])),
    };
    make(first, second)
}

fn racks(random: &mut Random) -> u8 {
    u8::try_from(random.between(1, 31)).expect("five bits")
}

/// The kinds of action, each as a function that draws a random action. A run uses a random subset
/// of the kinds, so that otherwise rare combinations occur often in some runs.
pub(super) const KINDS: [Draw; 27] = [
    |it| Action::Kill(who(it), it.choose(&[Victim::Store, Victim::StoreContainer])),
    |it| {
        Action::Kill(
            who(it),
            it.choose(&[Victim::Engine, Victim::EngineContainer]),
        )
    },
    |it| Action::Kill(who(it), it.choose(&[Victim::Pod, Victim::Power])),
    |it| {
        Action::Kill(
            who(it),
            it.choose(&[Victim::Zone, Victim::Zone, Victim::Volume]),
        )
    },
    |it| {
        let what = it.choose(&[Victim::Store, Victim::Engine, Victim::Pod]);
        Action::KillAllBut(who(it), what)
    },
    |it| Action::KillSidecar(who(it)),
    |it| Action::Delete(who(it)),
    |it| {
        if it.one_in(3) {
            Action::Blackout
        } else {
            Action::Delete(who(it))
        }
    },
    |it| Action::Freeze(who(it), it.choose(&[Freeze::Pod, Freeze::Store])),
    |it| {
        use Slowdown::{Disk, Engine, Network, Store};
        Action::Slow(who(it), it.choose(&[Engine, Store, Disk, Network]))
    },
    |it| Action::FailVolume(who(it)),
    |it| Action::SetClock(who(it), it.choose(&[-3_600_000, -400, 15, 4000])),
    |it| Action::Isolate(who(it)),
    |it| Action::CutRacks(racks(it)),
    |it| pair(it, Action::Separate),
    |it| pair(it, Action::Block),
    |it| pair(it, Action::BlockDials),
    |it| {
        if it.one_in(2) {
            Action::Reset
        } else {
            Action::LosePackets(it.choose(&[10, 30]))
        }
    },
    |_| Action::Reject,
    |_| Action::Flush,
    |it| {
        let away = it.between(1000, 30_000);
        if it.one_in(2) {
            Action::KillOperator(away)
        } else {
            Action::Mute(who(it), away)
        }
    },
    |it| it.choose(&[Action::CutDatacenter, Action::Switchover]),
    |_| Action::Roll,
    |it| Action::Replace(who(it)),
    |it| Action::SetRacks(racks(it)),
    |it| Action::SetSize(it.choose(&[1, 2, 3])),
    |_| Action::SwitchOrder,
];

impl Action {
    /// Whether this action is possible in a ring with the configuration `shape`.
    pub(super) fn fits(self, shape: &Shape) -> bool {
        let (is_linked, has_replicas) = (shape.datacenters > 1, shape.racks > 1);
        match self {
            Self::CutDatacenter | Self::Switchover => is_linked,
            Self::KillAllBut(..) => shape.is_reckless && shape.racks > 2,
            Self::SetSize(_) | Self::SwitchOrder if shape.has_search => false,
            Self::Flush => shape.has_databases,
            Self::Reject => !shape.is_classical,
            Self::FailVolume(_) => !shape.is_in_memory,
            _ if self.needs_replicas() && !has_replicas => false,
            Self::Kill(_, Victim::Power | Victim::Volume) => !shape.is_in_memory,
            Self::Blackout => !is_linked,
            Self::SetRacks(_) => has_replicas && !is_linked,
            Self::SetSize(_) => !is_linked && !shape.is_classical,
            Self::SwitchOrder => {
                has_replicas && !is_linked && !shape.is_durable && !shape.has_databases
            }
            _ => true,
        }
    }

    /// Whether the action needs a ring of several racks, because it destroys writes on a node's
    /// disk. A ring with a single rack trusts its own files, so it would lose those writes without
    /// reporting the loss.
    pub(super) fn needs_replicas(self) -> bool {
        matches!(
            self,
            Self::Kill(_, Victim::Power | Victim::Volume) | Self::Blackout | Self::Replace(_)
        )
    }

    /// Whether this action can make a replica miss writes while it keeps serving.
    pub(super) fn hides_writes(self) -> bool {
        !matches!(
            self,
            Self::Kill(..)
                | Self::KillAllBut(..)
                | Self::KillSidecar(_)
                | Self::Delete(_)
                | Self::Blackout
                | Self::KillOperator(_)
                | Self::Mute(..)
                | Self::Heal
                | Self::Settle
                | Self::Roll
                | Self::Replace(_)
                | Self::SetSize(_)
        )
    }
}
