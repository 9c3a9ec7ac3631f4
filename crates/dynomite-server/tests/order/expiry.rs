//! Once a quorum read has seen data as expired, it stays expired, even at a new leader whose clock
//! is behind.

use std::path::Path;

use dynomite_protocol::store::Vendor::{Redis, Valkey};
use dynomite_rig::{Reply, Ring, Shape, eventually, stores};

use crate::hunt::stores_since;
use crate::order::start_ring_with;

/// A ring whose leader's clock is 900 ms ahead. That skew is too small for replicas to correct
/// expiry times.
fn ring_with_early_leader(program: &Path) -> Ring {
    let shape = Shape::THREE_AT_QUORUM.with_first_clock_ahead(900);
    let ring = start_ring_with(program, shape);
    eventually("the first rack leads", || {
        ring.spread_leaders();
        ring.leader() == 0
    });
    ring
}

/// Reads until the data is gone, kills the leader, and reads again.
#[track_caller]
fn expect_to_stay_gone(ring: &Ring, read: &[&str], gone: &Reply) {
    let mut client = ring.client(1);
    eventually("the data expires", || client.ask(read) == *gone);
    ring.kill(0);
    assert_eq!(client.ask(read), *gone, "{read:?}");
}

#[test]
fn an_expired_field_stays_gone_after_a_failover() {
    for program in [stores_since(Redis, (7, 4)), stores_since(Valkey, (9, 0))].concat() {
        let ring = ring_with_early_leader(&program);
        // The store's background task would delete the field within a tenth of a second.
        ring.store(0).expect("DEBUG SET-ACTIVE-EXPIRE 0", "+OK");
        ring.client(1)
            .expect("HSET h f 1 g 1; HPEXPIRE h 50 FIELDS 1 f", ":2; *[:1]");
        let other = ring.client(1).ask(&["HMGET", "h", "g"]);
        assert_eq!(other.texts(), ["1"]);
        expect_to_stay_gone(&ring, &["HVALS", "h"], &other);
    }
}

#[test]
fn an_expired_key_of_kvrocks_stays_gone_after_a_failover() {
    let Some(program) = stores::kvrocks() else {
        return;
    };
    let ring = ring_with_early_leader(&program);
    // Kvrocks may round a TTL to whole seconds.
    ring.client(1).expect("SET k v EX 1", "+OK");
    expect_to_stay_gone(&ring, &["EXISTS", "k"], &Reply::Number(0));
}
