//! Tests how a leader's engine treats an unresponsive store. The engine must tell a busy store from
//! a frozen store.

use dynomite_rig::{Reply, Shape, alone, eventually};
use rustix::process::{Signal, kill_process};

use crate::order::start_ring;

#[test]
fn a_store_keeps_its_lead_while_it_computes_and_loses_it_when_it_is_stopped() {
    let _alone = alone();
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM) else {
        return;
    };
    // Shorten the request timeout, because a new leader stays leader for one timeout, even if its
    // store is unresponsive.
    for rack in ring.racks() {
        ring.node(rack).get("/set_timeout/1000").unwrap();
    }
    ring.ask_stores(&["CONFIG", "SET", "lua-time-limit", "2500"]);
    let leader = ring.leader();
    let name = ring.facts(leader).leader;
    let others = ring.racks_without(leader);
    let (mut client, mut store) = (ring.client(leader), ring.store(leader));
    let endless = ["EVAL", "while true do end", "1", "n"];
    client.send(&[&endless]).unwrap();
    eventually("the store's silence ends with BUSY", || {
        matches!(store.ask(&["PING"]), Reply::Error(_))
    });
    assert_eq!(ring.facts(others[0]).leader, name);
    assert_eq!(store.ask(&["SCRIPT", "KILL"]), Reply::of("OK"));
    assert!(matches!(client.reply().unwrap(), Reply::Error(_)));

    kill_process(ring.store_pid(leader), Signal::STOP).unwrap();
    eventually("another leader takes writes", || {
        ring.client(others[0]).ask(&["SET", "n", "1"]) == Reply::of("OK")
    });
}

#[test]
fn a_leader_that_the_majority_needs_keeps_its_lead_while_its_store_stalls_on_a_large_write() {
    let _alone = alone();
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM) else {
        return;
    };
    // Wait for a first write. A new leader's store may still be changing its role, and would then
    // never get the large write.
    ring.client(0).expect("SET n 0", "+OK");
    let leader = ring.leader();
    ring.kill(ring.racks_without(leader)[0]);
    ring.node(leader).get("/set_timeout/2000").unwrap();
    let term = || ring.facts(ring.leader()).position.unwrap().term;
    let (before, mut client) = (term(), ring.client(leader));

    kill_process(ring.store_pid(leader), Signal::STOP).unwrap();
    // Send two requests, each of which waits for its full timeout. The store then stays frozen for
    // longer than any other timeout of the leader.
    for value in ["x".repeat(9 << 20), "y".to_owned()] {
        assert!(matches!(client.ask(&["SET", "k", &value]), Reply::Error(_)));
    }
    kill_process(ring.store_pid(leader), Signal::CONT).unwrap();

    eventually("the ring takes writes again", || {
        client.ask(&["SET", "n", "1"]) == Reply::of("OK")
    });
    assert_eq!(term(), before);
}
