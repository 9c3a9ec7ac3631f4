//! Tests the archiving of writes for point-in-time recovery: the instruction to the nodes, base
//! backups, restorable periods and retention.

use dynomite_api::crd::RestoreWindow;
use dynomite_snapshot::layout::base_number;
use dynomite_snapshot::task::TaskOutput;

use super::*;
use crate::capabilities::backup::archive::{is_base, is_rehearsal};
use crate::fake_cluster::summary;

fn reason(world: &FakeCluster) -> &str {
    let status = world.resource.status.as_ref();
    status
        .and_then(|it| condition(&it.conditions, ConditionType::LogArchived))
        .map_or("", |it| &it.reason)
}

fn windows(world: &FakeCluster) -> Vec<RestoreWindow> {
    let backup = world.resource.status.iter().flat_map(|it| &it.backup);
    backup.flat_map(|it| it.windows.clone()).collect()
}

fn open(world: &FakeCluster) -> Vec<bool> {
    windows(world).iter().map(|it| it.open).collect()
}

#[track_caller]
fn reach(world: &mut FakeCluster, wanted: &str) {
    for _ in 0..100 {
        world.pass();
        if reason(world) == wanted {
            return;
        }
    }
    panic!(
        "{} and not {wanted}: {:#?}",
        reason(world),
        summary(&world.plan())
    );
}

fn run(world: &mut FakeCluster, passes: usize) -> Vec<Action> {
    (0..passes)
        .flat_map(|_| world.pass().actions)
        .map(|it| it.action)
        .collect()
}

fn archiving(nodes: u32) -> FakeCluster {
    let mut world = FakeCluster::with_log(3, nodes);
    world.stores.version = "7.0.15".to_owned();
    reach(&mut world, "Archiving");
    world.settle();
    world
}

fn skip(world: &mut FakeCluster, hours: i64) {
    world.now += SignedDuration::from_hours(hours);
    world.tick();
}

fn spec(world: &mut FakeCluster) -> &mut dynomite_api::crd::BackupSpec {
    world.edit(|_| {});
    world.resource.spec.backup.as_mut().unwrap()
}

#[test]
fn rings_that_cannot_archive_are_refused_with_the_reason() {
    let remote = json!([{"name": "far", "seeds": ["h:1:r:far:1"]}]);
    for (path, value, words) in [
        ("racks", json!([{"name": "a"}]), "two racks"),
        ("storage.medium", json!("None"), "persistence"),
        ("store.persistence", json!("none"), "persistence"),
        ("storage.backlogSize", json!("0Mi"), "a backlog"),
        ("consistency.order", json!("Classical"), "one order"),
        ("store.kind", json!("kvrocks"), "replayed"),
        ("store.kind", json!("memcached"), "replayed"),
        ("remoteDatacenters", remote, "a home"),
        ("backup.log.store", json!("other"), "unknown store"),
        ("backup.log.retention", json!("5m"), "hours"),
    ] {
        let mut world = FakeCluster::with_log(3, 1);
        let mut spec = json!(world.resource.spec);
        *path.split('.').fold(&mut spec, |it, key| &mut it[key]) = value;
        world.resource.spec = serde_json::from_value(spec).unwrap();
        let found = Cluster::new(&world.resource, &world.defaults).unwrap_err();
        let mut of_log = found
            .0
            .iter()
            .filter(|it| it.field.starts_with("spec.backup.log"));
        assert!(
            of_log.any(|it| it.message.contains(words)),
            "{path}: {found}"
        );
    }
}

#[test]
fn the_field_opens_a_window_with_one_backup_and_no_restart() {
    let mut world = FakeCluster::with_log(3, 2);
    world.now += SignedDuration::from_millis(300);
    let log = spec(&mut world).log.take();
    spec(&mut world).preferred_rack = Some("a".to_owned());
    world.settle();
    let pods = world.uids();
    spec(&mut world).log = log;
    world.archive.is_unknown = true;
    reach(&mut world, "EngineUnaware");
    world.archive.is_unknown = false;
    reach(&mut world, "Archiving");
    world.settle();
    assert_eq!((world.uids(), world.observed.backups.len()), (pods, 1));
    let tokens = status_of(in_order(&world.observed)[0]).tokens;
    let time = tokens[1].entry.as_ref().unwrap()["log"]["time"].as_str();
    assert!(windows(&world)[0].from.0 > time.unwrap().parse().unwrap());

    let mut statuses = Vec::new();
    for _ in 0..24 {
        assert_eq!(run(&mut world, 1), []);
        statuses.push(world.resource.status.clone());
    }
    statuses.dedup();
    assert!(
        (2..=3).contains(&statuses.len()),
        "{} in two minutes",
        statuses.len()
    );

    spec(&mut world).log = None;
    world.settle();
    assert_eq!((reason(&world), open(&world)), ("", vec![]));
    assert!(world.lives.values().all(|it| it.archive.is_none()));
}

#[test]
fn another_key_of_encryption_costs_one_backup() {
    let mut world = archiving(1);
    world
        .observed
        .store_credentials
        .insert("s3".to_owned(), Seen::Known("1".to_owned()));
    spec(&mut world).encryption =
        serde_json::from_value(json!({"keySecret": "keys", "keyId": "new"})).unwrap();
    run(&mut world, 40);
    assert_eq!(
        (open(&world), world.observed.backups.len()),
        (vec![true], 2)
    );
}

#[test]
fn order_and_window_outlast_an_unreadable_secret_an_outage_and_restarts() {
    let secret =
        |world: &mut FakeCluster, id| world.observed.store_credentials.insert("s3".to_owned(), id);
    let mut world = FakeCluster::with_log(3, 1);
    spec(&mut world).stores[0].credentials_secret = Some("keys".to_owned());
    secret(&mut world, Seen::Known("1".to_owned()));
    reach(&mut world, "Archiving");
    world.settle();
    secret(&mut world, Seen::Unknown("it is gone".to_owned()));
    assert_eq!(run(&mut world, 2), []);
    assert_eq!(
        (reason(&world), open(&world)),
        ("ArchiveUnread", vec![true])
    );
    secret(&mut world, Seen::Known("2".to_owned()));
    world.storage.refuses = Some(("Unavailable", true));
    reach(&mut world, "ArchiveLags");
    assert!(world.lives.values().all(|it| it.credentials == ["2"]));
    assert_eq!(open(&world), [true]);

    world.storage.refuses = None;
    world.edit(|spec| spec.paused = true);
    world.observed.bucket_tasks.clear();
    for life in world.lives.values_mut() {
        (life.credentials, life.archive) = (Vec::new(), None);
    }
    world.tick();
    reach(&mut world, "Archiving");
    assert_eq!(
        (open(&world), world.observed.backups.len()),
        (vec![true], 1)
    );
}

fn break_chain(world: &mut FakeCluster) {
    world.archive.chains.pop_first();
}

fn restore_latest(world: &mut FakeCluster) {
    let annotations = world.resource.metadata.annotations.get_or_insert_default();
    annotations.insert("dynomite.io/restore".to_owned(), "latest".to_owned());
}

#[test]
fn the_pause_between_bases_grows_with_each_break_and_a_restore_resets_it() {
    let mut world = archiving(1);
    let mut doublings_after = |cause: fn(&mut FakeCluster)| {
        cause(&mut world);
        reach(&mut world, "AwaitingBase");
        reach(&mut world, "Archiving");
        let newest = in_order(&world.observed).pop().unwrap();
        base_number("ring", newest.metadata.name.as_ref().unwrap()).unwrap()
    };
    assert_eq!(doublings_after(break_chain), 1);
    assert_eq!(doublings_after(break_chain), 2);
    assert_eq!(doublings_after(restore_latest), 0);
    assert_eq!(doublings_after(break_chain), 1);
}

#[test]
fn each_break_costs_one_backup_and_the_old_window_stays() {
    let breaks: [fn(&mut FakeCluster); 3] = [
        break_chain,
        |world| {
            world.edit(|spec| {
                spec.rescale.get_or_insert_default().allow_separate_keys = true;
                spec.nodes_per_rack = 1;
            });
        },
        restore_latest,
    ];
    let before = archiving(2);
    for cause in breaks {
        let mut world = before.clone();
        cause(&mut world);
        reach(&mut world, "AwaitingBase");
        // Simulate repeated crashes of the operator, in which it forgets its running bucket tasks.
        for _ in 0..6 {
            world.observed.bucket_tasks.clear();
            run(&mut world, 3);
        }
        reach(&mut world, "Archiving");
        assert_eq!(
            (open(&world), world.observed.backups.len()),
            (vec![false, true], 2)
        );
    }
}

#[test]
fn a_datacenter_archives_only_while_it_is_the_home() {
    let mut world = FakeCluster::with_log(3, 1);
    world.engines = None;
    world.follow_far();
    world.settle();
    assert_eq!(reason(&world), "FollowsHome");
    assert!(
        world
            .lives
            .values()
            .flat_map(|it| &it.desired)
            .all(|it| it.archive.is_none())
    );
    world.far().is_away = true;
    world.name_home("dc1", 2, true);
    reach(&mut world, "Archiving");
    assert_eq!(world.observed.backups.len(), 1);

    // After another datacenter has become the home, this ring must be restorable up to its last
    // upload, not only up to the last hourly listing of the bucket.
    run(&mut world, 5);
    let left_at = world.now;
    world.far().is_away = false;
    world.far().epoch.number = 3;
    world.name_home("far", 3, false);
    reach(&mut world, "FollowsHome");
    run(&mut world, 5);
    assert_eq!(open(&world), [false]);
    assert!(windows(&world)[0].until.0 >= left_at);
}

#[test]
fn a_lost_base_is_replaced_with_growing_pauses_after_failures() {
    let mut world = archiving(1);
    world
        .storage
        .objects
        .retain(|key, _| !key.ends_with("manifest.json"));
    world.storage.failing = world.lives.keys().map(|it| (it.clone(), false)).collect();
    skip(&mut world, 1);
    let actions = run(&mut world, 100);
    let made = actions
        .iter()
        .filter(|it| matches!(it, Action::MakeBackup(_)));
    assert_eq!((made.count(), reason(&world)), (4, "AwaitingBase"));
    world.storage.failing.clear();
    reach(&mut world, "Archiving");
}

#[test]
fn an_old_base_gets_a_successor_and_goes_unless_it_is_replayed() {
    let mut world = archiving(1);
    let (first, from) = (
        status_of(in_order(&world.observed)[0]),
        windows(&world)[0].from.0,
    );
    world.observed.being_restored = Seen::Known([first.directory].into());
    for backups in [2, 3] {
        skip(&mut world, 8 * 24);
        run(&mut world, 20);
        assert_eq!(world.observed.backups.len(), backups);
    }
    world.observed.being_restored = Seen::Known(BTreeSet::new());
    run(&mut world, 6);
    assert_eq!(
        (open(&world), world.observed.backups.len()),
        (vec![true], 2)
    );
    assert!(windows(&world)[0].from.0 > from);
}

#[test]
fn a_log_that_outgrows_the_data_and_the_floor_gets_a_new_base() {
    let mut world = archiving(1);
    for (log_mib, data_mib, is_due) in [(100, 1, false), (300, 400, false), (300, 1, true)] {
        for task in world.observed.bucket_tasks.values_mut() {
            if let Some(Ok(TaskOutput::Windows(all))) = &mut task.result {
                (all[0].base.log_bytes, all[0].base.stored_bytes) = (log_mib << 20, data_mib << 20);
            }
        }
        let mut actions = world.plan().actions.into_iter();
        assert_eq!(
            actions.any(|it| matches!(it.action, Action::MakeBackup(_))),
            is_due
        );
    }
}

fn replayed(world: &FakeCluster) -> (&str, &str) {
    let conditions = &world.resource.status.as_ref().unwrap().conditions;
    let found = condition(conditions, ConditionType::LogReplayed).unwrap();
    (&found.reason, &found.message)
}

fn derive(world: &mut FakeCluster, name: &str, time: &str) {
    let mut backup = new_backup(&world.cluster(), name);
    backup.spec.time = Some(time.to_owned());
    world.act(&Action::MakeBackup(Box::new(backup)));
}

fn rehearsals(world: &FakeCluster) -> usize {
    let all = world.observed.backups.values();
    all.filter(|it| is_rehearsal(it)).count()
}

#[test]
fn the_last_window_ends_at_a_hibernation_without_an_alarm() {
    let mut world = archiving(2);
    run(&mut world, 31);
    let stopped = world.now;
    world.edit(|spec| spec.hibernated = true);
    run(&mut world, 30);
    skip(&mut world, 2);
    world.observed.bucket_tasks.clear();
    run(&mut world, 30);
    assert_eq!((reason(&world), open(&world)), ("Hibernated", vec![false]));
    assert_eq!(windows(&world)[0].until.0, stopped);
}

#[test]
fn a_time_after_the_heads_of_an_idle_ring_can_be_restored() {
    let mut world = archiving(2);
    world.archive.idles = true;
    let objects = world.storage.objects.clone();
    run(&mut world, 50);
    assert_eq!(world.storage.objects, objects);
    assert_eq!(reason(&world), "Archiving");
    let until = windows(&world)[0].until.0;
    assert!(world.now.duration_since(until).as_secs() <= 80);
    derive(&mut world, "then", &until.to_string());
    run(&mut world, 30);
    let status = status_of(&world.observed.backups["then"]);
    assert_eq!(status.phase, Some(BackupPhase::Completed), "{status:?}");
}

#[test]
fn a_ring_without_verification_starts_no_pod_and_names_the_command() {
    let mut world = archiving(1);
    derive(&mut world, "wrong", "2020-01-01T00:00:00Z");
    skip(&mut world, 48);
    run(&mut world, 20);
    assert_eq!(world.storage.scratches, 0);
    let (reason, message) = replayed(&world);
    assert_eq!(reason, "NeverReplayed");
    assert!(message.ends_with("kubectl dynomite backup ring -n data --time latest"));

    derive(&mut world, "try", "latest");
    run(&mut world, 20);
    world.observed.backups.remove("try");
    run(&mut world, 2);
    assert_eq!(replayed(&world).0, "ReplaySucceeded");
}

#[test]
fn rehearsals_follow_the_interval_and_change_neither_ready_nor_log_archived() {
    let mut world = archiving(2);
    // Edit the spec without raising its generation, which would change Ready for a moment.
    let backup = world.resource.spec.backup.as_mut().unwrap();
    backup.verify = serde_json::from_value(json!({"interval": "12h"})).unwrap();
    let mut after = |hours, damage| {
        skip(&mut world, hours);
        let mut made = 0;
        for _ in 0..60 {
            world.storage.damaged = Option::filter(damage, |_| rehearsals(&world) > 0);
            let is_made = |it: &&Action| matches!(it, Action::MakeBackup(it) if is_rehearsal(it));
            made += run(&mut world, 1).iter().filter(is_made).count();
            let conditions = &world.resource.status.as_ref().unwrap().conditions;
            for of in [ConditionType::Ready, ConditionType::LogArchived] {
                let found = condition(conditions, of).unwrap();
                assert_eq!(found.status, "True", "{found:?}");
            }
        }
        (made, rehearsals(&world), replayed(&world).0.to_owned())
    };
    assert_eq!(after(0, None), (1, 0, "ReplaySucceeded".to_owned()));
    assert_eq!(after(11, None), (0, 0, "ReplaySucceeded".to_owned()));
    assert_eq!(
        after(1, Some("WriteRejected")),
        (1, 1, "ReplayFailed".to_owned())
    );
    assert_eq!(after(12, None), (1, 1, "ReplaySucceeded".to_owned()));
    let bases = world.observed.backups.values().filter(|it| is_base(it));
    assert_eq!(bases.count(), 2, "the damage costs one base");
}

#[test]
fn a_rehearsal_yields_to_a_person_and_to_a_hibernation() {
    let mut world = archiving(1);
    world
        .observed
        .backups
        .values_mut()
        .for_each(|it| it.spec.verify = Some(false));
    spec(&mut world).verify = serde_json::from_value(json!({})).unwrap();
    world.storage.slow_loads.insert("ring-scratch".to_owned());
    run(&mut world, 20);
    assert_eq!((rehearsals(&world), world.storage.scratches), (1, 1));

    let mut sleepy = world.clone();
    sleepy.edit(|spec| spec.hibernated = true);
    reach(&mut sleepy, "Hibernated");

    derive(&mut world, "urgent", "latest");
    run(&mut world, 10);
    let pod = &world.observed.scratch.as_ref().unwrap().pod;
    assert_eq!(
        pod.metadata.owner_references.as_ref().unwrap()[0].name,
        "urgent"
    );
    assert_eq!(rehearsals(&world), 0);
}
