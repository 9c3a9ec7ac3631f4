//! Tests that a slow replica gives up the leadership. Also tests that there is no election if
//! another leader would be just as slow.

use dynomite_engine::Bottleneck;
use dynomite_sim::ring::{Reply, Slowdown};
use dynomite_sim::time::ms;
use test_tier::seeds;

use crate::testbed::{Plan, Testbed};

const SLOWDOWNS: [(Slowdown, Bottleneck); 4] = [
    (Slowdown::Engine, Bottleneck::Engine),
    (Slowdown::Store, Bottleneck::Store),
    (Slowdown::Disk, Bottleneck::Store),
    (Slowdown::Network, Bottleneck::Network),
];

/// Starts a ring whose leader is the preferred node 0. Returns the ring and a client in the last
/// rack.
fn ring(racks: usize, seed: u64) -> (Testbed, usize) {
    let mut world = Testbed::new(Plan {
        seed,
        ..Plan::racks(racks)
    });
    world.expect(ms(40_000), "n0 leads", |it| {
        it.leader(0) == Some(0) && it.is_in_sync()
    });
    let client = world.client(racks - 1);
    (world, client)
}

/// Writes for `millis` milliseconds, and returns the number of writes sent.
fn write(world: &mut Testbed, client: usize, millis: u64) -> usize {
    let before = world.operations.len();
    world.work(&[client], ms(millis), |_, _| "INCR n".to_owned());
    world.operations.len() - before
}

fn term(world: &Testbed) -> u64 {
    world.facts(1).position.unwrap().term.counter
}

/// Writes until the next election, and returns the elapsed seconds.
#[track_caller]
fn await_election(world: &mut Testbed, client: usize) -> u64 {
    let (start, before) = (world.now, term(world));
    while term(world) == before {
        assert!(world.now < start + ms(60_000), "{}", world.report());
        write(world, client, 100);
    }
    world.now.saturating_sub(start).as_secs()
}

#[test]
fn a_slow_leader_hands_over_and_leads_again_only_when_it_is_quick() {
    for seed in seeds(0..1) {
        for (slowdown, cause) in SLOWDOWNS {
            let (mut world, client) = ring(3, seed);
            let (rate, before) = (write(&mut world, client, 400), term(&world));
            world.slow_down(0, Some(slowdown));
            assert!(write(&mut world, client, 400) < rate / 4, "{slowdown:?}");
            assert!(await_election(&mut world, client) < 10, "{slowdown:?}");
            assert!(write(&mut world, client, 400) > rate / 2, "{slowdown:?}");

            // The slow node must not become the leader again, even after more than a minute. That
            // holds although its rack is preferred, and an administrator asks the other nodes not
            // to lead.
            for node in [2, 1] {
                world.edit(node, |document| document.log.yields = true);
                world.run(ms(100));
            }
            for _ in 0..200 {
                world.call(client, "INCR n");
                world.run(ms(370));
            }
            let report = world.nodes[0].engine().unwrap().report();
            let found = (
                term(&world) - before,
                report.slow_handovers,
                report.bottleneck,
            );
            assert_eq!(found, (1, 1, Some(cause)), "{slowdown:?}, seed {seed}");

            world.slow_down(0, None);
            world.expect(ms(35_000), "n0 leads again", |it| it.leader(0) == Some(0));
            world.expect_no_errors(&[client]);
            world.expect_exact_count("n");
            assert_eq!(world.copies, 0);
        }
    }
}

#[test]
fn a_starved_store_is_not_taken_for_a_store_with_a_heavy_request() {
    for seed in seeds(0..2) {
        let (mut world, client) = ring(3, seed);
        let rate = write(&mut world, client, 400);
        world.slow_down(0, Some(Slowdown::StarvedStore));
        assert!(await_election(&mut world, client) < 15, "seed {seed}");
        assert!(write(&mut world, client, 4000) > 5 * rate, "seed {seed}");
        world.slow_down(0, None);
        world.settle(ms(5000));
        world.expect_no_errors(&[client]);
        world.expect_exact_count("n");
        assert_eq!(world.copies, 0);
    }
}

#[test]
fn the_lead_goes_to_a_quick_follower_among_two_to_five_racks() {
    for (racks, slowdown, slow) in [
        (2, Slowdown::Engine, 1),
        (3, Slowdown::Store, 2),
        (5, Slowdown::Network, 2),
    ] {
        let (mut world, client) = ring(racks, 0);
        for node in 0..slow {
            world.slow_down(node, Some(slowdown));
        }
        assert!(await_election(&mut world, client) < 10, "{racks}");
        world.expect(ms(1000), "a quick node leads", |it| {
            it.leader(0) == Some(slow)
        });
    }
}

#[test]
fn heavy_requests_and_an_equally_slow_ring_cause_no_election() {
    let everywhere = SLOWDOWNS.map(|(it, _)| (it, 3));
    for seed in seeds(0..1) {
        for (slowdown, nodes) in everywhere.into_iter().chain([(Slowdown::HeavyRequests, 1)]) {
            let (mut world, client) = ring(3, seed);
            let before = term(&world);
            for node in 0..nodes {
                world.slow_down(node, Some(slowdown));
            }
            write(&mut world, client, 15_000);
            world.expect_no_errors(&[client]);
            assert_eq!(term(&world), before, "{slowdown:?}, seed {seed}");
        }
    }
}

#[test]
fn slowness_that_moves_with_the_lead_causes_ever_fewer_elections() {
    let (mut world, client) = ring(3, 0);
    let pauses = [(); 5].map(|()| {
        world.settle(ms(2000));
        let leader = world.leader(0).unwrap();
        world.slow_down(leader, Some(Slowdown::Store));
        let pause = await_election(&mut world, client);
        world.slow_down(leader, None);
        pause
    });
    assert!(
        matches!(pauses, [4..=7, 4..=7, 9..=12, 19..=22, 39..=42]),
        "{pauses:?}"
    );
}

#[test]
fn an_election_ends_although_a_round_trip_takes_most_of_a_second() {
    let mut world = Testbed::new(Plan {
        timeout: ms(5000),
        ..Plan::racks(3)
    });
    let leader = world.leader(0).unwrap();
    let (a, b) = ((leader + 1) % 3, (leader + 2) % 3);
    world
        .network
        .slow
        .extend([((a, b), ms(550)), ((b, a), ms(550))]);
    world.run(ms(3000));
    world.kill(leader);
    world.expect(ms(5000), "another node leads", |it| it.leader(0).is_some());
    world.run(ms(1000));
    assert_eq!(world.ask(a, "INCR n"), Reply::of("1"));
}
