//! Tests that `WAIT` and `WAITAOF` count the replicas that have a connection's writes.

use std::time::Duration;

use dynomite_rig::{
    Connection, Datacenters, Groups, NEW, OLD, Ring, Shape, alone, eventually, stores,
};
use rustix::process::Signal;

use crate::clients::grid::Grid;
use crate::engine;

fn start(shape: Shape) -> Option<Ring> {
    Some(Ring::start(&engine(), &stores::first()?, shape))
}

/// Repeats the requests until their answers end with `end`. Retries are needed because an election
/// may drop a write, and a replica's acknowledgement may arrive after the timeout of `WAIT`.
#[track_caller]
fn reaches(client: &mut Connection, requests: &str, end: &str) {
    eventually(requests, || {
        let answers = client.ask_text(requests);
        println!("{requests}: {answers}");
        answers.ends_with(end)
    });
}

#[test]
fn an_only_node_answers_as_a_store_without_replicas() {
    let Some(program) = stores::first() else {
        return;
    };
    let grid = Grid::start(&program, (1, 1));
    let (_store, mut bare) = grid.bare_store(&program, "bare");
    let (mut client, mut other) = (grid.client(0), grid.client(0));
    for requests in [
        "WAIT; WAIT x 0; WAIT 0 x; WAIT 0 -1; WAIT 0 9223372036854775807",
        "WAITAOF 0 0; WAITAOF x 0 0; WAITAOF 2 0 0; WAITAOF 0 -1 0; WAITAOF 0 x 0; WAITAOF 0 0 -1",
        "SET k v; WAIT 0 0; WAIT -1 0; WAIT 1 1; WAITAOF 0 0 0; GET k",
        "MULTI; SET k w; WAIT 1 0; WAITAOF 0 0 0; WAIT x 0; EXEC",
    ] {
        let answers = bare.ask_text(requests);
        // Skip commands that the store does not know, because `WAITAOF` exists only from Redis 7.2
        // on.
        if !answers.contains("unknown command") {
            client.expect(requests, &answers);
        }
    }
    client.expect_error("WAITAOF 1 0 0", "spec.consistency.durability");

    let unblock = format!("CLIENT UNBLOCK {}", &client.ask_text("CLIENT ID")[1..]);
    client.send_text("WAIT 1 0; PING; WAIT 1 0");
    reaches(&mut other, &unblock, ":1");
    assert_eq!(client.answers(2), ":0; +PONG");
    eventually("the client waits", || other.info("blocked_clients") == "1");
    drop(client);
    eventually("the wait ends", || other.info("blocked_clients") == "0");
}

#[test]
fn the_written_token_with_the_fewest_replicas_decides() {
    for grid in Grid::each(&[(3, 2)]) {
        let tags = grid.tags();
        let (whole, harmed) = (&tags[0], &tags[1]);
        for node in grid.all() {
            let mut client = grid.client(node);
            reaches(
                &mut client,
                &format!("MSET {whole} {node} {harmed} {node}; WAIT 2 0"),
                "+OK; :2",
            );
            for store in grid.all() {
                assert_eq!(
                    grid.store(store).ask(&["GET", &tags[store % 2]]).text(),
                    node.to_string()
                );
            }
            assert_eq!(client.info("connected_slaves"), "0");
        }
        grid.kill(5);
        let mut client = grid.client(0);
        reaches(&mut client, &format!("SET {whole} v; WAIT 2 0"), "+OK; :2");
        reaches(
            &mut client,
            &format!("SET {harmed} v; SET {whole} w; WAIT 2 100"),
            "+OK; +OK; :1",
        );
    }
}

#[test]
fn a_write_that_an_election_has_dropped_never_counts() {
    let Some(ring) = start(Shape::THREE_AT_ONE.relayed()) else {
        return;
    };
    let former = ring.leader();
    let mut dropped = ring.client(former);
    let mut kept = ring.client(ring.racks_without(former)[0]);
    kept.expect("DYNO_CONFIG:CONN_CONSISTENCY DC_QUORUM", "+OK");
    reaches(&mut kept, "SET k first; WAIT 2 0", "+OK; :2");
    ring.isolate(former);
    reaches(&mut dropped, "SET k dropped", "+OK");
    assert!(!matches!(
        dropped.ask_text("WAIT 1 1").as_str(),
        ":1" | ":2"
    ));
    reaches(&mut kept, "SET k kept; WAIT 2 100", "+OK; :1");
    ring.mend();
    kept.expect("WAIT 2 0", ":2");
    for _ in 0..2 {
        dropped.expect_error("WAIT 1 0", "may be lost");
    }
    reaches(&mut dropped, "SET k again; WAIT 2 0", "+OK; :2");
}

#[test]
fn only_stores_that_sync_count_as_disks() {
    let Some(ring) = start(Shape::THREE_AT_QUORUM.durable()) else {
        return;
    };
    let mut client = ring.client(0);
    client.expect_error("DYNO_CONFIG:CONN_CONSISTENCY DC_ONE", "durability is Disk");
    reaches(&mut client, "SET k v; WAITAOF 1 2 0", "+OK; *[:1 :2]");
    ring.configure_stores("appendfsync", "everysec");
    reaches(
        &mut client,
        "SET k w; WAIT 2 0; WAITAOF 1 1 1",
        "+OK; :2; *[:0 :0]",
    );
}

#[test]
fn a_write_is_counted_at_the_group_that_it_has_moved_to() {
    // Run alone, because load from other tests could cause an election, which aborts a key
    // migration.
    let _alone = alone();
    let Some(program) = stores::first() else {
        return;
    };
    let mut groups = Groups::start(&engine(), &program, 3);
    let mut client = groups.client(OLD);
    reaches(&mut client, "SET k v; WAIT 2 0", "+OK; :2");
    groups.begin(&[NEW]);
    groups.hand_over();
    client.expect("WAIT 2 0", ":2");
    groups.of(NEW).next().unwrap().node.signal(Signal::KILL);
    reaches(&mut client, "WAIT 2 100", ":1");
}

#[test]
fn a_following_datacenter_counts_its_own_replicas_but_no_local_write() {
    let Some(program) = stores::first() else {
        return;
    };
    let shape = Shape::THREE_AT_QUORUM
        .on_volumes()
        .writing_locally(Some(64 << 20));
    let both = Datacenters::start(&engine(), &program, shape, Duration::ZERO);
    let mut client = both.following.client(0);
    reaches(
        &mut client,
        "SET k v; WAIT 1 0",
        "inside MULTI, or to the home",
    );
    reaches(&mut client, "MULTI; SET k w; EXEC; WAIT 2 0", "*[+OK]; :2");
    reaches(&mut client, "WAITAOF 1 0 0", "this command to the home");
}
