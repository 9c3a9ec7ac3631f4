//! Tests the command `MONITOR`. Its permissions are tested in `users.rs`.

use dynomite_protocol::resp::Request;

use super::world::{World, ring};
use crate::limits::{MAX_MONITOR_BYTES, MAX_PEER_BACKOFF};
use crate::{Conn, LinkId, Output};

fn monitor(world: &mut World, node: usize) -> usize {
    let client = world.connect(node);
    assert_eq!(world.ask(client, "MONITOR"), "+OK\r\n");
    client
}

/// The commands that a monitor has received, without their quotes.
fn seen(world: &mut World, monitor: usize) -> String {
    let text = world.received(monitor).replace('"', "");
    let commands = text.lines().map(|it| it.split_once("] ").unwrap().1);
    commands.collect::<Vec<_>>().join("; ")
}

#[test]
fn a_monitor_sees_each_command_of_its_datacenter_once() {
    let mut world = World::new(&[("dc1", 2), ("dc2", 1)], 2);
    let monitors = [0, 0, 3, 4].map(|node| monitor(&mut world, node));
    for node in 0..4 {
        let client = world.connect(node);
        world.send(client, b"MSET a 1 b 2\r\nPUBLISH c m\r\n");
        world.run();
        let all = "MSET a 1 b 2; PUBLISH c m";
        assert_eq!(monitors.map(|it| seen(&mut world, it)), [all, all, all, ""]);
    }
}

#[test]
fn a_line_is_escaped_and_cut() {
    let mut world = ring(1, 1);
    let monitor = monitor(&mut world, 0);
    world.once(0, "ECHO \"'\\\r\n\x07\0é");
    let line = r#"+1700000000.000000 [0 test] "ECHO" "\"'\\\r\n\a\x00\xc3\xa9""#;
    assert_eq!(world.received(monitor), format!("{line}\r\n"));
    world.once(0, &format!("DEL {}{}", "k".repeat(1030), " k".repeat(130)));
    let line = seen(&mut world, monitor);
    assert!(line.contains("k... (6 more bytes) k") && line.ends_with("k ... (4 more arguments)"));
}

#[test]
fn a_monitor_sees_no_password() {
    let mut world = ring(2, 1);
    let monitor = monitor(&mut world, 0);
    for (request, expected) in [
        ("auth pw", "auth ?"),
        ("AUTH app pw", "AUTH ? ?"),
        ("HELLO 3 AUTH app pw", "HELLO 3 ? ? ?"),
        ("HELLO pw", "HELLO ?"),
        ("CONFIG SETT requirepass pw", ""),
        ("COMMAND GETKEYS AUTH pw", "COMMAND GETKEYS ? ?"),
        ("AUHT pw", ""),
        ("CONFIG SET requirepass pw", ""),
        ("ACL SETUSER app >pw", ""),
        ("ACL DRYRUN default AUTH pw", ""),
        ("MIGRATE host 1 k 0 1 AUTH pw", ""),
    ] {
        world.once(1, request);
        assert_eq!(
            seen(&mut world, monitor).replace("(redacted)", "?"),
            expected
        );
    }
}

#[test]
fn subscribers_and_stores_know_nothing_of_monitors() {
    let mut world = ring(1, 1);
    let subscriber = world.connect(0);
    world.ask(subscriber, "PSUBSCRIBE *");
    monitor(&mut world, 0);
    assert_eq!(world.once(0, "PUBSUB CHANNELS"), "*0\r\n");
    assert_eq!(world.received(subscriber), "");
    assert!(
        world
            .once(0, "CLIENT LIST TYPE normal")
            .contains("flags=O db=0 sub=0")
    );
    assert!(
        !world.nodes[0]
            .store
            .log
            .concat()
            .to_lowercase()
            .contains("monitor")
    );
}

#[test]
fn nodes_send_no_lines_after_the_last_monitor() {
    let mut world = ring(2, 1);
    let [first, second] = [0, 0].map(|node| monitor(&mut world, node));
    world.hang_up(first);
    assert!(world.ask(second, "GET k").contains("send RESET first"));
    assert_eq!(world.ask(second, "PING"), "+PONG\r\n");
    assert_eq!(world.ask(second, "RESET"), "+RESET\r\n");
    assert_eq!(world.ask(second, "GET k"), "$-1\r\n");
    let client = world.connect(1);
    let ((_, id), now) = (world.session_of(client).unwrap(), world.now());
    let engine = &mut world.nodes[1].engine;
    engine.handle_session_bytes(now, id, "ECHO a\r\n".into());
    while let Some(output) = engine.poll_output() {
        assert!(matches!(output, Output::Send { to, .. } if to == Conn::Session(id)));
    }
}

#[test]
fn a_monitor_outlasts_a_peers_restart_and_a_renewed_link() {
    let mut world = ring(2, 1);
    let monitor = monitor(&mut world, 0);
    world.kill(1);
    world.start(1);
    world.pass(MAX_PEER_BACKOFF);
    world.once(1, "ECHO a");
    let now = world.now();
    world.nodes[0].engine.renew_link(now, LinkId(1));
    world.run();
    world.once(1, "ECHO b");
    assert_eq!(seen(&mut world, monitor), "ECHO a; ECHO b");
}

#[test]
fn a_monitor_that_falls_behind_is_dropped_even_at_the_local_socket() {
    let mut world = ring(2, 1);
    let [slow, fast] = [0, 0].map(|node| monitor(&mut world, node));
    let (_, id) = world.session_of(slow).unwrap();
    let engine = &mut world.nodes[0].engine;
    engine.trust_session(id);
    engine
        .sessions_mut()
        .pretend_unsent(id, MAX_MONITOR_BYTES + 1);
    assert_eq!(world.once(1, "SET k v"), "+OK\r\n");
    assert!(world.is_closed(slow));
    assert_eq!(seen(&mut world, fast), "SET k v");
}

#[test]
fn a_monitor_is_dropped_when_its_node_falls_behind() {
    let mut world = ring(2, 1);
    let (monitor, client) = (monitor(&mut world, 0), world.connect(1));
    let ((_, id), now) = (world.session_of(client).unwrap(), world.now());
    let request = Request::from_args(&["PUBLISH", "c", &"\0".repeat(1024)]);
    let requests = request.raw().repeat(MAX_MONITOR_BYTES / 3000);
    let engine = &mut world.nodes[1].engine;
    engine.handle_session_bytes(now, id, requests[..].into());
    assert!(engine.sessions().unread_bytes() < MAX_MONITOR_BYTES + 50_000);
    world.run();
    assert!(world.is_closed(monitor) && !world.is_closed(client));
}

#[test]
fn a_monitor_is_refused_in_a_transaction_and_beside_an_earlier_engine() {
    let mut world = ring(1, 2);
    let client = world.connect(0);
    world.ask(client, "MULTI");
    assert!(world.ask(client, "MONITOR").contains("inside MULTI"));
    world.nodes[0].engine.links_mut().forget_abilities();
    assert!(world.once(0, "MONITOR").contains("upgrade that engine"));
}
