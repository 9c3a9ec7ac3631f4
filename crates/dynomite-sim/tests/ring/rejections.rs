//! Tests writes that the leader's store executes and replicates, but that every follower's store
//! rejects.

use std::collections::BTreeSet;

use dynomite_sim::ring::{Operation, Reply};
use dynomite_sim::store::FAULTY_KEY;
use dynomite_sim::time::ms;
use test_tier::seeds;

use crate::testbed::{Plan, Testbed};

/// The next request of a client. Half of the clients increment the key whose writes the followers
/// reject, and the other half increment a normal counter.
fn count(client: usize, _: Option<&Operation>) -> String {
    if client.is_multiple_of(2) {
        format!("DECRBY {FAULTY_KEY} -1")
    } else {
        "INCR n".to_owned()
    }
}

fn repairs(world: &Testbed, node: usize) -> u64 {
    world.facts(node).rejections.map_or(0, |it| it.repaired)
}

#[test]
fn a_stream_of_rejected_effects_fails_no_request_and_causes_no_copy() {
    let mut world = Testbed::new(Plan::lasting(3));
    let copies = world.copies;
    let clients = world.clients_at(world.all().flat_map(|node| [node; 2]));
    world.work(&clients, ms(1000), count);
    world.expect_no_errors(&clients);
    world.settle(ms(2000));
    let sent = world.sent("DECRBY").count();
    assert_eq!(
        world.ask(0, &format!("GET {FAULTY_KEY}")),
        Reply::of(sent.to_string())
    );
    assert!(sent > 50 && world.expect_exact_count("n") > 50);
    assert!(world.all().map(|node| repairs(&world, node)).sum::<u64>() > 20);
    assert_eq!(world.copies, copies);
}

#[test]
fn no_acknowledged_write_is_lost_if_the_leader_dies_during_a_repair() {
    let mut interrupted = 0;
    for seed in seeds(0..12) {
        let mut world = Testbed::new(Plan {
            seed,
            ..Plan::lasting(3)
        });
        let (leader, copies) = (world.leader(0).unwrap(), world.copies);
        let followers: Vec<_> = world.all().filter(|node| *node != leader).collect();
        let clients = world.clients_at(followers.iter().flat_map(|node| [*node; 2]));
        world.work(&clients, ms(50 + seed % 24), count);
        let is_repairing =
            |node: &usize| world.facts(*node).rejections.is_some_and(|it| it.repairing);
        interrupted += u32::from(followers.iter().all(is_repairing));
        world.kill(leader);
        world.work(&clients, ms(1000), count);
        world.await_replies(&clients);
        assert_eq!(
            world.ask(followers[0], "SET other 1"),
            Reply::of("OK"),
            "seed {seed}"
        );
        assert_eq!(world.copies, copies, "seed {seed}");

        for request in [0, 1].map(|client| count(client, None)) {
            world.ask(followers[1], &request);
            let numbers: Vec<_> = world.sent(&request).filter_map(Operation::number).collect();
            let distinct: BTreeSet<_> = numbers.iter().collect();
            // Check for lost and repeated writes. After a lost write, the counter would return a
            // number twice. After a repeated write, it would skip more numbers than there were
            // failed requests.
            assert_eq!(distinct.len(), numbers.len(), "seed {seed}, {request}");
            assert_eq!(
                distinct.last().copied(),
                numbers.last(),
                "seed {seed}, {request}"
            );
            assert!(
                numbers.last() <= Some(&world.sent(&request).count()),
                "seed {seed}, {request}"
            );
        }
        world.restart(leader);
        world.settle(ms(20_000));
    }
    assert!(
        interrupted > 0,
        "no leader died while both followers waited"
    );
}
