//! Tests rescales in the fake cluster. Its simulated engines check after each reconcile that no key
//! is lost.

use dynomite_api::Token;
use dynomite_api::annotations::{
    ANNOTATION_BACKUP, ANNOTATION_RESTARTED_AT, ANNOTATION_RESTORE, ANNOTATION_SKIP_CHECKS,
    ANNOTATION_TOKEN,
};
use dynomite_api::crd::{BackupPhase, ClusterPhase, RestorePhase, StorageMedium};
use dynomite_protocol::rescale::{FailureCause, RescaleTask};
use kube::ResourceExt;
use serde_json::{from_value, json};

use crate::fake_cluster::{Engines, FakeCluster, resource, summary};
use crate::observed::Observed;
use crate::plan::Action;
use crate::ring::rescale::Record;
use crate::ring::tokens::{self, RECORD_KEY, TokenRecord};
use crate::turns::{backups, restores};
use crate::wait::Wait;

fn ring(racks: usize, nodes: u32) -> FakeCluster {
    with_engines(FakeCluster::new(resource(racks, nodes)))
}

fn with_engines(mut world: FakeCluster) -> FakeCluster {
    world.engines = Some(Engines::default());
    world.edit(|spec| spec.rescale.get_or_insert_default().allow_separate_keys = true);
    world.settle();
    world
}

fn engines(world: &mut FakeCluster) -> &mut Engines {
    world.engines.as_mut().unwrap()
}

fn record(world: &FakeCluster) -> Option<Record> {
    tokens::resolve(&world.cluster(), &world.observed).rescaled
}

fn record_text(world: &mut FakeCluster) -> &mut String {
    let map = world.observed.config_maps.get_mut("ring-tokens").unwrap();
    map.data.as_mut().unwrap().get_mut(RECORD_KEY).unwrap()
}

fn copies(world: &FakeCluster) -> bool {
    matches!(
        record(world).and_then(|it| it.desired.task),
        Some(RescaleTask::Copy(_))
    )
}

fn hands_over(world: &FakeCluster) -> bool {
    matches!(
        record(world).and_then(|it| it.desired.task),
        Some(RescaleTask::HandOver(_))
    )
}

fn is_ready(world: &FakeCluster) -> bool {
    let status = world.resource.status.as_ref();
    status.is_some_and(|it| it.phase == Some(ClusterPhase::Ready))
}

fn says(world: &FakeCluster, text: &str) -> bool {
    world.waits().iter().any(|it| it.message().contains(text))
}

#[track_caller]
fn run_until(world: &mut FakeCluster, is_reached: impl Fn(&FakeCluster) -> bool) {
    for _ in 0..200 {
        let plan = world.pass();
        world.accept_proposals(&plan);
        if is_reached(world) {
            return;
        }
    }
    panic!("is stuck: {:#?}", summary(&world.plan()));
}

#[track_caller]
fn stays(world: &mut FakeCluster, holds: impl Fn(&FakeCluster) -> bool) {
    for _ in 0..6 {
        world.pass();
        assert!(holds(world), "{:#?}", summary(&world.plan()));
    }
}

#[track_caller]
fn finish(world: &mut FakeCluster) {
    run_until(world, is_ready);
    let (cluster, observed) = (world.cluster(), &world.observed);
    let nodes = cluster.racks.len() * cluster.tokens.len();
    assert_eq!(observed.pods.len(), nodes);
    if let Some(record) = record(world) {
        assert_eq!(record.owners().list().len(), cluster.tokens.len());
        assert_eq!((&record.desired.task, &record.change), (&None, &None));
        assert!(
            observed
                .pods
                .keys()
                .all(|it| world.lives[it].desired_rescale() == Some(&record.desired))
        );
    }
    assert!(!engines(world).has_foreign_keys());
}

fn scale(world: &mut FakeCluster, nodes: u32) {
    world.edit(|spec| spec.nodes_per_rack = nodes);
}

fn copying(mut world: FakeCluster, nodes: u32) -> FakeCluster {
    scale(&mut world, nodes);
    run_until(&mut world, copies);
    world
}

fn grown() -> FakeCluster {
    let mut world = copying(ring(2, 1), 2);
    finish(&mut world);
    world
}

/// Shrinks a ring of three nodes per rack, and pauses before the emptied nodes leave.
pub(crate) fn with_an_emptied_group(world: FakeCluster) -> FakeCluster {
    let mut world = copying(with_engines(world), 2);
    run_until(&mut world, |world| {
        record(world).is_some_and(|it| it.owners().list().len() == 2)
    });
    world.edit(|spec| spec.rescale.get_or_insert_default().paused = true);
    world
}

fn skip_checks(world: &mut FakeCluster) {
    let generation = world.cluster().generation.to_string();
    world
        .resource
        .annotations_mut()
        .insert(ANNOTATION_SKIP_CHECKS.to_owned(), generation);
}

/// Rescales a ring from one node to two and back. After each reconcile, it injects a fault into a
/// copy of the cluster.
fn after_each_pass(disturb: impl Fn(&mut FakeCluster)) {
    let mut world = ring(1, 1);
    for nodes in [2, 1] {
        scale(&mut world, nodes);
        run_until(&mut world, |world| {
            let mut disturbed = world.clone();
            disturb(&mut disturbed);
            finish(&mut disturbed);
            is_ready(world)
        });
    }
}

#[test]
fn a_ring_grows_and_shrinks_and_its_first_pods_stay() {
    for (racks, medium) in [(3, StorageMedium::Volume), (1, StorageMedium::None)] {
        let mut world = FakeCluster::new(resource(racks, 1));
        world.edit(|spec| spec.storage.medium = medium);
        let mut world = with_engines(world);
        let first = world.uids();
        assert_eq!(record(&world), None);
        for nodes in [2, 3, 2, 4, 1] {
            scale(&mut world, nodes);
            run_until(&mut world, |it| {
                assert!(!it.waits().iter().any(Wait::stalls));
                is_ready(it)
            });
            finish(&mut world);
            let kept = if racks == 1 { 0 } else { nodes as usize };
            assert_eq!(world.observed.pod_disruption_budgets.len(), kept);
            assert_eq!(world.observed.claims.len(), kept * racks);
        }
        assert_eq!(world.uids(), first);
    }
}

#[test]
fn given_tokens_are_the_goal() {
    let mut world = ring(1, 2);
    let tokens = [7, 1 << 30, 3 << 30];
    world.edit(|spec| spec.racks[0].tokens = Some(tokens.map(Token).to_vec()));
    scale(&mut world, 3);
    finish(&mut world);
    assert!(
        record(&world)
            .unwrap()
            .owners()
            .list()
            .iter()
            .map(|it| it.token.0)
            .eq(tokens)
    );
}

#[test]
fn the_size_may_be_set_back_after_any_pass() {
    after_each_pass(|world| scale(world, 3 - world.resource.spec.nodes_per_rack));
}

#[test]
fn the_record_may_be_lost_after_any_pass() {
    after_each_pass(|world| world.observed.config_maps.clear());
}

#[test]
fn the_ring_may_hibernate_after_any_pass() {
    after_each_pass(|world| {
        world.edit(|spec| spec.hibernated = true);
        run_until(world, |it| it.observed.pods.is_empty());
        world.edit(|spec| spec.hibernated = false);
    });
}

#[test]
fn a_record_from_before_the_change_is_replaced() {
    let mut world = ring(2, 1);
    let old = world.observed.config_maps.clone();
    scale(&mut world, 2);
    finish(&mut world);
    let (pods, before) = (world.uids(), record(&world).unwrap());
    world.observed.config_maps = old;
    finish(&mut world);
    assert_eq!(
        (world.uids(), record(&world).unwrap().owners()),
        (pods, before.owners())
    );
}

#[test]
fn a_ring_made_again_over_its_claims_finds_its_map_or_stops() {
    let before = grown();
    for lost in ["nothing", "the record", "the record and the documents"] {
        let mut world = before.clone();
        for pod in before.observed.pods.keys() {
            world.kill(pod);
        }
        world.resource.status = None;
        world.resource.metadata.uid = Some("cluster-uid-2".to_owned());
        world
            .resource
            .metadata
            .creation_timestamp
            .as_mut()
            .unwrap()
            .0 = world.now;
        world.observed = Observed {
            claims: world.observed.claims,
            config_maps: world.observed.config_maps,
            ..Observed::default()
        };
        if lost != "nothing" {
            world.observed.config_maps.clear();
        }
        if lost.ends_with("documents") {
            world.lives.clear();
            world.engines = None;
            run_until(&mut world, |it| {
                says(it, "no node has the current ring map")
            });
            stays(&mut world, |it| {
                it.lives.values().all(|life| life.desired.is_none())
            });
        } else {
            finish(&mut world);
            assert_eq!(
                record(&world).unwrap().owners(),
                record(&before).unwrap().owners()
            );
        }
    }
}

#[test]
fn a_damaged_or_later_record_stops_everything() {
    let mut world = grown();
    let text = record_text(&mut world).clone();
    let damaged = [
        text[..text.len() / 2].to_owned(),
        text.replace("\"format\": 3", "\"format\": 4"),
        text.replacen("1383429731", "5", 1),
    ];
    for text in damaged {
        *record_text(&mut world) = text;
        assert_eq!(world.reasons(), ["TokenRecordUnreadable"]);
        assert!(world.plan().actions.is_empty());
        world.pass();
        assert!(!world.resource.status.as_ref().unwrap().ranges.is_empty());
    }
}

#[test]
fn earlier_operators_can_read_neither_record_nor_claims_once_keys_move() {
    let mut world = copying(ring(2, 2), 1);
    assert!(serde_json::from_str::<TokenRecord>(record_text(&mut world)).is_err());
    let marks = world
        .observed
        .claims
        .values()
        .map(|it| &it.annotations()[ANNOTATION_TOKEN]);
    assert_eq!(marks.filter(|it| it.parse::<Token>().is_err()).count(), 4);
}

#[test]
fn a_stale_read_does_not_abandon_a_handover() {
    let mut world = copying(ring(2, 1), 2);
    let mut stale = world.clone();
    run_until(&mut world, hands_over);
    scale(&mut stale, 1);
    let plan = stale.pass();
    assert!(!copies(&stale));
    for planned in plan
        .actions
        .iter()
        .filter(|it| matches!(it.action, Action::Apply(_)))
    {
        world.act(&planned.action);
    }
    assert!(hands_over(&world));
}

#[test]
fn the_handover_waits_for_every_node_and_for_the_disks() {
    let mut world = copying(ring(3, 1), 2);
    world.unwritten.push("ring-c-1".to_owned());
    stays(&mut world, copies);
    assert!(says(&world, "ring-c-1 has saved the copied range"));
    world.unwritten.clear();
    world.mute.push("ring-c-0".to_owned());
    stays(&mut world, copies);
    world.mute.clear();
    // A killed follower must recover without aborting the key migration, so the ring map's version
    // (epoch) stays the same.
    let epoch = record(&world).unwrap().desired.map.epoch;
    world.kill("ring-c-0");
    run_until(&mut world, hands_over);
    assert_eq!(record(&world).unwrap().desired.map.epoch, epoch);
}

#[test]
fn no_sweep_begins_before_every_node_has_saved_the_map() {
    let mut world = copying(ring(2, 1), 2);
    run_until(&mut world, |it| {
        record(it).unwrap().desired.map.changed_at > 0
    });
    world.deaf.push("ring-b-0".to_owned());
    stays(&mut world, |it| record(it).unwrap().desired.task.is_none());
}

#[test]
fn another_leader_in_either_group_ends_the_copy() {
    let before = copying(ring(3, 1), 2);
    for leader in ["ring-a-0", "ring-a-1"] {
        let mut world = before.clone();
        world.kill(leader);
        run_until(&mut world, |it| !copies(it));
        assert!(record(&world).unwrap().setback.is_some(), "{leader}");
        finish(&mut world);
    }
}

#[test]
fn a_failed_handover_is_tried_again() {
    let mut world = copying(ring(1, 1), 2);
    engines(&mut world).handovers_fail = true;
    run_until(&mut world, |it| record(it).unwrap().setback.is_some());
    engines(&mut world).handovers_fail = false;
    finish(&mut world);
}

#[test]
fn a_lasting_failure_is_named_and_tried_ever_more_rarely() {
    let mut world = copying(ring(1, 1), 2);
    engines(&mut world).failure = Some(FailureCause::UnmovableKey);
    for (minutes, is_edited) in [(1, false), (2, false), (4, false), (0, true)] {
        let began = world.now;
        run_until(&mut world, |it| says(it, "key big"));
        assert!(world.plan().waits.iter().any(|it| it.wait.stalls()));
        assert!(!engines(&mut world).has_foreign_keys());
        if is_edited {
            scale(&mut world, 2);
        }
        run_until(&mut world, copies);
        assert_eq!(world.now.duration_since(began).as_mins(), minutes);
    }
}

#[test]
fn a_key_that_an_earlier_operator_has_recorded_leaves_record_and_status() {
    let mut world = copying(ring(1, 1), 2);
    engines(&mut world).failure = Some(FailureCause::UnmovableKey);
    run_until(&mut world, |it| says(it, "kubectl dynomite obstacles"));
    let text = record_text(&mut world);
    *text = text.replace("key big", r#"the key \"canary\" is big"#);
    run_until(&mut world, |it| says(it, "the key is big"));
    world.pass();
    assert!(!record_text(&mut world).contains("canary"));
}

#[test]
fn a_pause_gives_up_the_copy_and_a_new_rate_does_not() {
    let mut world = copying(ring(1, 1), 2);
    world.edit(|spec| {
        spec.rescale.as_mut().unwrap().max_bytes_per_second = serde_json::from_str("\"1Mi\"").ok();
    });
    world.pass();
    assert!(copies(&world));
    assert_eq!(
        record(&world).unwrap().desired.bytes_per_second,
        Some(1 << 20)
    );
    world.edit(|spec| spec.rescale.as_mut().unwrap().paused = true);
    run_until(&mut world, |it| it.reasons() == ["RescalePaused"]);
    assert!(!engines(&mut world).has_foreign_keys());
    world.edit(|spec| spec.rescale.as_mut().unwrap().paused = false);
    finish(&mut world);
}

#[test]
fn new_pods_that_cannot_start_leave_when_the_size_is_set_back() {
    let mut world = ring(2, 1);
    world.blocked.push("ring-b-1".to_owned());
    scale(&mut world, 2);
    run_until(&mut world, |it| says(it, "when node ring-b-1 is ready"));
    scale(&mut world, 1);
    finish(&mut world);
    assert_eq!(world.observed.claims.len(), 2);
}

/// The sample is the saved state of a rescale during its second attempt to hand over a key range.
/// It was written by the release that introduced this format.
#[test]
fn the_recorded_sample_is_read_and_written_unchanged() {
    let sample = include_str!("record-format-3.json");
    let record = Record::read(sample).unwrap().unwrap();
    assert!(matches!(
        record.desired.task,
        Some(RescaleTask::HandOver(_))
    ));
    assert_eq!(
        serde_json::to_string_pretty(&record).unwrap(),
        sample.trim_end()
    );
}

fn ring_with_backups() -> FakeCluster {
    let mut resource = resource(2, 2);
    resource.spec.backup =
        from_value(json!({"stores": [{"name": "main", "s3": {"bucket": "backups"}}]})).unwrap();
    with_engines(FakeCluster::new(resource))
}

fn ask(world: &mut FakeCluster, annotation: &str) {
    world
        .resource
        .annotations_mut()
        .insert(annotation.to_owned(), "monday".to_owned());
}

fn backup_is(phase: BackupPhase) -> impl Fn(&FakeCluster) -> bool {
    move |world| {
        world
            .observed
            .backups
            .values()
            .any(|it| backups::phase(it) == Some(phase))
    }
}

#[test]
fn a_backup_and_a_handover_exclude_each_other() {
    let mut world = copying(ring_with_backups(), 3);
    let mut late = world.clone();
    world.unwritten.push("ring-b-2".to_owned());
    ask(&mut world, ANNOTATION_BACKUP);
    run_until(&mut world, backup_is(BackupPhase::Running));
    world.unwritten.clear();
    run_until(&mut world, hands_over);
    assert!(backup_is(BackupPhase::Completed)(&world));

    run_until(&mut late, hands_over);
    late.deaf.push("ring-b-2".to_owned());
    ask(&mut late, ANNOTATION_BACKUP);
    run_until(&mut late, backup_is(BackupPhase::Pending));
    stays(&mut late, backup_is(BackupPhase::Pending));
    late.deaf.clear();
    run_until(&mut late, copies);
    assert!(backup_is(BackupPhase::Completed)(&late));
}

#[test]
fn a_restore_ends_the_copy_and_goes_first() {
    let mut world = ring_with_backups();
    "7.0.15".clone_into(&mut world.stores.version);
    ask(&mut world, ANNOTATION_BACKUP);
    run_until(&mut world, backup_is(BackupPhase::Completed));
    let mut world = copying(world, 3);
    world.unwritten.push("ring-b-2".to_owned());
    ask(&mut world, ANNOTATION_RESTORE);
    let phase = |it: &FakeCluster| it.observed.restores.values().map(restores::phase).next();
    run_until(&mut world, |it| !copies(it));
    assert_eq!(phase(&world), Some(RestorePhase::Checking));
    world.unwritten.clear();
    run_until(&mut world, copies);
    assert_eq!(phase(&world), Some(RestorePhase::Completed));
    finish(&mut world);
}

#[test]
fn emptied_pods_stay_until_other_datacenters_can_know() {
    let mut world = ring(1, 2);
    let seed = "far.example:8101:x:dc2:7";
    world.edit(|spec| {
        spec.remote_datacenters = from_value(json!([{"name": "dc2", "seeds": [seed]}])).unwrap();
    });
    scale(&mut world, 1);
    run_until(&mut world, |it| says(it, "out of the seeds there"));
    stays(&mut world, |it| it.observed.pods.len() == 2);
    let mut described = world.clone();
    skip_checks(&mut world);
    finish(&mut world);

    let remote = json!([{"name": "dc2", "describe": "http://far.example:8081/REST/v1/admin/cluster_describe"}]);
    described.edit(|spec| spec.remote_datacenters = from_value(remote).unwrap());
    let swept_at = record(&described).unwrap().swept_at.unwrap();
    run_until(&mut described, |it| it.observed.pods.len() == 1);
    assert_eq!(described.now.duration_since(swept_at).as_mins(), 2);
}

#[test]
fn a_draining_pod_stays_in_the_seeds_and_keeps_its_claim() {
    let mut world = copying(ring(1, 2), 1);
    let pod = world.observed.pods["ring-a-1"].clone();
    run_until(&mut world, |it| it.observed.pods.len() == 1);
    let peers = |it: &FakeCluster| it.lives["ring-a-0"].desired.as_ref().unwrap().peers.len();
    world.observed.pods.insert(pod.name_any(), pod);
    world.pass();
    assert_eq!((peers(&world), world.wiped), (1, 0));
    finish(&mut world);
    assert_eq!((peers(&world), world.wiped), (0, 1));
}

#[test]
fn a_comparison_goes_between_two_moves_for_a_limited_time() {
    let mut world = copying(ring(2, 2), 3);
    for life in world.lives.values_mut() {
        life.compare.get_or_insert_default();
    }
    world.now += jiff::SignedDuration::from_hours(48);
    let is_compared = |it: &FakeCluster| {
        it.lives
            .values()
            .flat_map(|life| &life.desired)
            .any(|it| it.compare.is_some())
    };
    run_until(&mut world, is_compared);
    assert!(!engines(&mut world).has_foreign_keys());
    stays(&mut world, |it| {
        says(it, "the comparison of replicas has ended")
    });
    world.now += jiff::SignedDuration::from_mins(10);
    run_until(&mut world, hands_over);
    assert!(!is_compared(&world));
}

#[test]
fn a_roll_goes_between_two_moves() {
    let mut world = copying(ring(2, 2), 3);
    let old = world.uids();
    world.edit(|spec| spec.store.image.push_str(".1"));
    run_until(&mut world, hands_over);
    assert_eq!(world.uids(), old);
    run_until(&mut world, copies);
    assert!(world.uids().iter().all(|it| !old.contains(it)));
}

#[test]
fn a_rack_is_exchanged_in_the_middle_of_a_move() {
    let mut world = copying(ring(2, 2), 1);
    world.edit(|spec| spec.racks[1].name = "c".to_owned());
    finish(&mut world);
    assert!(world.observed.claims.keys().all(|it| it.ends_with("-0")));
}

#[test]
fn keys_that_old_files_bring_back_are_swept() {
    let mut world = grown();
    let keys = &mut engines(&mut world).keys;
    let moved = keys.pop_last().unwrap();
    keys.first_entry().unwrap().get_mut().extend(&moved.1);
    keys.extend([moved]);
    world.kill("ring-a-0");
    world.kill("ring-b-0");
    finish(&mut world);
}

#[test]
fn another_engine_needs_consent() {
    let mut world = grown();
    let pods = world.uids();
    world.edit(|spec| spec.dynomite.image = Some("other:1".to_owned()));
    stays(&mut world, |it| {
        it.uids() == pods && says(it, "knows no ring map")
    });
    skip_checks(&mut world);
    run_until(&mut world, |it| it.uids() != pods);
}

const AWAITS_ROLL: &str = "the pending roll has given every store the image docker.io/valkey/valkey:9.1: that roll waits for a maintenance window";

fn defer_upgrade(world: &mut FakeCluster) {
    world.close_window();
    world.ask_for_valkey("9.1");
}

#[test]
fn a_ring_grows_after_a_deferred_upgrade_of_its_store_or_when_a_person_insists() {
    let take_back = |it: &mut FakeCluster| it.ask_for_valkey("8.1");
    for way_out in [FakeCluster::open_window, take_back, skip_checks] {
        let mut world = ring(3, 1);
        defer_upgrade(&mut world);
        scale(&mut world, 2);
        run_until(&mut world, |it| says(it, AWAITS_ROLL));
        stays(&mut world, |it| it.observed.pods.len() == 3);
        way_out(&mut world);
        finish(&mut world);
    }
}

#[test]
fn a_ring_of_mixed_stores_shrinks_after_its_roll() {
    let mut world = ring(3, 1);
    defer_upgrade(&mut world);
    scale(&mut world, 2);
    skip_checks(&mut world);
    finish(&mut world);
    scale(&mut world, 1);
    run_until(&mut world, |it| says(it, AWAITS_ROLL));
    stays(&mut world, |it| !copies(it));
    world.open_window();
    finish(&mut world);
}

#[test]
fn the_store_may_be_upgraded_after_any_pass() {
    after_each_pass(|world| {
        defer_upgrade(world);
        run_until(world, |it| is_ready(it) || says(it, AWAITS_ROLL));
        world.open_window();
    });
}

#[test]
fn a_deferred_roll_that_keeps_the_store_holds_up_no_change_of_size() {
    let mut world = ring(3, 1);
    world.close_window();
    world.resource.annotations_mut().insert(
        ANNOTATION_RESTARTED_AT.to_owned(),
        "2026-01-01T00:00:00Z".to_owned(),
    );
    scale(&mut world, 2);
    finish(&mut world);
    assert!(says(&world, "outdated pods wait"));
}
