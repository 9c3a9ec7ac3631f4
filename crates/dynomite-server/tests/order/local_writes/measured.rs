//! The second part of `cargo xtask bench datacenters`. Without its parameters, long runs have one short round.

use std::path::Path;
use std::thread;
use std::time::Instant;

use dynomite_rig::{Connection, Datacenters, Load, Reply, Ring, Shape, Writes, eventually};
use serde_json::{Value, json};

use super::{settle, stores, wait_for_all};
use crate::is_long;
use crate::order::measured_datacenters::{Parameters, WANTED, measure, move_to};
use crate::order::{start_datacenters, start_ring_with};

const KEYS: u32 = 1000;
const TURNS: usize = 3;
const PIPELINE: usize = 50;
/// No rate fills it during the partition.
const JOURNAL_BYTES: u64 = 1 << 30;

#[test]
fn no_write_fails_and_a_key_of_both_sides_becomes_equal_in_long_runs() {
    let is_wanted = is_long() || std::env::var_os(WANTED).is_some();
    let Some(program) = stores().next().filter(|_| is_wanted) else {
        return;
    };
    let wanted = Parameters::take();
    for _ in 0..wanted.rounds {
        println!("\nmeasured {}", round(&program, &wanted));
    }
}

fn round(program: &Path, wanted: &Parameters) -> Value {
    let shape = Shape::THREE_AT_QUORUM.on_volumes();
    let single = start_ring_with(program, shape);
    single.configure_stores("appendonly", "no");
    move_to(&wanted.reserved, &single);

    let both = start_datacenters(
        program,
        shape.writing_locally(Some(JOURNAL_BYTES)),
        wanted.delay,
    );
    wait_for_all(&both.following, "local writes are on", |it| it.is_on);
    both.home.configure_stores("appendonly", "no");
    both.following.configure_stores("appendonly", "no");
    move_to(&wanted.reserved, &both.following);
    let equal_after = milliseconds_until_equal(&both, wanted);
    let deliver = || wait_for_all(&both.following, "no write is pending", |it| it.pending == 0);
    let linked = each_kind([&single, &both.following], wanted, deliver);
    both.cut();
    let cut = each_kind([&single, &both.following], wanted, || ());
    settle(&both);
    json!({ "linked": linked, "cut": cut, "equal_after": equal_after})
}

/// The rings take turns, because a machine's speed changes within seconds. `rest` keeps the remaining work of one
/// load out of the next load.
fn each_kind(rings: [&Ring; 2], wanted: &Parameters, rest: impl Fn()) -> [Value; 3] {
    [
        Writes::Sets,
        Writes::Increments { keys: KEYS },
        Writes::Extensions,
    ]
    .map(|writes| {
        let steady = |ring| {
            measure(ring, ring, wanted.rate, writes, |_| {
                thread::sleep(wanted.time);
            })
        };
        let turns: Vec<_> = (0..TURNS)
            .map(|_| rings.map(steady))
            .inspect(|_| rest())
            .collect();
        let burst = rings.map(|it| burst_rate(it, writes, wanted.rate));
        rest();
        json!({"turns": turns, "burst": burst})
    })
}

/// Writes per second, when one connection to each node sends `count` writes as fast as it can.
fn burst_rate(ring: &Ring, writes: Writes, count: u32) -> f64 {
    let value = "x".repeat(100);
    let keys: Vec<_> = (0..count).map(|it| writes.key(it)).collect();
    let requests: Vec<_> = keys.iter().map(|key| writes.words(key, &value)).collect();
    let requests: Vec<_> = requests.iter().map(Vec::as_slice).collect();
    let send = |mut client: Connection| {
        for reply in requests
            .chunks(PIPELINE)
            .flat_map(|it| client.pipeline(it).unwrap())
        {
            assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
        }
    };
    let (clients, start) = ([0, 1, 2].map(|rack| ring.client(rack)), Instant::now());
    thread::scope(|scope| {
        for client in clients {
            scope.spawn(|| send(client));
        }
    });
    f64::from(3 * count) / start.elapsed().as_secs_f64()
}

fn milliseconds_until_equal(both: &Datacenters, wanted: &Parameters) -> f64 {
    let (rings, writes) = (
        [&both.home, &both.following],
        Writes::Increments { keys: 1 },
    );
    let loads = rings.map(|it| Load::of(it, wanted.rate / 2, writes));
    thread::sleep(wanted.time);
    let stop = Instant::now();
    let count: usize = loads.map(|it| it.finish().len()).iter().sum();
    eventually("every store has counted each increment once", || {
        let mut counts = rings
            .iter()
            .flat_map(|it| it.ask_stores(&["GET", &writes.key(0)]));
        counts.all(|it| it.text() == count.to_string())
    });
    stop.elapsed().as_secs_f64() * 1e3
}
