//! Tests which clients `CLIENT KILL` disconnects.

use super::world::{TIMEOUT, World, ring};

#[test]
fn a_kill_reaches_the_datacenter_and_spares_its_client_and_local_programs() {
    let mut world = World::new(&[("dc1", 2), ("dc2", 1)], 2);
    let clients = [0, 0, 1, 2, 3, 4].map(|node| world.connect(node));
    let (_, local) = world.session_of(clients[4]).unwrap();
    world.nodes[3].engine.trust_session(local);
    let number = world.ask(clients[3], "CLIENT ID");
    let by_number = format!("CLIENT KILL ID {}", number[1..].trim());
    assert_eq!(world.ask(clients[0], &by_number), ":1\r\n");
    assert!(world.is_closed(clients[3]));
    assert_eq!(world.ask(clients[0], "CLIENT KILL TYPE normal"), ":2\r\n");
    let closed = clients.map(|it| world.is_closed(it));
    assert_eq!(closed, [false, true, true, true, false, false]);
}

#[test]
fn a_client_that_kills_itself_gets_its_answer() {
    for mut world in [ring(1, 1), ring(2, 1)] {
        for (filter, answer) in [("test", "+OK\r\n"), ("ADDR test SKIPME no", ":1\r\n")] {
            let client = world.connect(0);
            assert_eq!(world.ask(client, &format!("CLIENT KILL {filter}")), answer);
            assert!(world.is_closed(client));
        }
    }
}

#[test]
fn a_refused_kill_closes_no_connection() {
    let mut world = ring(2, 1);
    let clients = [0, 1].map(|node| world.connect(node));
    for (request, error) in [
        ("CLIENT KILL", "wrong number"),
        ("CLIENT KILL other:1", "No such client"),
        ("CLIENT KILL TYPE normal USER", "syntax"),
        ("CLIENT KILL ID x", "greater than 0"),
        ("CLIENT KILL MAXAGE 0", "greater than 0"),
    ] {
        assert!(world.once(0, request).contains(error), "{request}");
    }
    world.nodes[0].engine.links_mut().forget_abilities();
    assert!(
        world
            .once(0, "CLIENT KILL test")
            .contains("upgrade that engine")
    );
    assert_eq!(clients.map(|it| world.is_closed(it)), [false; 2]);
}

#[test]
fn kills_and_lists_share_no_round() {
    let mut world = ring(2, 1);
    let subscriber = world.connect(1);
    world.ask(subscriber, "SUBSCRIBE c");
    let clients = ["LIST", "LIST", "KILL TYPE pubsub", "LIST"].map(|words| {
        let client = world.connect(0);
        world.send(client, format!("CLIENT {words}\r\n").as_bytes());
        client
    });
    world.pass(TIMEOUT / 2);
    let answers = clients.map(|it| world.received(it));
    assert_eq!(answers[2], ":1\r\n");
    assert_eq!(answers.map(|it| it.matches(" addr=").count()), [5, 5, 0, 4]);
}

#[test]
fn a_kill_names_a_node_that_has_not_confirmed_it() {
    let mut world = ring(3, 1);
    let [client, victim] = [0, 1].map(|node| world.connect(node));
    world.nodes[2].frozen = true;
    assert_eq!(world.ask(client, "CLIENT KILL TYPE normal"), "");
    assert!(world.is_closed(victim));
    world.kill(2);
    world.pass(TIMEOUT);
    assert!(
        world
            .received(client)
            .contains("no answer from the node at dc1-r2-0")
    );
}
