//! Tests changes of settings, and settings that the store rejects.

use dynomite_lifecycle::{
    Beginning, Event, Lifecycle, NodeEffect, NotRendered, ProcessEvent, ProcessName, Record, reason,
};

use crate::ordered;
use crate::world::{POD, World, desired};

/// The node's message about the settings that it leaves out because the store rejects them.
fn left_out(world: &World) -> String {
    let findings = world.outline().findings;
    let found = findings
        .iter()
        .find(|f| f.reason == reason::SETTING_REFUSED);
    found.map_or_else(String::new, |finding| finding.message.clone())
}

fn set(world: &mut World, name: &str, value: &str) {
    let (name, value) = (name.to_owned(), value.to_owned());
    world.desire(|desired| {
        desired.store.settings.insert(name, value);
    });
    world.steps(20);
}

#[test]
fn the_backlog_shrinks_before_the_memory() {
    let mut world = World::new(desired());
    world.until_ready();
    world.desire(|desired| desired.store.max_memory_bytes = 4 << 30);
    world.steps(20);
    world.log.clear();
    world.desire(|desired| desired.store.max_memory_bytes = 20_000_000);
    world.steps(20);
    let place = |text| world.log.iter().position(|it| it.contains(text)).unwrap();
    assert!(place("\"repl-backlog-size\", value: \"4194304\"") < place("\"maxmemory\""));
    assert!(world.life.restart_required().is_empty());
}

#[test]
fn settings_change_live_where_the_store_takes_them() {
    let mut world = World::new(desired());
    world.until_ready();
    world.desire(|desired| {
        desired.store.max_memory_bytes = 1 << 30;
        desired
            .store
            .settings
            .insert("hz".to_owned(), "20".to_owned());
        desired
            .store
            .settings
            .insert("databases".to_owned(), "32".to_owned());
        desired.engine.timeout_ms = 3000;
        desired
            .engine
            .settings
            .insert("mbuf_size".to_owned(), "32768".to_owned());
        desired.consistency.read = dynomite_api::contract::ConsistencyLevel::DcQuorum;
    });
    world.steps(20);
    assert!(world.life.is_ready(), "nothing restarts");
    assert_eq!(
        world.life.restart_required(),
        ["dynomite.mbuf_size", "store.databases"]
    );
    assert_eq!(ordered(&world, "Timeout(3000)"), 1);
    let quorum = world.log.iter().filter(|line| line.contains("DcQuorum"));
    assert_eq!(quorum.count(), 1);
    world.sidecar_restarts();
    world.until_ready();
    world.steps(20);
    let set = world
        .log
        .iter()
        .filter(|line| line.contains("name: \"hz\""));
    assert_eq!(set.count(), 1, "a new sidecar knows what is set");
    assert_eq!(ordered(&world, "Timeout(3000)"), 1);
    world.kill(ProcessName::Store);
    world.kill(ProcessName::Engine);
    world.until_ready();
    assert!(
        world.life.restart_required().is_empty(),
        "they were restarted"
    );
}

#[test]
fn a_setting_that_times_out_is_set_again_and_needs_no_restart() {
    // After the timeout, even a return to the earlier value must be sent, because the store may
    // have applied the new value.
    for last in ["30", "20"] {
        let mut world = World::new(desired());
        world.until_ready();
        set(&mut world, "hz", "20");
        world.settings_time_out = true;
        set(&mut world, "hz", "30");
        assert!(world.life.restart_required().is_empty());
        world.settings_time_out = false;
        set(&mut world, "hz", last);
        world.steps(200);
        assert_eq!(ordered(&world, "name: \"hz\""), 3);
        assert_eq!(world.record.live["hz"], last);
    }
}

#[test]
fn an_engine_that_reads_its_timeout_when_it_starts_waits_for_a_restart() {
    let mut world = World::new(desired());
    world.foreign = true;
    world.until_ready();
    world.desire(|desired| desired.engine.timeout_ms = 3000);
    world.steps(20);
    assert_eq!(ordered(&world, "Timeout("), 0);
    assert_eq!(world.life.restart_required(), ["dynomite.timeout"]);
    world.kill(ProcessName::Engine);
    world.until_ready();
    assert!(world.life.restart_required().is_empty());
}

#[test]
fn an_engine_with_another_hash_tag_gets_no_clients() {
    let mut world = World::new(desired());
    world.until_ready();
    let tag = ("hash_tag".to_owned(), "{}".to_owned());
    world.desire(|desired| desired.engine.settings.extend([tag]));
    world.steps(20);
    assert!(!world.life.is_ready());
    world.kill(ProcessName::Engine);
    world.until_ready();
}

#[test]
fn an_engine_that_starts_while_its_settings_change_may_have_the_old_ones() {
    let mut world = World::new(desired());
    world.until_ready();
    let of_engine = |event| Event::Process(ProcessName::Engine, event);
    let how = "signal 9".to_owned();
    let exited = of_engine(ProcessEvent::Exited { how });
    let effects = world.life.handle(world.now(), exited);
    assert!(effects.contains(&NodeEffect::Start(ProcessName::Engine)));
    let mut changed = world.life.desired().expect("a document").clone();
    changed.generation += 1;
    let tag = ("hash_tag".to_owned(), "{}".to_owned());
    changed.engine.settings.extend([tag]);
    let started = ProcessEvent::Started {
        pid: 9,
        incarnation: "next".to_owned(),
        starts: 2,
    };
    for event in [
        Event::Desired(Box::new(changed)),
        Event::Rendered(Ok(())),
        of_engine(started),
    ] {
        world.life.handle(world.now(), event);
    }
    assert_eq!(world.life.restart_required(), ["dynomite.hash_tag"]);
}

#[test]
fn settings_that_cannot_be_rendered_touch_nothing() {
    let mut world = World::new(desired());
    world.until_ready();
    world.send(Event::Rendered(Err(NotRendered(
        "store setting \"port\" ...".to_owned(),
    ))));
    assert!(world.life.is_ready());
    assert_eq!(world.outline().reason, reason::SETTINGS_INVALID);
    assert!(
        world.life.restart_required().is_empty(),
        "a restart would not help"
    );
    world.kill(ProcessName::Store);
    world.until_ready();
}

#[test]
fn a_node_that_has_never_had_valid_settings_says_that_it_does_not_serve() {
    let mut world = World::new(desired());
    world.life = Lifecycle::new(Beginning {
        pod_uid: POD.to_owned(),
        desired: Some(desired()),
        record: Record::default(),
        exposed: false,
    });
    let invalid = Event::Rendered(Err(NotRendered("port".to_owned())));
    world.life.handle(world.now(), invalid);
    assert!(left_out(&world).contains("does not serve"));
}

#[test]
fn a_setting_that_the_store_refuses_is_told_and_left_out_of_its_file() {
    let mut world = World::new(desired());
    world.until_ready();
    set(&mut world, "hz", "20");
    assert_eq!(left_out(&world), "");
    set(&mut world, "hz", "often");
    set(&mut world, crate::world::TYPO, "allkeys-lru");
    assert!(world.life.is_ready());
    let said = left_out(&world);
    for words in [
        "store.settings hz",
        crate::world::TYPO,
        "does not know it",
        "ERR no hz often",
        "take it out",
    ] {
        assert!(said.contains(words), "{words}: {said}");
    }
    assert!(
        world.life.restart_required().is_empty(),
        "no restart would help"
    );
    assert_eq!(world.file.get("hz").map(String::as_str), Some("20"));
    assert!(!world.file.contains_key(crate::world::TYPO));
    world.kill(ProcessName::Store);
    world.until_ready();
    assert_eq!(left_out(&world), said, "its successor is not asked again");
    world.desire(|desired| {
        desired.store.settings.remove(crate::world::TYPO);
        desired
            .store
            .settings
            .insert("hz".to_owned(), "30".to_owned());
    });
    world.steps(20);
    assert_eq!(left_out(&world), "");
    assert_eq!(world.file.get("hz").map(String::as_str), Some("30"));
}

#[test]
fn a_store_that_dies_of_a_line_of_its_file_starts_without_it() {
    let mut given = desired();
    let settings = [
        (crate::world::TYPO, "allkeys-lru"),
        ("databases", "two"),
        ("hz", "20"),
    ];
    given.store.settings = settings
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into();
    let mut world = World::new(given);
    world.until_ready();
    let said = left_out(&world);
    for words in [crate::world::TYPO, "databases", "Bad directive"] {
        assert!(said.contains(words), "{words}: {said}");
    }
    assert_eq!(world.file.len(), 1, "{:?}", world.file);
    world.sidecar_restarts();
    world.until_ready();
    world.steps(20);
    assert!(
        left_out(&world).contains(crate::world::TYPO),
        "it is found again"
    );
}

#[test]
fn only_more_than_16_databases_need_a_restart() {
    let mut world = World::new(crate::world::desired());
    world.until_ready();
    for (count, restarts) in [("1", 0), ("17", 1), ("16", 0)] {
        world.desire(|it| it.store.settings = [("databases".into(), count.into())].into());
        world.steps(40);
        assert_eq!(world.life.restart_required().len(), restarts, "{count}");
    }
}

#[test]
fn a_removed_setting_returns_to_its_default_or_asks_for_a_restart() {
    for (name, value, default) in [
        ("maxmemory-policy", "allkeys-lru", Some("noeviction")),
        ("MaxMemory-Policy", "allkeys-lru", Some("noeviction")),
        ("appendfsync", "always", Some("everysec")),
        ("lazyfree-lazy-expire", "yes", None),
    ] {
        for history in ["in the file", "set", "not confirmed", "another sidecar"] {
            let mut given = desired();
            if history == "in the file" {
                given.store.settings.insert(name.into(), value.into());
            }
            let mut world = World::new(given);
            world.until_ready();
            world.settings_time_out = history == "not confirmed";
            set(&mut world, name, value);
            if history == "another sidecar" {
                world.sidecar_restarts();
                world.until_ready();
            }
            world.desire(|desired| desired.store.settings.clear());
            world.settings_time_out = false;
            world.steps(200);
            let restarts = Vec::from_iter(default.is_none().then(|| format!("store.{name}")));
            assert_eq!(world.life.restart_required(), restarts, "{name} {history}");
            if let Some(default) = default {
                assert_eq!(world.record.live[name], default, "{history}");
            }
            world.kill(ProcessName::Store);
            world.until_ready();
            world.steps(20);
            assert!(world.life.restart_required().is_empty() && world.record.live.is_empty());
        }
    }
}

#[test]
fn a_store_stops_evicting_before_it_syncs() {
    let mut world = World::new(desired());
    world.until_ready();
    set(&mut world, "maxmemory-policy", "allkeys-lru");
    world.desire(|it| it.store.settings = [("appendfsync".into(), "always".into())].into());
    world.steps(20);
    let place = |text| world.log.iter().position(|it| it.contains(text)).unwrap();
    assert!(place("value: \"noeviction\"") < place("value: \"always\""));
}

#[test]
fn a_store_that_starts_while_a_setting_is_removed_may_have_it() {
    let mut given = desired();
    let policy = ("maxmemory-policy".to_owned(), "allkeys-lru".to_owned());
    given.store.settings.extend([policy]);
    let mut world = World::new(given);
    world.store_launcher = false;
    world.steps(5);
    world.desire(|desired| desired.store.settings.clear());
    world.store_launcher = true;
    world.until_ready();
    world.steps(20);
    assert_eq!(world.record.live["maxmemory-policy"], "noeviction");
}
