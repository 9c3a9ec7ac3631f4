//! Tests that a ring recovers without an administrator after all its replicas have stopped.

use super::SETTLE_TIMEOUT_MS;
use super::changes::set_zone;
use crate::oracle::{Ledger, MAX_REPLICATION_LATENCY_MS};
use crate::world::{RACKS, World};

impl World {
    /// Cuts the power of these nodes after a random delay of up to `most` milliseconds. Their
    /// stores lose everything that they write during that delay, unless they sync each write.
    pub(crate) fn cut_power(&mut self, names: Vec<String>, most: u64) -> Result<(), String> {
        let files = |name: String| {
            (
                self.ring.nodes[self.index(&name)].files(self.ring.now),
                name,
            )
        };
        let synced: Vec<_> = names.into_iter().map(files).collect();
        let since_sync = self.pause(0, most)?;
        for (files, name) in synced {
            let syncs = self.node_mut(&name).syncs();
            self.remove_pod(&name);
            if !syncs {
                self.node_mut(&name).disk.files = files;
            }
        }
        self.say(format!(
            "the power is cut, {since_sync} ms after the last sync"
        ));
        Ok(())
    }

    /// Waits until the ring serves its clients again. Fails if the operator stalls and asks for an
    /// administrator.
    fn comes_back(&mut self) -> Result<(), String> {
        self.operator.quiet = 0;
        self.until("the ring is back", SETTLE_TIMEOUT_MS, |world| {
            let waits = &world.operator.last.waits;
            let asks = waits.iter().any(|waiting| waiting.wait.stalls());
            asks || (world.operator.quiet >= 2 && world.all_ready())
        })?;
        let mut waits = self.operator.last.waits.iter().map(|waiting| &waiting.wait);
        match waits.find(|wait| wait.stalls()) {
            Some(wait) => Err(format!("a person is asked: {}", wait.message())),
            None if self.config.write_every == 0 => Ok(()),
            // Allow the client some time for its next write, but less than a request timeout.
            None => self.until("writes succeed", 2000, |world| {
                world.oracle.experience.is_served()
            }),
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

/// Kills all stores, which then restart. The operator must compare the replicas' data, and choose
/// one replica whose data the ring continues with.
pub(super) fn all_replicas_lost(world: &mut World) -> Result<(), String> {
    world.settle()?;
    world.steps(3000)?;
    for name in world.running() {
        world.kill_store(&name);
    }
    world.comes_back()
}

pub(super) fn all_deleted(world: &mut World) -> Result<(), String> {
    world.settle()?;
    // In the first round, no new pod starts until all old pods have exited.
    for returns_at_once in [false, true] {
        world.steps(3000)?;
        for zone in RACKS {
            set_zone(world, zone, returns_at_once);
        }
        let mut names = world.running();
        names.sort_by_cached_key(|_| world.random.below(100));
        let at_once = world.random.one_in(2);
        for name in names {
            world.begin_deletion(&name);
            // The delay imitates an administrator who deletes the pods by hand.
            let pause = if at_once {
                0
            } else {
                world.random.between(0, 6000)
            };
            world.steps(pause)?;
        }
        if !returns_at_once {
            world.until("all pods have ended", 60_000, |it| it.running().is_empty())?;
            for zone in RACKS {
                set_zone(world, zone, true);
            }
            world.steps(3000)?;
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
    let before = world.pod_uids();
    world.until("the first rack has ended", 60_000, |world| {
        let mut ended = names.iter().filter(|name| name.contains(first));
        ended.all(|name| {
            world
                .node(name)
                .is_none_or(|node| !before.contains(&node.uid))
        })
    })?;
    world.pause(1000, 3000)?;
    // Remember the writes that have reached all replicas by now, because they must not be lost.
    let owed = world.oracle.ledger.clone();
    world.steps(MAX_REPLICATION_LATENCY_MS)?;
    for name in names.iter().filter(|name| !name.contains(first)) {
        world.remove_pod(name);
    }
    // First let the replies in flight reach their clients, so that those writes count as
    // acknowledged.
    world.steps(100)?;
    world.excuse_what_survivors_lack();
    world.comes_back()?;
    holds(world, &owed)?;
    world.ends_whole()
}

pub(super) fn power_cut(world: &mut World) -> Result<(), String> {
    world.settle()?;
    world.steps(3000)?;
    let owed = world.oracle.ledger.clone();
    world.steps(MAX_REPLICATION_LATENCY_MS)?;
    world.cut_power(world.running(), 1000)?;
    world.comes_back()?;
    holds(world, &owed)?;
    world.ends_whole()
}

/// Checks that every node has all writes that the ring had to keep at an earlier moment. `owed` is
/// the list of acknowledged writes from that moment.
pub(super) fn holds(world: &World, owed: &Ledger) -> Result<(), String> {
    for node in world.nodes() {
        if let Some(lack) = owed.lack(node, world.now) {
            return Err(format!("{} has lost {lack}", node.name));
        }
    }
    Ok(())
}
