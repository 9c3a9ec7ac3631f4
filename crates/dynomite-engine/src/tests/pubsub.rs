//! Tests that engines pass pub/sub messages to each other, without a store or a leader.

use dynomite_protocol::resp::Request;

use super::world::{TIMEOUT, World, ring};
use crate::LinkId;
use crate::limits::{MAX_PEER_BACKOFF, MAX_TOPIC_BYTES, SUBSCRIBE_TIMEOUT};

const CONFIRMED: &str = "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n";
const MESSAGE: &str = "*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\nm\r\n";

fn subscriber(world: &mut World, node: usize) -> usize {
    let client = world.connect(node);
    assert_eq!(world.ask(client, "SUBSCRIBE c"), CONFIRMED);
    client
}

#[test]
fn a_message_reaches_each_subscriber_of_its_datacenter_once() {
    let mut world = World::new(&[("dc1", 2), ("dc2", 1)], 2);
    let clients = [0, 0, 1, 3, 4].map(|node| subscriber(&mut world, node));
    for node in 0..4 {
        assert_eq!(world.once(node, "PUBLISH c m"), ":4\r\n");
        let received = clients.map(|client| world.received(client));
        assert_eq!(received, [MESSAGE, MESSAGE, MESSAGE, MESSAGE, ""]);
    }
    world.hang_up(clients[0]);
    world.ask(clients[2], "RESET");
    world.kill(3);
    assert_eq!(world.once(2, "PUBLISH c m"), ":1\r\n");
}

#[test]
fn a_restarted_node_learns_the_topics_again() {
    let mut world = ring(2, 1);
    let client = subscriber(&mut world, 0);
    world.kill(1);
    world.start(1);
    world.pass(MAX_PEER_BACKOFF);
    assert_eq!(world.once(1, "PUBLISH c m"), ":1\r\n");
    assert_eq!(world.received(client), MESSAGE);
}

#[test]
fn subscribers_of_a_silent_node_do_not_count_until_it_is_back() {
    let mut world = ring(2, 1);
    let client = subscriber(&mut world, 1);
    let counts = |world: &mut World| {
        let requests = ["PUBSUB NUMSUB c", "PUBSUB CHANNELS", "PUBLISH c m"];
        requests.map(|it| world.once(0, it).replace("\r\n", " "))
    };
    world.pass(5 * TIMEOUT);
    assert_eq!(counts(&mut world), ["*2 $1 c :1 ", "*1 $1 c ", ":1 "]);
    world.nodes[1].frozen = true;
    world.pass(2 * TIMEOUT);
    assert_eq!(counts(&mut world), ["*2 $1 c :0 ", "*0 ", ":0 "]);
    world.nodes[1].frozen = false;
    world.pass(MAX_PEER_BACKOFF);
    assert_eq!(counts(&mut world), ["*2 $1 c :1 ", "*1 $1 c ", ":1 "]);
    assert_eq!(world.received(client), MESSAGE.repeat(3));
}

#[test]
fn a_subscription_waits_for_a_silent_node_but_not_for_long() {
    let mut world = ring(2, 1);
    world.nodes[1].frozen = true;
    let client = world.connect(0);
    assert_eq!(world.ask(client, "SUBSCRIBE c"), "");
    world.pass(SUBSCRIBE_TIMEOUT);
    assert_eq!(world.received(client), CONFIRMED);
}

#[test]
fn a_client_that_does_not_wait_for_its_confirmations_gets_early_messages_behind_them() {
    let mut world = ring(3, 1);
    world.nodes[2].frozen = true;
    let client = world.connect(0);
    world.ask(client, "SUBSCRIBE b");
    world.ask(client, "SUBSCRIBE c");
    assert_eq!(world.once(1, "PUBLISH c m"), ":1\r\n");
    assert_eq!(world.ask(client, "UNSUBSCRIBE c"), "");
    world.nodes[2].frozen = false;
    world.run();
    assert_eq!(
        world.received(client).replace("\r\n", " "),
        "*3 $9 subscribe $1 b :1 *3 $9 subscribe $1 c :2 *3 $7 message $1 c $1 m \
         *3 $11 unsubscribe $1 c :1 "
    );
    assert_eq!(world.nodes[0].engine.sessions().unread_bytes(), 0);
}

#[test]
fn a_message_waits_for_the_write_before_it() {
    let mut world = ring(1, 2);
    let client = subscriber(&mut world, 0);
    let publisher = world.connect(0);
    world.nodes[1].frozen = true;
    world.ask(publisher, "MSET a 1 b 2 c 3 d 4 e 5 f 6");
    world.ask(publisher, "PUBLISH c m");
    assert_eq!(world.received(client), "");
    world.nodes[1].frozen = false;
    world.run();
    assert_eq!(world.received(publisher), "+OK\r\n:1\r\n");
    assert_eq!(world.received(client), MESSAGE);
    assert_eq!(world.nodes[0].engine.sessions().kept().used(), 0);
}

#[test]
fn a_subscriber_that_does_not_read_is_disconnected() {
    let mut world = ring(1, 1);
    let client = subscriber(&mut world, 0);
    world.stop_reading(client);
    let publisher = world.connect(0);
    let request = Request::from_args(&["PUBLISH", "c", &"m".repeat(1 << 19)]);
    let engine = &world.nodes[0].engine;
    for _ in 0..=engine
        .sessions()
        .limits_in_force(engine.report().settings)
        .pubsub
        .hard
        >> 19
    {
        assert!(!world.is_closed(client));
        world.send(publisher, request.raw());
        world.run();
    }
    assert!(world.is_closed(client));
    assert_eq!(world.nodes[0].engine.sessions().unread_bytes(), 0);
}

#[test]
fn subscriptions_are_bounded_and_end_with_their_client() {
    let mut world = ring(1, 1);
    world.stop_store(0);
    let client = world.connect(0);
    let mut subscribe = |client, number: usize| {
        let name = format!("{number}{}", "c".repeat(1 << 19));
        world.ask(client, &format!("SUBSCRIBE {name}"))
    };
    let refused = (0..99).find(|number| subscribe(client, *number).starts_with("-ERR Dynomite"));
    assert_eq!(refused, Some((MAX_TOPIC_BYTES >> 19) - 1));
    world.hang_up(client);
    assert_eq!(world.once(0, "PUBSUB CHANNELS"), "*0\r\n");
    subscriber(&mut world, 0);
}

#[test]
fn unsent_messages_do_not_pause_reading_from_a_peer() {
    let mut world = ring(2, 1);
    subscriber(&mut world, 0);
    let publisher = world.connect(1);
    let (_, id) = world.session_of(publisher).unwrap();
    let request = Request::from_args(&["PUBLISH", "c", &"m".repeat(1 << 19)]);
    let now = world.now();
    let engine = &mut world.nodes[1].engine;
    engine.handle_session_bytes(now, id, request.raw().repeat(5)[..].into());
    let peer = engine
        .sessions()
        .iter()
        .map(|(_, it)| it)
        .find(|it| it.unread() > 2 << 20);
    assert!(peer.is_some_and(|peer| !peer.is_full(0) && peer.has_room(0)));
}

#[test]
fn requests_behind_a_waiting_message_run_after_their_client_has_left() {
    let mut world = ring(1, 2);
    let client = subscriber(&mut world, 0);
    let publisher = world.connect(0);
    let (_, id) = world.session_of(publisher).unwrap();
    world.nodes[1].frozen = true;
    world.ask(publisher, "MSET a 1 b 2 c 3 d 4 e 5 f 6");
    world.ask(publisher, "PUBLISH c m");
    world.ask(publisher, "SET last 1");
    let now = world.now();
    world.nodes[0].engine.handle_session_closed(now, id);
    world.hang_up(publisher);
    world.nodes[1].frozen = false;
    world.run();
    assert_eq!(world.received(client), MESSAGE);
    assert_eq!(world.holders("last").len(), 1);
    let engine = &world.nodes[0].engine;
    assert_eq!(
        (
            engine.report().clients,
            engine.sessions().kept().used(),
            engine.sessions().unread_bytes()
        ),
        (1, 0, 0)
    );
}

#[test]
fn a_subscriber_gets_its_messages_after_a_renewal_that_succeeds_or_fails() {
    let mut world = ring(2, 1);
    let client = subscriber(&mut world, 0);
    for (is_reached, attempt) in [(false, 1), (true, 3)] {
        let (now, peer) = (world.now(), LinkId(1));
        world.nodes[0].engine.renew_link(now, peer);
        world.cut = if is_reached { vec![] } else { vec![(0, 1)] };
        world.run();
        world.cut.clear();
        assert_eq!(
            world.nodes[0].engine.links().get(peer).unwrap().attempt().0,
            attempt
        );
        assert_eq!(world.once(1, "PUBLISH c m"), ":1\r\n");
        assert_eq!(world.received(client), MESSAGE);
    }
}
