//! Tests blocking commands, with a simulated clock and a store that does not report changed keys.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::resp::Request;

use super::world::{World, ring};
use crate::limits::{BLOCKED_RETRY_INTERVAL, TICK};

fn empty_store() -> World {
    let mut world = ring(1, 1);
    world.nodes[0].store.answers_with = Some(Bytes::from_static(b"$-1\r\n"));
    world
}

fn attempts(world: &World) -> usize {
    let log = world.nodes[0].store.log.iter();
    log.filter(|line| line.starts_with("RPOPLPUSH")).count()
}

#[test]
fn a_wait_outlasts_the_request_timeout_and_holds_back_later_requests() {
    let mut world = empty_store();
    let client = world.connect(0);
    world.ask(client, "BRPOPLPUSH a b 12");
    world.ask(client, "ECHO later");
    world.pass(Duration::from_secs(12).saturating_sub(TICK));
    assert_eq!((&*world.received(client), attempts(&world)), ("", 3));
    world.pass(TICK);
    assert_eq!(world.received(client), "*-1\r\n$5\r\nlater\r\n");
    assert_eq!(world.nodes[0].engine.sessions().kept().used(), 0);
}

#[test]
fn a_client_that_no_keeper_wakes_is_served_by_a_retry() {
    let mut world = empty_store();
    let client = world.connect(0);
    world.ask(client, "BRPOPLPUSH a b 0");
    world.nodes[0].store.answers_with = Some(Bytes::from_static(b"$1\r\nv\r\n"));
    world.pass(BLOCKED_RETRY_INTERVAL);
    assert_eq!(world.received(client), "$1\r\nv\r\n");
}

#[test]
fn nothing_is_taken_for_a_client_that_has_left() {
    let mut world = empty_store();
    let client = world.connect(0);
    world.ask(client, "BRPOPLPUSH a b 0");
    world.hang_up(client);
    world.pass(BLOCKED_RETRY_INTERVAL * 2);
    assert_eq!(
        (
            attempts(&world),
            world.nodes[0].engine.sessions().kept().used()
        ),
        (1, 0)
    );
}

#[test]
fn a_drain_closes_a_blocked_client_without_an_answer() {
    let mut world = empty_store();
    let client = world.connect(0);
    world.ask(client, "BRPOPLPUSH a b 0");
    let now = world.now();
    world.nodes[0].engine.handle_drain(now);
    world.run();
    assert_eq!(world.received(client), "");
    assert!(world.is_closed(client) && world.nodes[0].engine.is_drained());
}

#[test]
fn a_client_that_closes_its_sending_side_gets_the_answers_behind_a_blocking_command() {
    let mut world = ring(1, 1);
    world.nodes[0].store.answers_with = Some(Bytes::from_static(b"$1\r\nv\r\n"));
    let client = world.connect(0);
    let requests = [&["BRPOPLPUSH", "a", "b", "0"][..], &["ECHO", "later"]];
    let bytes = requests.map(|words| Request::from_args(words).raw().clone());
    let (now, (_, id)) = (world.now(), world.session_of(client).unwrap());
    let engine = &mut world.nodes[0].engine;
    engine.handle_session_bytes(now, id, bytes.concat()[..].into());
    engine.handle_session_eof(now, id);
    world.run();
    assert_eq!(world.received(client), "$1\r\nv\r\n$5\r\nlater\r\n");
    assert!(world.is_closed(client));
}
