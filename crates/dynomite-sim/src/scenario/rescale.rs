//! Scenarios in which a ring grows and shrinks under load.

use std::collections::BTreeSet;

use dynomite_lifecycle::ProcessName;
use dynomite_protocol::rescale::{DesiredRescale, RescaleTask};

use super::Scenario;
use super::total_outage::holds;
use crate::history::check;
use crate::oracle::MAX_REPLICATION_LATENCY_MS;
use crate::random::Random;
use crate::ring::{Freeze, Node};
use crate::store::MEMORY_FULL;
use crate::time::ms;
use crate::world::{RACKS, STEP_MS, World, WorldConfig};

/// The values of `nodesPerRack` through which a ring goes, after it has started with 1.
const SIZES: [u32; 3] = [2, 3, 2];
/// The time within which a rescale must reach its next step, in milliseconds.
const PROGRESS_TIMEOUT_MS: u64 = 400_000;

/// The steps of a rescale at which a test can inject a fault. A rescale copies a range of keys, and
/// then hands that range over to its new owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    /// This many pods exist and are not being deleted.
    Pods(usize),
    /// The operator sends the nodes a map of token ranges, without a task such as copying keys.
    Map,
    Sweep,
    Copy,
    Copied,
    HandOver,
    Hold,
    /// An engine knows whether the range was handed over, but the operator does not know that yet.
    Decided,
}

pub(super) fn configure(
    scenario: Scenario,
    seed: u64,
    chance: &mut Random,
    config: &mut WorldConfig,
) {
    (config.nodes, config.grows_to, config.classical) = (1, Some(3), false);
    config.racks = if seed % 5 == 2 { 1 } else { 3 };
    config.quorum = seed % 7 != 3;
    config.write_every = 6;
    // Allow no lost write at `DC_QUORUM`. Also allow none for a single rack with a volume, whose
    // files survive the crash of a process.
    config.in_order = if config.racks == 1 {
        config.persistent
    } else {
        config.quorum
    };
    match scenario {
        Scenario::Rescale => {
            (config.calm, config.grows_to) =
                (true, Some(if seed.is_multiple_of(4) { 5 } else { 3 }));
        }
        Scenario::RescaleSecondThoughts => (config.calm, config.grows_to) = (true, Some(4)),
        Scenario::RescaleTroubles => config.misses_writes = true,
        Scenario::RescalePowerCut => (config.persistent, config.in_order) = (true, false),
        Scenario::RescaleStaleReads => {
            (config.stale_at_once, config.late) = (chance.one_in(2), chance.one_in(2));
            config.errors = chance.choose(&[0, 10]);
        }
        _ => {}
    }
}

impl World {
    pub(crate) fn set_size(&mut self, size: u32) {
        self.edit(|spec| {
            spec.nodes_per_rack = size;
            spec.rescale.get_or_insert_default().allow_separate_keys = true;
        });
        self.say(format!("a person asks for {size} nodes in each rack"));
    }

    fn set_paused(&mut self, paused: bool) {
        self.edit(|spec| spec.rescale.get_or_insert_default().paused = paused);
        self.say(format!("the change is paused: {paused}"));
    }

    /// The latest rescale instructions that any node has got from the operator, and the step that
    /// they ask for.
    fn desired(&self) -> Option<(&DesiredRescale, Step)> {
        let steps = self
            .nodes()
            .filter_map(Node::desired_rescale)
            .map(|desired| {
                let step = match desired.task {
                    None => Step::Map,
                    Some(RescaleTask::Sweep) => Step::Sweep,
                    Some(RescaleTask::Copy(_)) => Step::Copy,
                    Some(RescaleTask::HandOver(_)) => Step::HandOver,
                };
                (desired, step)
            });
        steps.max_by_key(|(desired, step)| (desired.map.rank(), *step))
    }

    /// The current key migration and its step. The number identifies the migration, and stays the
    /// same when it is retried.
    fn step_of_move(&self) -> Option<(u64, Step)> {
        let (desired, step) = self.desired()?;
        let mut facts = self.nodes().map(Node::rescale_facts);
        let step = match step {
            Step::Copy if facts.any(|it| it.is_copied) => Step::Copied,
            Step::HandOver if self.ring.map()?.changed_at > desired.map.changed_at => Step::Decided,
            Step::HandOver if facts.any(|it| it.holding_ms.is_some()) => Step::Hold,
            step => step,
        };
        Some((desired.map.changed_at, step))
    }

    fn step_of_pods(&self) -> (u64, Step) {
        let pods = self.server.objects.pods.values();
        (
            0,
            Step::Pods(
                pods.filter(|it| it.metadata.deletion_timestamp.is_none())
                    .count(),
            ),
        )
    }

    /// Whether the rescale is complete: the numbers of token ranges and pods match the spec, and no
    /// node has a rescale task left.
    fn has_its_size(&self) -> bool {
        let size = self.server.resource.spec.nodes_per_rack as usize;
        self.ring
            .map()
            .is_none_or(|it| it.owners.list().len() == size)
            && self.server.objects.pods.len() == size * self.config.racks
            && self
                .desired()
                .is_none_or(|(desired, _)| desired.task.is_none())
            && self.all_ready()
    }

    /// Rescales the ring, and calls `at_step` once for each step of each key migration. Handing a
    /// range over to its new owner takes only milliseconds, so the simulation advances in small
    /// slices then.
    fn resize(
        &mut self,
        size: u32,
        mut at_step: impl FnMut(&mut Self, Step) -> Result<(), String>,
    ) -> Result<(), String> {
        self.set_size(size);
        let mut seen: BTreeSet<_> = self
            .step_of_move()
            .into_iter()
            .chain([self.step_of_pods()])
            .collect();
        let mut limit = self.now + PROGRESS_TIMEOUT_MS;
        while !self.has_its_size() {
            check(self.now < limit, || {
                format!("the change stands still: {}", self.lacks())
            })?;
            let of_move = self.step_of_move();
            let mut steps = of_move.into_iter().chain([self.step_of_pods()]);
            if let Some((_, step)) = steps.find(|it| seen.insert(*it)) {
                self.say(format!("the change is at {step:?}"));
                if step == Step::Hold {
                    (0..8).for_each(|_| self.send_requests());
                }
                at_step(self, step)?;
                limit = self.now + PROGRESS_TIMEOUT_MS;
            }
            let is_quick = matches!(of_move, Some((_, Step::HandOver | Step::Hold)));
            if is_quick && self.ring.now + ms(3) < ms(self.now + STEP_MS) {
                self.ring.run(ms(3));
            } else {
                self.step()?;
                self.accept_proposals();
            }
        }
        self.settle_with_a_person()?;
        let has_lost = self.oracle.ledger.given_up > 0 || self.ring.history() > 0;
        check(
            !(has_lost && self.config.in_order && self.config.quorum),
            || "a group has gone on without some of its data".to_owned(),
        )?;
        self.oracle.largest_size = self.server.resource.spec.nodes_per_rack;
        Ok(())
    }

    pub(super) fn resize_calmly(&mut self, size: u32) -> Result<(), String> {
        self.resize(size, |_, _| Ok(()))?;
        self.ring.check_no_foreign_key()
    }

    /// Waits until the new ring is ready, and writes some keys for the rescale to move.
    fn fill(&mut self) -> Result<(), String> {
        self.settle()?;
        for _ in 0..40 {
            self.send_requests();
            self.step()?;
        }
        Ok(())
    }

    /// A random node, with a bias towards leaders.
    fn victim(&mut self) -> usize {
        let leads = |node: &usize| self.ring.nodes[*node].rescale_facts().term.is_some();
        let leaders: Vec<usize> = self.own().filter(leads).collect();
        let (leader, any) = (self.random.pick(&leaders).copied(), self.any_node());
        leader
            .filter(|_| self.random.one_in(2))
            .unwrap_or(self.index(&any))
    }

    /// A random node that may crash safely, because all other replicas of its token are ready and
    /// may vote. A token may lose writes if two of its replicas crash.
    fn dispensable_victim(&mut self) -> Option<usize> {
        (0..20).find_map(|_| {
            let node = self.victim();
            let own = &self.ring.nodes[node];
            let counts = |it: &&Node| {
                it.token() == own.token()
                    && it.name != own.name
                    && it.terminating.is_none()
                    && it.is_ready()
                    && it.facts().admitted
            };
            (self.nodes().filter(counts).count() + 1 == self.config.racks).then_some(node)
        })
    }

    fn crash(&mut self, kind: u64) {
        let away = self.random.between(100, 4000);
        match (kind, self.dispensable_victim()) {
            (0, _) | (_, None) => self.operator_dies(away),
            (1, Some(node)) => self.ring.kill_process(node, ProcessName::Engine),
            (2, Some(node)) => self.ring.kill_process(node, ProcessName::Store),
            (3, Some(node)) => self.ring.crash_sidecar(node, ms(away)),
            (4, Some(node)) => self.remove_pod(&self.ring.nodes[node].name.clone()),
            (_, Some(node)) => self.begin_deletion(&self.ring.nodes[node].name.clone()),
        }
    }

    fn trouble(&mut self) {
        let (node, rack) = (self.victim(), self.random.choose(&RACKS));
        match self.random.below(12) {
            kind @ 0..=5 => self.crash(kind),
            6 => self.ring.freeze(node, Freeze::Pod),
            7 => self.ring.freeze(node, Freeze::Store),
            8 => self.cut_rack(rack),
            9 => self.mute_something(),
            10 => self.ring.isolate(node),
            _ => {
                self.ring.isolate(node);
                self.ring.break_blocked_connections();
            }
        }
    }

    /// Fails if any request from the index `first` on has got an error.
    fn check_no_request_fails(&self, first: usize) -> Result<(), String> {
        let mut operations = self.ring.operations[first..].iter();
        let failed = operations.find(|it| it.reply.is_some() && !it.is_acknowledged());
        check(failed.is_none(), || {
            format!("a request fails without a fault: {failed:?}")
        })
    }
}

pub(super) fn calm(world: &mut World) -> Result<(), String> {
    world.fill()?;
    world.begin_watches(false);
    let (first, pods) = (world.ring.operations.len(), world.pod_uids());
    let further: &[u32] = if world.config.grows_to == Some(5) {
        &[5, 1]
    } else {
        &[]
    };
    for size in SIZES.iter().chain(further) {
        world.resize_calmly(*size)?;
    }
    check(pods.iter().all(|it| world.pod_uids().contains(it)), || {
        "a change of size has replaced a pod".to_owned()
    })?;
    world.check_no_request_fails(first)
}

/// One kind of process crashes at every step of a rescale. If it is the operator, it crashes after
/// one of its next few actions.
pub(super) fn crashes(world: &mut World, seed: u64) -> Result<(), String> {
    world.fill()?;
    world.begin_watches(true);
    for size in SIZES {
        world.resize(size, |world, _| {
            match seed % 4 {
                0 => {
                    world.operator.dies_after =
                        Some(world.operator.actions + world.random.choose(&[1, 1, 2, 3, 5]));
                }
                kind => world.crash(kind),
            }
            Ok(())
        })?;
    }
    Ok(())
}

pub(super) fn troubles(world: &mut World) -> Result<(), String> {
    world.fill()?;
    for size in SIZES {
        world.resize(size, |world, step| {
            if world.random.one_in(if step >= Step::Hold { 2 } else { 6 }) {
                for longest in [100, 6000] {
                    world.trouble();
                    world.pause(50, longest)?;
                }
                world.ring.heal_network();
                world.own().for_each(|node| world.ring.thaw(node));
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// Once in each rescale, cuts the power of one token's replicas or of the whole ring. That loses up
/// to the last second of writes.
pub(super) fn power_cuts(world: &mut World) -> Result<(), String> {
    world.fill()?;
    for size in SIZES {
        let mut steps_left = Some(world.random.below(10));
        let mut owed = None;
        world.resize(size, |world, _| {
            if steps_left == Some(0) {
                let synced = owed.insert(
                    world
                        .oracle
                        .ledger
                        .until(world.now - MAX_REPLICATION_LATENCY_MS),
                );
                let node = world.victim();
                let group = world.ring.nodes[node]
                    .token()
                    .filter(|_| world.random.one_in(2));
                let hit = world
                    .nodes()
                    .filter(|it| group.is_none() || it.token() == group);
                let names = hit.map(|it| it.name.clone()).collect();
                let most = world.random.choose(&[0, 1000, 1000]);
                world.cut_power(names, most)?;
                // With a single rack, allow the loss of the last writes here. With several racks,
                // the check of the recovery allows that.
                if world.config.racks == 1 {
                    world.oracle.ledger = synced.clone();
                }
            }
            steps_left = steps_left.and_then(|it| it.checked_sub(1));
            Ok(())
        })?;
        if let Some(mut owed) = owed {
            owed.follow_map(&world.ring);
            holds(world, &owed)?;
        }
    }
    Ok(())
}

/// Tests a rescale with an unreliable operator. The operator sees stale objects, its API calls
/// fail, and a former operator process still acts at the same time.
pub(super) fn stale_reads(world: &mut World) -> Result<(), String> {
    world.fill()?;
    for size in SIZES {
        world.config.stale_ms = 5000;
        world.resize(size, |world, _| {
            // Crash an engine, so that the operator abandons a key migration. That decision is the
            // most dangerous to make from a stale copy of the ConfigMap that records the tokens.
            if world.random.one_in(8) {
                world.crash(1);
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// An administrator pauses the rescale or asks for another size, at a random step. No request may
/// fail.
pub(super) fn second_thoughts(world: &mut World) -> Result<(), String> {
    world.fill()?;
    let first = world.ring.operations.len();
    for size in SIZES {
        let mut thoughts = 0..2;
        world.resize(size, |world, _| {
            if !world.random.one_in(5) || thoughts.next().is_none() {
                return Ok(());
            }
            if !world.random.one_in(3) {
                let size = world.random.choose(&[1, 2, 3, 4]);
                world.set_size(size);
                return Ok(());
            }
            world.set_paused(true);
            // Wait first, because a range that is already being handed over still changes its owner
            // during a pause.
            world.steps(5000)?;
            let map = world.ring.map().map_or(0, |it| it.changed_at);
            world.steps(15_000)?;
            check(
                world.ring.map().map_or(0, |it| it.changed_at) == map,
                || "a range moves during a pause".to_owned(),
            )?;
            world.set_paused(false);
            Ok(())
        })?;
    }
    world.check_no_request_fails(first)
}

/// Another event interrupts the rescale: a node is replaced, all pods restart gracefully, the
/// ConfigMap that records the tokens is deleted, or a store runs out of memory.
pub(super) fn other_work(world: &mut World) -> Result<(), String> {
    world.fill()?;
    for size in SIZES {
        let mut steps = 0..;
        let moment = world.random.below(9);
        world.resize(size, |world, _| {
            if steps.next() != Some(moment) {
                return Ok(());
            }
            let name = world.any_node();
            match world.random.below(4) {
                0 if world.config.racks > 1 => world.annotate_replace(&name),
                1 if world.config.persistent => world
                    .running()
                    .iter()
                    .for_each(|it| world.begin_deletion(it)),
                2 => {
                    for refusal in [Some(MEMORY_FULL), None] {
                        world.say(format!("the store of {name} refuses writes: {refusal:?}"));
                        world
                            .ring
                            .with_store(world.index(&name), |store| store.refusal = refusal);
                        world.pause(500, 3000)?;
                    }
                }
                _ => world.somebody_deletes_record(),
            }
            Ok(())
        })?;
    }
    Ok(())
}
