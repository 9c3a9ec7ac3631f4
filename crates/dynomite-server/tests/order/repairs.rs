//! Tests the repair of a deposed leader: each key that its unreplicated writes have changed gets
//! the new leader's value. All clients wait during that repair.

use dynomite_rig::{Ring, Shape, eventually};

use crate::clients::blocking::calls_at;
use crate::order::start_ring;

/// Creates a set of more than 16 MiB, changes it only at the leader, and deposes that leader.
/// Returns the deposed leader and the new leader.
fn diverge(ring: &Ring) -> (usize, usize) {
    const FILL: &str = "EVAL for~i=1,1000~do~redis.call('SADD',KEYS[1],ARGV[1]..i..string.rep('x',1000))~end 1 large";
    let deposed = ring.leader();
    let mut client = ring.client(deposed);
    for round in 0..20 {
        client.expect(&format!("{FILL} {round}-"), "$-1");
    }
    ring.wait_until_in_sync();
    ring.isolate(deposed);
    client.expect("SADD large lost", ":1");
    let leader = ring.leader_among(&ring.racks_without(deposed));
    ring.client(leader).expect("SADD large kept", ":1");
    (deposed, leader)
}

#[test]
fn a_large_key_costs_a_copy_and_is_never_dumped() {
    let Some(ring) = start_ring(Shape::THREE_AT_ONE.relayed()) else {
        return;
    };
    let (deposed, leader) = diverge(&ring);
    ring.mend();
    eventually("the former leader needs a copy", || {
        ring.facts(deposed).needs_copy
    });
    assert_eq!(calls_at(&ring, leader, "dump"), 0);
}

#[test]
fn a_large_key_is_repaired_if_the_majority_needs_the_replica() {
    let Some(ring) = start_ring(Shape::THREE_AT_ONE.relayed()) else {
        return;
    };
    let (deposed, leader) = diverge(&ring);
    ring.kill(3 - deposed - leader);
    eventually("the leader is alone", || !ring.facts(leader).majority);
    ring.mend();
    let members = "SMISMEMBER large kept lost";
    eventually("the two replicas are a majority, and agree", || {
        let has_quorum = |it| ring.facts(it).majority && !ring.facts(it).needs_copy;
        [deposed, leader].into_iter().all(has_quorum)
            && ring.store(deposed).ask_text(members) == ring.store(leader).ask_text(members)
    });
}
