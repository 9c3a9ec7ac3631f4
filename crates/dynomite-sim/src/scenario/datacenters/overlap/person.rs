//! Simulates an administrator who follows the advice in a ring's status. No step that this
//! administrator takes may lose data.

use dynomite_api::annotations::{ANNOTATION_LOAD_AGAIN, ANNOTATION_MAINTENANCE_UNTIL};

use super::super::growth::copy_secret;
use crate::federation::Federation;
use crate::scenario::SETTLE_TIMEOUT_MS;
use crate::time::moment;
use crate::world::{RACKS, World};

/// How often the administrator checks the status, in milliseconds.
const POLL_INTERVAL_MS: u64 = 5000;

type Remedy = fn(&mut Federation, usize);

/// The advice that the administrator can follow. Each entry has a text to look for in the reasons
/// and messages of `status.plan`, and the fix that such a message recommends.
const REMEDIES: [(&str, Remedy); 7] = [
    (ANNOTATION_LOAD_AGAIN, |all, ring| all.at(ring, load_again)),
    ("ClockDiffers", |all, ring| {
        all.at(ring, World::synchronise_clocks);
    }),
    ("Hibernated", |all, ring| {
        all.at(ring, |it| it.edit(|spec| spec.hibernated = false));
    }),
    ("OutsideWindow", |all, ring| all.at(ring, open_window)),
    ("RescaleUnsupported", |all, _| set_size_back(all)),
    (EARLIER_SIZE, |all, ring| {
        all.at(ring, |it| it.set_size(it.config.nodes));
    }),
    (EARLIER_RACKS, |all, ring| {
        all.at(ring, |it| it.set_racks(&RACKS));
    }),
];
/// Parts of the status messages for a DynomiteCluster that was deleted and recreated. Such a ring
/// must first serve with the size and the racks of its existing volumes.
const EARLIER_SIZE: &str = "set nodesPerRack to";
const EARLIER_RACKS: &str = "to spec.racks";

#[derive(Default)]
pub(super) struct Person {
    has_undone_a_change: bool,
}

impl Person {
    /// Runs until all rings have settled, and follows the advice in their status on the way. Calls
    /// `meanwhile` at every step.
    pub(super) fn settle(
        &mut self,
        all: &mut Federation,
        mut meanwhile: impl FnMut(&mut Federation),
    ) -> Result<(), String> {
        for ring in all.all() {
            all.at(ring, |world| world.operator.idle = 0);
        }
        all.until(
            "settled with a person's help",
            2 * SETTLE_TIMEOUT_MS,
            |all| {
                copy_secrets(all);
                meanwhile(all);
                !self.follow_advice(all)
                    && all
                        .all()
                        .all(|it| all.is_settled(it) && !all.at(it, |it| it.has_open_work()))
            },
        )
    }

    /// Whether the administrator had to revert a change of the size or the racks. Such a change
    /// must be requested again.
    pub(super) fn has_undone_a_change(&self) -> bool {
        self.has_undone_a_change
    }

    /// Follows the advice in each status. Returns whether any ring is waiting for the
    /// administrator.
    fn follow_advice(&mut self, all: &mut Federation) -> bool {
        let mut is_asked = false;
        for (ring, (words, remedy)) in all.all().flat_map(|ring| REMEDIES.map(|it| (ring, it))) {
            let mut plan = all.status(ring).into_iter().flat_map(|it| &it.plan);
            if !plan.any(|it| it.reason == words || it.message.contains(words)) {
                continue;
            }
            is_asked = true;
            if all.now.is_multiple_of(POLL_INTERVAL_MS) {
                all.ring.say(format!(
                    "a person follows the advice of ring {ring}: {words}"
                ));
                remedy(all, ring);
                all.at(ring, |it| it.operator.idle = 0);
                self.has_undone_a_change |= matches!(words, EARLIER_SIZE | EARLIER_RACKS);
            }
        }
        is_asked
    }
}

pub(super) fn copy_secrets(all: &mut Federation) {
    if all.now.is_multiple_of(1000) {
        for ring in all.all() {
            copy_secret(all, ring);
        }
    }
}

fn open_window(world: &mut World) {
    let end = moment(world.now + 3_600_000).to_string();
    let annotations = world
        .server
        .resource
        .metadata
        .annotations
        .get_or_insert_default();
    annotations.insert(ANNOTATION_MAINTENANCE_UNTIL.to_owned(), end);
    world.server.bump();
}

/// Follows the advice to load a restore again, after the only node with the restored data has
/// crashed. That is safe, because a single node has acknowledged no quorum write.
fn load_again(world: &mut World) {
    for restore in world.server.objects.restores.values_mut() {
        let message = restore.status.as_ref().map_or("", |it| &it.message);
        let advice = message.split_once(&format!("{ANNOTATION_LOAD_AGAIN}="));
        if let Some(word) = advice
            .and_then(|it| it.1.split(')').next())
            .map(str::to_owned)
        {
            let annotations = restore.metadata.annotations.get_or_insert_default();
            annotations.insert(ANNOTATION_LOAD_AGAIN.to_owned(), word);
        }
    }
    world.server.bump();
}

/// Sets all rings back to the home's current size, because linked rings must have the same size.
fn set_size_back(all: &mut Federation) {
    if let Some(size) = all.status(all.home()).and_then(|it| it.nodes_per_rack) {
        for ring in all.all() {
            all.at(ring, |it| it.set_size(size));
        }
    }
}
