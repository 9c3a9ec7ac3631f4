//! Tests that an idle node does little work, however many nodes its ring has, and still detects
//! failures.

use dynomite_engine::{Engine, LinkReport};
use dynomite_protocol::consistency::Consistency;
use dynomite_sim::time::ms;

use crate::testbed::{Plan, Testbed};

fn engine(world: &Testbed, node: usize) -> &Engine {
    world.nodes[node].engine().unwrap()
}

fn is_idle(world: &Testbed) -> bool {
    world.all().all(|node| engine(world, node).is_idle())
}

fn idle_ring(racks: usize, tokens: usize) -> Testbed {
    let mut world = Testbed::new(Plan {
        tokens,
        ..Plan::racks(racks)
    });
    world.expect(ms(5000), "all nodes are idle", is_idle);
    world
}

fn trusts(world: &Testbed, node: usize, peer: usize) -> bool {
    let host = format!("n{peer}");
    let is_meant = |link: &LinkReport| link.peer.as_ref().is_some_and(|it| it.host == host);
    let links = engine(world, node).report().links;
    links.iter().any(|link| is_meant(link) && link.serving)
}

#[test]
fn the_work_of_an_idle_node_does_not_grow_with_the_ring() {
    // Measure for many seconds, because the counts vary by a sixth from one second to the next.
    const SECONDS: u32 = 20;
    for (tokens, most_messages, most_commands) in [(1, 47, 8), (6, 56, 10)] {
        let mut world = idle_ring(3, tokens);
        let count = |world: &mut Testbed| {
            let mut commands = 0;
            for node in world.all() {
                world.with_store(node, |store| commands += store.commands);
            }
            (world.network.messages, commands)
        };
        let before = count(&mut world);
        world.run(ms(1000) * SECONDS);
        let after = count(&mut world);
        let rate = |count| count / world.all().len() / SECONDS as usize;
        let (messages, commands) = (rate(after.0 - before.0), rate(after.1 - before.1));

        assert!(
            messages <= most_messages && commands <= most_commands,
            "{tokens} tokens: {messages} messages and {commands} commands a second"
        );
    }
}

#[test]
fn all_idle_nodes_bypass_a_frozen_peer_or_store() {
    for (racks, tokens) in [(3, 3), (1, 6)] {
        let mut world = idle_ring(racks, tokens);
        for freeze in [Testbed::freeze, Testbed::freeze_store] {
            assert!(world.all().skip(1).all(|node| trusts(&world, node, 0)));
            freeze(&mut world, 0);
            // Leave out the other replicas of the frozen node's token. They watch its heartbeats
            // instead of probing it, and read from their own stores.
            let others = || (0..racks * tokens).filter(|node| node % tokens != 0);
            // The time limit adds up three delays. A node probes the frozen peer within a second,
            // waits a quarter of the request timeout, and then alerts the idle nodes.
            world.expect(ms(1800), "no other node trusts the peer", |world| {
                others().all(|node| !trusts(world, node, 0))
            });

            world.thaw(0);
            world.expect(ms(10_000), "all nodes are idle again", is_idle);
        }
    }
}

#[test]
fn an_alarm_does_not_make_a_stalled_peer_seem_alive() {
    let mut world = idle_ring(3, 2);
    for node in world.all() {
        world.with_engine(node, |engine, _| engine.set_timeout(ms(5000)));
    }
    world.freeze_store(0);
    // Send `DBSIZE`, because it waits for every store of the rack, including the frozen store.
    let client = world.clients_at([1])[0];
    world.call(client, "DBSIZE");
    world.expect(ms(1300), "its neighbour bypasses the peer", |world| {
        !trusts(world, 1, 0)
    });
}

#[test]
fn steady_requests_through_a_neighbour_bypass_a_frozen_store() {
    // The frozen store's engine can answer some of these requests by itself, such as a write that
    // changes nothing. Such answers must not hide that the store is frozen.
    let requests = [
        "EXISTS a b c d e f",
        "DEL g h i j k l",
        "MSET m 1 n 1 o 1 p 1 q 1",
        "PUBLISH news 1",
        "PUBSUB CHANNELS",
    ];
    for (level, requests) in [
        (Consistency::DcOne, &requests[..2]),
        (Consistency::DcOne, &requests[..]),
        (Consistency::DcQuorum, &requests[..]),
    ] {
        // Run several seeds, because each seed splits different messages into several packets.
        for (seed, racks_after_leader) in (1..).zip([1, 0].repeat(4)) {
            let timeout = ms(5000);
            let mut world = Testbed::new(Plan {
                seed,
                tokens: 2,
                level,
                timeout,
                ..Plan::racks(3)
            });
            // Wait for one request timeout first, because a newer leader waits for its store until
            // a request has timed out.
            world.run(timeout);
            let frozen = (world.leader(0).unwrap() + 2 * racks_after_leader) % 6;
            let bypassed = world.now + ms(500 + 1300);
            for round in 0..50 {
                if round == 10 {
                    world.freeze_store(frozen);
                }
                for request in requests {
                    let client = world.client(frozen + 1);
                    world.call(client, request);
                }
                world.run(ms(50));
            }
            for call in ["EXISTS", "DEL"].into_iter().flat_map(|it| world.sent(it)) {
                assert!(
                    call.number() == Some(0) && call.returned <= bypassed.max(call.called + ms(50)),
                    "{level:?}, node {frozen}: {:?} from {:?} to {:?}",
                    call.reply,
                    call.called,
                    call.returned
                );
            }
        }
    }
}

/// Tests that reads avoid a frozen store even without a change of leader. The frozen store belongs
/// to a new leader, which does not hand over its leadership yet.
#[test]
fn steady_reads_through_a_neighbour_bypass_a_frozen_store() {
    let mut world = Testbed::new(Plan {
        tokens: 2,
        level: Consistency::DcOne,
        timeout: ms(5000),
        ..Plan::racks(3)
    });
    world.run(ms(1000));
    let bypassed = world.now + ms(1300);
    world.freeze_store(0);
    for _ in 0..60 {
        // Mix in other requests, some of which the frozen store's engine can answer by itself. Such
        // answers must not hide that the store is frozen.
        for request in [
            "EXISTS a b c d e f",
            "MSET g 1 h 1 i 1 j 1 k 1",
            "PUBLISH news 1",
            "PUBSUB CHANNELS",
        ] {
            let client = world.client(1);
            world.call(client, request);
        }
        world.run(ms(50));
    }
    world.run(ms(6000));
    for read in world.sent("EXISTS") {
        assert_eq!(read.number(), Some(0), "{:?}", read.reply);
        assert!(
            read.returned <= bypassed.max(read.called + ms(50)),
            "{:?} to {:?}",
            read.called,
            read.returned
        );
    }
}

#[test]
fn a_cut_between_two_idle_nodes_is_found_in_turn() {
    let mut world = idle_ring(2, 3);
    assert!(trusts(&world, 0, 4) && trusts(&world, 4, 0));
    world.separate(0, 4);
    world.expect(ms(4000), "both nodes notice the cut", |world| {
        !trusts(world, 0, 4) && !trusts(world, 4, 0)
    });
}

#[test]
fn an_idle_ring_replaces_a_frozen_leader_in_the_usual_time() {
    for phase in [0, 30, 60, 90] {
        let mut world = idle_ring(3, 1);
        world.run(ms(500 + phase));
        let leader = world.leader(0).unwrap();
        let term = world.facts(leader).position.unwrap().elected;
        world.freeze(leader);
        world.expect(ms(600), "another replica leads", |world| {
            world
                .all()
                .any(|node| world.facts(node).position.unwrap().elected != term)
        });
    }
}

#[test]
fn a_request_ends_the_idleness_and_a_health_check_does_not() {
    let mut world = idle_ring(3, 1);
    world.ask(0, "GET k");
    assert!(!engine(&world, 0).is_idle());
    world.expect(ms(2500), "all nodes are idle again", is_idle);
    assert!(!world.reaches(ms(3000), |world| !is_idle(world)));
}
