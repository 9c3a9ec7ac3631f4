//! Tests local writes (writes that a follower datacenter acknowledges itself) while processes,
//! volumes and the power fail.

use dynomite_protocol::order::JOURNAL_PREFIX;

use super::super::promotion::MAX_LAG_MS;
use super::{at_home, local_in};
use crate::federation::Federation;
use crate::history::regions::Excuse;
use crate::ring::Disk;
use crate::world::World;

/// Within this many milliseconds, an acknowledged local write is on the volume of the node that
/// accepted it, and at that node's peers.
const MAX_SAVE_LATENCY_MS: u64 = 50;
/// How often stores and journals (the queues of undelivered local writes) are synced to disk, in
/// milliseconds.
const SYNC_INTERVAL_MS: u64 = 1000;
/// `LEASE_TTL_MS` is the TTL of a test key that expires while the home has no power. The home must
/// serve again within `RECOVERY_TIMEOUT_MS`.
const LEASE_TTL_MS: u64 = 2500;
const RECOVERY_TIMEOUT_MS: u64 = 120_000;

pub(super) fn killed_leaders(all: &mut Federation) -> Result<(), String> {
    for follows_partition in [false, true] {
        if follows_partition {
            all.cut_off(all.home());
            all.pause(500, 4000)?;
            all.ring.heal_network();
            all.pause(0, 1000)?;
        }
        let since = all.now;
        all.at(all.home(), World::kill_leader);
        all.recover()?;
        all.excuse_dc_one(all.home(), since);
    }
    Ok(())
}

pub(super) fn side_crash(all: &mut Federation) -> Result<(), String> {
    let (side, since) = all.cut_off_any_side()?;
    all.at(side, World::kill_something);
    if !all.config(side).quorum {
        let is_alone = all.config(side).racks == 1;
        let is_emptied = is_alone && !all.config(side).persistent;
        let unsaved = if is_emptied {
            since
        } else {
            all.now - MAX_SAVE_LATENCY_MS
        };
        all.steps(if is_emptied { 10_000 } else { 0 })?;
        all.excuse(Excuse::Loss, unsaved, local_in(side));
        if is_alone {
            all.excuse(Excuse::NoRescue, since, local_in(side));
        }
    }
    all.pause(0, 8000)
}

/// An isolated node of a follower datacenter acknowledges writes itself, and is then lost
/// permanently with its volume.
pub(super) fn lost_volume(all: &mut Federation) -> Result<(), String> {
    let (side, since) = (all.any_side(), all.now);
    let name = all.at(side, World::any_node);
    let key = format!("last-{since}");
    all.at(side, |world| {
        let node = world.index(&name);
        world.ring.isolate(node);
        let client = world.ring.client(node);
        world.call(client, &format!("SET {key} lone"));
    });
    all.pause(1000, 3000)?;
    all.at(side, |world| {
        world.remove_pod(&name);
        world.node_mut(&name).disk = Disk::default();
    });
    all.excuse_dc_one(side, since);
    // With a single rack, wait until the replacement node has copied the home, because the lost
    // node was the Service's only endpoint.
    if all.config(side).racks == 1 {
        all.recover()?;
    }
    // Read the key before overwriting it, because the later write would hide a loss from the final
    // comparison.
    all.ask(side, &format!("GET {key}"))?;
    all.ask(side, &format!("SET {key} later")).map(drop)
}

pub(super) fn side_power_cut(all: &mut Federation) -> Result<(), String> {
    all.await_files()?;
    let (side, since) = all.cut_off_any_side()?;
    let unsaved = if all.config(side).persistent {
        all.now - MAX_SAVE_LATENCY_MS
    } else {
        since
    };
    all.cut_power(side, |_| Ok(()))?;
    all.excuse(Excuse::Loss, unsaved, local_in(side));
    all.excuse(Excuse::NoRescue, since, local_in(side));
    all.pause(0, 12_000)
}

/// The home loses power. It may lose its own last writes, but no write that a follower datacenter
/// has delivered. The follower datacenters then make a full copy of the home.
pub(super) fn home_power_cut(all: &mut Federation) -> Result<(), String> {
    // A home without volumes would come back empty and wait for an administrator, so kill its
    // leaders instead.
    if !all.config(all.home()).persistent {
        return killed_leaders(all);
    }
    all.await_files()?;
    let (home, side, lease) = (all.home(), all.any_side(), format!("solo-{}", all.now));
    all.ask(
        home,
        &format!("SET {lease} 7 PX {}", MAX_LAG_MS + LEASE_TTL_MS),
    )?;
    all.steps(MAX_LAG_MS)?;
    let (since, third) = (all.now, all.all().find(|it| ![home, side].contains(it)));
    // The home confirms both writes and then loses them in the power cut. The key's original TTL
    // expires during the outage.
    all.cut_power(home, |all| {
        all.ask(third.unwrap_or(side), &format!("INCR {lease}"))?;
        all.steps(SYNC_INTERVAL_MS / 2)?;
        all.ask(side, &format!("PEXPIRE {lease} 3600000")).map(drop)
    })?;
    all.excuse(Excuse::Loss, since - MAX_SAVE_LATENCY_MS, at_home);
    if let Some(third) = third.filter(|_| all.seed.is_multiple_of(2)) {
        // The datacenter `side` has extended the TTL, so it restores the expired key by sending the
        // home its own value. That value includes the increment. Cut off `third` and restart the
        // home's leader, so that `third` later delivers the increment again to a new leader. That
        // leader must not apply it twice.
        all.cut_off(third);
        let cut_at = all.now;
        all.until("the side has delivered", RECOVERY_TIMEOUT_MS, |all| {
            all.local_facts(side)
                .all(|it| it.oldest_millis + LEASE_TTL_MS < all.now - cut_at)
        })?;
        let killed_at = all.now;
        match all.random.below(3) {
            0 => all.at(home, World::kill_leader),
            1 => all.at(home, World::remove_all_pods),
            _ => all.delete_all_pods(home)?,
        }
        all.recover()?;
        all.excuse_dc_one(home, killed_at);
    } else {
        all.recover()?;
    }
    all.excuse(Excuse::UnknownRivals, since - MAX_LAG_MS, |it| !at_home(it));
    Ok(())
}

pub(super) fn two_troubles(all: &mut Federation) -> Result<(), String> {
    let (mut places, since) = ([0, 1, 2], all.now);
    all.random.shuffle(&mut places);
    if all.random.one_in(2) {
        all.cut_off(places[0]);
    }
    for datacenter in &places[..2] {
        all.trouble(*datacenter);
        all.pause(0, 5000)?;
    }
    all.recover()?;
    for datacenter in &places[..2] {
        all.excuse_dc_one(*datacenter, since);
    }
    Ok(())
}

impl Federation {
    /// Cuts a follower datacenter off, so that it accumulates writes that it cannot deliver to the
    /// home. Returns that datacenter, and a time before its first undelivered write.
    pub(super) fn cut_off_any_side(&mut self) -> Result<(usize, u64), String> {
        let (side, since) = (self.any_side(), self.now - MAX_LAG_MS);
        self.cut_off(side);
        self.pause(1000, 4000)?;
        Ok((side, since))
    }

    /// If a datacenter uses `DC_ONE`, allows the loss of its recent writes. A node that was cut off
    /// or killed may have had the only copy of a write.
    pub(super) fn excuse_dc_one(&mut self, datacenter: usize, since: u64) {
        if self.config(datacenter).quorum {
            return;
        }
        if datacenter == self.home() {
            return self.excuse(Excuse::Loss, since - MAX_LAG_MS, at_home);
        }
        for excuse in [Excuse::Loss, Excuse::Overtaking] {
            self.excuse(excuse, since - MAX_LAG_MS, local_in(datacenter));
        }
    }

    fn await_files(&mut self) -> Result<(), String> {
        self.until("all copies are saved", 2 * self.ring.pace.rewrite, |all| {
            all.ring
                .nodes
                .iter()
                .all(|it| it.durable_at <= all.ring.now)
        })
    }

    /// Cuts a datacenter's power before its next sync to disk. The stores' files and the queues of
    /// local writes count as synced now. `write` runs between that sync and the power cut.
    fn cut_power(
        &mut self,
        datacenter: usize,
        write: impl FnOnce(&mut Self) -> Result<(), String>,
    ) -> Result<(), String> {
        let nodes = self.at(datacenter, |world| world.own());
        let synced: Vec<_> = nodes
            .map(|it| (it, self.ring.snapshot_volume(it)))
            .collect();
        write(self)?;
        self.pause(0, SYNC_INTERVAL_MS)?;
        self.at(datacenter, World::remove_all_pods);
        for (node, synced) in synced {
            let disk = &mut self.ring.nodes[node].disk;
            disk.files = synced.files;
            for (name, file) in disk
                .backlog
                .iter_mut()
                .filter(|it| it.0.starts_with(JOURNAL_PREFIX))
            {
                let torn = self.random.choose(&[0, 9, 100, 1000]);
                file.truncate(synced.backlog.get(name).map_or(0, Vec::len) + torn);
            }
        }
        Ok(())
    }
}
