//! Tests what a node does when its store cannot load its files.

use dynomite_api::contract::{Awaiting, NodePhase, ProofKind};
use dynomite_lifecycle::{ProcessName, reason};

use crate::world::{World, accept_local, desired, one_rack};
use crate::{kind, ordered, remedied};

#[test]
fn files_that_cannot_be_loaded_are_kept_and_the_data_is_copied() {
    let mut world = World::new(desired());
    world.files = Some([0].into());
    world.until_ready();
    world.files_spoilt = true;
    world.kill(ProcessName::Store);
    world.until_ready();
    assert_eq!(kind(&world), ProofKind::WarmUp);
    assert_eq!(world.set_aside.len(), 1, "nothing is deleted");
    assert!(world.is_whole());
    let said = |line: &String| line.contains(reason::FILES_SPOILT);
    assert!(world.log.iter().any(said));
    assert!(!world.record.set_aside, "what was copied replaces them");
    assert_eq!(remedied(&world), [reason::FILES_SPOILT], "it is told");
}

#[test]
fn files_that_cannot_be_loaded_stay_where_they_are_until_a_donor_grants() {
    for repaired in [true, false] {
        let mut world = World::new(desired());
        world.files = Some([0].into());
        world.until_ready();
        world.ring.reachable = false;
        world.files_spoilt = true;
        world.kill(ProcessName::Store);
        let (files, log) = (world.files.clone(), world.log.len());
        for _ in 0..1200 {
            world.steps(1);
            assert!(world.store.is_none(), "nothing starts empty");
        }
        assert_eq!(ordered(&world, "SetAside"), 0);
        assert_eq!(world.files, files);
        let outline = world.outline();
        assert_eq!(outline.reason, reason::FILES_SPOILT);
        for words in ["connection refused", "bring a replica back"] {
            assert!(outline.message.contains(words), "{outline:?}");
        }
        let starts = |line: &&String| line.contains("Start(Store)");
        let starts = world.log[log..].iter().filter(starts).count();
        assert!((5..60).contains(&starts), "it is tried, {starts} times");
        if repaired {
            world.files_spoilt = false;
            world.until("its own files", |world| world.store.is_some());
        }
        world.ring.reachable = true;
        world.until_ready();
        assert_eq!(world.set_aside.len(), usize::from(!repaired));
    }
}

#[test]
fn a_node_without_a_donor_reports_where_its_files_are() {
    let mut world = World::new(desired());
    world.files = Some([0].into());
    world.until_ready();
    world.files_spoilt = true;
    world.kill(ProcessName::Store);
    world.until("set aside", |world| world.record.set_aside);
    world.ring.reachable = false;
    world.until("all tried", |world| {
        world.outline().awaiting == Some(Awaiting::DonorOrGrant)
    });
    assert!(!world.life.desired().expect("it has one").donors.is_empty());
    let outline = world.outline();
    assert!(outline.message.contains("kept in set-aside"), "{outline:?}");
}

#[test]
fn files_that_cannot_be_moved_keep_the_store_from_starting() {
    let mut world = World::new(desired());
    world.files = Some([0].into());
    world.until_ready();
    world.files_spoilt = true;
    world.set_aside = vec![[].into(), [].into(), [].into()];
    world.kill(ProcessName::Store);
    world.steps(400);
    let outline = world.outline();
    assert_eq!(outline.phase, NodePhase::Failed);
    assert_eq!(outline.reason, reason::FILES_SPOILT);
    assert!(outline.message.contains("3 sets"), "{outline:?}");
    assert!(ordered(&world, "SetAside") < 4, "with pauses");
    world.set_aside.clear();
    world.until_ready();
}

#[test]
fn the_only_copy_is_never_moved_and_a_person_is_told_what_to_do() {
    let alone = [one_rack(), {
        let mut desired = desired();
        desired.donors.clear();
        desired
    }];
    for (mut desired, is_last_resort) in alone.into_iter().zip([true, false]) {
        desired.grant = Some(accept_local());
        let mut world = World::new(desired);
        world.ring.writes = false;
        world.files_spoilt = true;
        world.kill(ProcessName::Store);
        world.files = Some([0].into());
        world.steps(200);
        let outline = world.outline();
        assert_eq!(outline.phase, NodePhase::Failed);
        assert_eq!(outline.reason, reason::FILES_SPOILT);
        for words in ["redis-check-aof", "loses all their keys"] {
            let is_said = outline.message.contains(words);
            assert_eq!(is_said, is_last_resort, "{outline:?}");
        }
        assert_eq!(ordered(&world, "SetAside"), 0);
        assert_eq!(kind(&world), ProofKind::Unproven);
        // Once the files are repaired, the node recovers without further help.
        world.files_spoilt = false;
        world.until_ready();
        assert_eq!(kind(&world), ProofKind::AcceptedLocal);
    }
}
