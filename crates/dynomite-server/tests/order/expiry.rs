//! Tests that data stays expired once a quorum read has seen it expire, even under a new leader
//! whose clock is behind.

use std::path::Path;

use dynomite_protocol::store::Vendor::{Redis, Valkey};
use dynomite_rig::{Reply, Ring, Shape, eventually, stores};

use crate::hunt::stores_since;
use crate::order::start_ring_with;

/// Starts a ring whose leader's clock is 900 ms ahead. Replicas correct expiry times only for a
/// larger skew.
fn ring_with_early_leader(program: &Path) -> Ring {
    let shape = Shape::THREE_AT_QUORUM.with_first_clock_ahead(900);
    let ring = start_ring_with(program, shape);
    eventually("the first rack leads", || {
        ring.spread_leaders();
        ring.leader() == 0
    });
    ring
}

/// Reads until the data has expired, kills the leader, and asserts that the data is still gone.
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
        // Turn off background expiry, which would otherwise delete the field within a tenth of a
        // second.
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
    // Use a TTL of a whole second, because Kvrocks may round a TTL to seconds.
    ring.client(1).expect("SET k v EX 1", "+OK");
    expect_to_stay_gone(&ring, &["EXISTS", "k"], &Reply::Number(0));
}
