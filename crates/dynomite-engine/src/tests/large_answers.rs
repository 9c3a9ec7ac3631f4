//! Tests how the engine handles large answers, and clients that do not read them.

use bytes::BytesMut;
use dynomite_protocol::resp::write;

use super::world::{World, ring};
use crate::limits::{MAX_ALL_OUTPUT_BYTES, MAX_OUTPUT_BYTES, MAX_SESSION_IN_FLIGHT};
use crate::{Conn, Output, SessionId, SessionKind};

#[test]
fn no_answer_of_a_store_costs_its_connection_or_a_write() {
    for answer in [
        [&b"*1048577\r\n"[..], &b":1\r\n".repeat(1_048_577)].concat(),
        [b"*1\r\n".repeat(1000), b":1\r\n".to_vec()].concat(),
        [&b"+"[..], &b"x".repeat(100_000), b"\r\n"].concat(),
    ] {
        let mut world = ring(2, 1);
        let shown = String::from_utf8_lossy(&answer[..10]).into_owned();
        world.nodes[0].store.answers_with = Some(answer.clone().into());
        for words in ["LRANGE k 0 -1", "SPOP k 9"] {
            let got = world.once(0, words);
            assert!(got.as_bytes() == answer, "{words}: {shown:?}");
        }
        let other = &world.nodes[1].store.log;
        assert!(!other.iter().any(|line| line.starts_with("LRANGE")));
        let report = world.nodes[0].engine.report();
        let harm = report.links.iter().map(|link| {
            let counters = link.counters;
            counters.disconnects + counters.missed_writes
        });
        assert_eq!((harm.sum::<u64>(), report.missing_writes), (0, 0));
    }
}

#[test]
fn a_client_that_asks_for_more_than_it_takes_is_given_up() {
    const VALUE: usize = 1024 * 1024;
    let mut world = ring(1, 1);
    let client = world.connect(0);
    // Send many requests with small answers first, so that the engine raises the client's limit of
    // requests in flight to its maximum.
    world.send(client, &b"PING\r\n".repeat(MAX_SESSION_IN_FLIGHT));
    world.run();
    assert_eq!(world.received(client).len(), 7 * MAX_SESSION_IN_FLIGHT);
    world.stop_reading(client);
    world.nodes[0].store.answers_with = Some(write::bulk_reply(&b"x".repeat(VALUE)));
    let count = MAX_OUTPUT_BYTES / VALUE + 20;
    world.send(client, &b"GET k\r\n".repeat(count));
    world.run();
    assert!(world.is_closed(client));
    assert_eq!(world.nodes[0].engine.sessions().unread_bytes(), 0);
    world.nodes[0].store.answers_with = None;
    assert_eq!(world.once(0, "PING"), "+PONG\r\n");
}

/// Makes the engine believe that a session has this many unread bytes.
fn leave_unread(world: &mut World, id: SessionId, bytes: usize) {
    let now = world.now();
    let engine = &mut world.nodes[0].engine;
    engine.sessions_mut().pretend_unsent(id, bytes);
    engine.handle_sent(now, Conn::Session(id), 0);
}

#[test]
fn total_unread_bytes_are_bounded_and_the_largest_session_is_closed_first() {
    let mut world = ring(1, 1);
    let clients: Vec<usize> = (0..8).map(|_| world.connect(0)).collect();
    for (at, &client) in clients.iter().enumerate() {
        let (_, id) = world.session_of(client).unwrap();
        let share = MAX_ALL_OUTPUT_BYTES / clients.len();
        leave_unread(&mut world, id, share + usize::from(at == 3));
    }
    assert_eq!(world.once(0, "PING"), "+PONG\r\n");
    let closed = clients.iter().filter(|&&client| world.is_closed(client));
    assert_eq!(closed.collect::<Vec<_>>(), [&clients[3]]);
}

#[test]
fn a_peer_that_is_slow_keeps_its_connection_while_there_is_room() {
    let mut world = ring(1, 1);
    let engine = &mut world.nodes[0].engine;
    let id = engine.handle_accept(SessionKind::Peer).unwrap();
    let ping = "$2014$ 1 3 0 1 1 *1 d *14\r\n*1\r\n$4\r\nPING\r\n";
    let bytes = BytesMut::from(ping.repeat(2).as_bytes());
    let now = world.now();
    world.nodes[0].engine.handle_session_bytes(now, id, bytes);
    leave_unread(&mut world, id, MAX_OUTPUT_BYTES + 1);
    for _ in 0..2 {
        while let Some(output) = world.nodes[0].engine.poll_output() {
            assert_ne!(output, Output::Abort(id), "what others write would be lost");
            world.perform_for_test(0, output);
        }
        world.deliver_for_test();
    }
}
