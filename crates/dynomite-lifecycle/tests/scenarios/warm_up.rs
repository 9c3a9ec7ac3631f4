//! Tests the warm-up: the choice of a donor, the copy, and their failures.

use dynomite_api::contract::{Awaiting, EngineState, NodePhase, ProofKind, StoreRole, WarmUpStage};
use dynomite_lifecycle::{Event, ProcessName, reason};

use crate::world::{World, desired};
use crate::{copies, found, kind, numbered, ordered, until_cut};

#[test]
fn a_newcomer_copies_a_donor_and_loses_no_write() {
    let mut world = World::new(desired());
    world.until("a copy", |world| {
        world
            .outline()
            .warm_up
            .is_some_and(|copy| copy.stage == WarmUpStage::Copying)
    });
    assert_eq!(
        world.outline().warm_up.map(|copy| copy.donor),
        Some("b".to_owned())
    );
    let state = world.engine.as_ref().map(|engine| engine.state);
    assert_eq!(state, Some(EngineState::Standby), "while it copies");
    world.until("a cut", |world| {
        world
            .outline()
            .warm_up
            .is_some_and(|copy| copy.stage == WarmUpStage::Cutting)
    });
    world.until_ready();
    assert_eq!(kind(&world), ProofKind::WarmUp);
    assert_eq!(world.outline().proof.kind, ProofKind::WarmUp);
    assert!(world.is_whole());
    let role = world.store.as_ref().map(|store| store.role);
    assert_eq!(role, Some(StoreRole::Primary));
}

#[test]
fn a_store_that_is_killed_is_out_at_once_and_comes_back_warm() {
    let mut world = World::new(desired());
    world.until_ready();
    world.kill(ProcessName::Store);
    assert!(!world.life.is_ready(), "at once");
    assert!(!world.exposed);
    assert!(!world.life.donates());
    assert!(world.store.is_some(), "restarted at once");
    world.steps(2);
    assert_eq!(kind(&world), ProofKind::Unproven);
    world.until_ready();
    assert_eq!(kind(&world), ProofKind::WarmUp);
}

/// Tests that copied data counts as saved only once the store has rewritten its files. A store that
/// exits earlier would load the data from before the copy.
#[test]
fn copied_data_counts_as_kept_once_the_files_hold_it() {
    let mut world = World::new(desired());
    world.files = Some([].into());
    let copies = |store: &crate::world::Store| store.role == StoreRole::Replica;
    world.until("it copies", |world| {
        world.store.as_ref().is_some_and(copies)
    });
    let written = |world: &mut World, at: u64| {
        world.store.as_mut().expect("it runs").durable_at = Some(at);
    };
    written(&mut world, u64::MAX);
    world.until_ready();
    world.steps(100);
    assert_eq!(kind(&world), ProofKind::WarmUp);
    assert!(!world.outline().proof.before && !world.record.before);
    written(&mut world, 0);
    world.steps(100);
    assert!(world.outline().proof.before && world.record.before);
}

#[test]
fn a_donor_that_cannot_be_reached_is_replaced_by_the_next() {
    let mut world = World::new(desired());
    world.until("a donor", |world| world.life.donor().is_some());
    world.send(Event::DonorRefused {
        donor: "b".to_owned(),
        why: "its data is not proven".to_owned(),
    });
    world.until("the next", |world| {
        world.life.donor().is_some_and(|donor| donor.name == "c")
    });
    world.until_ready();
}

#[test]
fn with_no_donor_left_it_says_so_and_goes_on_trying() {
    let mut world = World::new(desired());
    world.ring.reachable = false;
    world.until("all tried", |world| {
        world.outline().awaiting == Some(Awaiting::DonorOrGrant)
    });
    let outline = world.outline();
    assert_eq!(outline.phase, NodePhase::Failed);
    assert_eq!(outline.reason, reason::DONOR_UNAVAILABLE);
    assert!(outline.message.contains("copying c"), "{outline:?}");
    assert!(
        outline.message.ends_with("check the donors if this lasts"),
        "{outline:?}"
    );
    world.steps(600);
    assert!(!world.life.is_ready() && !world.exposed);
    world.ring.reachable = true;
    world.until_ready();
}

#[test]
fn a_copy_is_not_in_sync_while_the_store_does_not_answer() {
    // The store stops answering at each possible step of the copy, for a short or a long time.
    for (begins, lasts) in (0..).flat_map(|begins| [(begins, 5), (begins, 100)]) {
        let mut world = World::new(desired());
        world.steps(begins);
        if kind(&world) != ProofKind::Unproven {
            assert!(begins > 20, "there was hardly a copy");
            return;
        }
        // The copy makes no progress meanwhile.
        (world.store_slow, world.link_stands) = (true, true);
        for _ in 0..lasts {
            world.steps(1);
            assert!(!world.life.is_ready());
            let proven = kind(&world) != ProofKind::Unproven;
            assert!(!proven || world.is_whole(), "from {begins} on");
        }
        (world.store_slow, world.link_stands) = (false, false);
        world.until_ready();
        assert!(world.is_whole(), "from {begins} on");
    }
}

#[test]
fn a_copy_that_stands_still_goes_to_the_next_donor() {
    let mut world = World::new(desired());
    world.until("the first copy", |world| {
        world
            .outline()
            .warm_up
            .is_some_and(|copy| copy.stage == WarmUpStage::Copying)
    });
    // The replication link is down, and the donor's sidecar does not respond.
    world.ring.reachable = false;
    world.until("it gives up", |world| {
        world.life.donor().is_none_or(|donor| donor.name == "c")
    });
    assert_eq!(world.outline().proof.kind, ProofKind::Unproven);
    world.ring.reachable = true;
    world.until_ready();
}

#[test]
fn a_store_without_room_for_a_copy_is_reported_and_backs_off() {
    let mut world = World::new(desired());
    world.no_room = true;
    world.until("it is found", |world| {
        found(world, reason::WARM_UP_FAILS).is_some_and(|(why, _)| why.contains("make it larger"))
    });
    assert_eq!(world.outline().phase, NodePhase::Failed);
    // Without a backoff, the store would start a thousand copies in five minutes.
    let five_minutes = 6_000;
    world.steps(five_minutes);
    assert!(world.copies < 30, "{} copies", world.copies);
    assert_eq!(world.outline().proof.kind, ProofKind::Unproven);
    // Somebody makes the volume larger, and the next attempt comes within two minutes.
    world.no_room = false;
    world.steps(2_400);
    world.until_ready();
    assert_eq!(world.outline().findings, []);
}

#[test]
fn donors_that_were_away_do_not_lengthen_the_pause_of_a_store_without_room() {
    let mut world = World::new(desired());
    world.ring.reachable = false;
    world.steps(40 * 20);
    // Once a copy has succeeded, earlier attempts do not lengthen the backoff either.
    for _ in 0..2 {
        (world.ring.reachable, world.no_room) = (true, true);
        world.until("it is given up", |world| {
            let why = found(world, reason::WARM_UP_FAILS);
            why.is_some_and(|(why, _)| why.contains("make it larger"))
        });
        let (tried, began) = (copies(&world), world.step);
        world.until("the next attempt", |world| copies(world) > tried);
        let paused = (world.step - began) / 20;
        assert!((9..=11).contains(&paused), "{paused} s");
        world.no_room = false;
        world.until_ready();
        world.kill(ProcessName::Store);
    }
}

#[test]
fn a_stream_that_breaks_off_again_and_again_is_no_lack_of_room() {
    let mut world = numbered();
    world.cut_off = true;
    world.until("followed", |world| ordered(world, "PauseStream") > 0);
    for _ in 0..5 {
        world.ring.reachable = false;
        world.steps(20);
        world.ring.reachable = true;
        world.steps(40);
    }
    assert!(world.copies > 5, "each time the store begins a copy");
    world.cut_off = false;
    world.until_ready();
    assert_eq!(copies(&world), 1);
}

#[test]
fn a_store_that_empties_itself_in_silence_is_given_the_time() {
    for seconds in [40, 100] {
        let mut world = World::new(desired());
        world.until("it is a replica", |world| {
            let role = world.store.as_ref().map(|store| store.role);
            role == Some(StoreRole::Replica)
        });
        world.store_slow = true;
        world.steps(seconds * 20);
        assert!(found(&world, reason::STORE_HANGS).is_some(), "it is told");
        world.store_slow = false;
        world.until_ready();
        assert_eq!((copies(&world), world.copies), (1, 1), "{seconds} s");
        assert_eq!(ordered(&world, "is restarted"), 0);
    }
}

#[test]
fn a_donor_that_starts_again_during_the_copy_ends_the_attempt() {
    let mut world = World::new(desired());
    until_cut(&mut world);
    world.donor_restarts();
    world.until_ready();
    let changed = |line: &String| line.contains(reason::DONOR_CHANGED);
    assert!(world.log.iter().any(changed));
}

#[test]
fn only_a_node_of_the_same_token_may_copy() {
    let mut world = World::new(desired());
    let may = |world: &World, cluster: &str, token| {
        world
            .life
            .may_be_copied(world.now(), cluster, dynomite_api::Token(token))
    };
    assert!(may(&world, "cluster-1", 7).is_err(), "unproven");
    world.until_ready();
    assert_eq!(may(&world, "cluster-1", 7), Ok(()));
    assert!(may(&world, "cluster-1", 8).is_err());
    assert!(may(&world, "cluster-2", 7).is_err());
    world.desire(|desired| desired.serve = false);
    assert!(may(&world, "cluster-1", 7).is_err());
}

#[test]
fn a_cluster_made_again_takes_over_without_a_restart() {
    let mut world = World::new(desired());
    world.until_ready();
    world.until("written", |world| world.outline().proof.before);
    let (log, proof) = (world.log.len(), world.outline().proof);
    world.desire(|desired| desired.cluster.uid = "cluster-2".to_owned());
    for _ in 0..40 {
        world.steps(1);
        assert!(world.life.is_ready());
    }
    assert_eq!(world.outline().proof, proof);
    let touched = |line: &&String| {
        ["Stop", "Standby", "Withdraw"]
            .iter()
            .any(|w| line.contains(w))
    };
    let touched: Vec<&String> = world.log[log..].iter().filter(touched).collect();
    assert!(touched.is_empty(), "{touched:?}");
    let may = |cluster: &str| {
        world
            .life
            .may_be_copied(world.now(), cluster, dynomite_api::Token(7))
    };
    assert_eq!(may("cluster-2"), Ok(()));
    // The node refuses to be a donor for a peer that still belongs to the old cluster, and says
    // why. That peer must wait for its own new configuration.
    let why = may("cluster-1").expect_err("it is half-way").to_string();
    assert!(why.contains("cluster-2"), "{why}");
}

#[test]
fn a_volume_without_room_for_a_copy_is_not_blamed_on_the_donor() {
    let mut world = World::new(desired());
    world.until("a donor", |world| world.life.donor().is_some());
    world.send(Event::NoRoomForCopy("raise spec.storage.size".to_owned()));
    world.steps(20);
    let outline = world.outline();
    assert_eq!(outline.reason, reason::COPY_NOT_TAKEN);
    assert_eq!(
        outline.message,
        "copying b: raise spec.storage.size; it is tried again"
    );
    world.until_ready();
}
