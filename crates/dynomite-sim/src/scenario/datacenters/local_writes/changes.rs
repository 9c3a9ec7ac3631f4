//! Tests local writes (writes that a follower datacenter acknowledges itself) while an
//! administrator restarts rings, switches local writes off and on, or moves the home.

use super::super::faults::roll;
use super::super::promotion::MAX_LAG_MS;
use super::{DELIVERY_TIMEOUT_MS, at_home, local_in};
use crate::federation::Federation;
use crate::history::regions::Excuse;

pub(super) fn rolls(all: &mut Federation) -> Result<(), String> {
    let side = all.any_side_with_racks();
    // Cut off only a ring with volumes. Without volumes, the rolling restart would wait until the
    // ring has delivered its writes to the home.
    if all.config(side).persistent && all.random.one_in(2) {
        all.cut_off(side);
        roll(all, &[side])
    } else {
        roll(all, &[all.home(), side])
    }
}

/// All pods of a datacenter shut down gracefully, while a follower datacenter has writes that it
/// has not delivered to the home.
pub(super) fn restart(all: &mut Federation) -> Result<(), String> {
    if !all.config(0).persistent {
        return rolls(all);
    }
    let (side, since) = all.cut_off_any_side()?;
    let restarted = all.random.choose(&[side, all.home()]);
    all.delete_all_pods(restarted)?;
    all.excuse(Excuse::NoRescue, since, local_in(restarted));
    all.pause(0, 12_000)
}

pub(super) fn switching(all: &mut Federation) -> Result<(), String> {
    let side = if all.random.one_in(2) {
        all.cut_off_any_side()?.0
    } else {
        all.any_side()
    };
    all.set_local_writes(side, false);
    all.until("local writes are off", DELIVERY_TIMEOUT_MS, |all| {
        all.local_facts(side).all(|it| !it.is_on)
    })?;
    all.ring.heal_network();
    all.until("the journal is drained", DELIVERY_TIMEOUT_MS, |all| {
        all.local_facts(side).all(|it| it.pending == 0)
    })?;
    all.pause(0, 2000)?;
    all.set_local_writes(side, true);
    Ok(())
}

pub(super) fn switchover(all: &mut Federation) -> Result<(), String> {
    let heir = all.any_side_with_racks();
    if all.random.one_in(2) {
        all.cut_off_any_side()?;
    }
    all.name_home(heir, heir, all.next_epoch(), false);
    all.pause(0, 6000)
}

/// The home is lost, and another datacenter is promoted by force. Only writes that the lost home
/// has acknowledged may be lost. The follower datacenters must keep the writes that they have
/// acknowledged themselves.
pub(super) fn promotion(all: &mut Federation) -> Result<(), String> {
    let (lost, heir, since) = (all.home(), all.any_side_with_racks(), all.now - MAX_LAG_MS);
    all.cut_off(lost);
    all.excuse(Excuse::Loss, since, at_home);
    all.pause(1000, 6000)?;
    all.promote(heir, all.next_epoch())?;
    all.ring.heal_network();
    all.until("the lost home gives way", DELIVERY_TIMEOUT_MS, |all| {
        all.nodes(lost).all(|it| {
            it.facts()
                .home
                .is_none_or(|it| it.epoch.number + 1 == all.next_epoch())
        })
    })?;
    all.excuse(Excuse::Loss, since, |it| it.origin.datacenter == lost);
    Ok(())
}

impl Federation {
    /// A random follower datacenter with several racks. A datacenter with a single rack loses
    /// writes in any crash, so these tests never make it the home or give it a rolling restart.
    fn any_side_with_racks(&mut self) -> usize {
        let side = self.any_side();
        if self.config(side).racks > 1 {
            side
        } else {
            1 - self.home()
        }
    }

    fn next_epoch(&self) -> u16 {
        let epochs = self
            .ring
            .nodes
            .iter()
            .filter_map(|it| Some(it.facts().home?.epoch.number));
        epochs.max().unwrap_or(0) + 1
    }
}
