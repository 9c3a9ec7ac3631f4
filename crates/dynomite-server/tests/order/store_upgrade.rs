//! Tests rings whose stores have two different releases, as during an upgrade.

use dynomite_rig::{Reply, Ring, Shape, eventually, stores};

use crate::order::each_store::a_newcomer_copies_and_follows;
use crate::order::heavy::beside_counters;
use crate::order::repertoire::{self, REPERTOIRES};
use crate::order::start_ring_with;

const OLDER: &str = "7.2";
const NEWER: &str = "8.8";
const SIZE: usize = 300;

fn older_ring(shape: Shape) -> Option<Ring> {
    let [older, _] = stores::pair([OLDER, NEWER])?;
    Some(start_ring_with(&older, shape))
}

/// Replaces a rack's store with the newer release, and warms it up. No client may write meanwhile,
/// because this test has no sidecar to stop the copy at the right offset.
fn upgrade(ring: &mut Ring, rack: usize) {
    ring.replace(rack, &stores::release(NEWER).unwrap());
    let donor = ring.leader_among(&ring.racks_without(rack));
    a_newcomer_copies_and_follows(ring, rack, donor);
}

/// Sends every write command, and keeps the result of each test case under its own key. Calls
/// `halfway` in the middle. Returns the names of the kept keys.
fn write_everything(ring: &Ring, racks: &[usize], round: &str, halfway: impl Fn()) -> Vec<String> {
    let mut kept = Vec::new();
    beside_counters(ring, racks, || {
        for (at, repertoire) in REPERTOIRES.iter().enumerate() {
            let mut client = ring.client(racks[at % racks.len()]);
            repertoire.fill(&mut client, SIZE);
            if at == 1 {
                halfway();
            }
            for case in repertoire.cases() {
                repertoire::prepare(&mut client);
                for request in case.split(", ") {
                    repertoire::play(&mut client, request, SIZE);
                }
                for key in ["a", "b"] {
                    let name = format!("{round}:{key}:{case}");
                    let is_kept = client.ask(&["COPY", key, &name]) == Reply::Number(1);
                    kept.extend(is_kept.then_some(name));
                }
            }
        }
    });
    kept
}

#[test]
fn a_roll_to_a_newer_store_under_all_write_commands_loses_nothing() {
    let Some(mut ring) = older_ring(Shape::THREE_AT_QUORUM) else {
        return;
    };
    let mut written = Vec::new();
    let mut remember = |ring: &Ring, rack, keys: Vec<String>| {
        let mut store = ring.store(rack);
        ring.client(rack).ask(&["INCR", "rounds"]).text();
        written.extend(
            keys.into_iter()
                .map(|key| (store.ask(&["DEBUG", "DIGEST-VALUE", &key]), key)),
        );
    };
    for rack in ring.racks() {
        let others = ring.racks_without(rack);
        let leave = || drop(ring.node(rack).get("/state/standby").unwrap());
        remember(
            &ring,
            others[0],
            write_everything(&ring, &others, &format!("leave {rack}"), leave),
        );
        upgrade(&mut ring, rack);
        remember(
            &ring,
            rack,
            write_everything(&ring, &ring.racks(), &format!("back {rack}"), || ()),
        );
        ring.wait_until_in_sync();
        ring.wait_until_equal();
        assert!(rack == 2 || ring.leader() > rack, "a newer store leads");
    }
    let mut store = ring.store(0);
    assert!(written.len() > 600, "{} keys", written.len());
    for (digest, key) in written {
        assert_eq!(store.ask(&["DEBUG", "DIGEST-VALUE", &key]), digest, "{key}");
    }
}

#[test]
fn an_older_store_leaves_the_order_only_for_a_value_that_it_cannot_hold() {
    let Some(mut ring) = older_ring(Shape::THREE_AT_QUORUM.relayed()) else {
        return;
    };
    upgrade(&mut ring, 0);
    upgrade(&mut ring, 1);
    let write_without_it = |request: &[&str]| {
        eventually("the older store leads", || ring.leader() == 2);
        ring.isolate(2);
        ring.leader_among(&[0, 1]);
        let reply = ring.client(0).ask(request);
        ring.mend();
        reply
    };
    // Try `HINCRBYFLOAT`, which the newer leader replicates as a command that the older store does
    // not have.
    let sum = write_without_it(&["HINCRBYFLOAT", "h", "f", "2.5"]);
    assert_eq!(sum, Reply::of("2.5"));
    ring.wait_until_in_sync();
    assert_eq!(ring.store(2).ask(&["HGET", "h", "f"]), sum);

    write_without_it(&["HEXPIRE", "h", "900", "FIELDS", "1", "f"]);
    eventually("the older store leaves", || {
        let facts = ring.facts(2);
        facts.needs_copy && facts.cannot_repeat
    });
    assert_eq!(ring.client(2).ask(&["HGET", "h", "f"]), Reply::of("2.5"));
    upgrade(&mut ring, 2);
}
