//! The faults and the operations of a schedule.

use serde::{Deserialize, Serialize};

use super::shape::Shape;
use crate::random::Random;
use crate::ring::{Freeze, Slowdown};

/// A node by its role at the moment of an action, so that a schedule keeps its meaning when elections end
/// differently. Numbers wrap around.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Who {
    /// The leader of the step's token. Without one, its first replica.
    Leader,
    /// One of the token's other replicas.
    Other(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Victim {
    Store,
    Engine,
    StoreContainer,
    EngineContainer,
    /// The pod is gone at once.
    Pod,
    /// The machine loses its power, and with it the last second of its files.
    Power,
    /// The pod goes, and its zone takes no other pod.
    Zone,
    Volume,
}

/// Racks are sets of bits, from the lowest for rack `a`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Action {
    Kill(Who, Victim),
    /// All other replicas of the token fail together.
    KillAllBut(Who, Victim),
    KillSidecar(Who),
    /// A person deletes the pod gracefully.
    Delete(Who),
    /// All machines lose their power.
    Blackout,
    Freeze(Who, Freeze),
    Slow(Who, Slowdown),
    /// The engine's files give `EIO`.
    FailVolume(Who),
    /// A machine's clock is off by so many milliseconds.
    SetClock(Who, i64),
    Isolate(Who),
    CutRacks(u8),
    Separate(Who, Who),
    /// Nothing arrives from the first node at the second.
    Block(Who, Who),
    /// The connections that the first node opens to the second lose their packets.
    BlockDials(Who, Who),
    /// The connections across all cuts are reset.
    Reset,
    /// So many packets in a hundred are lost.
    LosePackets(u64),
    /// A client sends a write whose effect every follower's store rejects.
    Reject,
    /// A client flushes a database that has no judged keys.
    Flush,
    /// The operator is away for so many milliseconds.
    KillOperator(u64),
    /// The operator cannot ask a node for so many milliseconds.
    Mute(Who, u64),
    /// The step's datacenter loses its ways to the other datacenters.
    CutDatacenter,
    /// All faults end.
    Heal,
    /// All faults end, and the ring comes to rest.
    Settle,

    Roll,
    Replace(Who),
    SetRacks(u8),
    SetSize(u32),
    /// The ring changes between leaders and the classical mode.
    SwitchOrder,
    /// The step's datacenter becomes the home.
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

/// Each line is switched on or off for a whole run, so that rare pairs meet often in some runs.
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
    /// Whether a ring of this shape has such a fault or operation.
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

    /// A single rack takes its files for the truth, and nothing records what they lack.
    pub(super) fn needs_replicas(self) -> bool {
        matches!(
            self,
            Self::Kill(_, Victim::Power | Victim::Volume) | Self::Blackout | Self::Replace(_)
        )
    }

    /// Whether a replica that serves may miss writes because of it.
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
