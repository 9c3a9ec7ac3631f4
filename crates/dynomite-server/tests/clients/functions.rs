//! Tests Redis functions, and commands that the store knows but the engine does not.

use std::path::Path;

use dynomite_rig::{Connection, Store, eventually, stores};

use crate::clients::grid::Grid;

/// A function library. It is long enough for a store to compress it in a dump.
const LIBRARY: &str = "#!lua~name=lib\nlocal~function~run(keys,args)~return~redis.call(unpack(args))~end\n\
    redis.register_function('run',run)\nredis.register_function('walk',run)\n\
    redis.register_function{function_name='look',callback=run,flags={'no-writes'}}";

/// Starts a standalone store, and connects to it. `None` if that store does not support functions.
fn bare_with_functions(grid: &Grid, program: &Path) -> Option<(Store, Connection)> {
    let (store, mut bare) = grid.bare_store(program, "bare");
    (bare.ask_text("FUNCTION LIST") == "*[]").then_some((store, bare))
}

#[test]
fn every_node_runs_a_function_and_keeps_it_to_its_keys() {
    for program in stores::each() {
        let grid = Grid::start(&program, (1, 2));
        let Some((_store, mut bare)) = bare_with_functions(&grid, &program) else {
            continue;
        };
        let (mut client, mut other) = (grid.client(0), grid.client(1));
        let load = format!("FUNCTION LOAD {LIBRARY}");
        for requests in [&load, &load, "FUNCTION LOAD x", "FUNCTION STATS"] {
            client.expect(requests, &bare.ask_text(requests));
        }
        let calls_are_checked = |client: &mut Connection| {
            for tag in grid.tags() {
                let requests = format!(
                    "FCALL run 1 {tag} SET {tag}:a 1; FCALL_RO look 1 {tag} GET {tag}:a; \
                     MULTI; FCALL run 1 {tag} DEL {tag}:a; EXEC; FCALL run 0 PING"
                );
                client.expect(&requests, "+OK; \"1\"; +OK; +QUEUED; *[:1]; +PONG");
                client.expect_error(&format!("FCALL run 1 {tag} SET x1 1"), "undeclared key");
                client.expect_error(&format!("FCALL_RO look 1 {tag} GET x1"), "undeclared key");
            }
            client.expect_error("FCALL run 0 DBSIZE", "one node of the ring only");
            let code = LIBRARY.replace('~', " ");
            assert!(client.ask_text("FUNCTION LIST WITHCODE").contains(&code));
        };
        calls_are_checked(&mut other);

        client.expect("FUNCTION DELETE lib", "+OK");
        other.expect("FUNCTION LIST", "*[]");
        let restore = |client: &mut Connection, dump: &[u8]| {
            client.send_bytes(&[b"FUNCTION", b"RESTORE", dump, b"FLUSH"]);
            assert_eq!(client.answer(), "+OK");
        };
        restore(&mut client, &bare.ask_for_bytes("FUNCTION DUMP"));
        calls_are_checked(&mut other);
        restore(&mut bare, &other.ask_for_bytes("FUNCTION DUMP"));
        bare.expect("FCALL run 0 SET x1 1", "+OK");
        client.expect_error("FUNCTION RESTORE damaged", "checksum are wrong");
        client.expect("FUNCTION FLUSH; DBSIZE", "+OK; :0");
        other.expect_error("FCALL run 0 PING", "Function not found");
    }
}

#[test]
fn functions_outlive_their_leader() {
    for grid in Grid::each(&[(3, 1)]) {
        if bare_with_functions(&grid, &stores::first().unwrap()).is_none() {
            continue;
        }
        let leader = grid.leader();
        let mut client = grid.client(leader + 1);
        client.expect(&format!("FUNCTION LOAD {LIBRARY}"), "\"lib\"");
        // Find the store connection that holds the `WATCH` by its flag `d`, which `CLIENT LIST`
        // shows once a watched key has changed.
        client.expect("WATCH n; FCALL run 1 n INCR n", "+OK; :1");
        let watching = || grid.store(leader).ask(&["CLIENT", "LIST"]).text();
        assert!(watching().contains(" flags=d"));
        grid.node(leader).get("/state/standby");
        eventually("the former leader has closed the watch", || {
            !watching().contains(" flags=d")
        });
        client.expect("UNWATCH; FCALL run 1 n INCR n", "+OK; :2");
    }
}

#[test]
fn commands_that_the_table_lacks_are_known_from_the_store() {
    let newer = [
        "DELIFEQ @ v",
        "DELEX @ IFEQ v",
        "DIGEST @",
        "MSETEX 2 @ 1 @b 2 EX 100",
    ];
    for program in stores::releases() {
        let grid = Grid::start(&program, (1, 2));
        let (_store, mut bare) = grid.bare_store(&program, "bare");
        let mut client = grid.client(0);
        for (tag, request) in grid.tags().iter().flat_map(|tag| newer.map(|it| (tag, it))) {
            let request = request.replace('@', tag);
            if bare.ask_text(&request).contains("unknown command") {
                client.expect_error(&request, "unknown command");
                continue;
            }
            let requests = format!("SET {tag} v; {request}; GET {tag}; MULTI; {request}; EXEC");
            client.expect(&requests, &bare.ask_text(&requests));
        }
    }
}
