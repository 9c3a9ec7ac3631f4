//! Scenarios in which all replicas stop. The ring must recover without a person.

use std::collections::BTreeMap;

use dynomite_lifecycle::ProcessName;

use super::SETTLES_MS;
use crate::client_writes::WriteSet;
use crate::node::SimulatedNode;
use crate::world::World;

/// How long a write may take to all replicas, milliseconds.
const ARRIVES_MS: u64 = 400;

impl World {
    /// Waits until the ring is back. It is an error if the operator asks a person.
    fn comes_back(&mut self) -> Result<(), String> {
        self.operator.quiet = 0;
        self.until("the ring is back", SETTLES_MS, |world| {
            let waits = &world.operator.last.waits;
            let asks = waits.iter().any(|waiting| waiting.wait.stalls());
            asks || (world.operator.quiet >= 2 && world.all_ready())
        })?;
        let mut waits = self.operator.last.waits.iter().map(|waiting| &waiting.wait);
        match waits.find(|wait| wait.stalls()) {
            Some(wait) => Err(format!("a person is asked: {}", wait.message())),
            None => Ok(()),
        }
    }

    /// Stops the clients, and checks that the replicas of each token are equal and complete.
    fn ends_whole(&mut self) -> Result<(), String> {
        self.config.write_every = 0;
        self.steps(8000)?;
        self.comes_back()?;
        self.check_in_sync()
    }
}

/// All stores are killed and restart. The replicas' data is compared, and one replica serves it.
pub(super) fn all_replicas_lost(world: &mut World) -> Result<(), String> {
    world.settle()?;
    world.steps(3000)?;
    let now = world.now;
    for node in world.nodes.values_mut() {
        node.kill(now, ProcessName::Store);
    }
    world.say("every store is killed");
    world.comes_back()
}

pub(super) fn all_deleted(world: &mut World) -> Result<(), String> {
    world.settle()?;
    for _ in 0..2 {
        world.steps(3000)?;
        let mut names = world.running();
        names.sort_by_cached_key(|_| world.random.below(100));
        let at_once = world.random.one_in(2);
        for name in names {
            world.begin_deletion(&name);
            // As fast as a person types.
            let pause = if at_once {
                0
            } else {
                world.random.between(0, 6000)
            };
            world.steps(pause)?;
        }
        world.comes_back()?;
    }
    world.ends_whole()
}

pub(super) fn one_ends_first(world: &mut World) -> Result<(), String> {
    world.settle()?;
    world.steps(3000)?;
    let names = world.running();
    let racks = ["-dc1-a-", "-dc1-b-", "-dc1-c-"];
    let first = world.random.pick(&racks).copied().unwrap_or_default();
    for name in names.iter().filter(|name| name.contains(first)) {
        world.begin_deletion(name);
    }
    world.until("the first rack has ended", 60_000, |world| {
        let mut ended = names.iter().filter(|name| name.contains(first));
        ended.all(|name| {
            world
                .disks
                .get(name)
                .is_some_and(|disk| disk.record.account.is_some())
        })
    })?;
    world.pause(1000, 3000)?;
    // Writes that reached all replicas must not be lost.
    let owed = world.writes.owed.clone();
    world.steps(ARRIVES_MS)?;
    for name in names.iter().filter(|name| !name.contains(first)) {
        world.remove_pod(name);
    }
    world.comes_back()?;
    holds(world, &owed)?;
    world.ends_whole()
}

pub(super) fn power_cut(world: &mut World) -> Result<(), String> {
    world.settle()?;
    world.steps(3000)?;
    let owed = world.writes.owed.clone();
    world.steps(ARRIVES_MS)?;
    let store = |node: &SimulatedNode| {
        node.store
            .as_ref()
            .map(|store| store.files(world.now).clone())
    };
    let synced = world
        .nodes
        .iter()
        .filter_map(|(name, node)| Some((name.clone(), store(node)?)));
    let synced: BTreeMap<String, WriteSet> = synced.collect();
    let since_sync = world.pause(0, 1000)?;
    let names = world.running();
    for name in names {
        world.remove_pod(&name);
        if let (Some(disk), Some(files)) = (world.disks.get_mut(&name), synced.get(&name)) {
            disk.files.clone_from(files);
        }
    }
    world.say(format!(
        "the power is cut, {since_sync} ms after the last sync"
    ));
    world.comes_back()?;
    holds(world, &owed)?;
    world.ends_whole()
}

/// Whether every node has the writes that were acknowledged by some moment.
fn holds(world: &World, owed: &BTreeMap<dynomite_api::Token, WriteSet>) -> Result<(), String> {
    for node in world.nodes.values() {
        let (Some(desired), Some(store)) = (&node.disk.desired, &node.store) else {
            continue;
        };
        let lost = owed
            .get(&desired.node.token)
            .map(|owed| owed.missing_in(&store.has));
        let lost = lost.unwrap_or_default();
        if let Some(write) = lost.first() {
            let (name, count) = (&node.name, lost.len());
            return Err(format!(
                "{name} has lost {count} acknowledged writes, the first is {write}"
            ));
        }
    }
    Ok(())
}
