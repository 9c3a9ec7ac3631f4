//! Tests that a restarted node of a classical (leaderless) ring copies a donor only if that donor
//! has all the node's writes.

use std::collections::BTreeSet;

use dynomite_api::contract::{
    Distrust, EngineFacts, EngineState, NodeDesired, NodeReport, Persistence, ProofKind,
    REASON_RESUMED, Received, Source, StoreRole,
};
use dynomite_lifecycle::{EngineObservation, ProcessName};

use crate::world::{COORDINATOR, POD, World, desired};
use crate::{copies, distrust, ordered};

const WHOLE: &[(u64, u64)] = &[];
const EARLY: &[(u64, u64)] = &[(3, 4)];
const LATER: &[(u64, u64)] = &[(7, 8)];

fn serving_with(desired: NodeDesired) -> World {
    let has_volume = desired.store.persistence != Persistence::None;
    let mut world = World::new(desired);
    (world.numbered, world.files) = (true, has_volume.then(BTreeSet::new));
    world.until_ready();
    world.steps(60);
    world.log.clear();
    world
}

/// A node with a volume, which has every write.
fn serving() -> World {
    serving_with(desired())
}

/// The report of a serving donor that has received every write, except the sequence numbers in
/// `gaps`.
fn donor(world: &World, name: &str, gaps: &[(u64, u64)]) -> NodeReport {
    let EngineObservation::Facts(own) = world.look_at_engine() else {
        panic!("the engine runs");
    };
    let source = Source {
        last: world.newest() - 1,
        missing: gaps.to_vec(),
        closed_seconds: None,
    };
    let mut report = NodeReport::new(name, "", "", world.now());
    (report.ready, report.proof.kind) = (true, ProofKind::WarmUp);
    report.engine = Some(EngineFacts {
        received: Some([(COORDINATOR.to_owned(), source)].into_iter().collect()),
        ..own.facts
    });
    report
}

/// Stops the writes, and gives the two donors these gaps in their sequence numbers.
fn donors_lack(world: &mut World, gaps: [&[(u64, u64)]; 2]) {
    (world.no_clients, world.ring.writes) = (true, false);
    world.ring.reports = vec![donor(world, "b", gaps[0]), donor(world, "c", gaps[1])];
}

fn numbers(report: &mut NodeReport) -> &mut Received {
    let engine = report.engine.as_mut();
    engine.and_then(|it| it.received.as_mut()).expect("numbers")
}

fn data(world: &World) -> BTreeSet<u64> {
    world.store.as_ref().expect("it runs").has.clone()
}

fn restart_in_order(world: &mut World) {
    world.leaves();
    world.exited = false;
    world.pod_is_replaced();
}

fn kill_engine(world: &mut World) {
    world.kill(ProcessName::Engine);
}

fn kill_store(world: &mut World) {
    world.kill(ProcessName::Store);
}

const CRASHES: [fn(&mut World); 3] = [World::pod_is_replaced, kill_engine, kill_store];

#[track_caller]
fn expect_rejoin(world: &mut World) {
    world.until_ready();
    assert_eq!(copies(world), 0, "{:#?}", world.log);
    let last = world.outline().last_warm_up.expect("it has warmed up");
    assert_eq!(last.reason, REASON_RESUMED);
}

#[track_caller]
fn expect_copy_of(world: &mut World, donor: &str) {
    world.until_ready();
    let outline = world.outline();
    let message = outline.last_warm_up.expect("it has warmed up").message;
    assert!(
        message.starts_with(&format!("has copied {donor},")),
        "{message}"
    );
    assert!(!outline.proof.is_approximate);
}

#[test]
fn a_donor_with_all_writes_is_copied_at_once() {
    for restart in CRASHES.into_iter().chain([restart_in_order as _]) {
        let steps = [false, true].map(|has_reports| {
            let mut world = serving();
            donors_lack(&mut world, [WHOLE, EARLY]);
            world.ring.reports.retain(|_| has_reports);
            restart(&mut world);
            expect_copy_of(&mut world, "b");
            world.step
        });
        assert_eq!(steps[0], steps[1]);
    }
}

#[test]
fn a_donor_with_all_writes_is_preferred_with_or_without_a_volume() {
    for persistence in [Persistence::Aof, Persistence::None] {
        let mut desired = desired();
        desired.store.persistence = persistence;
        let mut world = serving_with(desired);
        donors_lack(&mut world, [EARLY, WHOLE]);
        restart_in_order(&mut world);
        expect_copy_of(&mut world, "c");
        assert_eq!(copies(&world), 1);
    }
}

#[test]
fn without_such_a_donor_the_files_serve_and_the_missed_writes_are_gaps() {
    let mut world = serving();
    let since = world.outline().proof.since;
    let mut reports = vec![donor(&world, "b", EARLY), donor(&world, "c", LATER)];
    world.leaves();
    let files = world.files.clone().expect("a volume");
    world.steps(40);
    (world.no_clients, world.ring.writes) = (true, false);
    let absence = (files.last().expect("a write") + 1, world.newest() - 1);
    for report in &mut reports {
        numbers(report).source_mut(COORDINATOR).last = absence.1;
    }
    world.ring.reports = reports;
    world.pod_is_replaced();
    expect_rejoin(&mut world);
    assert_eq!(data(&world), files);
    let received = &world.engine.as_ref().expect("it runs").received;
    assert_eq!(
        received.sources()[COORDINATOR].missing.last(),
        Some(&absence)
    );
    assert!(!world.outline().proof.is_approximate);
    world.steps(40);
    let account = world.record.account.as_ref().expect("it is noted");
    assert_eq!(account.since, since, "the data replaces no replica's files");
    assert!(!account.complete);
}

#[test]
fn after_a_crash_the_writes_of_the_last_second_count_too() {
    for crash in CRASHES {
        let mut world = serving();
        let noted = |world: &World| world.record.account.clone();
        let before = noted(&world);
        world.until("the account is saved", |it| noted(it) != before);
        let first = world.newest();
        world.steps(10);
        donors_lack(&mut world, [&[(first + 2, first + 3)], EARLY]);
        let all = data(&world);
        crash(&mut world);
        expect_rejoin(&mut world);
        assert_eq!(data(&world), all);
        assert!(world.outline().proof.is_approximate);

        // The proof must stay approximate even after a clean shutdown, because the node's sequence
        // numbers may still list writes from before the crash as missing.
        world.sidecar_restarts();
        world.until_ready();
        world.steps(40);
        restart_in_order(&mut world);
        expect_rejoin(&mut world);
        assert!(world.outline().proof.is_approximate);
    }
}

#[test]
fn a_store_without_files_keeps_its_memory_only_when_it_outlives_its_engine() {
    let mut desired = desired();
    desired.store.persistence = Persistence::None;
    let mut world = serving_with(desired);
    donors_lack(&mut world, [EARLY, LATER]);
    kill_engine(&mut world);
    expect_rejoin(&mut world);
    kill_store(&mut world);
    world.until_ready();
    assert_eq!(copies(&world), 1);
}

#[test]
fn a_copy_after_a_loss_of_data_is_partial_unless_every_replica_shows_that_the_donor_is_whole() {
    let doubts: [fn(&mut World); 3] = [
        |world| donors_lack(world, [EARLY, LATER]),
        |world| world.ring.reports.truncate(1),
        |world| world.ring.reports[1].proof.is_approximate = true,
    ];
    for doubt in doubts {
        let mut desired = desired();
        desired.store.persistence = Persistence::None;
        let mut world = serving_with(desired);
        donors_lack(&mut world, [WHOLE, WHOLE]);
        restart_in_order(&mut world);
        expect_copy_of(&mut world, "b");
        doubt(&mut world);
        for restart in [restart_in_order, World::sidecar_restarts, kill_engine] {
            restart(&mut world);
            world.until_ready();
            let proof = world.outline().proof;
            assert!(proof.is_partial);
            world.steps(40);
        }
        distrust(&mut world);
        world.until("it leaves", |it| !it.life.is_ready());
        expect_copy_of(&mut world, "b");
    }
}

#[test]
fn a_donor_that_has_not_noticed_its_partition_is_not_copied() {
    let mut world = serving();
    donors_lack(&mut world, [WHOLE, EARLY]);
    numbers(&mut world.ring.reports[0])
        .source_mut(COORDINATOR)
        .last -= 5;
    restart_in_order(&mut world);
    expect_rejoin(&mut world);
}

#[test]
fn a_better_donor_that_is_silent_approximate_or_refusing_ends_the_search() {
    let troubles: [fn(&mut World); 3] = [
        |world| world.ring.reports.truncate(1),
        |world| world.ring.reports[1].proof.is_approximate = true,
        |world| world.ring.unproven.push("c".to_owned()),
    ];
    for trouble in troubles {
        let mut world = serving();
        donors_lack(&mut world, [EARLY, WHOLE]);
        trouble(&mut world);
        restart_in_order(&mut world);
        expect_rejoin(&mut world);
    }
}

#[test]
fn a_store_leaves_its_failed_donor_before_the_next_donor_is_asked() {
    let mut world = serving();
    donors_lack(&mut world, [WHOLE, EARLY]);
    world.link_stands = true;
    restart_in_order(&mut world);
    world.until("the copy begins", |it| copies(it) == 1);
    world.ring.unproven.push("b".to_owned());
    world.ring.reports.remove(0);
    world.until("the next donor is asked", |it| {
        it.life.donor().is_some_and(|it| it.name == "c") && !it.is_idle()
    });
    world.steps(1);
    assert_eq!(
        world.store.as_ref().map(|it| it.role),
        Some(StoreRole::Primary)
    );
    assert_eq!(ordered(&world, "Detach"), 1);
    world.log.clear();
    expect_rejoin(&mut world);
}

#[test]
fn a_shutdown_or_a_refusal_before_the_engine_has_the_numbers_keeps_the_account() {
    let mut world = serving();
    donors_lack(&mut world, [EARLY, LATER]);
    restart_in_order(&mut world);
    let received = |world: &World| world.record.account.clone()?.received;
    let noted = received(&world);
    world.capture_void = true;
    world.until("a second attempt", |it| ordered(it, "CommitCapture") == 2);
    world.until("the engine holds writes", |it| {
        it.engine.as_ref().map(|it| it.state) == Some(EngineState::WritesOnly)
    });
    restart_in_order(&mut world);
    assert_eq!(received(&world), noted);
    world.capture_void = false;
    expect_rejoin(&mut world);
}

#[test]
fn a_renewal_gives_writes_up_only_for_the_donors_of_its_order() {
    for is_reference_lost in [false, true] {
        let mut world = serving();
        donors_lack(&mut world, [EARLY, LATER]);
        world.desire(|it| it.donors.truncate(1));
        distrust(&mut world);
        world.until("it leaves", |it| !it.life.is_ready());
        if !is_reference_lost {
            expect_copy_of(&mut world, "b");
            continue;
        }
        world.ring.unproven.push("b".to_owned());
        world.until("it has no proof", |it| it.outline().unproven.is_some());
        world.desire(|it| it.donors = desired().donors);
        expect_rejoin(&mut world);
    }
}

#[test]
fn a_renewal_gives_up_no_write_that_came_after_its_order() {
    let mut world = serving();
    distrust(&mut world);
    world.until("it leaves", |it| !it.life.is_ready());
    let first = world.newest();
    world.steps(5);
    donors_lack(&mut world, [&[(first, first + 1)], EARLY]);
    world.ring.reports.truncate(1);
    expect_rejoin(&mut world);
}

#[test]
fn a_renewal_gives_up_no_more_writes_than_the_operator_has_counted() {
    for (drops, is_copied) in [(1, false), (2, true)] {
        let mut world = serving();
        donors_lack(&mut world, [EARLY, EARLY]);
        let distrust = Distrust {
            pod_uid: POD.to_owned(),
            proof_since: world.outline().proof.since.expect("it is proven"),
            drops: Some(drops),
            why: "it is behind".to_owned(),
        };
        world.desire(|it| it.distrust = Some(distrust));
        world.until("it leaves", |it| !it.life.is_ready());
        if is_copied {
            expect_copy_of(&mut world, "b");
        } else {
            expect_rejoin(&mut world);
        }
    }
}

#[test]
fn data_that_the_ring_has_left_behind_is_replaced() {
    let changes: [fn(&mut World); 4] = [
        |world| world.ring.accepted = Some(world.now()),
        |world| {
            let now = world.now();
            let proof = &mut world.ring.reports[1].proof;
            (proof.kind, proof.since) = (ProofKind::Restored, Some(now));
        },
        // The donor knows none of this node's writes, as in a new ring on old volumes.
        |world| {
            for report in &mut world.ring.reports {
                *numbers(report) = Received::default();
            }
        },
        // The donor runs Netflix's engine, which gives writes no sequence numbers.
        |world| {
            world.ring.reports[0]
                .engine
                .as_mut()
                .expect("it runs")
                .received = None;
        },
    ];
    for change in changes {
        let mut world = serving();
        donors_lack(&mut world, [EARLY, LATER]);
        world.leaves();
        world.steps(40);
        change(&mut world);
        world.pod_is_replaced();
        world.until_ready();
        assert_eq!(copies(&world), 1);
    }
}
