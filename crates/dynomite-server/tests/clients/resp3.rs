//! Tests that a store's native RESP3 replies reach the client, whichever route the request takes to
//! the store. The module `differential` compares all commands, but only on the usual route.

use std::time::Duration;

use dynomite_rig::{Connection, Datacenters, Shape, stores};

use crate::clients::grid::Grid;
use crate::engine;

/// Each line is a pipeline. `@` is a placeholder for a key prefix.
const REQUESTS: &[&str] = &[
    "VADD @v VALUES 2 1 0 a; VADD @v VALUES 2 0 1 b; VADD @v VALUES 2 0 1 b; VISMEMBER @v a",
    "VSIM @v ELE a WITHSCORES; VEMB @v a; VGETATTR @v a; VSIM @none ELE a; VSIM @v ELE none",
    "EVAL return~{double=1.5} 1 @v; EVAL_RO return~{map={a={set={b=true}}}} 1 @v; EVAL return~false 1 @v",
    "MULTI; SET @s 1; VSIM @v ELE a WITHSCORES; ECHO e; GET @none; VREM @v b; EXEC",
    "WATCH @s; MULTI; VISMEMBER @v a; HGETALL @none; EXEC; WATCH @s; MULTI; GET @none; EXEC",
    "WATCH @s; INCR @s; MULTI; VISMEMBER @v a; EXEC",
    "MULTI; VISMEMBER @v a; GET; EXEC; VISMEMBER @v a",
];

/// Compares the ring's answers with those of a standalone store. A RESP2 client and a RESP3 client
/// take turns, so that the engine must keep switching its shared store connections between the
/// protocols.
fn compare(connect: impl Fn() -> Connection, bare: impl Fn() -> Connection, prefix: &str) {
    let mut pairs = [3, 2].map(|protocol| {
        let mut pair = [connect(), bare()];
        for client in &mut pair {
            client.ask_text(&format!("HELLO {protocol}"));
        }
        (protocol, pair)
    });
    for line in REQUESTS {
        for (protocol, [client, bare]) in &mut pairs {
            let requests = line.replace('@', &format!("{prefix}{protocol}"));
            client.expect(&requests, &bare.ask_text(&requests));
        }
    }
}

#[test]
fn every_node_gives_the_types_of_the_store() {
    let Some(program) = stores::release("8.8") else {
        return;
    };
    for shape in [(1, 2), (3, 2)] {
        let grid = Grid::start(&program, shape);
        let (bare, _) = grid.bare_store(&program, "bare");
        for (node, tag) in [0, 1, 2, 5].into_iter().zip(grid.tags().iter().cycle()) {
            compare(
                || grid.client(node + 1),
                || bare.client(),
                &format!("{tag}{node}"),
            );
        }
        compare(
            || grid.client(0),
            || bare.client(),
            &format!("{}own", grid.tags()[0]),
        );
    }
}

#[test]
fn a_following_datacenter_gives_them_too() {
    let Some(program) = stores::release("8.8") else {
        return;
    };
    let both = Datacenters::start(&engine(), &program, Shape::THREE_AT_ONE, Duration::ZERO);
    let bare = both.home.bare_store(&program, "bare");
    compare(|| both.following.client(0), || bare.client(), "far");
}
