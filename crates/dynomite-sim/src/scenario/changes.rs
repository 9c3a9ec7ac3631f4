//! Scenarios that test planned operations: creating a ring, changing it, taking it out of service,
//! and stopping its processes.

use dynomite_api::crd::{RestorePhase, WriteOrder};
use dynomite_lifecycle::{ProcessCall, ProcessName};
use dynomite_planner::{KubernetesNode, Seen};

use super::SETTLE_TIMEOUT_MS;
use crate::time::ms;
use crate::world::World;

pub(super) fn provision(world: &mut World) -> Result<(), String> {
    if world.config.racks > 1 && world.random.one_in(4) {
        return late_node(world);
    }
    let blocked = world.config.racks > 1 && world.random.one_in(3);
    if blocked {
        set_zone(world, "c", false);
        world.until("the other racks serve", SETTLE_TIMEOUT_MS, |world| {
            let ready = world.nodes().filter(|node| node.is_ready()).count();
            ready == 2 * world.config.nodes as usize
        })?;
        world.steps(2000)?;
        set_zone(world, "c", true);
    }
    world.settle()
}

/// Tests a new ring in which one node's store starts very late. The node is allowed to start empty,
/// but the other nodes may have begun serving without it. The operator may be unable to reach the
/// node meanwhile.
fn late_node(world: &mut World) -> Result<(), String> {
    let names: Vec<String> = world.declared().into_iter().collect();
    let Some(name) = world.random.pick(&names).cloned() else {
        return Ok(());
    };
    world.until("it has a document", SETTLE_TIMEOUT_MS, |world| {
        let node = world.node(&name);
        node.is_some_and(|node| node.disk.desired.is_some())
    })?;
    let late = world.now + world.random.between(56_000, 75_000);
    world
        .ring
        .kill_container(world.index(&name), ProcessName::Store, ms(late - world.now));
    world.say(format!("the store of {name} comes late"));
    if world.random.one_in(2) {
        world.operator.mute.insert(name, late + 10_000);
    }
    world.steps(90_000)?;
    world.settle()
}

pub(crate) fn set_zone(world: &mut World, letter: &str, schedulable: bool) {
    let zone = format!("zone-{letter}");
    if let Seen::Known(nodes) = &mut world.server.objects.kubernetes_nodes {
        let node = KubernetesNode {
            zone: Some(zone.clone()),
            schedulable,
            ..KubernetesNode::default()
        };
        nodes.insert(format!("host-{zone}"), node);
    }
    world.say(format!("{zone} takes pods: {schedulable}"));
}

pub(super) fn calm_roll(world: &mut World) -> Result<(), String> {
    world.settle()?;
    world.begin_watches(false);
    let before = world.pod_uids();
    world.change_settings(300_000);
    world.steps(1000)?;
    world.settle()?;
    if world.nodes().any(|node| before.contains(&node.uid)) {
        return Err("a pod was not replaced".to_owned());
    }
    Ok(())
}

/// Tests a ring that the operator takes out of service, as for a restore. No node may answer reads,
/// even when processes die. When the ring serves again, a node that has kept its data must not copy
/// a donor.
pub(super) fn held_ring(world: &mut World) -> Result<(), String> {
    world.settle()?;
    world.hold(Some(RestorePhase::Holding));
    world.until("the ring is held", 60_000, |world| {
        let mut nodes = world.nodes();
        nodes.all(|node| !node.is_ready() && !node.reads())
    })?;
    let proofs = |world: &World| -> Vec<_> {
        let outlines = world.nodes();
        outlines.filter_map(|node| node.proof().cloned()).collect()
    };
    world.steps(2000)?;
    let before = proofs(world);
    let mut whole = true;
    for _ in 0..world.random.between(1, 4) {
        let pause = world.random.between(1000, 15_000);
        for _ in 0..pause / 500 {
            world.steps(500)?;
            if let Some(node) = world.nodes().find(|node| node.reads()) {
                return Err(format!("{} answers while the ring is held", node.name));
            }
        }
        let name = world.any_node();
        match world.random.below(4) {
            0 => world.operator_dies(pause),
            1 | 2 => world.crash_sidecar(&name),
            _ => {
                whole = false;
                world.kill_store(&name);
            }
        }
    }
    world.steps(5000)?;
    world.hold(None);
    world.settle_with_a_person()?;
    if whole && proofs(world) != before {
        return Err("a held node kept its data but copied a donor anyway".to_owned());
    }
    Ok(())
}

/// An administrator stops a process. It must stay stopped, its node must stay out of service, and
/// no other node may be taken down. After the administrator starts the process again, the node gets
/// the writes that it has missed.
pub(super) fn stopped_by_hand(world: &mut World) -> Result<(), String> {
    world.settle()?;
    let name = world.any_node();
    let (process, stop, start) = if world.random.one_in(2) {
        (
            ProcessName::Store,
            ProcessCall::StopStore,
            ProcessCall::StartStore,
        )
    } else {
        (
            ProcessName::Engine,
            ProcessCall::StopEngine,
            ProcessCall::StartEngine,
        )
    };
    let before = world.pod_uids();
    world.rest_call(&name, stop);
    world.until("the process is stopped", 60_000, |world| {
        !world.ring.nodes[world.index(&name)].runs(process)
    })?;
    for _ in 0..world.random.between(2, 6) {
        let pause = world.random.between(1000, 15_000);
        match world.random.below(4) {
            0 => world.change_settings(pause),
            1 => world.operator_dies(pause),
            _ => world.crash_sidecar(&name),
        }
        for _ in 0..pause / 500 {
            world.steps(500)?;
            if world.ring.nodes[world.index(&name)].runs(process) {
                return Err(format!("the process that a person stopped on {name} runs"));
            }
        }
        if world.pod_uids() != before {
            return Err(format!("a pod was replaced while {name} was stopped"));
        }
    }
    // Wait for the sidecar, which may be down for a moment, because it must receive the call.
    world.until("somebody listens", 10_000, |world| {
        world.ring.nodes[world.index(&name)].life().is_some()
    })?;
    world.rest_call(&name, start);
    world.settle_with_a_person()
}

/// Tests that a ring under load loses nothing when it switches between leaders and the classical
/// (leaderless) mode.
pub(super) fn order_switch(world: &mut World) -> Result<(), String> {
    world.settle()?;
    for classical in [!world.config.classical, world.config.classical] {
        world.pause(500, 3000)?;
        let order = if classical {
            WriteOrder::Classical
        } else {
            WriteOrder::One
        };
        world.pause_races();
        // Stop appending to shared lists and streams, because a leaderless ring guarantees nothing
        // for a key with concurrent writers.
        world.application.sequences = None;
        world.edit(|spec| spec.consistency.order = Some(order));
        world.until("the engines follow the spec", SETTLE_TIMEOUT_MS, |world| {
            world.runs_in_mode(classical)
        })?;
        world.settle()?;
    }
    Ok(())
}

/// Tests a ring of one rack that moves to another rack several times, and finally back to its first
/// rack. The volumes of the first rack then still hold outdated configurations.
pub(super) fn rack_returns(world: &mut World) -> Result<(), String> {
    world.settle()?;
    for rack in ["b", "c", "a"] {
        world.set_racks(&[rack]);
        world.settle()?;
    }
    Ok(())
}

/// A rack is cut off from the other racks, while its connections stay open. Then the spec makes it
/// the only rack. Tests that the other racks are not removed until this rack has their writes.
pub(super) fn silent_rack(world: &mut World) -> Result<(), String> {
    world.settle()?;
    world.cut_rack("c");
    world.pause(4000, 12_000)?;
    world.set_racks(&["c"]);
    world.steps(10_000)?;
    world.ring.heal_network();
    world.settle()
}
