//! Measures the cost of a failover, of distant racks and of idle clients.

use std::time::{Duration, Instant};

use dynomite_rig::{Reply, Shape, alone, usage};

use crate::order::start_ring;

#[test]
fn a_client_counts_on_through_a_failover() {
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM) else {
        return;
    };
    let leader = ring.leader();
    let mut client = ring.client(ring.racks_without(leader)[0]);
    client.expect("INCR failover", ":1");
    ring.kill(leader);
    client.expect("INCR failover", ":2");
}

#[test]
fn an_idle_client_takes_little_memory() {
    const CLIENTS: usize = 500;
    const KIBIBYTES_EACH: usize = 32;
    let Some(ring) = start_ring(Shape::ONE_NODE) else {
        return;
    };
    let engine = ring.node(0).pid();
    ring.client(0).expect("SET ready yes", "+OK");
    assert!(usage::processor_seconds(engine) > 0.0);
    let (before, mut idle) = (usage::kibibytes(engine, "VmRSS"), Vec::new());
    for _ in 0..CLIENTS / 100 {
        let mut batch: Vec<_> = (0..100).map(|_| ring.client(0)).collect();
        for client in &mut batch {
            client.send_text("GET ready");
        }
        for client in &mut batch {
            assert_eq!(client.reply().unwrap(), Reply::of("yes"));
        }
        idle.push(batch);
    }
    let after = usage::kibibytes(engine, "VmRSS");
    assert!(
        after < before + CLIENTS * KIBIBYTES_EACH,
        "{CLIENTS} idle clients raised the memory from {before} to {after} KiB"
    );
}

#[test]
fn a_request_at_a_follower_takes_one_round_trip_between_racks() {
    const HOP_LATENCY: Duration = Duration::from_millis(100);
    let _alone = alone();
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM.delayed(HOP_LATENCY)) else {
        return;
    };
    let follower = ring.racks_without(ring.leader())[0];
    std::thread::scope(|scope| {
        for mut client in [0; 3].map(|_| ring.client(follower)) {
            scope.spawn(move || {
                let mut times = [Duration::ZERO; 9].map(|_| {
                    let start = Instant::now();
                    assert_eq!(client.ask(&["SET", "key", "value"]), Reply::of("OK"));
                    start.elapsed()
                });
                times.sort();
                assert!(times[4] < 3 * HOP_LATENCY + HOP_LATENCY / 2, "{times:?}");
            });
            std::thread::sleep(HOP_LATENCY / 3);
        }
    });
}
