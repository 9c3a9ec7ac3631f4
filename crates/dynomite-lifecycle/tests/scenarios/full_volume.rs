//! Tests what a node does when its store refuses writes because the volume is full.

use dynomite_api::contract::{NodePhase, Persistence, ProofKind};
use dynomite_lifecycle::{
    AppendFile, Event, FileFlaw, ReplicaLink, StoreInfo, StoreObservation, Unmended, VolumeUse,
    reason,
};

use crate::world::{STEP_MS, World, accept_local, bootstrap, desired};
use crate::{copies, distrust, found, kind, numbered, ordered, remedied};

const FULL: &str = "MISCONF Errors writing to the AOF file: No space left on device";

/// Reports that `percent` of a 100 MiB volume is used.
fn is_used(world: &mut World, percent: u64) {
    world.send(Event::VolumeUsed(VolumeUse {
        percent,
        free_bytes: (100 - percent) << 20,
        capacity_bytes: 100 << 20,
        own_bytes: Some(percent << 20),
    }));
}

/// A serving node whose append-only file has these sizes, in MiB.
fn with_file(bytes: u64, base: u64, data: u64) -> World {
    let mut world = numbered();
    world.append_file = Some(AppendFile {
        bytes: bytes << 20,
        base_bytes: base << 20,
        data_bytes: data << 20,
        is_rewriting: false,
    });
    world.until_ready();
    world
}

fn complains(world: &mut World, complaint: Option<&str>) {
    let store = world.store.as_mut().expect("it runs");
    store.complaint = complaint.map(str::to_owned);
}

#[test]
fn a_store_that_refuses_writes_costs_the_proof_where_another_takes_them() {
    let mut world = World::new(desired());
    world.until_ready();
    complains(&mut world, Some(FULL));
    world.steps(10);
    assert_eq!(kind(&world), ProofKind::Unproven, "it refused writes");
    world.steps(400);
    assert_eq!(world.outline().reason, reason::STORE_COMPLAINS);
    assert_eq!(world.outline().phase, NodePhase::Failed);
    assert_eq!(copies(&world), 1, "it could not keep a copy");
    complains(&mut world, None);
    world.until_ready();
    assert_eq!(copies(&world), 2);
    // The node must copy again even if space is freed at once, because it has missed the refused
    // writes.
    complains(&mut world, Some(FULL));
    world.steps(10);
    complains(&mut world, None);
    world.until("a copy", |world| copies(world) > 2);
    world.until_ready();
}

#[test]
fn volumes_that_fill_together_cost_no_proof_and_are_read() {
    // The other replicas are down, or just as full.
    for away in [true, false] {
        let mut world = World::new(desired());
        world.until_ready();
        let proof = world.outline().proof.since;
        world.ring.reachable = !away;
        world.ring.refuses = Some(FULL.to_owned());
        complains(&mut world, Some(FULL));
        for _ in 0..1200 {
            world.steps(1);
            assert!(world.life.is_ready());
        }
        let may = |world: &World| {
            let token = dynomite_api::Token(7);
            world.life.may_be_copied(world.now(), "cluster-1", token)
        };
        assert_eq!(may(&world), Ok(()), "by a node that has nothing");
        assert!(found(&world, reason::STORE_CANNOT_SAVE).is_some());
        let (message, _) = found(&world, reason::WRITES_MISSED).expect("it is found");
        assert!(message.contains("no donor yet"), "{message}");
        // A restarted sidecar finds the same state.
        world.sidecar_restarts();
        world.until_ready();
        complains(&mut world, None);
        world.steps(400);
        assert!(world.life.is_ready());
        assert_eq!(world.outline().proof.since, proof);
        assert_eq!(world.outline().findings, []);
    }
}

#[test]
fn a_volume_that_fills_after_anothers_costs_no_second_proof() {
    // Node b has dropped its proof because its own volume is full. Node c accepts writes.
    for numbered in [false, true] {
        let mut world = World::new(desired());
        world.numbered = numbered;
        world.until_ready();
        let proof = world.outline().proof.since;
        world.ring.unproven.push("b".to_owned());
        complains(&mut world, Some(FULL));
        for _ in 0..1200 {
            world.steps(1);
            assert!(world.life.is_ready(), "it is read, numbered {numbered}");
        }
        assert!(found(&world, reason::STORE_CANNOT_SAVE).is_some());
        complains(&mut world, None);
        world.steps(100);
        assert_eq!(world.outline().proof.since, proof);
    }
}

#[test]
fn the_operator_judges_the_numbered_writes_that_a_full_volume_misses() {
    let mut world = numbered();
    world.until_ready();
    let asked = ordered(&world, "ReadDonor");
    complains(&mut world, Some(FULL));
    for _ in 0..400 {
        world.steps(1);
        assert!(world.life.is_ready(), "the operator lets one go at a time");
    }
    assert_eq!(ordered(&world, "ReadDonor"), asked);
    distrust(&mut world);
    world.until("given up", |world| kind(world) == ProofKind::Unproven);
    world.steps(100);
    assert_eq!(copies(&world), 1, "it could not keep a copy");
    complains(&mut world, None);
    world.until_ready();
    assert_eq!(copies(&world), 2);
}

#[test]
fn a_node_that_cannot_save_its_proof_says_so_and_spares_its_donor() {
    for has_grant in [false, true] {
        let mut desired = desired();
        desired.grant = has_grant.then(bootstrap);
        let begin = if has_grant { World::unborn } else { World::new };
        let mut world = begin(desired);
        world.disk_full = true;
        for _ in 0..120_000 / STEP_MS {
            world.steps(1);
            assert!(!world.life.is_ready());
        }
        assert!(copies(&world) <= 12, "{} copies", copies(&world));
        world.until("a failure", |world| world.phase() == NodePhase::Failed);
        let outline = world.outline();
        assert_eq!(outline.reason, reason::RECORD_FAILED);
        assert!(outline.message.contains("spec.storage.size"), "{outline:?}");
        assert_eq!(outline.last_warm_up, None);
        world.disk_full = false;
        world.until_ready();
    }
}

#[test]
fn a_donor_with_a_full_volume_is_named_and_copied_once_it_has_room() {
    let mut world = World::new(desired());
    world.ring.refuses = Some(FULL.to_owned());
    world.until("the failure", |world| world.phase() == NodePhase::Failed);
    let (finding, _) = found(&world, reason::WARM_UP_FAILS).expect("a finding");
    for said in [finding, world.outline().message] {
        assert!(
            said.contains(FULL) && said.contains("spec.storage.size"),
            "{said}"
        );
    }
    assert_eq!(copies(&world), 0);
    world.ring.refuses = None;
    world.until_ready();
}

#[test]
fn the_varying_memory_of_a_refused_store_is_no_progress() {
    let mut world = World::new(desired());
    world.until("a copy", |world| copies(world) == 1);
    world.steps(2);
    let mut observation = Box::new(StoreInfo {
        facts: world.outline().store.expect("it answers"),
        link: Some(ReplicaLink::default()),
        ..StoreInfo::default()
    });
    let is_given_up = (1..40).any(|second| {
        observation.facts.used_memory_bytes = second;
        let now = world.now() + std::time::Duration::from_secs(second);
        let event = Event::Store(StoreObservation::Facts(observation.clone()));
        format!("{:?}", world.life.handle(now, event)).contains(reason::COPY_STALLED)
    });
    assert!(is_given_up);
}

#[test]
fn a_store_that_takes_no_write_after_a_failure_is_restarted_once() {
    let mut world = World::new(desired());
    world.until_ready();
    let observation = Box::new(StoreInfo {
        facts: world.outline().store.expect("it answers"),
        needs_restart: true,
        ..StoreInfo::default()
    });
    world.send(Event::Store(StoreObservation::Facts(observation)));
    world.steps(20);
    world.until_ready();
    let remedies = world.outline().remedies;
    let reasons: Vec<_> = remedies.iter().map(|it| &it.reason).collect();
    assert_eq!(reasons, [reason::VOLUME_FAILS]);
}

#[test]
fn a_warning_comes_before_the_volume_is_full() {
    for persistence in [Persistence::Aof, Persistence::None] {
        let mut desired = desired();
        desired.store.persistence = persistence;
        let mut world = World::new(desired);
        world.until_ready();
        for (percent, is_high) in [(79, false), (80, true), (76, true), (74, false)] {
            is_used(&mut world, percent);
            let finding = found(&world, reason::VOLUME_NEARLY_FULL);
            let warns = finding.is_some_and(|(said, _)| said.contains(&format!("at {percent} %")));
            assert_eq!(
                warns,
                is_high && persistence == Persistence::Aof,
                "{percent}"
            );
            assert!(world.life.is_ready());
        }
    }
}

#[test]
fn a_failed_write_is_told_and_rewritten_once_there_is_room() {
    let mut world = with_file(30, 30, 20);
    is_used(&mut world, 90);
    world.send(Event::Flaw(Some(FileFlaw::FailedWrite)));
    world.desire(|it| {
        drop(
            it.store
                .settings
                .insert("appendfsync".into(), "always".into()),
        );
    });
    world.steps(100);
    let (said, _) = found(&world, reason::FILES_NOT_WHOLE).expect("it is found");
    assert!(said.contains("needs 25 MiB of free space"), "{said}");
    assert_eq!(
        (ordered(&world, "RewriteFiles"), ordered(&world, "always")),
        (0, 0)
    );

    is_used(&mut world, 30);
    world.steps(20);
    assert_eq!(
        (ordered(&world, "RewriteFiles"), ordered(&world, "always")),
        (1, 0)
    );
    world.send(Event::Flaw(None));
    world.steps(100);
    assert_eq!(ordered(&world, "RewriteFiles"), 1);
    assert_ne!(ordered(&world, "always"), 0);
    assert_eq!(world.outline().findings, []);
}

#[test]
fn a_rewrite_begins_at_its_last_chance_and_never_without_room() {
    // Each case begins with three sizes in MiB: the append-only file, that file after its last
    // rewrite, and the data. The used percentage of the volume follows.
    for (sizes, percent, rewrites, is_held) in [
        ((40, 20, 20), 40, false, false),
        ((65, 20, 20), 65, true, false),
        ((45, 44, 40), 45, false, false),
        ((88, 88, 2), 88, true, false),
        ((80, 20, 20), 80, false, true),
    ] {
        let mut world = with_file(sizes.0, sizes.1, sizes.2);
        is_used(&mut world, percent);
        world.steps(20);
        let held = world.record.live.get("auto-aof-rewrite-percentage");
        assert_eq!(held.is_some_and(|it| it == "0"), is_held, "{sizes:?}");
        assert_eq!(ordered(&world, "RewriteFiles") > 0, rewrites, "{sizes:?}");
        is_used(&mut world, 10);
        world.steps(20);
        let usual = world.record.live.get("auto-aof-rewrite-percentage");
        assert!(usual.is_none_or(|it| it == "100") && world.life.restart_required().is_empty());
    }
}

#[test]
fn a_rewrite_leaves_room_for_the_writes_that_go_on() {
    // Only the smaller data set is rewritten, because it fits into the volume's reserved space
    // however fast clients write.
    for (data, rewrites) in [(50, false), (4, true)] {
        let mut world = with_file(1, 1, 1);
        is_used(&mut world, 40);
        world.steps(40);
        let file = world.append_file.as_mut().expect("it has a file");
        (file.bytes, file.data_bytes) = (50 << 20, data << 20);
        world.steps(18);
        assert_eq!(ordered(&world, "RewriteFiles") > 0, rewrites, "{data}");
        world.steps(60);
        assert!(ordered(&world, "RewriteFiles") > 0, "the writes have ended");
    }
}

#[test]
fn flawed_files_are_reported_and_serve_only_with_a_warning() {
    let mut world = World::new(desired());
    world.ring.reachable = false;
    world.send(Event::Flaw(Some(FileFlaw::Loaded)));
    world.send(Event::Flaw(None));
    world.steps(20);
    assert!(world.outline().unproven.is_some_and(|it| it.is_flawed));
    assert_eq!(remedied(&world), [""; 0]);
    world.meddled = true;
    world.desire(|it| it.grant = Some(accept_local()));
    world.until("a proof", |it| kind(it) == ProofKind::AcceptedLocal);
    assert_eq!(remedied(&world), [reason::FILES_NOT_WHOLE]);
}

#[test]
fn files_that_cannot_be_mended_name_their_cost() {
    for (unmended, words) in [
        (
            Unmended::NoRoom {
                needed: 9 << 20,
                free: 1,
            },
            "needs 9 MiB of free space",
        ),
        (
            Unmended::Damaged {
                dropped: 246,
                total: 427,
            },
            "drop the last 246 of 427 bytes",
        ),
    ] {
        let mut world = World::new(desired());
        world.until_ready();
        (world.files_spoilt, world.ring.reachable) = (true, false);
        world.kill(dynomite_lifecycle::ProcessName::Store);
        world.send(Event::FilesChecked(Some(unmended)));
        world.until(words, |it| {
            found(it, reason::FILES_SPOILT).is_some_and(|(said, _)| said.contains(words))
        });
    }
}

#[test]
fn a_copy_without_room_keeps_its_cause_beside_a_failed_replica() {
    let mut world = World::new(desired());
    world.ring.unproven.push("c".to_owned());
    world.no_room = true;
    world.until("the failure", |it| {
        it.outline().reason == reason::COPY_NOT_TAKEN
    });
    for _ in 0..2000 {
        world.steps(1);
        let (said, _) = found(&world, reason::WARM_UP_FAILS).expect("it stays");
        assert!(said.contains("make it larger"), "{said}");
    }
}

#[test]
fn a_volume_that_keeps_failing_is_named() {
    let mut world = with_file(1, 1, 1);
    world.send(Event::VolumeWritten(Err("Input/output error".to_owned())));
    world.until("the finding", |it| {
        found(it, reason::VOLUME_FAILS).is_some()
    });
    world.send(Event::VolumeWritten(Ok(())));
    assert_eq!(world.outline().findings, []);
}

#[test]
fn a_disk_that_others_fill_needs_free_space_and_no_larger_volume() {
    let mut world = with_file(1, 1, 1);
    for (own, advice) in [
        (2, "has only 2 MiB there, so free space"),
        (80, "raise spec.storage.size"),
    ] {
        world.send(Event::VolumeUsed(VolumeUse {
            percent: 85,
            free_bytes: 15 << 20,
            capacity_bytes: 100 << 20,
            own_bytes: Some(own << 20),
        }));
        let (said, _) = found(&world, reason::VOLUME_NEARLY_FULL).expect("a warning");
        assert!(said.contains(advice), "{said}");
    }
}
