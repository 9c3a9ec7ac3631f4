//! Tests the limits of client-side caching (`CLIENT TRACKING`). The simulated store reports no
//! changed keys.

use super::world::{World, ring};
use crate::limits::{MAX_TRACKED_BYTES, SUBSCRIBE_TIMEOUT, TICK, UNREPORTED_CACHE_TTL};

fn tracking_client(world: &mut World) -> usize {
    let client = world.connect(0);
    world.ask(client, "HELLO 3");
    assert_eq!(world.ask(client, "CLIENT TRACKING ON"), "");
    world.pass(SUBSCRIBE_TIMEOUT + 2 * TICK);
    assert!(world.received(client).starts_with("+OK\r\n"));
    client
}

#[test]
fn caches_are_dropped_while_a_node_serves_without_reports() {
    let mut world = ring(1, 1);
    let client = tracking_client(&mut world);
    world.pass(UNREPORTED_CACHE_TTL);
    assert_eq!(world.received(client), ">2\r\n$10\r\ninvalidate\r\n_\r\n");
}

#[test]
fn a_key_for_which_there_is_no_room_is_invalidated() {
    let mut world = ring(1, 1);
    let client = tracking_client(&mut world);
    let long = "k".repeat(1 << 19);
    let first = (1..=MAX_TRACKED_BYTES / long.len()).find(|number| {
        let answer = world.ask(client, &format!("GET {number}{long}"));
        answer.starts_with("_\r\n>2\r\n$10\r\ninvalidate\r\n*1\r\n")
    });
    assert_eq!(first, Some(MAX_TRACKED_BYTES / long.len()));
}
