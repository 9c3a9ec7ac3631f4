//! The first second of a ring, in which the engines learn about each other.

use dynomite_protocol::consistency::Consistency;
use dynomite_sim::ring::Node;
use dynomite_sim::time::ms;

use crate::testbed::{Plan, Testbed};

#[test]
fn a_peer_that_falls_silent_before_its_hello_causes_no_write_outside_the_order() {
    let mut tried = 0;
    for seed in 0..40 {
        let mut world = Testbed::starting(Plan {
            seed,
            delay: ms(40),
            ..Plan::racks(3)
        });
        world.isolate(0);
        let awaits_hello = |it: &Testbed| it.facts(2).obstacle.contains("still classical");
        if !world.reaches(ms(200), awaits_hello) {
            continue;
        }
        tried += 1;
        world.block(1, 2);
        let client = world.client(2);
        world.call(client, "INCR n");
        world.run(ms(1500));
        world.heal_network();
        world.settle(ms(5000));
    }
    assert!(tried > 0, "no engine has waited for a hello");
}

/// Another rack may lack the writes that the connection has made through its own.
#[test]
fn reads_at_dc_one_stay_in_their_rack_as_soon_as_its_replicas_serve() {
    for seed in 0..10 {
        let mut world = Testbed::new(Plan {
            seed,
            tokens: 3,
            level: Consistency::DcOne,
            ..Plan::racks(3)
        });
        world.run(ms(20));
        let clients = world.clients_at(world.all());
        for client in &clients {
            for key in 0..20 {
                world.call(*client, &format!("GET k{key}"));
            }
        }
        world.expect_no_errors(&clients);
        let engines = world.nodes.iter().filter_map(Node::engine);
        let elsewhere = engines.map(|it| it.report().counters.read_failover_requests);
        assert_eq!(elsewhere.sum::<u64>(), 0, "seed {seed}");
    }
}
