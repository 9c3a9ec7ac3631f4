//! Tests one node's lifecycle in scenarios, and checks it against the true state of a simulated
//! pod.

mod abilities;
mod access;
mod account;
mod cut;
mod drain;
mod fill;
mod findings;
mod full_volume;
mod grants;
mod hold;
mod home;
mod missed_writes;
mod random;
mod readiness;
mod rejoin;
mod rescale;
mod restarts;
mod restore;
mod settings;
mod shortages;
mod slow_requests;
mod unloadable_files;
mod warm_up;
mod world;

use dynomite_api::contract::{Distrust, EngineState, ProofKind, WarmUpStage};

use crate::world::{World, desired};

fn kind(world: &World) -> ProofKind {
    world.outline().proof.kind
}

fn until_cut(world: &mut World) {
    world.until("a cut", |world| {
        let copy = world.outline().warm_up;
        copy.is_some_and(|copy| copy.stage == WarmUpStage::Cutting)
            && world
                .engine
                .as_ref()
                .is_some_and(|engine| engine.state == EngineState::WritesOnly)
    });
}

fn copies(world: &World) -> usize {
    let commands = world.log.iter().filter(|line| line.contains("CopyDonor"));
    commands.count()
}

/// A ring whose engines give each write a sequence number.
fn numbered() -> World {
    let mut world = World::new(desired());
    world.numbered = true;
    world
}

fn ordered(world: &World, order: &str) -> usize {
    let lines = world.log.iter().filter(|line| line.contains(order));
    lines.count()
}

fn distrust(world: &mut World) {
    let since = world.outline().proof.since.expect("it is proven");
    world.desire(|desired| {
        desired.distrust = Some(Distrust {
            pod_uid: world::POD.to_owned(),
            proof_since: since,
            why: "it lacks 3 writes that c has".to_owned(),
            drops: None,
        });
    });
}

fn found(world: &World, reason: &str) -> Option<(String, u32)> {
    let findings = world.outline().findings;
    let found = findings.into_iter().find(|found| found.reason == reason)?;
    Some((found.message, found.remedies))
}

/// The reasons of the automatic fixes that the node reports.
fn remedied(world: &World) -> Vec<String> {
    let remedies = world.outline().remedies.into_iter();
    remedies.map(|remedy| remedy.reason).collect()
}
