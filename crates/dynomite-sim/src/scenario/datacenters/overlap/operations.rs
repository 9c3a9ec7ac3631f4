//! Lists the administrative operations that the tests run at the same time as each other. To test a
//! new operation, add it to `OPERATIONS`.

use serde_json::json;

use super::backups::{self, BACKUP, EARLIER, ENDED_WINDOW, RESTORE, REWIND};
use crate::federation::Federation;
use crate::store::NEWER_IMAGE;
use crate::time::moment;
use crate::world::{RACKS, World};

/// The setup that an operation needs at the start of a run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rings {
    Any,
    Linked,
    RoomForOneMore,
    WithBackups,
}

/// An operation that an administrator performs, such as a rescale. `begin` and `is_done` get the
/// index of the ring that the administrator has chosen.
pub(super) struct Operation {
    pub name: &'static str,
    /// The reasons with which a concurrent backup or restore may fail because of this operation.
    pub fails_backups_as: &'static [&'static str],
    pub needs: Rings,
    pub begin: fn(&mut Federation, usize),
    /// Whether the operation has completed. This is called when all rings are ready, and every
    /// operator has nothing left to do.
    pub is_done: fn(&mut Federation, usize) -> bool,
}

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        name: "a change of size",
        fails_backups_as: &[ENDED_WINDOW],
        needs: Rings::Any,
        begin: |all, ring| all.at(ring, |it| it.set_size(other_size(it))),
        // Linked rings may refuse a rescale, so it need not complete there.
        is_done: |all, ring| {
            let size = all.status(ring).and_then(|it| it.nodes_per_rack);
            size == Some(all.at(ring, |it| other_size(it))) || all.all().len() > 1
        },
    },
    Operation {
        name: "a roll",
        fails_backups_as: &[],
        needs: Rings::Any,
        begin: |all, ring| all.at(ring, |it| it.change_settings(300_000)),
        is_done: |all, ring| all.at(ring, |it| has_current_pods(it)),
    },
    Operation {
        name: "an upgrade of the stores",
        fails_backups_as: &[],
        needs: Rings::Any,
        begin: |all, _| {
            for ring in all.all() {
                all.at(ring, |it| {
                    it.edit(|spec| NEWER_IMAGE.clone_into(&mut spec.store.image));
                });
            }
        },
        is_done: |all, _| {
            all.all()
                .all(|ring| all.nodes(ring).all(|it| it.has_newer_image))
        },
    },
    Operation {
        name: "a roll behind a closed window",
        fails_backups_as: &[],
        needs: Rings::Any,
        begin: |all, ring| all.at(ring, close_window),
        is_done: |all, ring| all.at(ring, |it| has_current_pods(it)),
    },
    Operation {
        name: "a hibernation",
        fails_backups_as: &[ENDED_WINDOW],
        needs: Rings::Any,
        begin: |all, ring| all.at(ring, |it| it.edit(|spec| spec.hibernated = true)),
        // The administrator wakes a ring only after it has stopped, so a ring that is awake has
        // completed its hibernation.
        is_done: |all, ring| all.at(ring, |it| !it.server.resource.spec.hibernated),
    },
    Operation {
        name: "the removal of a rack",
        fails_backups_as: &[],
        needs: Rings::Any,
        begin: |all, ring| all.at(ring, remove_rack),
        is_done: |all, ring| all.at(ring, |it| it.server.objects.stateful_sets.len() == 2),
    },
    Operation {
        name: "a join",
        fails_backups_as: &[],
        needs: Rings::RoomForOneMore,
        begin: |all, _| join(all),
        is_done: |all, _| all.all().all(|ring| all.has_home(ring, all.home())),
    },
    Operation {
        name: "a switchover",
        fails_backups_as: &["NotTheHome", ENDED_WINDOW],
        needs: Rings::Linked,
        begin: |all, _| all.name_home(1, 1, 2, false),
        is_done: |all, _| all.all().all(|ring| all.has_home(ring, 1)),
    },
    Operation {
        name: "a new resource over the volumes",
        fails_backups_as: &["ClusterReplaced", ENDED_WINDOW],
        needs: Rings::Any,
        begin: |all, ring| all.at(ring, recreate),
        is_done: |all, ring| all.at(ring, |it| has_current_pods(it)),
    },
    Operation {
        name: "a backup",
        fails_backups_as: &[],
        needs: Rings::WithBackups,
        begin: |all, ring| all.at(ring, |it| backups::back_up(it, BACKUP)),
        is_done: |all, _| backups::has_ended(all, BACKUP),
    },
    Operation {
        name: "a restore of a backup",
        fails_backups_as: &[ENDED_WINDOW],
        needs: Rings::WithBackups,
        begin: |all, _| {
            all.at(0, |it| {
                backups::restore(it, RESTORE, &json!({"backup": EARLIER}));
            });
        },
        is_done: |all, _| backups::has_ended(all, RESTORE),
    },
    Operation {
        name: "a restore to a time",
        fails_backups_as: &[],
        needs: Rings::WithBackups,
        begin: |all, _| all.at(0, |it| backups::restore_recent_time(it, REWIND)),
        is_done: |all, _| backups::has_ended(all, REWIND),
    },
];

fn other_size(world: &World) -> u32 {
    if world.config.nodes == 1 { 2 } else { 1 }
}

fn has_current_pods(world: &World) -> bool {
    let objects = &world.server.objects;
    let statuses = objects.stateful_sets.values().flat_map(|it| &it.status);
    let revisions = statuses
        .flat_map(|it| &it.update_revision)
        .collect::<Vec<_>>();
    let mut labels = objects.pods.values().flat_map(|it| &it.metadata.labels);
    labels.all(|it| revisions.contains(&&it["controller-revision-hash"]))
}

fn close_window(world: &mut World) {
    let windows = json!([{"cron": "0 12 1 7 *", "durationMinutes": 60}]);
    let windows = serde_json::from_value(windows).expect("a field of the schema");
    world.edit(|spec| spec.maintenance_windows = windows);
    world.change_settings(400_000);
}

fn remove_rack(world: &mut World) {
    let leaving = world.random.choose(&RACKS);
    world.set_racks(
        &RACKS
            .into_iter()
            .filter(|it| *it != leaving)
            .collect::<Vec<_>>(),
    );
}

/// Adds a datacenter. The new ring gets its size and its store settings from the home's spec.
fn join(all: &mut Federation) {
    let (home, new) = (all.home(), all.all().len());
    let spec = all.at(home, |it| it.server.resource.spec.clone());
    let mut config = all.config(home).clone();
    config.nodes = spec.nodes_per_rack;
    all.add(config);
    all.at(new, |it| it.edit(|own| own.store = spec.store));
    for ring in all.all() {
        all.list_remotes(ring);
    }
    let epoch = spec.home.map_or(1, |it| it.epoch);
    for ring in [home, new] {
        all.name_home(ring, home, epoch, false);
    }
}

fn recreate(world: &mut World) {
    world.server.recreate(moment(world.now));
    for pod in world.server.objects.pods.clone().keys() {
        world.begin_deletion(pod);
    }
    world.oracle.learn_new_resource(&world.server.resource);
    world.operator_dies(0);
}
