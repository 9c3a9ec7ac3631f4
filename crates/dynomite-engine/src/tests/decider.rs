//! Tests that a ring without leaders refuses the requests that need a leader, and sends them to no
//! store. For these requests, a single store must decide the result for all replicas.

use dynomite_protocol::dnode::OrderState;
use dynomite_protocol::resp::Request;

use super::world::{World, ring};
use crate::LinkId;
use crate::limits::SHARE_INTERVAL;

const REQUESTS: [&str; 8] = [
    "BLPOP k 0",
    "XREAD BLOCK 0 STREAMS k $",
    "MULTI",
    "WATCH k",
    "EVAL x 0",
    "XREADGROUP GROUP g c STREAMS k >",
    "XAUTOCLAIM k g c 0 0",
    "HEXPIRE k 5 FIELDS 1 f",
];

fn assert_no_store_was_asked(world: &World) {
    let asked = world.nodes.iter().flat_map(|node| &node.store.log);
    assert_eq!(asked.filter(|line| *line != "PING").count(), 0);
}

#[test]
fn the_refusal_names_the_setting_or_the_datacenters() {
    for (mut world, why) in [
        (ring(2, 1), "set spec.consistency.order to One"),
        (
            World::new(&[("dc1", 1), ("dc2", 1)], 1),
            "several datacenters",
        ),
    ] {
        for words in REQUESTS {
            let answer = world.once(0, words);
            assert!(answer.contains(why), "{words}: {answer}");
        }
        assert_no_store_was_asked(&world);
    }
}

#[test]
fn an_earlier_engine_gets_no_transaction() {
    let mut world = ring(1, 2);
    let key = (0..99).map(|number| format!("k{number}")).find(|key| {
        world.once(0, &format!("SET {key} 1"));
        world.holders(key) == [1]
    });
    let key = key.unwrap();
    world.nodes.iter_mut().for_each(|it| it.store.log.clear());
    world.nodes[0]
        .engine
        .links_mut()
        .pretend_order_state(LinkId(1), None);
    let client = world.connect(0);
    assert_eq!(world.ask(client, "MULTI"), "+OK\r\n");
    assert_eq!(world.ask(client, &format!("INCR {key}")), "+QUEUED\r\n");
    for words in ["EXEC", &format!("WATCH {key}")] {
        let answer = world.ask(client, words);
        assert!(answer.contains("engine at dc1-r0-1"), "{words}: {answer}");
    }
    assert_no_store_was_asked(&world);
}

#[test]
fn a_transaction_refuses_a_command_that_another_engine_does_not_take() {
    let seeds: Vec<_> = ring(3, 1).nodes.into_iter().map(|node| node.seed).collect();
    let mut world = World::with_seeds(&seeds, |settings| settings.allow_flush = true);
    let links = world.nodes[0].engine.links_mut();
    for peer in [1, 2] {
        links.pretend_order_state(LinkId(peer), Some(OrderState::Serving));
    }
    links.forget_abilities();
    let client = world.connect(0);
    for request in ["FLUSHALL", "FUNCTION FLUSH"] {
        let bare = world.once(0, request);
        assert!(
            bare.starts_with('-') && bare.contains("is not taken"),
            "{bare}"
        );
        assert_eq!(world.ask(client, "MULTI"), "+OK\r\n");
        assert_eq!(world.ask(client, request), bare);
        world.ask(client, "DISCARD");
    }
}

#[test]
fn a_transaction_is_not_distributed_to_a_rack_that_has_joined_since_multi() {
    let mut world = ring(2, 1);
    let seeds: Vec<_> = world.nodes.iter().map(|node| node.seed.clone()).collect();
    world.set_seeds(0, &seeds[..1]);
    let client = world.connect(0);
    assert_eq!(world.ask(client, "MULTI"), "+OK\r\n");
    assert_eq!(world.ask(client, "INCR k"), "+QUEUED\r\n");
    world.set_seeds(0, &seeds);
    assert!(world.ask(client, "EXEC").contains("spec.consistency.order"));
    assert_no_store_was_asked(&world);
}

#[test]
fn a_transaction_above_the_limit_executes_nothing_and_frees_its_memory() {
    let mut world = ring(1, 1);
    let client = world.connect(0);
    for sizes in [&[600_000, 600_000][..], &[1, 2_000_000]] {
        world.ask(client, "MULTI");
        for size in sizes {
            let value = "v".repeat(*size);
            world.send(client, Request::from_args(&["SET", "k", &value]).raw());
        }
        world.run();
        let answers = world.received(client);
        assert!(answers.starts_with("+QUEUED\r\n-ERR"), "{answers}");
        assert!(answers.contains("max_request_bytes"), "{answers}");
        assert!(world.ask(client, "EXEC").starts_with("-EXECABORT"));
    }
    world.ask(client, "MULTI");
    world.ask(client, "SET k v");
    assert_ne!(world.nodes[0].engine.sessions().kept().used(), 0);
    world.hang_up(client);
    assert_eq!(world.nodes[0].engine.sessions().kept().used(), 0);
    assert_no_store_was_asked(&world);
}

#[test]
fn a_client_in_a_transaction_is_not_sent_to_another_node() {
    let mut world = ring(1, 2).grown();
    let clients: Vec<usize> = (0..20).map(|_| world.connect(0)).collect();
    for client in &clients[1..] {
        world.ask(*client, "MULTI");
    }
    for _ in 0..6 * 30 {
        for client in &clients {
            if !world.is_closed(*client) {
                world.ask(*client, "PING");
            }
        }
        world.pass(SHARE_INTERVAL / 30);
    }
    let closed: Vec<_> = clients.iter().filter(|it| world.is_closed(**it)).collect();
    assert_eq!(closed, [&clients[0]]);
}
