//! Tests *local writes* on real stores. A follower datacenter acknowledges a local write itself,
//! and sends it to the home later.

mod applications;
mod commands;
mod conflicts;
mod faults;
mod lifetimes;
mod load;
mod older_home;

use std::path::{Path, PathBuf};
use std::time::Duration;

use dynomite_protocol::home::LocalWriteFacts;
use dynomite_rig::{Connection, Datacenters, Ring, Shape, eventually, stores};

use crate::order::following::ask;
use crate::order::start_datacenters;

const JOURNAL_BYTES: u64 = 64 << 20;

/// The stores to test. Redis 6 is left out, because with it a follower datacenter cannot
/// acknowledge writes itself.
fn stores() -> impl Iterator<Item = PathBuf> {
    let each = stores::each().into_iter();
    each.filter(|it| !stores::is_redis_6(it))
}

fn start() -> Option<Datacenters> {
    Some(start_with(
        &stores().next()?,
        Shape::THREE_AT_QUORUM.on_volumes(),
    ))
}

fn start_in_long_runs() -> Option<Datacenters> {
    test_tier::only_long().and_then(|()| start())
}

fn start_with(program: &Path, shape: Shape) -> Datacenters {
    println!("{}", program.display());
    let both = start_datacenters(
        program,
        shape.writing_locally(Some(JOURNAL_BYTES)),
        Duration::from_millis(2),
    );
    wait_for_all(&both.following, "local writes are on", |it| it.is_on);
    both
}

fn facts(ring: &Ring, rack: usize) -> Option<LocalWriteFacts> {
    ring.facts(rack).home?.local_writes
}

fn wait_for_all(ring: &Ring, what: &str, holds: impl Fn(LocalWriteFacts) -> bool) {
    eventually(what, || {
        ring.racks()
            .into_iter()
            .all(|rack| facts(ring, rack).is_some_and(&holds))
    });
}

/// A client of the follower datacenter, and a client of the home.
fn clients(both: &Datacenters) -> [Connection; 2] {
    [both.following.client(0), both.home.client(0)]
}

/// Ends a partition, and waits until all stores have all writes, with equal expiry times.
fn settle(both: &Datacenters) {
    both.mend();
    wait_for_all(&both.following, "no write is pending", |it| it.pending == 0);
    both.wait_until_equal();
    for key in both.home.store(0).ask(&["KEYS", "*"]).texts() {
        eventually(&format!("{key} has one expiry time"), || {
            let times = [&both.home, &both.following]
                .map(|it| it.ask_stores(&["PEXPIRETIME", &key]))
                .concat();
            times.iter().all(|it| *it == times[0])
        });
    }
}

#[track_caller]
fn assert_everywhere(both: &Datacenters, request: &str, expected: &str) {
    for ring in [&both.home, &both.following] {
        for rack in ring.racks() {
            assert_eq!(ask(&mut ring.client(rack), request), expected, "{request}");
        }
    }
}

fn wait_until_overlays_are_gone(both: &Datacenters) {
    for ring in [&both.home, &both.following] {
        eventually("the overlays are gone", || {
            ring.racks()
                .into_iter()
                .all(|it| ring.store(it).info("db2").is_empty())
        });
    }
}
