//! Tests that point-in-time recovery restores the values and indexes of Redis modules. Also tests
//! the removal of a module.

use dynomite_api::contract::{ModuleUse, NodeReport};
use dynomite_protocol::store::{Module, Modules};
use dynomite_rig::{Archive, Programs, Scratch, SidecarRing, TestModule, stores};
use jiff::Timestamp;

use super::{COORDINATOR, MILLISECOND, Scene};

fn programs(module: &TestModule) -> Option<Programs> {
    Some(Programs {
        modules: [(Module::Json, module.file())].into(),
        ..SidecarRing::programs(crate::SIDECAR, stores::first()?)?
    })
}

#[test]
fn a_modules_values_go_back_to_a_time_and_only_in_a_store_with_the_module() {
    let module = TestModule::build();
    let Some(programs) = programs(&module) else {
        return;
    };
    let mut scene = Scene::start(programs);
    let keys: Vec<_> = (0..10).map(|it| format!("k{it}")).collect();
    let write = |scene: &Scene, request: &str| {
        for key in &keys {
            let answer = scene
                .ring
                .client(COORDINATOR)
                .ask_text(&request.replace('#', key));
            assert!(!answer.contains('-'), "{answer}");
        }
    };
    write(&scene, "JSON.SET # $ 1");
    let (bases, _) = scene.archive.back_up(&mut scene.ring);
    write(&scene, "TS.INCRBY # 1; TOPK.ADD # x");
    let read = format!("JSON.MGET {} $", keys.join(" "));
    let (values, time) = (
        scene.ring.client(COORDINATOR).ask_text(&read),
        Timestamp::now(),
    );
    scene
        .ring
        .wait_until("the clock moves", |_| Timestamp::now() > time + MILLISECOND);
    write(&scene, "JSON.SET # $ 2");
    Archive::wait_for(&mut scene.ring, Timestamp::now());

    let derive = |base| {
        scene
            .archive
            .derive(&scene.ring, &scene.scratch, base, time)
    };
    let parts: Vec<_> = bases.iter().map(derive).collect();
    scene.archive.restore(&mut scene.ring, &parts);
    scene.ring.client(COORDINATOR).expect(&read, &values);

    scene.programs.modules.clear();
    let plain = Scratch::start(&scene.programs);
    let refusal = scene
        .archive
        .try_derive(&scene.ring, &plain, &bases[0], time)
        .unwrap_err();
    assert!(
        refusal.contains("ReJSON-RL, which the store lacks: name JSON in spec.store.modules"),
        "{refusal}"
    );
}

#[test]
fn a_module_is_unused_when_neither_keys_nor_files_need_it() {
    let module = TestModule::build();
    let Some(programs) = programs(&module) else {
        return;
    };
    let mut ring = SidecarRing::start(programs, 1, |_| ());
    let mut client = ring.client(0);
    client.expect("SELECT 7; JSON.SET a $ 1", "+OK; +OK");
    let (json, none): (Modules, _) = ([Module::Json].into_iter().collect(), Modules::NONE);
    for node in ring.nodes() {
        ring.change(node, |it| it.leaving_modules = json);
    }
    let mut wait_for = |needed, unused| {
        let says = |it: &NodeReport| it.module_use == ModuleUse { needed, unused };
        ring.wait_until("all nodes have searched", |ring| {
            ring.nodes().all(|it| ring.report(it).is_some_and(says))
        });
    };
    wait_for(json, none);
    client.expect("DEL a", ":1");
    wait_for(none, json);
    for node in ring.nodes() {
        let files =
            std::fs::read_dir(ring.node(node).path().join("data/store/appendonlydir")).unwrap();
        for file in files {
            let bytes = std::fs::read(file.unwrap().path()).unwrap_or_default();
            assert!(!String::from_utf8_lossy(&bytes).contains("JSON.SET"));
        }
    }
}

#[test]
fn an_index_goes_back_to_a_time_and_keeps_its_modules() {
    let (json, search) = (TestModule::build(), TestModule::search());
    let programs = stores::release("8.8").and_then(|it| SidecarRing::programs(crate::SIDECAR, it));
    let Some(mut programs) = programs else { return };
    programs.modules = [(Module::Json, json.file()), (Module::Search, search.file())].into();
    let mut ring = SidecarRing::start(programs.clone(), 1, |_| ());
    let (archive, scratch) = (Archive::start(&mut ring, 1), Scratch::start(&programs));
    ring.client(0)
        .expect("FT.CREATE saved ON JSON SCHEMA a", "+OK");
    let (bases, _) = archive.back_up(&mut ring);
    ring.client(0).expect("FT.CREATE logged SCHEMA a", "+OK");
    let time = Timestamp::now();
    ring.wait_until("the clock moves", |_| Timestamp::now() > time + MILLISECOND);
    let later = "FT.DROPINDEX saved; FT.CREATE later SCHEMA a";
    ring.client(0).expect(later, "+OK; +OK");
    Archive::wait_for(&mut ring, Timestamp::now());
    let part = archive.derive(&ring, &scratch, &bases[0], time);
    archive.restore(&mut ring, &[part]);
    for node in ring.nodes() {
        ring.store(node).expect("FT._LIST", "*[+saved +logged]");
    }

    let both: Modules = programs.modules.into_keys().collect();
    for node in ring.nodes() {
        ring.change(node, |it| it.leaving_modules = both);
    }
    for (requests, needed) in [
        ("PING", both),
        ("FT.DROPINDEX saved", [Module::Search].into_iter().collect()),
        ("FT.DROPINDEX logged", Modules::NONE),
    ] {
        ring.wait_until_all_serve();
        assert!(ring.client(0).ask_text(requests).starts_with('+'));
        let unused = both.without(needed);
        let says = |it: &NodeReport| it.module_use == ModuleUse { needed, unused };
        ring.wait_until("all nodes have searched", |ring| {
            ring.nodes().all(|it| ring.report(it).is_some_and(says))
        });
    }
}
