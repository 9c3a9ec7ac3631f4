//! Tests the writes that a follower datacenter acknowledges itself, under steady loads and in
//! bursts.

use std::thread;
use std::time::Duration;

use dynomite_rig::{Load, Shape, Writes, burst, eventually};

use super::{settle, stores, wait_for_all};
use crate::order::switchover::write_steadily;
use crate::order::{start_datacenters, start_ring_with};

#[test]
fn no_write_fails_and_a_key_of_both_sides_becomes_equal_in_long_runs() {
    let Some(store) = test_tier::only_long().and_then(|()| stores().next()) else {
        return;
    };
    let shape = Shape::THREE_AT_QUORUM.on_volumes();
    let single = start_ring_with(&store, shape);
    let both = start_datacenters(
        &store,
        shape.writing_locally(Some(1 << 30)),
        Duration::from_millis(5),
    );
    wait_for_all(&both.following, "local writes are on", |it| it.is_on);
    for ring in [&single, &both.home, &both.following] {
        ring.configure_stores("appendonly", "no");
    }

    let (rings, writes) = (
        [&both.home, &both.following],
        Writes::Increments { keys: 1 },
    );
    let loads = rings.map(|it| Load::of(it, 150, writes));
    thread::sleep(Duration::from_millis(200));
    let count: usize = loads.map(|it| it.finish().len()).iter().sum();
    eventually("every store has counted each increment once", || {
        let mut counts = rings
            .iter()
            .flat_map(|it| it.ask_stores(&["GET", &writes.key(0)]));
        counts.all(|it| it.text() == count.to_string())
    });

    let each_kind = |rest: &dyn Fn()| {
        for writes in [
            Writes::Sets,
            Writes::Increments { keys: 1000 },
            Writes::Extensions,
        ] {
            for ring in [&single, &both.following] {
                for _ in 0..3 {
                    write_steadily(ring, writes);
                    rest();
                }
                burst(ring, writes, 300);
                rest();
            }
        }
    };
    each_kind(&|| wait_for_all(&both.following, "no write is pending", |it| it.pending == 0));
    both.cut();
    each_kind(&|| ());
    settle(&both);
}
