//! Scenarios in which clients also use databases other than 0.

use dynomite_api::annotations::ANNOTATION_UPDATE_IMAGES;

use super::{FailedRun, FinishedRun, SETTLE_TIMEOUT_MS, Scenario, run_in, total_outage};
use crate::history::check;
use crate::mutation::Without;
use crate::ring::{Node, Reply, SEVERAL_DATABASES};
use crate::world::{World, WorldConfig, defaults};

/// The scenarios that are rerun with several databases. Each seed runs one of them in turn, so it
/// takes several seeds to cover all of them.
const REPLAYED: [Scenario; 7] = [
    Scenario::TroubledSwitchover,
    Scenario::RescaleTroubles,
    Scenario::PowerCut,
    Scenario::RescalePowerCut,
    Scenario::DatacenterFaults,
    Scenario::ForcedPromotion,
    Scenario::LinkedGrowth,
];

/// Maps a seed of the scenario `databases` to the scenario that it reruns, and that scenario's
/// seed.
pub(super) fn replayed(seed: u64) -> (Scenario, u64) {
    let (turn, count) = (seed.saturating_sub(1), REPLAYED.len() as u64);
    let scenario = REPLAYED[usize::try_from(turn % count).expect("a small number")];
    // Use an odd seed, because odd seeds give a ring with leaders.
    (scenario, turn / count * 2 + 1)
}

pub(super) fn replay(seed: u64, without: Without) -> Result<FinishedRun, Box<FailedRun>> {
    let (scenario, its_seed) = replayed(seed);
    run_in(SEVERAL_DATABASES, scenario, its_seed, without).map_err(|mut failed| {
        failed.what = format!("in {} {}", failed.scenario, failed.what);
        (failed.scenario, failed.seed) = (Scenario::Databases.name(), seed);
        failed
    })
}

pub(super) fn configure(scenario: Scenario, config: &mut WorldConfig) {
    (config.classical, config.nodes, config.write_every) = (false, 1, 6);
    if scenario == Scenario::DatabasesAfterUpgrade {
        (config.has_earlier_images, config.calm) = (true, true);
    } else {
        config.grows_to = Some(2);
        (config.persistent, config.quorum, config.in_order) = (true, true, true);
    }
}

/// Tests outages and rescales while clients use only database 3. Any code that counted only the
/// keys of database 0 would mistake the nodes for empty.
pub(super) fn only_database_3(world: &mut World) -> Result<(), String> {
    let write_every = world.config.write_every;
    total_outage::all_deleted(world)?;
    world.config.write_every = write_every;
    for size in [2, 1] {
        world.resize_calmly(size)?;
    }
    world.config.in_order = false;
    total_outage::power_cut(world)?;
    let has_only_those =
        |node: &Node| !node.keys().is_empty() && node.keys().keys().all(|it| it.ends_with("@3"));
    check(world.nodes().all(has_only_those), || {
        "a node has no keys, or keys outside database 3".to_owned()
    })
}

pub(super) fn after_upgrade(world: &mut World) -> Result<(), String> {
    world.settle()?;
    let (_, client) = world.connection().ok_or("the Service has no endpoint")?;
    let write = world.call(client, "SET early@3 1");
    world.until("a reply", 3000, |it| it.ring.is_idle(client))?;
    let reply = &world.ring.operations[write].reply;
    let is_refused = matches!(reply, Some(Reply::Error(it)) if it.contains("SELECT"));
    check(is_refused, || {
        format!("a write to database 3 gets {reply:?} before the upgrade")
    })?;

    world.config.has_earlier_images = false;
    let approval = (
        ANNOTATION_UPDATE_IMAGES.to_owned(),
        defaults(&world.config).sidecar_image,
    );
    world.server.resource.metadata.annotations = Some([approval].into());
    world.server.resource.metadata.resource_version = Some(world.server.bump());
    world.say("the operator is upgraded, and a person approves its image");
    world.until("a node gets the databases", SETTLE_TIMEOUT_MS, |world| {
        let mut documents = world.nodes().filter_map(|it| it.disk.desired.as_ref());
        documents.any(|it| it.log.first_group.is_some())
    })?;
    check(world.nodes().all(|it| !it.is_earlier_release), || {
        "the databases begin beside a node of an earlier release".to_owned()
    })?;
    // Make clients use the new databases from now on. That tests them, because every scenario ends
    // with a period of load in which no request may fail.
    world.ring.databases = SEVERAL_DATABASES;
    world.settle()
}
