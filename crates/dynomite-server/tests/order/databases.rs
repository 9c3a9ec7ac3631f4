//! Tests databases 1 to 15 in a ring with leader-based replication. The modules `each_store`,
//! `rejections`, `rescale` and `local_writes` have further cases.

use dynomite_protocol::order::{LEDGER_KEY, POSITION_KEY};
use dynomite_rig::{Connection, Ring, Shape, eventually, stores};

use crate::order::restarts::{resume, wait_for_file};
use crate::order::start_ring_with;

/// Sends the requests, and asserts that none fails.
#[track_caller]
pub fn write(mut connection: Connection, requests: &str) {
    for request in requests.split("; ") {
        let answer = connection.ask_text(request);
        assert!(!answer.starts_with('-'), "{request}: {answer}");
    }
}

#[test]
fn old_keys_move_in_and_all_databases_survive_a_restart() {
    for program in &stores::each() {
        // The number is how many stores keep their applied log position in a key. Followers always
        // do, but the leader does only in a durable ring, which syncs each write to disk.
        for (shape, applied_positions) in [
            (Shape::THREE_AT_QUORUM.on_volumes(), 2),
            (Shape::THREE_AT_QUORUM.durable(), 3),
        ] {
            let mut ring = start_ring_with(program, shape);
            strays_move_to_the_clients_databases(&ring, applied_positions);
            faults_are_corrected_and_backlogs_are_read(&ring);

            let rack = ring.racks_without(ring.leader())[0];
            write(
                ring.client(rack),
                &format!("SELECT 1; FLUSHDB; SET {POSITION_KEY} mine; INCR n"),
            );
            eventually("the hard state is saved", || ring.facts(rack).resumable);
            wait_for_file(&ring, rack);
            ring.restart(rack, program, |_| ());
            write(
                ring.client(ring.racks_without(rack)[0]),
                "SELECT 1; INCR n; SELECT 2; FLUSHDB",
            );
            assert_eq!(resume(&ring, rack), Ok(()));
            ring.store(rack).expect(
                "SELECT 16; GET n; DBSIZE; SELECT 17; DBSIZE",
                r#"+OK; "2"; :2; +OK; :0"#,
            );
        }
    }
}

/// Puts stray keys into the store's internal databases, as a script could in an older release. It
/// writes directly to the leader's store, and then lets another rack become leader.
fn leave_strays(ring: &Ring, requests: &str) {
    let leader = ring.leader();
    write(ring.store(leader), &format!("MULTI; {requests}; EXEC"));
    write(ring.client(leader), "INCR handovers");
    ring.node(leader).get("/state/standby").unwrap();
    ring.leader_among(&ring.racks_without(leader));
    ring.node(leader).get("/state/normal").unwrap();
    write(ring.client(ring.leader()), "INCR handovers");
    ring.wait_until_in_sync();
    ring.wait_until_equal();
}

fn strays_move_to_the_clients_databases(ring: &Ring, applied_positions: usize) {
    leave_strays(ring, "SELECT 1; SET a first; SELECT 2; SET b second");
    ring.client(0).expect(
        "SELECT 1; KEYS *; SELECT 2; KEYS *",
        r#"+OK; *["a"]; +OK; *["b"]"#,
    );
    eventually("each store has kept only its own applied position", || {
        let has_one = |rack: &usize| ring.store(*rack).info("db1").starts_with("keys=1,");
        ring.racks().into_iter().filter(has_one).count() == applied_positions
    });
    let after_rollback =
        format!("SELECT 1; MSET a late c late {LEDGER_KEY} x; SELECT 2; SET draft 1");
    leave_strays(ring, &after_rollback);
    for rack in ring.racks() {
        ring.store(rack).expect(
            &format!("SELECT 1; EXISTS a c; GET {LEDGER_KEY}; SELECT 16; MGET a c; DBSIZE; SELECT 17; DBSIZE"),
            r#"+OK; :0; "x"; +OK; *["first" "late"]; :2; +OK; :1"#,
        );
    }
}

fn faults_are_corrected_and_backlogs_are_read(ring: &Ring) {
    let members: Vec<_> = (0..200).map(|it| format!("m{it}")).collect();
    let requests = format!(
        "SELECT 1; SADD s {}; MULTI; SORT s BY w* ALPHA STORE l; MOVE l 3; EXEC; \
         BITFIELD bits OVERFLOW FAIL INCRBY u8 0 -1; \
         XADD x 1 f v; XGROUP CREATE x g 0; XREADGROUP GROUP g c STREAMS x >",
        members.join(" ")
    );
    write(ring.client(0), &requests);
    ring.wait_until_in_sync();
    ring.wait_until_equal();
    ring.store(1).expect("SELECT 3; LLEN l", "+OK; :200");
}
