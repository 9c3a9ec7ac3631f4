//! The measurements of `cargo xtask bench stores`. Without its parameters, only a small load runs.

use std::path::Path;

use dynomite_rig::{Shape, stores, usage};
use serde_json::{Value, json};

use crate::order::candidate::Candidate;
use crate::order::side_by_side::processor_seconds;
use crate::order::uniform_load::{UniformLoad, Workload};

/// The variable with the parameters: `engine`, `kvrocks`, `memcached`, `nutcracker` and `libyaml`
/// (paths), `millis` and `rounds`.
const WANTED: &str = "DYNOMITE_BENCH_STORES";

#[test]
fn a_load_counts_the_requests_that_its_store_has_served() {
    let Some(redis) = stores::first() else {
        return;
    };
    if let Ok(wanted) = std::env::var(WANTED) {
        return measure(&redis, &serde_json::from_str(&wanted).unwrap());
    }
    let bare = Candidate::bare(&redis);
    UniformLoad::connect(&bare, Workload::typical("SET", 16)).run(0);
    let (requests, _) = UniformLoad::connect(&bare, Workload::typical("GET", 16)).run(20);
    assert_eq!(bare.client().info("keyspace_hits"), requests.to_string());
}

/// Prints one line for each load.
fn measure(redis: &Path, wanted: &Value) {
    let path = |name: &str| wanted[name].as_str().unwrap();
    let number = |name: &str| wanted[name].as_u64().unwrap();
    let engine: &str = path("engine").to_owned().leak();
    let (memcached, millis) = (Path::new(path("memcached")), number("millis"));
    for _ in 0..number("rounds") {
        for (kind, store) in [("Redis", redis), ("Kvrocks", Path::new(path("kvrocks")))] {
            let ring = |name, shape: Shape| Candidate::ring(name, engine, store, shape);
            let run = |candidates: &[_]| run_loads(kind, candidates, millis);
            // Only one ring runs at a time.
            run(&[Candidate::bare(store), ring("one node", Shape::ONE_NODE)]);
            run(&[ring("three racks", Shape::THREE_AT_QUORUM)]);
        }
        let candidates = [
            Candidate::bare_memcached(memcached),
            Candidate::nutcracker_with_memcached(memcached, path("nutcracker"), path("libyaml")),
            Candidate::memcached_ring("one node", memcached, engine, 1),
            Candidate::memcached_ring("three racks", memcached, engine, 3),
        ];
        run_loads("memcached", &candidates, millis);
    }
}

/// Runs each load on all candidates before the next load, so that noise hits them alike.
fn run_loads(kind: &str, candidates: &[Candidate], millis: u64) {
    for (command, pipeline) in [("SET", 1), ("SET", 16), ("GET", 1), ("GET", 16)] {
        for candidate in candidates {
            let mut load = UniformLoad::connect(candidate, Workload::typical(command, pipeline));
            load.run(millis / 10);
            let used = || {
                if candidate.proxies.is_empty() {
                    usage::processor_seconds(candidate.stores[0])
                } else {
                    processor_seconds(candidate)
                }
            };
            let before = used();
            let (requests, time) = load.run(millis);
            let figures = json!({
                "kind": kind,
                "candidate": candidate.name,
                "workload": format!("`{command}`, P={pipeline}"),
                "rate": f64::from(requests) / time.as_secs_f64(),
                "processor": (used() - before) * 1e6 / f64::from(requests),
            });
            println!("\nmeasured {figures}");
        }
    }
}
