//! Tests a follower ring that acknowledges writes itself and sends them to the home later
//! (`spec.home.localWrites`).

use dynomite_api::contract::{DesiredLog, LocalWriteFacts};
use dynomite_api::crd::LocalWritesStatus;

use super::*;

const DEFAULT: Option<u64> = Some(64 << 20);

fn switch(world: &mut FakeCluster, is_on: bool) {
    world.edit(|spec| spec.home.as_mut().expect("a home").local_writes = is_on);
}

pub(super) fn writing(mut world: FakeCluster) -> FakeCluster {
    switch(&mut world, true);
    world.settle();
    world
}

pub(super) fn wanted(world: &FakeCluster, node: &str) -> Option<u64> {
    world.lives[node]
        .desired
        .as_ref()?
        .desired_order()?
        .local_writes
}

/// Makes every engine report `pending` writes of 1 MiB each that the home has not confirmed.
pub(super) fn report(
    world: &mut FakeCluster,
    pending: u64,
    oldest_millis: u64,
) -> Option<LocalWritesStatus> {
    for home in world.lives.values_mut().flat_map(|it| &mut it.order.home) {
        home.local_writes = Some(LocalWriteFacts {
            pending,
            pending_bytes: pending << 20,
            oldest_millis,
            waiting_keys: pending / 2,
            overwritten: 3,
            refused: 1,
            ..LocalWriteFacts::default()
        });
    }
    world.tick();
    world.publish(&world.plan());
    status(world).local_writes
}

#[test]
fn the_field_reaches_the_engines_and_replaces_no_pod() {
    let mut world = follower(3, 1);
    let pods = world.uids();
    for bytes in [DEFAULT, None] {
        switch(&mut world, bytes.is_some());
        world.settle();
        assert_eq!(NODES.map(|node| wanted(&world, node)), [bytes; 3]);
        assert_eq!(status(&world).local_writes.is_some(), bytes.is_some());
        assert_eq!(world.waits(), []);
    }
    assert_eq!(world.uids(), pods);
}

#[test]
fn an_old_or_silent_node_holds_local_writes_back_but_never_withdraws_them() {
    let oddities: [fn(&mut NodeReport); 3] = [
        |it| {
            it.features
                .retain(|it| it != DesiredLog::FEATURE_LOCAL_WRITES);
        },
        |it| {
            let home = it
                .engine
                .as_mut()
                .and_then(|it| it.order.as_mut()?.home.as_mut());
            home.expect("a home").local_writes = None;
        },
        |it| it.pod_uid.clear(),
    ];
    let (off, on) = (follower(3, 1), writing(follower(3, 1)));
    for (world, bytes) in [(&off, None), (&on, DEFAULT)] {
        for (place, oddity) in oddities.iter().enumerate() {
            let mut world = world.clone();
            switch(&mut world, true);
            let Some(Seen::Known(report)) = world.observed.reports.get_mut("ring-b-0") else {
                panic!("it was heard");
            };
            oddity(report);
            assert_eq!(
                world.reasons().contains(&"LocalWritesHeldBack"),
                bytes.is_none()
            );
            world.pass();
            assert_eq!(wanted(&world, "ring-a-0"), bytes);
            assert_eq!(wanted(&world, "ring-b-0"), bytes.filter(|_| place > 0));
        }
    }
}

#[test]
fn local_writes_stay_on_when_all_pods_are_lost_without_the_home() {
    let mut world = writing(follower(3, 1));
    world.far().is_away = true;
    for node in NODES {
        world.kill(node);
    }
    let documents = run(&mut world);
    assert!(!documents.is_empty() && documents.iter().all(|it| it.log.local_writes == DEFAULT));
}

#[test]
fn the_journal_fits_the_engines_memory_and_the_volume() {
    let in_memory = json!({"medium": "None", "backlogSize": "800Mi"});
    for (limit, storage, mebibytes) in [
        ("0", json!({}), 200),
        ("1Gi", json!({"backlogSize": "800Mi"}), 200),
        ("1Gi", json!({"size": "1Gi"}), 128),
        ("1Gi", in_memory, 96),
        ("128Mi", json!({}), 16),
        ("64Mi", json!({}), 1),
    ] {
        let mut world = FakeCluster::new(resource(1, 1));
        world.follow_far();
        let mut spec = json!(world.resource.spec);
        spec["home"]["journalSize"] = json!("200Mi");
        spec["dynomite"]["resources"] = json!({"limits": {"memory": limit}});
        spec["storage"] = storage;
        world.resource.spec = serde_json::from_value(spec).expect("a spec");
        let mut world = writing(world);
        // Remove the memory limit from the spec. The size of the write queue must not grow yet,
        // because the pod keeps its limit until it is replaced.
        world.edit(|spec| spec.dynomite.resources = None);
        world.pass();
        assert_eq!(wanted(&world, NODES[0]), Some(mebibytes << 20), "{limit}");
    }
}

#[test]
fn load_leaves_the_status_alone_and_overdue_writes_show_until_they_are_delivered() {
    let world = &mut writing(follower(3, 2));
    let calm = report(world, 1, 40);
    for pending in 2..6 {
        assert_eq!(report(world, pending, 900), calm);
    }
    let late = report(world, 16, 8000).expect("figures");
    assert_eq!(
        [
            late.pending,
            late.waiting_keys,
            late.journal_percent,
            late.overwritten,
            late.refused
        ],
        [32, 16, 25, 6, 6]
    );
    assert_eq!(
        said(world, ConditionType::DatacentersLevel),
        "LocalWritesPending"
    );
    assert_eq!(report(world, 17, 13_000), Some(late));
    switch(world, false);
    assert_eq!(report(world, 18, 18_000).map(|it| it.pending), Some(36));
    world.mute = world.lives.keys().cloned().collect();
    assert_eq!(report(world, 0, 0).map(|it| it.pending), Some(36));
    world.mute.clear();
    assert_eq!(report(world, 0, 0), None);
}

#[test]
fn a_ring_without_its_home_is_available_until_a_journal_is_full() {
    let world = &mut writing(follower(3, 1));
    world.far().is_away = true;
    for (pending, available, level) in [
        (1, "EveryTokenServed", "HomeUnreachable"),
        (50, "EveryTokenServed", "JournalNearlyFull"),
        (64, "JournalFull", "JournalFull"),
    ] {
        report(world, pending, 60_000);
        assert_eq!(said(world, ConditionType::Available), available);
        assert_eq!(said(world, ConditionType::DatacentersLevel), level);
    }
}

#[test]
fn an_obstacle_is_told_only_to_a_ring_that_uses_local_writes() {
    let mut world = follower(3, 1);
    let local = facts(&mut world, NODES[1]).local_writes.as_mut();
    local.expect("it is reported").obstacle = "too few databases".to_owned();
    world.tick();
    assert_eq!(world.waits(), []);
    let world = writing(world);
    assert_eq!(world.reasons(), ["LocalWritesBlocked"]);
    assert!(world.waits()[0].message().ends_with("too few databases"));
}

#[test]
fn changes_that_drop_a_journal_wait_for_its_delivery() {
    let roll: fn(&mut FakeCluster) =
        |it| it.edit(|spec| spec.store.image = "docker.io/valkey/valkey:9.1".to_owned());
    let remove_rack: fn(&mut FakeCluster) = |it| it.edit(|spec| drop(spec.racks.pop()));
    for (persistence, change, waits) in [
        (Persistence::Aof, roll, false),
        (Persistence::None, roll, true),
        (Persistence::Aof, remove_rack, true),
    ] {
        let mut world = FakeCluster::new(resource(4, 1));
        world.edit(|spec| spec.store.persistence = Some(persistence));
        world.follow_far();
        let world = &mut writing(world);
        let pods = world.uids();
        report(world, 1, 60_000);
        change(world);
        run(world);
        assert_eq!(world.uids() == pods, waits);
        report(world, 0, 0);
        world.settle();
        assert_ne!(world.uids(), pods);
    }
}

#[test]
fn a_deletion_waits_for_pending_writes_or_for_consent() {
    let mut world = writing(follower(1, 1));
    report(&mut world, 3, 9000);
    world.resource.metadata.deletion_timestamp = world.resource.metadata.creation_timestamp.clone();
    run(&mut world);
    assert!(world.cluster().has_finalizer && says(&world, "to lose these writes"));
    assert_eq!(wanted(&world, NODES[0]), None);
    let ends: [fn(&mut FakeCluster); 3] = [
        |it| assert_eq!(report(it, 0, 0), None),
        |it| {
            it.accept_loss(&format!(
                "pending-writes-{}-cluster-uid",
                it.cluster().generation
            ));
        },
        |it| it.observed.stateful_sets.clear(),
    ];
    for end in ends {
        let mut world = world.clone();
        end(&mut world);
        world.pass();
        assert!(!world.cluster().has_finalizer);
    }
}
