//! Tests when a ring updates the head objects in its archive of writes. A head object states up to
//! which time the archive has all writes of one token. An idle ring must not rewrite the head
//! objects. But writes to a single token must keep the head objects of all tokens up to date.

use std::fs;
use std::time::{Duration, Instant};

use dynomite_rig::{Archive, SidecarRing, stores};
use jiff::Timestamp;
use serde_json::Value;

/// For each head object in the bucket, the time up to which the archive has all writes of that
/// token.
fn heads(archive: &Archive) -> Vec<Timestamp> {
    let until = |key: String| {
        let head: Value = serde_json::from_slice(&fs::read(archive.file(&key)).unwrap()).unwrap();
        head["chain"]["until"].as_str().unwrap().parse().unwrap()
    };
    archive.heads().into_iter().map(until).collect()
}

#[test]
fn heads_rest_only_while_no_token_gets_writes() {
    let Some(programs) = stores::first().and_then(|it| SidecarRing::programs(crate::SIDECAR, it))
    else {
        return;
    };
    let seconds = if test_tier::is_long() { 10 } else { 1 };
    let interval = Duration::from_secs(seconds.into());
    let mut ring = SidecarRing::start(programs, 3, |_| ());
    let archive = Archive::start(&mut ring, seconds);
    Archive::let_idle(&mut ring);
    ring.wait_until("all leaders rest", |ring| {
        let mut ends = ring.groups().map(|it| Archive::end(ring, it));
        ends.all(|it| it.is_some_and(|it| it.reach() > it.until + 2 * interval))
    });
    let (resting, later) = (heads(&archive), Timestamp::now() + 3 * interval);
    ring.wait_until("the reports go on", |ring| {
        let mut ends = ring.groups().map(|it| Archive::end(ring, it));
        ends.all(|it| it.is_some_and(|it| it.reach() > later))
    });
    assert_eq!(heads(&archive), resting);

    // Measure how much the loss of the ring would cost. A restore can reach only the earliest time
    // up to which every token's writes are archived.
    let (first_write, began, mut client) = (Timestamp::now(), Instant::now(), ring.client(0));
    let (most, mut worst) = (interval + Duration::from_secs(5), Duration::ZERO);
    while began.elapsed() < most + 2 * interval {
        client.expect("SET busy 1", "+OK");
        let kept = heads(&archive).into_iter().min().unwrap().max(first_write);
        worst = worst.max(Timestamp::now().duration_since(kept).unsigned_abs());
        std::thread::sleep(Duration::from_millis(50));
    }
    println!("with uploads every {seconds} s, a lost ring would lack {worst:.1?} at most");
    assert!(worst <= most, "{worst:?}");
}
