//! Scenarios in which processes, volumes, machines or clocks fail.

use dynomite_api::contract::NodePhase;

use super::changes::set_zone;
use crate::kubernetes::Death;
use crate::ring::Node;
use crate::world::{RACKS, World};

/// A volume or a Kubernetes node of one rack is lost permanently. The ring's node must come back
/// with its token and all its data, on another Kubernetes node or with a new volume.
pub(super) fn lost_for_good(world: &mut World) -> Result<(), String> {
    world.settle()?;
    // Wait a minute. The operator believes that a Kubernetes node is gone only if the pods on it
    // are so old that the operator's cache would otherwise contain that node.
    world.steps(61_000)?;
    for _ in 0..world.random.between(1, 2) {
        let name = world.any_node();
        let claim = world.server.claim_of(&name);
        let claim = claim.and_then(|claim| claim.metadata.uid.clone());
        let harm = world.random.below(4);
        let fresh = match harm {
            0 if claim.is_some() => {
                world.volume_is_lost(&name);
                true
            }
            1 if claim.is_some() => {
                world.somebody_deletes_claim(&name);
                true
            }
            // Kill a Kubernetes node only if its zone has another. A zone without any Kubernetes
            // node is outside this scenario.
            _ if harm == 2 || !world.has_spare_host(&name) => {
                world.annotate_replace(&name);
                claim.is_some()
            }
            _ => {
                let pod = world.server.objects.pods.get(&name);
                let spec = pod.and_then(|pod| pod.spec.as_ref());
                let host = spec.and_then(|spec| spec.node_name.clone());
                let deaths = [Death::Removed, Death::Tainted, Death::Unreported];
                let death = *world.random.pick(&deaths).unwrap_or(&Death::Unreported);
                let pods = world.host_dies(&host.unwrap_or_default(), death);
                if death == Death::Unreported {
                    world.annotate_replace_all(&pods);
                }
                world.config.local || (death == Death::Unreported && claim.is_some())
            }
        };
        world.settle_with_a_person()?;
        let now = world.server.claim_of(&name);
        let now = now.and_then(|claim| claim.metadata.uid.clone());
        if fresh && now == claim {
            return Err(format!("{name} has its old volume"));
        }
    }
    Ok(())
}

/// The replicas' volumes have the same size, so they fill up one after the other. At most one node
/// of the token may leave the Service because of that, so that quorum reads keep working. When
/// space is free again, all replicas must end with equal data.
pub(super) fn volumes_fill(world: &mut World) -> Result<(), String> {
    world.settle()?;
    let mut names = world.running();
    names.retain(|name| name.ends_with("-0"));
    for full in [true, false] {
        names.sort_by_cached_key(|_| world.random.below(100));
        for name in &names {
            world.fill_volume(name, full);
            world.pause(1000, 15_000)?;
        }
    }
    Ok(())
}

/// Whether a node is catching up with its donor, a phase in which it polls the donor constantly.
fn follows(node: &Node) -> bool {
    let outline = node.outline();
    outline.is_some_and(|outline| outline.phase == NodePhase::CatchingUp)
}

/// Checks that a ready node stays ready through the next health checks after its clock has jumped.
fn stays_ready(world: &mut World, name: &str) -> Result<(), String> {
    let is_ready = |world: &World| world.node(name).is_some_and(Node::is_ready);
    let was_ready = is_ready(world);
    for _ in 0..20 {
        world.step()?;
        if was_ready && !is_ready(world) {
            return Err(format!("a clock alone has taken {name} out"));
        }
    }
    Ok(())
}

/// Clocks jump an hour forward or back. The operator sees the jump at once, and a sidecar at its
/// next start. A jump must cause no pod to be replaced, and processes that die meanwhile must
/// recover.
pub(super) fn clock_jumps(world: &mut World) -> Result<(), String> {
    const HOUR_MS: i64 = 3_600_000;
    let calm = world.random.one_in(2);
    if calm || !world.random.one_in(4) {
        world.settle()?;
    }
    let standing = |world: &World| -> Vec<_> {
        let nodes = world.nodes();
        // Compare the nodes' proofs only in a leaderless ring. With leaders, a replica rightly
        // makes a full copy after a clock jump, because its expiry times are wrong. That gives it a
        // new proof.
        let proof = |node: &Node| node.proof().filter(|_| world.config.classical).cloned();
        let all = nodes.map(|node| (node.uid.clone(), proof(node)));
        all.collect()
    };
    world.steps(2000)?;
    let before = standing(world);
    for _ in 0..world.random.between(2, 6) {
        world.pause(500, 9000)?;
        if !calm {
            // Kill something first, so that the clock jumps while a node is waiting to catch up.
            world.kill_something();
            for _ in 0..100 {
                if world.nodes().any(follows) {
                    break;
                }
                world.steps(50)?;
            }
            world.pause(0, 300)?;
        }
        let off = *world.random.pick(&[-HOUR_MS, HOUR_MS, 0]).unwrap_or(&0);
        let waits = |node: &&Node| {
            let outline = node.outline();
            outline.is_none_or(|outline| outline.phase != NodePhase::Serving)
        };
        let waiting = world.nodes().filter(waits);
        let mut names: Vec<String> = waiting.map(|node| node.name.clone()).collect();
        if names.is_empty() {
            names = world.running();
        }
        let Some(name) = world.random.pick(&names).cloned() else {
            continue;
        };
        match world.random.below(4) {
            0 => {
                world.operator.clock_ms = off;
                world.say(format!("the operator's clock is off by {off} ms"));
            }
            1 | 2 => {
                world.node_mut(&name).clock_ms = off;
                world.say(format!("the clock of {name} is off by {off} ms"));
                if calm && world.config.classical {
                    stays_ready(world, &name)?;
                }
            }
            _ => {
                world.node_mut(&name).clock_ms = off;
                world.say(format!("the clock of {name} is off by {off} ms"));
                world.crash_sidecar(&name);
            }
        }
    }
    world.settle_with_a_person()?;
    if calm && standing(world) != before {
        return Err("a clock alone has taken a node out".to_owned());
    }
    Ok(())
}

/// One replica is down, and another restarts without its saved votes. With leaders, two pods are
/// then ready, but only one replica is admitted as a voter. Quorum requests fail, and the status
/// must say so.
pub(super) fn second_restart(world: &mut World) -> Result<(), String> {
    world.settle()?;
    let mut racks = RACKS;
    world.random.shuffle(&mut racks);
    let [away, restarts, _] = racks;
    set_zone(world, away, false);
    world.remove_pod(&format!("ring-dc1-{away}-0"));
    world.pause(2000, 5000)?;
    let name = format!("ring-dc1-{restarts}-0");
    world.remove_pod(&name);
    world.node_mut(&name).disk.hard_state.clear();
    world.steps(35_000)?;
    set_zone(world, away, true);
    world.settle()
}
