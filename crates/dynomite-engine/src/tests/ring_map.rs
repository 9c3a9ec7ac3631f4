//! Tests how requests are routed by the ring map, which says which token owns which keys. This
//! includes a handover of keys between two tokens whose outcome is still unknown.

use dynomite_protocol::order::Term;
use dynomite_protocol::rescale::{DesiredRescale, Move, RescaleTask};
use dynomite_protocol::ring_map::{Owners, RingMap};

use super::world::{World, ring, token};
use crate::limits::TICK;

/// An assignment of keys to tokens, in which the first `groups` of a rack's two nodes own all keys.
fn owners(groups: usize) -> Owners {
    Owners::of_ids((0..groups).map(|it| token(it, 2))).unwrap()
}

fn desired(world: &mut World, node: usize, map: RingMap, task: Option<RescaleTask>) {
    let (now, desired) = (
        world.now(),
        DesiredRescale {
            map,
            task,
            bytes_per_second: None,
        },
    );
    world.nodes[node].engine.set_rescale(now, Some(desired));
}

/// Starts nodes 0 and 1 in the middle of a rescale that hands keys over from node 0 to node 1. The
/// nodes can neither complete nor abandon the handover, because the ring has no leaders. Returns a
/// key that stays, and a key that moves.
fn begin_hold(world: &mut World) -> [String; 2] {
    let order = Move {
        owners: owners(2),
        source_term: Term::default(),
        target_term: Term::default(),
    };
    for node in 0..2 {
        desired(
            world,
            node,
            RingMap::first(owners(1)),
            Some(RescaleTask::HandOver(order.clone())),
        );
    }
    world.pass(20 * TICK);
    let placement = world.nodes[0].engine.report().settings.placement;
    [0, 1].map(|group| {
        let is_its =
            |key: &String| owners(2).group_of(placement.token(key.as_bytes())) == token(group, 2);
        (0..100).map(|it| format!("k{it}")).find(is_its).unwrap()
    })
}

/// Completes the handover of keys. Only node 0 gets the new ring map (the assignment of keys to
/// tokens), and node 1 learns it from node 0.
fn complete(world: &mut World) {
    desired(
        world,
        0,
        RingMap::first(owners(1)).completed(owners(2)),
        None,
    );
    world.pass(TICK);
}

#[test]
fn a_held_request_keeps_its_place_and_goes_to_the_new_owner() {
    let mut world = ring(1, 2);
    let [stays, moves] = begin_hold(&mut world);
    let client = world.connect(1);
    assert_eq!(world.ask(client, &format!("SET {moves} v")), "");
    assert_eq!(world.ask(client, &format!("INCR {stays}")), "");
    assert_eq!(world.once(1, &format!("INCR {stays}")), ":1\r\n");
    complete(&mut world);
    assert_eq!(world.received(client), "+OK\r\n:2\r\n");
    assert_eq!([world.holders(&stays), world.holders(&moves)], [[0], [1]]);
}

#[test]
fn a_write_of_another_datacenter_is_held_too() {
    let mut world = World::new(&[("dc1", 1), ("dc2", 1)], 2);
    let [_, moves] = begin_hold(&mut world);
    assert_eq!(world.once(2, &format!("SET {moves} v")), "+OK\r\n");
    assert_eq!(world.holders(&moves), [3]);
    complete(&mut world);
    assert_eq!(world.holders(&moves), [1, 3]);
}

#[test]
fn a_request_that_is_held_for_its_whole_timeout_is_not_executed() {
    let mut world = ring(1, 2);
    let [_, moves] = begin_hold(&mut world);
    let client = world.connect(0);
    world.ask(client, "MULTI");
    assert_eq!(world.ask(client, &format!("SET {moves} v")), "+QUEUED\r\n");
    assert_eq!(world.ask(client, "EXEC"), "");
    world.pass(world.nodes[0].engine.timeout());
    assert!(world.received(client).starts_with("-TRYAGAIN"));
    assert!(
        world
            .ask(client, &format!("GET {moves}"))
            .starts_with("-TRYAGAIN")
    );
    complete(&mut world);
    assert_eq!(world.ask(client, &format!("GET {moves}")), "$-1\r\n");
}

#[test]
fn requests_that_need_one_node_are_counted_with_an_example() {
    for (requests, count, example, keys) in [
        (
            "SET a v,MSET a v b v,RENAME a a,MULTI,GET a,SET a v,EXEC",
            0,
            "",
            "*0",
        ),
        ("RENAME a b,SUNION c d", 2, "RENAME", r#""a" and "b""#),
        ("EVAL secret 2 a b\n secret", 1, "EVAL", r#""a" and "b\n""#),
        ("SORT a BY w*", 1, "SORT with a pattern in BY", "*0"),
        (
            "MULTI,SET a secret,GET b,EXEC",
            1,
            "MULTI",
            r#""a" and "b""#,
        ),
    ] {
        let mut world = ring(1, 1);
        let client = world.connect(0);
        for request in requests.split(',') {
            world.ask(client, request);
        }
        let found = world.nodes[0]
            .engine
            .order_facts()
            .rescale
            .unwrap()
            .separable;
        assert_eq!(
            (found.count, found.example.as_str()),
            (count, example),
            "{requests}"
        );
        let named = world.ask(client, "DYNO_RESCALE:OBSTACLES");
        assert!(named.contains(keys) && !named.contains("secret"), "{named}");
    }
}
