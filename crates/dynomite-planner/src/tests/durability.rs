//! Tests rings with `durability: Disk`. Checks what the operator refuses, when it reports that
//! writes are durable, and which writes it never discards.

use dynomite_api::annotations::ANNOTATION_REPLACE;
use dynomite_api::contract::{
    DesiredLog, FINDING_FILES_NOT_WHOLE, FINDING_VOLUME_FAILS, FINDING_VOLUME_FULL, Finding,
    NodePhase, NodeReport, ProofKind, REASON_COPY_NOT_TAKEN, StoreKind,
};
use dynomite_api::crd::{ConditionType, Durability, condition};
use serde_json::json;

use crate::fake_cluster::{FakeCluster, defaults, resource, targets};
use crate::observed::Seen;
use crate::plan::StepName;
use crate::ring::Ring;
use crate::safety::{self, Cause};
use crate::spec::Cluster;

const A: &str = "ring-a-0";
const B: &str = "ring-b-0";
const C: &str = "ring-c-0";

impl FakeCluster {
    pub(crate) fn ask_for_disk(&mut self) {
        self.edit(|spec| spec.consistency.durability = Some(Durability::Disk));
    }
}

/// A ring of three racks that asks for `durability: Disk`, with engines that support it.
fn asked() -> FakeCluster {
    let mut world = FakeCluster::in_one_order(3, 1);
    for node in [A, B, C] {
        world.order_of(node).data_id = Some(1);
    }
    world.ask_for_disk();
    world.tick();
    world
}

fn durable() -> FakeCluster {
    let mut world = asked();
    for node in [A, B, C] {
        world.order_of(node).counts_on_disk = true;
    }
    world.settle();
    world
}

#[track_caller]
fn assert_says(world: &mut FakeCluster, words: &str) {
    world.publish(&world.plan());
    let status = world.resource.status.as_ref().expect("it was published");
    let said = condition(&status.conditions, ConditionType::Durable)
        .map(|it| format!("{} {}: {}", it.status, it.reason, it.message));
    assert!(
        said.as_deref().unwrap_or("absent").starts_with(words),
        "{said:?}"
    );
}

fn desired_values(world: &FakeCluster) -> Vec<bool> {
    let documents = world.lives.values().flat_map(|life| &life.desired);
    documents.map(|it| it.log.is_durable).collect()
}

fn report_of<'w>(world: &'w mut FakeCluster, node: &str) -> &'w mut NodeReport {
    let Some(Seen::Known(report)) = world.observed.reports.get_mut(node) else {
        panic!("{node} was heard");
    };
    report
}

#[test]
fn a_contrary_field_is_refused_with_its_reason() {
    let home = json!({"datacenter": "dc2", "epoch": 1, "localWrites": true});
    for (field, value, words) in [
        (
            "consistency",
            json!({"write": "DC_ONE"}),
            "needs quorum writes",
        ),
        ("racks", json!([{"name": "a"}]), "three racks"),
        (
            "consistency",
            json!({"write": "DC_QUORUM", "order": "Classical"}),
            "needs one order",
        ),
        ("storage", json!({"medium": "None"}), "needs volumes"),
        ("store", json!({"persistence": "rdb"}), "append-only"),
        ("store", json!({"persistence": "none"}), "append-only"),
        ("store", json!({"kind": "memcached"}), "memcached"),
        ("home", home, "localWrites"),
    ] {
        let mut ring = resource(3, 1);
        let mut spec = json!(ring.spec);
        spec[field] = value;
        if field == "home" {
            spec["remoteDatacenters"] = json!([{"name": "dc2", "linkSecret": "link"}]);
        }
        ring.spec = serde_json::from_value(spec).expect("a spec");
        assert_eq!(Cluster::new(&ring, &defaults()).err(), None);
        ring.spec.consistency.durability = Some(Durability::Disk);
        let found = Cluster::new(&ring, &defaults()).expect_err(words);
        assert_eq!(found.0.len(), 1, "{found}");
        assert_eq!(found.0[0].field, "spec.consistency.durability");
        assert!(found.0[0].message.contains(words), "{found}");
    }
}

#[test]
fn a_contrary_setting_reaches_no_store() {
    use StoreKind::{Kvrocks, Redis};
    for (kind, name, value, is_refused) in [
        (Redis, "appendfsync", "everysec", true),
        (Redis, "AppendFsync", "no", true),
        (Redis, "APPENDFSYNC", "Always", false),
        (Redis, "no-appendfsync-on-rewrite", "yes", true),
        (Redis, "aof-load-truncated", "NO", true),
        (Redis, "Maxmemory-Policy", "AllKeys-LRU", true),
        (Redis, "maxmemory-policy", "volatile-lru", false),
        (Kvrocks, "rocksdb.write_options.sync", "no", true),
        (Kvrocks, "rocksdb.write_options.disable_wal", "yes", true),
    ] {
        let mut world = FakeCluster::of_kind(kind, 3);
        world.ask_for_disk();
        world.edit(|spec| {
            spec.store
                .settings
                .insert(name.to_owned(), value.to_owned());
        });
        let cluster = world.cluster();
        let is_given = cluster
            .store
            .settings
            .get(name)
            .is_some_and(|it| it == value);
        assert_eq!(
            (cluster.faults.len(), is_given),
            (usize::from(is_refused), !is_refused),
            "{name}"
        );
    }
}

#[test]
fn both_switches_replace_only_the_pods_of_kvrocks() {
    for kind in [StoreKind::Redis, StoreKind::Kvrocks] {
        let mut world = FakeCluster::of_kind(kind, 3);
        world.settle();
        for durability in [Durability::Disk, Durability::Memory] {
            let pods = world.uids();
            world.edit(|spec| spec.consistency.durability = Some(durability));
            world.settle();
            let kept = world.uids().iter().filter(|it| pods.contains(it)).count();
            assert_eq!(kept, if kind == StoreKind::Redis { 3 } else { 0 });
            for desired in world.lives.values().flat_map(|life| &life.desired) {
                let syncs = desired
                    .store
                    .settings
                    .contains_key(kind.sync_settings()[0].0);
                assert_eq!(syncs, durability == Durability::Disk);
            }
        }
        assert_says(&mut world, "absent");
    }
}

#[test]
fn the_promise_begins_with_the_last_voter_and_outlasts_its_restart() {
    let mut world = asked();
    world.settle();
    assert_says(&mut world, "False NotSyncing: node ring-a-0 does not sync");
    world.order_of(A).counts_on_disk = true;
    world.order_of(B).counts_on_disk = true;
    for (is_heard, admitted, is_durable, words) in [
        (false, true, true, "False NotSyncing: node ring-c-0 is down"),
        (true, true, true, "True Synced"),
        (false, true, true, "True Synced"),
        (true, false, false, "True Synced"),
        (
            true,
            true,
            false,
            "False NotSyncing: node ring-c-0 does not sync",
        ),
    ] {
        world.mute = Vec::from_iter((!is_heard).then(|| C.to_owned()));
        let facts = world.order_of(C);
        (facts.admitted, facts.counts_on_disk) = (admitted, is_durable);
        world.tick();
        world.pass();
        assert_says(&mut world, words);
        assert_eq!(desired_values(&world), [true; 3]);
    }
}

#[test]
fn a_removed_eviction_policy_counts_until_the_store_has_another() {
    let mut world = durable();
    report_of(&mut world, B).restart_required = vec!["store.maxmemory-policy".to_owned()];
    assert_says(
        &mut world,
        "False NotSyncing: node ring-b-0 keeps its earlier",
    );
}

#[test]
fn an_earlier_node_delays_durability_and_does_not_withdraw_it() {
    let sidecar: fn(&mut NodeReport) = |it| {
        it.features
            .retain(|it| it != DesiredLog::FEATURE_DURABILITY);
    };
    let engine: fn(&mut NodeReport) = |it| {
        let facts = it.engine.as_mut().and_then(|it| it.order.as_mut());
        facts.expect("it runs").data_id = None;
    };
    for (has_begun, forget, expected) in [
        (false, sidecar, [false; 3]),
        (false, engine, [false; 3]),
        (true, sidecar, [true, false, true]),
        (true, engine, [true; 3]),
    ] {
        let mut world = if has_begun { durable() } else { asked() };
        forget(report_of(&mut world, B));
        assert_says(
            &mut world,
            "False EngineUnaware: the engine or the sidecar of node ring-b-0",
        );
        world.pass();
        assert_eq!(desired_values(&world), expected);
    }
}

#[test]
fn a_following_ring_points_to_its_home() {
    let mut world = durable();
    world.follow_far();
    (0..10).for_each(|_| drop(world.pass()));
    for node in [A, B, C] {
        world.order_of(node).data_id = Some(1);
        world.report(node);
    }
    assert_says(&mut world, "Unknown FollowsHome");
}

#[test]
fn only_a_person_replaces_the_volumes_of_a_majority() {
    let replaces = |world: &FakeCluster| !targets(&world.plan(), StepName::Replace).is_empty();
    let mut world = durable();
    for (node, is_replaced) in [(B, true), (C, false)] {
        world.mute.push(node.to_owned());
        world.report(node);
        let claim = world.observed.claims.get_mut(&format!("data-{node}"));
        claim.expect("a claim").status.get_or_insert_default().phase = Some("Lost".to_owned());
        assert_eq!(replaces(&world), is_replaced, "{node}");
    }
    let force = format!("{},force", world.pod_uid(B));
    assert!(world.waits().iter().any(|it| it.message().contains(&force)));
    let pod = world.observed.pods.get_mut(B).expect("a pod");
    let annotations = pod.metadata.annotations.get_or_insert_default();
    annotations.insert(ANNOTATION_REPLACE.to_owned(), force);
    assert!(replaces(&world));
}

#[test]
fn a_rack_counts_while_the_others_may_lack_its_writes() {
    for (admitted, racks) in [(true, 2), (false, 3)] {
        let mut world = durable();
        world.order_of(B).admitted = admitted;
        world.tick();
        world.edit(|spec| spec.racks[2].name.push('2'));
        world.kill(C);
        world.observed.stateful_sets.remove("ring-c");
        assert_eq!(world.in_pass(|it| it.ring.counted.wanted.len()), racks);
    }
}

fn finds(world: &mut FakeCluster, node: &str, reason: &str) {
    let report = report_of(world, node);
    report.findings.push(Finding {
        reason: reason.to_owned(),
        message: "the volume needs care".to_owned(),
        since: report.at,
        remedies: 0,
    });
}

#[test]
fn no_promise_roll_or_hibernation_relies_on_files_that_are_not_whole() {
    for reason in [FINDING_FILES_NOT_WHOLE, FINDING_VOLUME_FAILS] {
        let mut world = durable();
        finds(&mut world, B, reason);
        assert_says(
            &mut world,
            "False NotSyncing: node ring-b-0 has incomplete files",
        );
        let cluster = world.cluster();
        let ring = Ring::new(&cluster, &world.observed);
        let may_leave = |node| safety::may_leave(&cluster, &ring, node, world.now).is_ok();
        assert_eq!(
            ring.nodes.iter().map(may_leave).collect::<Vec<_>>(),
            [false, true, false]
        );
        world.edit(|spec| spec.hibernated = true);
        assert!(
            world.reasons().contains(&"HibernationWaits"),
            "{:?}",
            world.reasons()
        );
    }
}

#[test]
fn full_volumes_wait_for_a_person() {
    let mut world = durable();
    for node in [A, B, C] {
        finds(&mut world, node, FINDING_VOLUME_FULL);
    }
    world.publish(&world.plan());
    let status = world.resource.status.as_ref().expect("it was published");
    let said = |of| condition(&status.conditions, of).expect("it is set");
    assert_eq!(said(ConditionType::Available).reason, "WritesRefused");
    let stalled = said(ConditionType::Stalled);
    assert!(stalled.status == "True" && stalled.message.contains("raise spec.storage.size"));
}

#[test]
fn full_volumes_do_not_hide_the_decision_that_ends_an_outage() {
    let mut world = durable();
    for node in [A, B, C] {
        world.kill(node);
    }
    world.blocked.extend([B, C].map(str::to_owned));
    for _ in 0..100 {
        world.pass();
    }
    finds(&mut world, A, FINDING_VOLUME_FULL);
    assert!(world.reasons().contains(&FINDING_VOLUME_FULL));
    world.publish(&world.plan());
    let status = world.resource.status.as_ref().expect("it was published");
    for of in [ConditionType::Stalled, ConditionType::Ready] {
        let said = condition(&status.conditions, of).expect("it is set");
        assert_eq!(said.reason, "NoProvenReplica");
    }
}

#[test]
fn a_node_without_room_for_its_copy_is_replaced_beside_another() {
    for (reason, is_allowed) in [(REASON_COPY_NOT_TAKEN, true), ("DonorUnavailable", false)] {
        let mut world = durable();
        for node in [B, C] {
            let report = report_of(&mut world, node);
            (report.phase, report.ready) = (NodePhase::Failed, false);
            (report.proof.kind, report.reason) = (ProofKind::Unproven, reason.to_owned());
        }
        let cluster = world.cluster();
        let ring = Ring::new(&cluster, &world.observed);
        let asked = Cause::Asked { forced: false };
        let verdict =
            safety::may_replace(&cluster, &ring, &ring.nodes[1], &asked, |_| None, world.now)
                .map(drop);
        assert_eq!(verdict.is_ok(), is_allowed, "{verdict:?}");
    }
}
