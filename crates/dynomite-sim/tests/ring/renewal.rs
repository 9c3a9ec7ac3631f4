//! Tests that engines can replace their connections under load without failing or repeating a
//! request.

use dynomite_engine::{Attempt, LinkId};
use dynomite_protocol::consistency::Consistency::{DcOne, DcQuorum};
use dynomite_sim::time::ms;

use crate::testbed::{Plan, Testbed};

const ROUNDS: u32 = 6;

/// Replaces all the engines' connections repeatedly while clients increment counters, and asserts
/// the counts. Every client has its own key, so the counts are exact even without leaders.
fn count_while_links_move(plan: Plan) -> Testbed {
    let mut world = Testbed::new(plan);
    let clients = world.clients_at(world.all().chain(world.all()));
    for _ in 0..ROUNDS {
        for node in world.all() {
            world.with_engine(node, |engine, now| {
                for link in engine.report().links {
                    engine.renew_link(now, link.id);
                }
            });
            world.work(&clients, ms(1), |client, _| format!("INCR c{client}c"));
        }
        world.work(&clients, ms(20), |client, _| format!("INCR c{client}c"));
    }
    world.expect_no_errors(&clients);
    world.run(ms(200));
    for client in clients {
        assert!(world.expect_exact_count(&format!("c{client}c")) > 3);
    }
    for node in world.all() {
        let report = world.nodes[node].engine().unwrap().report();
        assert_eq!((report.missing_writes, report.counters.late_writes), (0, 0));
        for link in report.links.iter().filter(|it| it.id != LinkId::STORE) {
            let counts = link.counters;
            assert_eq!(world.attempt(node, link.id), Some(Attempt(1 + ROUNDS)));
            assert_eq!(
                [counts.missed_writes, counts.disconnects, counts.mismatches],
                [0; 3]
            );
        }
    }
    world
}

#[test]
fn with_an_order_no_request_fails_or_runs_twice() {
    for (seed, level) in (1..).zip([DcOne, DcQuorum].repeat(3)) {
        let mut world = count_while_links_move(Plan {
            seed,
            level,
            tokens: 2,
            ..Plan::racks(3)
        });
        world.settle(ms(500));
        assert_eq!(world.copies, 0);
    }
}

#[test]
fn without_an_order_every_rack_and_datacenter_gets_every_write() {
    for (seed, abroad) in (1..).zip([false, true].repeat(3)) {
        count_while_links_move(Plan {
            seed,
            abroad,
            tokens: 2,
            desired: None,
            level: DcQuorum,
            ..Plan::racks(3)
        });
    }
}
