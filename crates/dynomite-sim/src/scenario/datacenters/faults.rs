//! Tests that linked datacenters survive faults without an administrator, and without losing a
//! write. A *side* is a datacenter that follows the home.

use dynomite_api::contract::OrderRole;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use super::Configs;
use crate::federation::Federation;
use crate::history::check;
use crate::ring::Disk;
use crate::scenario::SETTLE_TIMEOUT_MS;
use crate::scenario::changes::set_zone;
use crate::world::{RACKS, World};

const BACKLOG_BYTES: usize = 1 << 20;
pub(super) const LARGE_VALUE_BYTES: usize = 1 << 16;

type Fault = fn(&mut Federation) -> Result<(), String>;

pub(super) fn faults(all: &mut Federation, configs: Configs) -> Result<(), String> {
    all.begin(configs)?;
    all.shrink_backlogs();
    let mut faults: [(&str, Fault); 9] = [
        ("a short outage", short_outage),
        ("an outage beyond the backlog", long_outage),
        ("a killed leader", killed_leader),
        ("rolls", rolls),
        ("a side's restart", side_restart),
        ("the home's restart", home_restart),
        ("two troubles", two_troubles),
        ("two troubles", two_troubles),
        ("damaged files", damaged_files),
    ];
    all.random.shuffle(&mut faults);
    all.settle()?;
    for (name, fault) in faults {
        all.ring.say(format!("next: {name}"));
        fault(all).map_err(|what| format!("after {name}: {what}"))?;
    }
    if all.config(2).racks == 1 && all.config(2).persistent {
        single_rack_home(all).map_err(|what| format!("after the roll of a single rack: {what}"))?;
    }
    check(all.ledger.given_up == 0, || {
        format!("{} acknowledged writes were given up", all.ledger.given_up)
    })
}

fn short_outage(all: &mut Federation) -> Result<(), String> {
    let (copies, datacenter) = (all.ring.copies, all.random.choose(&[0, 1, 2]));
    all.cut_off(datacenter);
    all.pause(300, 20_000)?;
    all.ring.heal_network();
    all.settle()?;
    all.expect_no_copy_since(copies)
}

/// Cuts the follower datacenter `side` off until the home's replication backlog overflows. Then
/// waits until that datacenter begins a full copy of the home.
pub(super) fn overflow_backlog(all: &mut Federation, side: usize) -> Result<(), String> {
    let copies = all.ring.distant_copies;
    all.cut_off(side);
    let request = format!("SET large {}", "x".repeat(LARGE_VALUE_BYTES));
    for _ in 0..2 * BACKLOG_BYTES / LARGE_VALUE_BYTES {
        if let Some((_, client)) = all.at(all.home(), World::connection) {
            all.ring.call(client, &request);
        }
        all.steps(400)?;
    }
    // Without volumes, the replication backlog is in memory and too large to fill here. So restart
    // the home's pods instead, which empties the backlog.
    if !all.config(side).persistent {
        roll(all, &[all.home()])?;
    }
    all.ring.heal_network();
    all.until("the side copies the home", SETTLE_TIMEOUT_MS, |all| {
        all.ring.distant_copies > copies
    })
}

fn long_outage(all: &mut Federation) -> Result<(), String> {
    let side = all.any_side();
    overflow_backlog(all, side)?;
    if all.random.one_in(2) {
        all.pause(0, 1500)?;
        let victim = all.random.choose(&[all.home(), side]);
        // Without volumes, spare the home, because the rolling restart that `overflow_backlog` has
        // begun may still be running there.
        let victim = if all.config(side).persistent {
            victim
        } else {
            side
        };
        all.trouble(victim);
        all.pause(300, 7000)?;
        all.ring.heal_network();
    }
    all.settle()
}

fn killed_leader(all: &mut Federation) -> Result<(), String> {
    let copies = all.ring.distant_copies;
    all.at(all.home(), World::kill_leader);
    all.settle()?;
    expect_no_distant_copy_since(all, copies)
}

fn expect_no_distant_copy_since(all: &Federation, copies: usize) -> Result<(), String> {
    check(all.ring.distant_copies == copies, || {
        "another datacenter has copied the home".to_owned()
    })
}

pub(super) fn roll(all: &mut Federation, rolled: &[usize]) -> Result<(), String> {
    let mut before = Vec::new();
    for &datacenter in rolled {
        all.at(datacenter, |world| world.change_settings(world.now));
        before.push((datacenter, all.at(datacenter, |world| world.pod_uids())));
    }
    all.until("all pods are replaced", SETTLE_TIMEOUT_MS, |all| {
        before
            .iter()
            .all(|(datacenter, pods)| all.nodes(*datacenter).all(|it| !pods.contains(&it.uid)))
    })
}

fn rolls(all: &mut Federation) -> Result<(), String> {
    let (copies, side) = (all.ring.copies, all.any_side());
    roll(all, &[all.home(), side])?;
    all.settle()?;
    if all.config(0).persistent {
        all.expect_no_copy_since(copies)?;
    }
    Ok(())
}

fn side_restart(all: &mut Federation) -> Result<(), String> {
    let (copies, side) = (all.ring.copies, all.any_side());
    all.delete_all_pods(side)?;
    all.settle()?;
    if all.config(side).persistent {
        all.expect_no_copy_since(copies)?;
    }
    Ok(())
}

/// Restarts all pods of the home. A home without volumes is skipped: it would come back empty, and
/// a separate scenario covers that.
fn home_restart(all: &mut Federation) -> Result<(), String> {
    let (copies, home) = (all.ring.distant_copies, all.home());
    if !all.config(home).persistent {
        return Ok(());
    }
    all.config(home).in_order = true;
    all.delete_all_pods(home)?;

    all.settle()?;
    all.config(home).in_order = false;

    expect_no_distant_copy_since(all, copies)
}

/// Restarts the pods of a home that has a single rack. Each restart then takes down the only
/// replica of a token in the home.
fn single_rack_home(all: &mut Federation) -> Result<(), String> {
    let copies = all.ring.copies;
    all.name_home(2, 2, 2, false);
    all.settle()?;
    all.config(2).in_order = true;
    roll(all, &[2])?;
    all.settle()?;
    all.expect_no_copy_since(copies)
}

/// Injects two overlapping faults. At most one hits the home, because a crash of the home's
/// majority may lose writes.
fn two_troubles(all: &mut Federation) -> Result<(), String> {
    let (side, any) = (all.any_side(), all.random.choose(&[0, 1, 2]));
    let mut places = [side, any];
    all.random.shuffle(&mut places);
    for datacenter in places {
        if datacenter != all.home() && all.random.one_in(3) {
            all.at(datacenter, World::remove_all_pods);
        } else {
            all.trouble(datacenter);
        }
        all.pause(0, 7000)?;
    }
    all.ring.heal_network();
    all.settle()
}

/// Corrupts engine files while a follower datacenter is cut off. That datacenter may then need a
/// corrupt replication backlog to catch up.
fn damaged_files(all: &mut Federation) -> Result<(), String> {
    let side = all.any_side();
    all.cut_off(side);
    all.pause(2000, 7000)?;
    for datacenter in [all.home(), side] {
        all.at(datacenter, World::damage_files);
    }
    all.pause(0, 9000)?;
    all.ring.heal_network();
    all.settle()
}

impl Federation {
    pub(super) fn shrink_backlogs(&mut self) {
        for datacenter in self.all() {
            let size = Some(Quantity(BACKLOG_BYTES.to_string()));
            self.at(datacenter, |world| {
                world.edit(|spec| spec.storage.backlog_size = size);
            });
        }
    }

    /// Injects one fault after which the datacenter still has its majority. A partition lasts until
    /// the caller heals the network.
    pub(super) fn trouble(&mut self, datacenter: usize) {
        match self.random.below(5) {
            0 => self.cut_off(datacenter),
            1 => self.separate([datacenter, (datacenter + 1) % self.all().len()]),
            2 => self.at(datacenter, World::kill_leader),
            3 => self.at(datacenter, World::kill_something),
            _ => self.at(datacenter, |world| {
                let name = world.any_node();
                world.ring.isolate(world.index(&name));
            }),
        }
    }

    /// Deletes all pods of a datacenter gracefully. No new pod starts until all old pods have
    /// exited.
    pub(super) fn delete_all_pods(&mut self, datacenter: usize) -> Result<(), String> {
        self.at(datacenter, |world| {
            world.set_zones(false);
            for name in world.running() {
                world.begin_deletion(&name);
            }
        });
        self.until("all pods have ended", 60_000, |all| {
            all.nodes(datacenter).next().is_none()
        })?;
        self.at(datacenter, |world| world.set_zones(true));
        Ok(())
    }

    pub(super) fn expect_no_copy_since(&self, copies: usize) -> Result<(), String> {
        check(self.ring.copies == copies, || {
            format!("{} needless copies", self.ring.copies - copies)
        })
    }
}

impl World {
    pub(super) fn set_zones(&mut self, schedulable: bool) {
        for zone in RACKS {
            set_zone(self, zone, schedulable);
        }
    }

    pub(super) fn remove_all_pods(&mut self) {
        for name in self.running() {
            self.remove_pod(&name);
        }
    }

    pub(super) fn lose_all_data(&mut self) {
        for name in self.running() {
            self.remove_pod(&name);
            self.node_mut(&name).disk = Disk::default();
        }
    }

    /// Removes the leader's pod. A follower datacenter has no leader, so it loses a random pod.
    pub(super) fn kill_leader(&mut self) {
        let any = self.any_node();
        let leader = self
            .nodes()
            .find(|node| node.facts().role == OrderRole::Leader);
        self.remove_pod(&leader.map_or(any, |node| node.name.clone()));
    }

    /// Crashes a random pod, and flips a bit in its Raft hard state or in each file of its
    /// replication backlog.
    fn damage_files(&mut self) {
        let (name, hits_hard_state) = (self.any_node(), self.random.one_in(2));
        self.remove_pod(&name);
        self.say(format!(
            "files of {name} are damaged; its hard state: {hits_hard_state}"
        ));
        let disk = &mut self.node_mut(&name).disk;
        let files = if hits_hard_state {
            vec![&mut disk.hard_state]
        } else {
            disk.backlog.values_mut().collect()
        };
        for byte in files
            .into_iter()
            .filter_map(|file| file.iter_mut().nth_back(20))
        {
            *byte ^= 1;
        }
    }
}
