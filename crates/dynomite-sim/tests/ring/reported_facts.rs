//! Tests the facts that engines report, from which the status and a node's readiness are derived.

use dynomite_protocol::order::BacklogSize;
use dynomite_protocol::order::DesiredOrder;
use dynomite_sim::time::ms;

use crate::testbed::{Plan, Testbed};

fn dropped(world: &Testbed) -> Vec<usize> {
    world.all().filter(|it| world.facts(*it).dropped).collect()
}

#[test]
fn a_node_notices_that_the_ring_has_dropped_it() {
    for desired in [Some(DesiredOrder::default()), None] {
        let mut world = Testbed::starting(Plan {
            desired,
            ..Plan::racks(3)
        });
        for (gone, expected) in [("", &[][..]), ("r2", &[2]), ("", &[])] {
            for node in 0..2 {
                let mut peers = world.plan.document(node).peers;
                peers.retain(|peer| peer.rack != gone);
                world.edit(node, |document| document.peers = peers);
            }
            world.run(ms(7000));
            assert_eq!(dropped(&world), expected, "{}", world.report());
        }
    }
}

#[test]
fn no_node_counts_as_dropped_when_all_are_cut_off() {
    let mut world = Testbed::new(Plan::racks(3));
    world.isolate(0);
    world.isolate(1);
    assert!(!world.reaches(ms(30_000), |it| !dropped(it).is_empty()));
    assert!(world.all().all(|node| world.facts(node).refuses_quorum));
}

#[test]
fn the_reported_silence_tells_when_the_wait_for_admission_ends() {
    let desired = Some(DesiredOrder {
        backlog: BacklogSize::Usual,
        yields: false,
        drains: false,
        is_unlinked: false,
        wait: Some(ms(30_000)),
        home: None,
        local_writes: None,
        is_durable: false,
        first_group: None,
        archives: false,
    });
    let mut world = Testbed::new(Plan {
        desired,
        ..Plan::racks(3)
    });
    let leader = world.leader(0).unwrap();
    let voters = |world: &Testbed| world.facts(leader).voters.unwrap().len();
    world.run(ms(500));
    assert_eq!(
        (voters(&world), world.facts(leader).unheard_seconds),
        (3, None)
    );
    world.kill((leader + 1) % 3);
    world.run(ms(10_000));
    assert_eq!(voters(&world), 2);
    world.kill((leader + 2) % 3);
    world.restart((leader + 2) % 3);
    world.run(ms(10_500));
    assert_eq!(world.facts(leader).unheard_seconds, Some(20));
    assert!(world.facts(leader).refuses_quorum);
    assert!(!world.reaches(ms(9000), |it| it.leader(0).is_some()));
    world.expect(ms(2000), "a majority", |it| it.leader(0).is_some());
}
