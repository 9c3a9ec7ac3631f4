//! Tests two linked datacenters under a steady load.

use std::thread;
use std::time::Duration;

use dynomite_rig::{Load, Ring, Shape, Writes, eventually, stores};

use crate::order::{start_datacenters, start_ring_with};

const RATE: u32 = 300;
const LOAD_DURATION: Duration = Duration::from_millis(200);

/// Writes to the ring at a fixed rate for `LOAD_DURATION`, and asserts that no write fails.
pub fn write_steadily(ring: &Ring, writes: Writes) {
    let load = Load::of(ring, RATE, writes);
    thread::sleep(LOAD_DURATION);
    load.finish();
}

#[test]
fn no_write_fails_on_either_side_or_during_a_switchover() {
    let Some(store) = stores::first() else {
        return;
    };
    let shape = Shape::THREE_AT_QUORUM.on_volumes();
    write_steadily(&start_ring_with(&store, shape), Writes::Sets);
    let mut both = start_datacenters(&store, shape, Duration::from_millis(5));
    both.home.configure_stores("appendonly", "no");
    both.following.configure_stores("appendonly", "no");
    write_steadily(&both.home, Writes::Sets);
    write_steadily(&both.following, Writes::Sets);

    both.cut();
    write_steadily(&both.home, Writes::Sets);
    both.home.client(0).expect("INCR last", ":1");
    both.mend();
    eventually("every store has the last write", || {
        let stored = both.following.ask_stores(&["GET", "last"]);
        stored.iter().all(|it| it.text() == "1")
    });
    both.wait_until_settled();

    let loads = [&both.home, &both.following].map(|ring| Load::of(ring, RATE / 2, Writes::Sets));
    for _ in 0..2 {
        both.switch_over();
        thread::sleep(LOAD_DURATION / 8);
    }
    drop(loads.map(Load::finish));
    both.wait_until_equal();
}
