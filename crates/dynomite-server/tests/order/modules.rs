//! Tests rings whose stores have loaded a Redis module.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use dynomite_rig::{
    Connection, Groups, NEW, OLD, Reply, Shape, TestModule, eventually, stores, tag_of,
};

use crate::clients::grid::Grid;
use crate::engine;
use crate::order::each_store::a_newcomer_copies_and_follows;
use crate::order::restarts::{resume, wait_for_file};
use crate::order::{start_datacenters, start_ring_with};

/// For each store, calls `check` with a script that starts that store with the fake JSON module
/// loaded.
fn with_module(check: impl Fn(PathBuf)) {
    let module = TestModule::build();
    for store in stores::each() {
        check(module.within(&store));
    }
}

/// The names and versions of the loaded modules. It is a set, because stores list their modules in
/// different orders.
fn modules(client: &mut Connection) -> BTreeSet<String> {
    let listed = client.ask(&["MODULE", "LIST"]);
    let described = |it: &Reply| format!("{:?}", &it.list()[..4]);
    listed.list().iter().map(described).collect()
}

#[test]
fn commands_reach_the_nodes_of_their_keys() {
    with_module(|program| {
        let grid = Grid::start(&program, (3, 2));
        let (_store, mut bare) = grid.bare_store(&program, "bare");
        let [a, b] = &grid.tags()[..] else {
            panic!("two nodes")
        };
        let requests = format!(
            "JSON.SET {a} $ 1; JSON.SET {b} $ 2; SET {b}s 3; JSON.MSET {a}x $ 4 {a}y $ 5; TEXT.JOIN {a}x {a}y; \
             JSON.MGET {b} {a} none {b}s {a}y {b} $; JSON.MGET {a} {a}x $; JSON.MGET {a}; JSON.GET {b}s; \
             MULTI; JSON.SET {b}t $ 6; JSON.MGET {b} {b}t $; EXEC; \
             EVAL return~redis.call('JSON.MGET',KEYS[1],KEYS[2],'$') 2 {a} {a}x"
        );
        for node in [0, 5] {
            let mut client = grid.client(node);
            assert_eq!(client.ask_text(&requests), bare.ask_text(&requests));
            assert_eq!(modules(&mut client), modules(&mut bare));
        }
        let mut client = grid.client(0);
        client.expect_error(&format!("JSON.MSET {a} $ 0 {b} $ 0"), "CROSSSLOT");
        client.expect_error(&format!("TEXT.JOIN {a} {b}"), "CROSSSLOT");
        let script = format!("EVAL return~redis.call('JSON.MGET',KEYS[1],'{b}','$') 1 {a}");
        client.expect_error(&script, "undeclared key");
        grid.wait_until_equal();
    });
}

#[test]
fn what_a_ring_cannot_keep_safe_is_refused() {
    with_module(|program| {
        let grid = Grid::start(&program, (3, 2));
        let mut client = grid.client(0);
        for (request, words) in [
            (
                "TS.CREATERULE {a} {a}b AGGREGATION avg 1",
                "option AGGREGATION",
            ),
            (
                "EVAL return~redis.call('TS.CREATERULE',KEYS[1],KEYS[2]) 2 {a} {a}b",
                "option AGGREGATION",
            ),
            ("BF.LOAD a payload", "almost empty filter"),
            (
                "EVAL return~redis.call('bf.load',KEYS[1],'x') 1 a",
                "use DUMP and RESTORE",
            ),
            ("FT.SUGADD a b 1", "replicates only indexes"),
            ("TS.MGET FILTER a=b", "needs all keys on one node"),
            (
                "EVAL return~redis.call('TS.MGET','FILTER','a=b') 1 a",
                "needs all keys on one node",
            ),
            ("BF.ADD a b", "unknown command"),
            ("TS.INCRBY a 1 TIMESTAMP", "invalid timestamp"),
            ("TOPK.ADD a b c\0d", "NUL byte"),
        ] {
            client.expect_error(request, words);
        }
        client.expect("DBSIZE", ":0");
        // In the test module, `TS.MGET` counts the keys that it can see.
        let count = "MSET a 1 b 2 c 3; TS.MGET FILTER a=b";
        client.expect(&format!("SELECT 1; {count}"), "+OK; +OK; :3");
        Grid::start(&program, (3, 1))
            .client(1)
            .expect(count, "+OK; :3");
    });
}

#[test]
fn a_repeated_document_is_refused_only_where_it_could_crash_the_store() {
    const CALL: &str = "redis.call('JSON.MSET','k','$','[1]','k','.a',9)";
    let Some(store) = stores::first() else { return };
    for (version, is_refused) in [(10_002, true), (10_003, false)] {
        let module = TestModule::of_version(version);
        let grid = Grid::start(&module.within(&store), (3, 1));
        let mut client = grid.client(1);
        let library =
            format!("#!lua~name=l\nredis.register_function('f',function()~return~{CALL}~end)");
        client.expect(&format!("FUNCTION LOAD {library}"), "\"l\"");
        for request in [
            "JSON.MSET k $ [1] k .a 9",
            "MULTI; JSON.MSET j $ 1 k $ [1] k .a 9; EXEC",
            &format!("EVAL return~{CALL} 1 k"),
            &format!("EVAL redis.setresp(3)~return~{CALL} 1 k"),
            "FCALL f 1 k",
        ] {
            let answer = client.ask_text(&format!("DEL k; {request}"));
            assert_eq!(
                answer.contains("repeated key"),
                is_refused,
                "{request}: {answer}"
            );
            client.expect("EXISTS k", if is_refused { ":0" } else { ":1" });
        }
        client.expect("JSON.MSET a $ 1 b $ 2", "+OK");
        grid.wait_until_equal();
    }
}

#[test]
fn users_rights_cover_every_key() {
    with_module(|program| {
        let grid = Grid::start(&program, (3, 1));
        grid.set_users(
            "user default on nopass ~app:* +@all\nuser reader on nopass ~* +@all -@write",
        );
        let mut client = grid.client(0);
        client.expect("JSON.SET app:a $ 1; TEXT.JOIN app:a app:b", "+OK; \"1\"");
        for request in [
            "JSON.MGET app:a secret $",
            "JSON.MSET app:a $ 1 secret $ 2",
            "TEXT.JOIN app:a secret",
            "TS.MGET FILTER a=b",
        ] {
            client.expect_error(request, "NOPERM");
            let call = format!(
                "EVAL return~redis.call('{}') 0",
                request.replace(' ', "','")
            );
            assert!(client.ask_text(&call).starts_with('-'), "{call}");
        }
        client.expect(
            "AUTH reader any; JSON.GET app:a; EXISTS secret",
            "+OK; \"1\"; :0",
        );
        client.expect_error("TEXT.JOIN app:a app:b", "NOPERM");
    });
}

#[test]
fn chance_and_the_clock_give_all_replicas_one_value() {
    const WRITES: &str = "TS.INCRBY a 1; TS.INCRBY b 1 TIMESTAMP *; TS.ADD c * 1; TOPK.ADD d x; \
        MULTI; TS.INCRBY e 1; TOPK.ADD d y; EXEC; EVAL return~redis.call('ts.incrby',KEYS[1],1) 1 f";
    with_module(|program| {
        let shape = Shape::THREE_AT_QUORUM.on_volumes().skewed(1000);
        let mut both = start_datacenters(&program, shape, Duration::ZERO);
        for ring in [&both.home, &both.following] {
            let answers = ring.client(0).ask_text(WRITES);
            assert!(!answers.contains('-'), "{answers}");
        }
        both.wait_until_equal();
        // Restart a follower, to check that it gets the same data from its files, although it
        // replays the commands at a later time.
        let ring = &mut both.home;
        let rack = ring.racks_without(ring.leader())[0];
        eventually("the hard state is saved", || ring.facts(rack).resumable);
        wait_for_file(ring, rack);
        ring.restart(rack, &program, |_| ());
        assert_eq!(resume(ring, rack), Ok(()));
    });
}

#[test]
fn a_merge_keeps_or_undoes_all_keys_of_a_write() {
    with_module(|program| {
        let ring = start_ring_with(&program, Shape::THREE_AT_ONE.relayed());
        let deposed = ring.leader();
        let mut client = ring.client(deposed);
        client.expect("JSON.MSET a $ 1 b $ 2 c $ 3 d $ 4", "+OK");
        ring.wait_until_in_sync();
        ring.isolate(deposed);
        client.expect("JSON.MSET a $ 5 b $ 6; TEXT.JOIN c d", "+OK; \"43\"");
        let leader = ring.leader_among(&ring.racks_without(deposed));
        ring.client(leader).expect("TEXT.JOIN d c", "\"34\"");
        ring.mend();
        ring.leader();
        ring.wait_until_in_sync();
        ring.wait_until_equal();
        ring.store(deposed)
            .expect("JSON.MGET a b c d $", r#"*["5" "6" "34" "4"]"#);
    });
}

#[test]
fn a_modules_commands_begin_when_every_replica_has_it() {
    let Some(plain) = stores::first() else { return };
    let module = TestModule::build();
    let mut ring = start_ring_with(&plain, Shape::THREE_AT_QUORUM);
    for rack in ring.racks() {
        for node in ring.racks() {
            ring.client(node)
                .expect_error("JSON.SET a $ 1", "unknown command");
        }
        ring.replace(rack, &module.within(&plain));
        let donor = ring.leader_among(&ring.racks_without(rack));
        a_newcomer_copies_and_follows(&ring, rack, donor);
    }
    for node in ring.racks() {
        ring.client(node).expect("JSON.MSET a $ 1 b $ 2", "+OK");
    }
    ring.wait_until_equal();
}

#[test]
fn a_range_moves_with_the_values_of_modules() {
    with_module(|program| {
        let mut groups = Groups::start(&engine(), &program, 2);
        let (moved, kept) = (tag_of(NEW), tag_of(OLD));
        let mut client = groups.client(OLD);
        client.expect(
            &format!("JSON.MSET {moved}a $ 1 {moved}b $ 2; JSON.SET {kept} $ 3"),
            "+OK; +OK",
        );
        groups.begin(&[OLD, NEW]);
        groups.wait_until_copied();
        let writes = format!(
            "TEXT.JOIN {moved}a {moved}b; JSON.MSET {moved}c $ 4 {moved}a $ 5; TOPK.ADD {moved}d x; TS.INCRBY {moved}e 1"
        );
        assert!(!client.ask_text(&writes).contains('-'));
        let read = format!("JSON.MGET {moved}a {kept} {moved}b {moved}c {moved}d {moved}e $");
        let before = client.ask_text(&read);
        assert!(before.starts_with(r#"*["5" "3" "21" "4" ""#), "{before}");
        groups.hand_over();
        groups.sweep();
        client.expect(&read, &before);
        assert_eq!(groups.store(NEW).ask(&["DBSIZE"]), Reply::Number(5));
    });
}
