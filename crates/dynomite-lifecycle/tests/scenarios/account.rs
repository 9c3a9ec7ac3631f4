//! Tests how a node saves its *account*, the record of which writes its files hold, and how a
//! restarted sidecar reports that record.

use crate::world::{self, STEP_MS, World, desired};
use dynomite_api::contract::{Account, Permission, Persistence, ProofKind, Unproven};
use dynomite_lifecycle::{Event, ProcessName, Record};

/// A serving node with a volume, in a ring whose writes have sequence numbers.
fn serving() -> World {
    let mut world = World::new(desired());
    (world.numbered, world.files) = (true, Some([].into()));
    world.until_ready();
    world.steps(60);
    world
}

/// The sequence number of the last write in a node's saved record of its writes.
fn last(account: &Account) -> u64 {
    let received = account.received.as_ref().expect("it numbers");
    received
        .sources()
        .values()
        .map(|source| source.last)
        .max()
        .unwrap_or(0)
}

fn unproven(world: &World) -> Unproven {
    world.outline().unproven.expect("it has no proof")
}

fn noted(world: &World) -> Account {
    unproven(world).account.expect("it noted its writes")
}

#[test]
fn the_account_is_a_second_old_at_most_while_writes_come_and_costs_nothing_without() {
    let mut world = serving();
    assert_eq!(world.outline().unproven, None);
    for _ in 0..100 {
        world.steps(1);
        let account = world.record.account.as_ref().expect("it is noted");
        // The saved record may be about a second behind, and one write arrives every 50 ms.
        let behind = world.newest() - last(account);
        assert!(behind <= 23, "{behind} writes behind");
        assert!(!account.complete);
    }
    let saves = |world: &World| {
        world
            .log
            .iter()
            .filter(|line| line.starts_with("Save("))
            .count()
    };
    let before = saves(&world);
    world.steps(200);
    assert!(
        (9..=11).contains(&(saves(&world) - before)),
        "once a second"
    );
    world.no_clients = true;
    world.steps(40);
    let before = saves(&world);
    world.steps(200);
    assert!(saves(&world) - before <= 1, "only the minute");
}

#[test]
fn a_node_that_leaves_in_order_notes_its_last_write() {
    let mut world = serving();
    world.leaves();
    let all = world.files.clone().expect("it has a volume");
    let account = world.record.account.clone().expect("it is noted");
    assert!(account.complete);
    assert_eq!(Some(&last(&account)), all.last(), "all that the files hold");
    world.pod_is_replaced();
    world.ring.reachable = false;
    world.steps(20);
    assert_eq!(noted(&world), account, "its successor says so");
}

#[test]
fn a_shutdown_waits_for_a_slow_engine_but_not_for_a_hung_one() {
    for (silence_ms, is_clean) in [(3_000, true), (8_000, false)] {
        let mut world = serving();
        world.log.clear();
        world.send(Event::Terminate);
        world.until("the engine is told to stand by", |world| {
            world.log.iter().any(|it| it.contains("Standby"))
        });
        world.engine_slow = true;
        world.steps(u64::try_from(silence_ms / STEP_MS).expect("positive"));
        assert_eq!(world.exited, !is_clean, "after {silence_ms} ms");
        world.engine_slow = false;
        world.until("it ends", |world| world.exited);
        let account = world.record.account.expect("it is noted");
        assert_eq!(account.complete, is_clean, "after {silence_ms} ms");
    }
}

#[test]
fn a_store_that_does_not_end_in_order_leaves_no_complete_account() {
    let ends: [fn(&mut World); 3] = [
        |world| world.kill(ProcessName::Store),
        |world| world.container_goes(ProcessName::Store),
        |world| world.exit(ProcessName::Store, "exit status 1".to_owned()),
    ];
    for end in ends {
        let mut world = serving();
        interrupt_last_save(&mut world, end);
        assert!(!world.record.account.expect("it is noted").complete);
    }
}

fn interrupt_last_save(world: &mut World, end: fn(&mut World)) {
    world.store_saves = true;
    world.send(Event::Terminate);
    world.until("the engine has ended", |world| world.engine.is_none());
    world.steps(10);
    assert!(!world.exited, "its store still saves");
    end(world);
    world.until("the sidecar ends", |world| world.exited);
}

#[test]
fn the_writes_of_an_unfinished_snapshot_are_not_in_the_account() {
    let mut desired = desired();
    desired.store.persistence = Persistence::Rdb;
    let mut world = World::new(desired);
    (world.numbered, world.files) = (true, Some([].into()));
    world.until_ready();
    world.steps(60);
    assert!(world.record.before, "the files hold the copy");
    let saved = world.record.account.clone();
    interrupt_last_save(&mut world, |it| it.container_goes(ProcessName::Store));
    assert_eq!(world.record.account, saved);
}

#[test]
fn a_node_that_was_killed_says_until_when_its_files_took_writes() {
    let mut world = serving();
    let account = world.record.account.clone().expect("it is noted");
    let killed = world.now();
    world.ring.reachable = false;
    world.pod_is_replaced();
    world.send(Event::FilesFound(killed));
    world.steps(20);
    let expected = Account {
        written: Some(killed),
        ..account
    };
    assert_eq!(noted(&world), expected);
    // The store modifies its files at startup. That must not change the recorded time of the last
    // client write.
    let later = world.now();
    world.send(Event::FilesFound(later));
    world.steps(20);
    assert_eq!(noted(&world).until(), killed);
}

#[test]
fn a_store_that_crashes_beside_its_sidecar_leaves_the_newest_account() {
    let mut world = serving();
    world.ring.reachable = false;
    let newest = world.newest();
    world.kill(ProcessName::Store);
    world.steps(5);
    assert!(last(&noted(&world)) + 2 >= newest, "to the last look");
}

#[test]
fn the_account_of_older_files_stays_until_a_copy_has_replaced_them() {
    let mut world = serving();
    world.leaves();
    let old = world.record.account.clone();
    world.exited = false;
    world.pod_is_replaced();
    world.until("it copies", |world| {
        world
            .store
            .as_ref()
            .is_some_and(|store| store.role == dynomite_api::contract::StoreRole::Replica)
    });
    let written =
        |world: &mut World, at| world.store.as_mut().expect("it runs").durable_at = Some(at);
    written(&mut world, u64::MAX);
    world.until_ready();
    world.steps(100);
    assert_eq!(world.record.account, old, "the files are the old ones");
    written(&mut world, 0);
    world.steps(60);
    assert!(world.record.account.as_ref().map(last) > old.as_ref().map(last));
}

#[test]
fn the_report_says_whether_a_permission_can_still_be_used() {
    let mut world = serving();
    world.desire(|desired| desired.donors.clear());
    world.leaves();
    world.exited = false;
    world.pod_is_replaced();
    world.steps(20);
    assert_eq!(unproven(&world).permission, None);
    let since = unproven(&world).since;
    // Stop the engine first, so that the node cannot yet use the permission to serve its own data.
    world.container_goes(ProcessName::Engine);
    world.desire(|desired| {
        desired.grant = Some(dynomite_api::contract::Grant::AcceptLocal {
            pod_uid: "pod-2".to_owned(),
        });
    });
    world.steps(20);
    assert_eq!(unproven(&world).permission, Some(Permission::Open));
    assert_eq!(unproven(&world).since, since);
    // No node serves the token, and this node has the only data.
    let all = world.store.as_ref().expect("it runs").has.clone();
    world.ring.applied_is(&all);
    world.ring.writes = false;
    world.launchers_come();
    world.until("it serves", |world| {
        world.outline().proof.kind == ProofKind::AcceptedLocal
    });
    world.steps(40);
    world.kill(ProcessName::Store);
    world.steps(20);
    assert_eq!(unproven(&world).permission, Some(Permission::Used));
}

/// A node record as the previous release wrote it.
const EARLIER: &str = r#"{"proof":null,"used":[],"store":null,"engine":null,"live":{},"before":true,
  "outlived":false,"held":null,"told":{"podUid":"","engine":null,"store":null},"load":null,
  "previous":null,"setAside":false,"servedUntil":"2027-01-15T07:55:00Z"}"#;

#[test]
fn a_record_of_the_release_before_opens_whole_and_gets_the_time_of_its_files() {
    let record: Record = serde_json::from_str(EARLIER).expect("it opens");
    assert_eq!(record.account, None);
    let mut world = World::new(desired());
    world.ring.reachable = false;
    world.record = record;
    world.pod_is_replaced();
    let written = "2027-01-15T07:55:41Z".parse().expect("a time");
    world.send(Event::FilesFound(written));
    world.steps(5);
    let account = noted(&world);
    assert_eq!(
        (account.until(), account.since, account.received),
        (written, None, None)
    );
}

/// Whether a returning node keeps its files after the operator chose another replica's data for the
/// token. The arguments say whether the node shut down cleanly, whether it was up when the operator
/// decided, and whether its volume has free space.
fn kept(in_order: bool, was_there: bool, room: bool) -> (bool, bool) {
    let mut world = serving();
    if in_order {
        world.leaves();
        world.exited = false;
    }
    let own = world.record.account.clone().expect("it noted").until();
    world.steps(100);
    let accepted = if was_there { 300 } else { -1 };
    world.ring.accepted = Some(world.now() + jiff::SignedDuration::from_secs(accepted));
    assert!(world.ring.accepted > Some(own));
    world.disk_full = !room;
    world.pod_is_replaced();
    world.until("a copy begins", |world| {
        world.outline().proof.kind == ProofKind::WarmUp || world.disk_full
    });
    world.steps(60);
    world.disk_full = false;
    world.until_ready();
    assert_eq!(
        world.outline().proof.accepted,
        world.ring.accepted,
        "a late replica may copy this node"
    );
    let told = world
        .outline()
        .remedies
        .iter()
        .any(|remedy| remedy.reason == "FilesKept");
    (world.kept.is_some(), told)
}

#[test]
fn files_that_may_hold_more_than_the_copy_are_kept_aside() {
    for (in_order, was_there, room, expected) in [
        (true, true, true, false),
        (true, false, true, true),
        (false, true, true, true),
        (false, true, false, false),
    ] {
        let found = kept(in_order, was_there, room);
        assert_eq!(found, (expected, expected), "{in_order} {was_there} {room}");
    }
}

#[test]
fn no_copy_replaces_files_that_could_not_be_moved_aside() {
    let mut world = serving();
    world.steps(100);
    world.ring.accepted = Some(world.now());
    world.moves_fail = true;
    world.pod_is_replaced();
    let has_failed = |world: &World| world.outline().message.contains("input/output error");
    for _ in 0..2 {
        world.until("the move fails", has_failed);
        world.until("the store starts again", |world| !has_failed(world));
        assert_eq!(world.outline().proof.kind, ProofKind::Unproven);
    }
    world.moves_fail = false;
    world.until_ready();
    assert!(world.kept.is_some());
}

/// Tests that a node takes over its donor's `accepted` time, at which the operator last chose the
/// token's data. If the node kept its own later time, the donor's data would look outdated, and the
/// donor would be resynced in turn.
#[test]
fn a_copy_of_older_data_forgets_that_its_own_data_was_accepted() {
    let mut world = serving();
    for accepted in [Some(world.now()), None] {
        world.ring.accepted = accepted;
        world.pod_is_replaced();
        world.until_ready();
        assert_eq!(world.outline().proof.accepted, accepted);
    }
}

#[test]
fn files_that_served_on_while_other_data_was_accepted_are_kept_aside() {
    let mut world = serving();
    world.ring.accepted = Some(world.now());
    world.steps(100);
    let proof_since = world.outline().proof.since.expect("it is proven");
    world.desire(|desired| {
        desired.distrust = Some(dynomite_api::contract::Distrust {
            pod_uid: world::POD.to_owned(),
            proof_since,
            why: "it was cut off".to_owned(),
            drops: None,
        });
    });
    world.until("the files are kept", |world| world.kept.is_some());
    world.until_ready();
}

#[test]
fn files_of_a_store_that_hung_while_other_data_was_accepted_are_kept_aside() {
    let mut world = serving();
    world.leaves();
    (world.exited, world.ring.reachable, world.store_slow) = (false, false, true);
    world.pod_is_replaced();
    world.until("the store hangs", |world| {
        let findings = world.outline().findings;
        findings.iter().any(|found| found.reason == "StoreHangs")
    });
    world.ring.accepted = Some(world.now());
    (world.ring.reachable, world.store_slow) = (true, false);
    world.until_ready();
    assert!(world.kept.is_some());
}

#[test]
fn a_store_that_runs_on_without_its_engine_does_not_get_fresher() {
    let mut world = serving();
    world.ring.reachable = false;
    world.kill(ProcessName::Engine);
    world.steps(5);
    world.steps(200);
    world.pod_is_replaced();
    world.send(Event::FilesFound(world.now()));
    world.steps(20);
    assert_eq!(noted(&world).until(), noted(&world).at);
}
