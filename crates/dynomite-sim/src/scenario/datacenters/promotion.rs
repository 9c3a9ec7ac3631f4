//! Tests that an administrator can make a datacenter the home by force. The promoted datacenter is
//! called the *heir*.
//!
//! The clients write no shared keys here. So each write creates one key, and the number of keys is
//! the number of writes.

use std::collections::BTreeSet;

use dynomite_protocol::home::DatacenterId;

use super::Configs;
use crate::federation::Federation;
use crate::history::check;
use crate::time::{ms, shown};
use crate::world::{DATACENTERS, World};

/// The maximum replication lag between datacenters, in milliseconds. Older writes have reached all
/// datacenters.
pub(super) const MAX_LAG_MS: u64 = 500;
/// The time within which a status must update or a promotion must complete, in milliseconds.
const PROMOTION_TIMEOUT_MS: u64 = 30_000;

pub(super) fn promotion(all: &mut Federation, configs: Configs) -> Result<(), String> {
    all.application.races = None;
    all.begin(configs)?;
    let (heir, cut_at) = (all.any_side(), all.now);
    all.cut_off(0);
    all.pause(6000, 12_000)?;
    expect_last_write(all, heir)?;
    all.config(0).write_every = 0;
    // Wait until the data of a recent full copy is in the stores' files.
    all.steps(all.ring.pace.rewrite)?;
    let undelivered = &all.keys(0) - &all.keys(heir);
    if all.config(0).persistent {
        match all.random.below(3) {
            0 => all.at(0, World::remove_all_pods),
            1 => all.delete_all_pods(0)?,
            _ => {}
        }
    }
    all.at(0, |world| world.set_zones(false));
    if all.config(heir).persistent && all.random.one_in(3) {
        // Restart the pods of the datacenter that is about to be promoted, so that it has only the
        // data in its files.
        all.at(heir, World::remove_all_pods);
        all.pause(0, 12_000)?;
    }
    all.promote(heir, 2)?;
    all.at(0, |world| world.set_zones(true));
    // The old home's pods come back either before the network heals, or after it.
    let alone = all.random.choose(&[0, 20_000]);
    all.steps(alone)?;
    all.ring.heal_network();
    if all.random.one_in(2) {
        all.pause(0, 5000)?;
        all.trouble(0);
        all.pause(300, 7000)?;
        all.ring.heal_network();
    }
    all.settle()?;
    all.excuse_writes(0, cut_at - MAX_LAG_MS);
    let count = undelivered.len();
    all.until(
        &format!("the status counts {count} undelivered writes"),
        PROMOTION_TIMEOUT_MS,
        |all| {
            all.home_status(0)
                .is_some_and(|it| it.undelivered_writes == count as u64)
        },
    )
    .map_err(|why| {
        let counted = all.home_status(0).map(|it| it.undelivered_writes);
        format!("{why}\nit counts {counted:?}")
    })?;
    all.expect_kept(0, &undelivered)?;
    // Also allow the loss of these keys, because one of the last writes may have reached the third
    // datacenter but not the promoted datacenter.
    all.ledger
        .excuse(&undelivered.iter().map(String::as_str).collect());
    Ok(())
}

/// Checks that `lastWriteAt` in the status matches the time of the newest write that this
/// datacenter's stores have.
fn expect_last_write(all: &mut Federation, side: usize) -> Result<(), String> {
    let keys = all.keys(side);
    let last = all
        .ring
        .sent("INCR")
        .filter(|it| keys.contains(it.word(1)))
        .last();
    let called = last.ok_or("no write has arrived")?.called;
    // Compare whole seconds, because the status rounds times down.
    let [from, to] = [called, called + ms(MAX_LAG_MS)].map(|it| shown(it, 0).as_second());
    all.until(
        &format!("the status dates the last write at {called:?}"),
        PROMOTION_TIMEOUT_MS,
        |all| {
            all.home_status(side)
                .and_then(|it| it.last_write_at.as_ref())
                .is_some_and(|at| (from..=to).contains(&at.0.as_second()))
        },
    )
}

/// Two datacenters are promoted during a partition, so three homes accept writes until they reach
/// each other. The home that wins must lose none of its writes.
pub(super) fn two_homes(all: &mut Federation, configs: Configs) -> Result<(), String> {
    all.application.races = None;
    all.begin(configs)?;
    let cut_at = all.now;
    all.cut_off(0);
    all.separate([1, 2]);
    let mut rivals = [1, 2];
    rivals.sort_by_key(|it| DatacenterId::of(DATACENTERS[*it]));
    let [loser, winner] = rivals;
    all.promote(loser, 2)?;
    all.promote(winner, 2)?;
    let lost = [0, loser].map(|it| (it, &all.keys(it) - &all.keys(winner)));
    all.pause(1000, 5000)?;
    all.ring.heal_network();
    all.settle()?;
    for (datacenter, keys) in lost {
        all.expect_kept(datacenter, &keys)?;
        all.excuse_writes(datacenter, cut_at - MAX_LAG_MS);
    }
    Ok(())
}

/// The home loses all its data. The other datacenters must keep their data until an administrator
/// promotes one of them.
pub(super) fn emptied_home(all: &mut Federation, configs: Configs) -> Result<(), String> {
    all.application.races = None;
    all.begin(configs)?;
    all.set_load(0);
    all.steps(2000)?;
    let keys = all.keys(0);
    if all.random.one_in(2) {
        all.cut_off(0);
    }
    // Make the checks treat the home as a follower, so that they allow no lost write when it loses
    // its data. The other datacenters still have all writes.
    all.config(0).follows = true;
    all.at(0, World::lose_all_data);
    all.set_load(super::WRITE_EVERY);
    all.steps(30_000)?;
    all.ring.heal_network();
    // Restart a node, which must not choose the empty home as its donor.
    all.at(1, World::kill_something);
    all.steps(60_000)?;
    check(
        [1, 2].iter().all(|side| all.keys(*side).is_superset(&keys)),
        || "the emptied home has wiped another datacenter".to_owned(),
    )?;
    check(all.is_stalled(0, "HomeEmpty"), || {
        "the emptied home asks no person".to_owned()
    })?;
    let heir = all.any_side();
    all.promote(heir, 2)?;
    all.settle()
}

impl Federation {
    /// Makes the datacenter `heir` the home by force, and lets it accept writes for a few seconds.
    pub(super) fn promote(&mut self, heir: usize, epoch: u16) -> Result<(), String> {
        self.name_home(heir, heir, epoch, true);
        self.until(
            "the promoted datacenter is the home",
            PROMOTION_TIMEOUT_MS,
            |all| {
                all.at(heir, |world| world.all_ready())
                    && all.has_home(heir, heir)
                    && all.has_condition(heir, "Available")
            },
        )?;
        self.steps(3000)
    }

    /// The keys in the stores of a datacenter.
    pub(super) fn keys(&self, datacenter: usize) -> BTreeSet<String> {
        self.nodes(datacenter)
            .flat_map(|node| node.keys().keys().cloned())
            .collect()
    }

    /// Checks that a datacenter with volumes still has these keys. They must be in the old files
    /// that its nodes have moved aside before copying the home.
    pub(super) fn expect_kept(
        &mut self,
        datacenter: usize,
        keys: &BTreeSet<String>,
    ) -> Result<(), String> {
        let is_kept = |key: &&String| {
            self.nodes(datacenter)
                .flat_map(|node| &node.disk.kept)
                .any(|files| files.keys.contains_key(*key))
        };
        let lost = keys.iter().find(|key| !is_kept(key));
        check(
            lost.is_none() || !self.config(datacenter).persistent,
            || format!("{} has kept no file with {lost:?}", DATACENTERS[datacenter]),
        )
    }

    /// Allows the loss of the writes that the clients of a datacenter have sent since `since`, in
    /// milliseconds.
    pub(super) fn excuse_writes(&mut self, datacenter: usize, since: u64) {
        let writes = self
            .ring
            .sent("INCR")
            .filter(|it| it.called >= ms(since) && self.ring.origin(it) == datacenter);
        self.ledger.excuse(&writes.map(|it| it.word(1)).collect());
    }
}
