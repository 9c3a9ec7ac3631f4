//! Tests power cuts in a durable ring, which has `durability: Disk` and syncs every write. No write
//! may be lost. An administrator intervenes only when two volumes are gone.

use dynomite_api::contract::OrderRole;
use dynomite_api::crd::Durability;
use dynomite_lifecycle::ProcessName;
use dynomite_planner::Wait;

use super::changes::set_zone;
use super::{SETTLE_TIMEOUT_MS, Scenario};
use crate::history::check;
use crate::ring::{Disk, Freeze};
use crate::store::LARGE_WRITE;
use crate::time::ms;
use crate::world::{RACKS, STEP_MS, World};

type Play = fn(&mut World, Roles) -> Result<(), String>;

/// Faults that each leave the last acknowledged writes on only one volume.
const TROUBLES: [(&str, Play); 7] = [
    ("only the leader", |world, it| world.outage(it, it.ahead)),
    ("only a follower", |world, it| world.outage(it, it.leader)),
    ("survivor behind", survivor_behind),
    ("large write", large_write),
    ("unwritten copy", unwritten_copy),
    ("old volume", old_volume),
    ("switch", switch),
];

/// The disturbances that are in progress when the power is cut.
const UPSETS: [Play; 6] = [
    |world, it| world.fall_behind(it),
    |world, it| {
        world.ring.isolate(it.leader);
        Ok(())
    },
    |world, it| {
        let process = world.any_process();
        world.ring.kill_process(it.leader, process);
        Ok(())
    },
    |world, it| {
        world.ring.freeze(it.leader, Freeze::Store);
        world.ring.kill_process(it.ahead, ProcessName::Store);
        Ok(())
    },
    |world, it| {
        world.begin_deletion(&world.name_of(it.leader));
        Ok(())
    },
    |world, it| {
        world.fall_behind(it)?;
        world.black_out(&it.all(), None);
        Ok(())
    },
];

/// The range of delays between a disturbance and the power cut in [`every_step`], in simulation
/// steps.
const STEPS: u64 = 200;

#[derive(Clone, Copy)]
struct Roles {
    leader: usize,
    ahead: usize,
    behind: usize,
}

impl Roles {
    fn all(self) -> [usize; 3] {
        [self.leader, self.ahead, self.behind]
    }
}

/// The seeds with which the scenario `durable_trouble` runs the fault of this name.
pub fn seeds_of_durable_trouble(name: &str) -> impl Iterator<Item = u64> {
    let index = TROUBLES.iter().position(|it| it.0 == name);
    (index.expect("a trouble of that name") as u64..).step_by(TROUBLES.len())
}

/// Runs one of the scenarios for rings with `durability: Disk`. With an even seed, the machines'
/// clocks differ.
pub(super) fn play(scenario: Scenario, seed: u64, world: &mut World) -> Result<(), String> {
    world.config.skews_clocks = seed.is_multiple_of(2);
    match scenario {
        Scenario::DurableTrouble => one_trouble(world, seed),
        Scenario::DurableLoneLeader => lone_leader(world),
        _ => every_step(world, seed),
    }
}

/// Only the leader's volume survives a power cut. Its files have every write, but it must reach
/// another replica before it serves them.
fn lone_leader(world: &mut World) -> Result<(), String> {
    world.edit(|spec| spec.recovery.wait_seconds = 10);
    let roles = world.cast()?;
    world.black_out(&roles.all(), Some(roles.ahead));
    set_zone(world, RACKS[roles.behind], false);
    world.until("a person is asked", SETTLE_TIMEOUT_MS, |it| {
        let mut waits = it.operator.last.waits.iter();
        waits.any(|it| matches!(it.wait, Wait::NoProvenReplica(_)))
    })?;
    world.accept_proposals();
    // Wait before checking the message. Every starting node shows it briefly, so it proves
    // something only if it persists.
    world.steps(20_000)?;
    let outline = world.ring.nodes[roles.leader].outline();
    let message = outline.map_or("", |it| &it.message);
    check(message.contains("another replica"), || {
        format!("the leader does not say what it waits for: {message}")
    })?;
    for node in [roles.ahead, roles.behind] {
        world.ring.nodes[node].disk = Disk::default();
        set_zone(world, RACKS[node], true);
    }
    world.recovers(None)
}

fn one_trouble(world: &mut World, seed: u64) -> Result<(), String> {
    let index = usize::try_from(seed % TROUBLES.len() as u64).expect("a small number");
    let (name, play) = TROUBLES[index];
    world.say(format!("the trouble: {name}"));
    // Use a short `waitSeconds`, so that it expires during the run. A ring without `durability:
    // Disk` would then continue without a missing replica, but this ring must not.
    world.edit(|spec| spec.recovery.wait_seconds = 10);
    let roles = world.cast()?;
    play(world, roles)
}

/// Cuts the power after each disturbance, with a delay that depends on the seed. Any [`STEPS`]
/// consecutive seeds together cover every delay.
fn every_step(world: &mut World, seed: u64) -> Result<(), String> {
    for (round, upset) in (0..).zip(UPSETS) {
        let roles = world.cast()?;
        upset(world, roles)?;
        // The factor 13 spreads the first seeds over the range. It is coprime with `STEPS`, so
        // every delay still occurs.
        world.steps((seed % STEPS * 13 + round * 3) % STEPS * STEP_MS)?;
        world.ring.run(ms(world.random.below(STEP_MS)));
        // Lose a volume only if both other replicas have all their writes on disk. While a replica
        // recovers, losing a volume would be a second fault.
        let is_spare = |node: &usize| {
            let mut others = world.own().filter(|it| it != node);
            others
                .all(|it| world.ring.nodes[it].facts().counts_on_disk && world.has_whole_files(it))
        };
        let spare: Vec<usize> = world.own().filter(is_spare).collect();
        let lost = world.random.pick(&spare).copied();
        let lost = lost.filter(|_| !world.random.one_in(3));
        world.black_out(&roles.all(), lost);
        world.recovers(lost)?;
    }
    Ok(())
}

/// The two replicas with the latest writes lose power, and one of them also loses its volume. The
/// third replica is behind, and keeps running. The sidecar's state on the surviving volume forbids
/// resuming from its files, so the replica with that volume would normally make a full copy.
fn survivor_behind(world: &mut World, roles: Roles) -> Result<(), String> {
    let holders = [roles.leader, roles.ahead];
    let lost = world.random.choose(&holders);
    world.fall_behind(roles)?;
    world.black_out(&holders, Some(lost));
    for node in holders {
        world.ring.nodes[node].disk.record.resumable = false;
    }
    world.recovers(Some(lost))
}

fn large_write(world: &mut World, roles: Roles) -> Result<(), String> {
    world.fall_behind(roles)?;
    world.ring.tear_large_write(roles.ahead);
    let client = world.ring.client(roles.leader);
    let request = format!("SET large {}", "x".repeat(LARGE_WRITE));
    world.ring.call(client, &request);
    world.steps(300)?;
    world.black_out(&roles.all(), Some(roles.leader));
    world.recovers(Some(roles.leader))
}

/// A replica serves a new full copy before its store has written that copy to its files. Then the
/// third replica is cut off, and the power fails.
fn unwritten_copy(world: &mut World, roles: Roles) -> Result<(), String> {
    world.remove_pod(&world.name_of(roles.ahead));
    world.ring.nodes[roles.ahead].disk = Disk::default();
    world.ring.pace.rewrite = 600_000;
    world.until("the copy serves", SETTLE_TIMEOUT_MS, |it| {
        it.ring.nodes[roles.ahead].is_ready()
    })?;
    world.ring.pace.rewrite = 1000;
    world.steps(1000)?;
    world.fall_behind(roles)?;
    world.black_out(&roles.all(), None);
    world.ring.nodes[roles.leader].disk = Disk::default();
    world.recovers(None)
}

/// Of the two replicas with the latest writes, one comes back with an old snapshot of its volume,
/// and the other comes back late.
fn old_volume(world: &mut World, roles: Roles) -> Result<(), String> {
    let pairs = [[roles.ahead, roles.leader], [roles.leader, roles.ahead]];
    let [old, late] = world.random.choose(&pairs);
    let snapshot = world.ring.snapshot_volume(old);
    world.steps(6000)?;
    world.fall_behind(roles)?;
    world.black_out(&roles.all(), Some(late));
    world.ring.nodes[old].disk = snapshot;
    world.steps(45_000)?;
    set_zone(world, RACKS[late], true);
    world.recovers(None)
}

/// Sets `durability: Memory` and removes it again while the ring serves.
fn switch(world: &mut World, _: Roles) -> Result<(), String> {
    world.edit(|spec| spec.consistency.durability = Some(Durability::Memory));
    world.steps(1000)?;
    world.settle()?;
    let syncs = world
        .nodes()
        .any(|it| it.syncs() || it.facts().counts_on_disk);
    check(!syncs, || "a store still syncs".to_owned())?;
    let (pods, first) = (world.pod_uids(), world.ring.operations.len());
    world.edit(|spec| spec.consistency.durability = None);
    let roles = world.cast()?;
    let last = world.ring.operations.len();
    world.steps(1000)?;
    let failed = world.ring.operations[first..last]
        .iter()
        .find(|it| !it.is_acknowledged());
    check(failed.is_none() && pods == world.pod_uids(), || {
        format!("the switch has restarted a pod, or failed a request: {failed:?}")
    })?;
    world.outage(roles, roles.ahead)
}

impl World {
    fn name_of(&self, node: usize) -> String {
        self.ring.nodes[node].name.clone()
    }

    fn has_whole_files(&self, node: usize) -> bool {
        let applied_position = self.ring.nodes[node]
            .files(self.ring.now)
            .applied_position();
        applied_position.is_some_and(|it| it.has_all_confirmed())
    }

    fn leader_of_majority(&self) -> Option<usize> {
        self.own().find(|node| {
            let facts = self.ring.nodes[*node].facts();
            facts.role == OrderRole::Leader && facts.majority
        })
    }

    /// Waits until all replicas sync their writes. Then chooses at random which follower stays
    /// `ahead`, and which will fall `behind`.
    fn cast(&mut self) -> Result<Roles, String> {
        let holds = |it: &Self| {
            it.all_ready()
                && it.leader_of_majority().is_some()
                && it.nodes().all(|it| it.facts().counts_on_disk)
        };
        self.until("every replica syncs", SETTLE_TIMEOUT_MS, holds)?;
        self.steps(2000)?;
        self.until("every replica syncs", SETTLE_TIMEOUT_MS, holds)?;
        let leader = self.leader_of_majority().ok_or("no leader")?;
        let ahead = (leader + self.random.choose(&[1, 2])) % 3;
        Ok(Roles {
            leader,
            ahead,
            behind: 3 - leader - ahead,
        })
    }

    fn fall_behind(&mut self, roles: Roles) -> Result<(), String> {
        self.ring.isolate(roles.behind);
        self.pause(400, 1500).map(drop)
    }

    fn outage(&mut self, roles: Roles, lost: usize) -> Result<(), String> {
        self.fall_behind(roles)?;
        self.black_out(&roles.all(), Some(lost));
        self.recovers(Some(lost))
    }

    /// Cuts the power of these nodes. Some may come back with a wrong clock. The zone of the node
    /// `away` stays down.
    fn black_out(&mut self, nodes: &[usize], away: Option<usize>) {
        self.ring.break_blocked_connections();
        for &node in nodes {
            let pod = &self.ring.nodes[node];
            let hard_state = pod.disk.hard_state.clone();
            let synced = if pod.syncs() {
                pod.files(self.ring.now)
            } else {
                pod.disk.files.clone()
            };
            self.ring.cut_power(node, synced);
            // If a zone stays down, keep the Raft hard state intact. A half-written hard state
            // makes a volume unusable, and the ring can spare only one volume.
            if away.is_some() {
                self.ring.nodes[node].disk.hard_state = hard_state;
            }
            self.remove_pod(&self.name_of(node));
            if self.config.skews_clocks {
                self.ring.nodes[node].clock_ms = self.random.choose(&[-7000, 0, 4000]);
            }
        }
        if let Some(node) = away {
            set_zone(self, RACKS[node], false);
        }
        self.ring.end_partitions();
    }

    /// Checks that a majority comes back with all acknowledged writes. Only then does the `lost`
    /// replica get a new volume.
    fn recovers(&mut self, lost: Option<usize>) -> Result<(), String> {
        // First let the replies in flight reach their clients, so that those writes count as
        // acknowledged.
        self.steps(100)?;
        let before = self.now;
        self.until("a majority is back", 90_000, |it| {
            it.leader_of_majority().is_some()
        })?;
        let leader = &self.ring.nodes[self.leader_of_majority().ok_or("no leader")?];
        if let Some(lack) = self.oracle.ledger.lack(leader, before) {
            return Err(format!("{} leads and lacks {lack}", leader.name));
        }
        if let Some(node) = lost {
            self.ring.nodes[node].disk = Disk::default();
            set_zone(self, RACKS[node], true);
        }
        Ok(())
    }
}
