//! Tests that clients wait when they send faster than the stores can execute, and that no write is
//! lost.

use bytes::BytesMut;
use dynomite_protocol::resp::Request;

use super::world::{World, ring};
use crate::limits::{BUSY_BYTES, MAX_LINK_UNSENT_BYTES, PARTIAL_BYTES_OF_ALL};
use crate::{Output, SessionId};

const VALUE: usize = 1024 * 1000;

/// Passes a request to a node without delivering the resulting messages.
fn hand(world: &mut World, client: usize, bytes: &[u8]) {
    let (node, id) = world.session_of(client).expect("it is connected");
    let now = world.now();
    let engine = &mut world.nodes[node].engine;
    engine.handle_session_bytes(now, id, BytesMut::from(bytes));
}

fn paused(world: &mut World) -> Vec<SessionId> {
    let mut paused = Vec::new();
    while let Some(output) = world.nodes[0].engine.poll_output() {
        match output {
            Output::PauseRead(id) => paused.push(id),
            other => world.perform_for_test(0, other),
        }
    }
    paused
}

#[test]
fn no_write_of_many_clients_at_once_is_refused_or_missed() {
    let mut world = ring(2, 1);
    let clients: Vec<usize> = (0..100).map(|_| world.connect(0)).collect();
    let value = "x".repeat(VALUE);
    assert!(clients.len() * VALUE > MAX_LINK_UNSENT_BYTES);
    for (number, &client) in clients.iter().enumerate() {
        let request = Request::from_args(&["SET", &format!("k{number}"), &value]);
        hand(&mut world, client, request.raw());
    }
    let engine = &world.nodes[0].engine;
    let unsent = engine
        .report()
        .links
        .into_iter()
        .map(|link| link.unsent_bytes);
    assert!(unsent.max().unwrap_or_default() < BUSY_BYTES + 2 * VALUE);
    world.run();
    for (number, &client) in clients.iter().enumerate() {
        assert_eq!(world.received(client), "+OK\r\n", "client {number}");
        assert_eq!(world.holders(&format!("k{number}")), [0, 1]);
    }
}

#[test]
fn large_requests_arrive_one_after_the_other_when_there_is_little_room() {
    let mut world = ring(1, 1);
    let clients: Vec<usize> = (0..100).map(|_| world.connect(0)).collect();
    let requests: Vec<Request> = (0..clients.len())
        .map(|number| Request::from_args(&["SET", &format!("k{number}"), &"x".repeat(VALUE)]))
        .collect();
    let half = requests[0].raw().len() / 2;
    for (client, request) in clients.iter().zip(&requests) {
        hand(&mut world, *client, &request.raw()[..half]);
    }
    assert!(
        paused(&mut world).is_empty(),
        "{half} bytes of each have room"
    );
    // Send each request up to three quarters. That fills the engine's input buffers, so the later
    // clients must wait.
    for (client, request) in clients.iter().zip(&requests) {
        hand(&mut world, *client, &request.raw()[half..half * 3 / 2]);
    }
    let waiting = paused(&mut world);
    assert!(!waiting.is_empty() && waiting.len() < clients.len());
    assert!(world.nodes[0].engine.sessions().input_bytes() > PARTIAL_BYTES_OF_ALL);
    for (client, request) in clients.iter().zip(&requests) {
        hand(&mut world, *client, &request.raw()[half * 3 / 2..]);
        world.run();
    }
    for &client in &clients {
        assert_eq!(world.received(client), "+OK\r\n");
    }
}

#[test]
fn nobody_waits_for_a_store_that_stands_still() {
    let mut world = ring(2, 1);
    let client = world.connect(0);
    let value = "x".repeat(VALUE);
    world.nodes[1].frozen = true;
    for number in 0..40 {
        let request = Request::from_args(&["SET", &format!("k{number}"), &value]);
        world.send(client, request.raw());
        world.run();
    }
    world.pass(std::time::Duration::from_secs(3));
    assert_eq!(world.once(0, "GET k0").len(), VALUE + 12);
    assert_eq!(world.received(client), "+OK\r\n".repeat(40));
}
