//! The measurements of `cargo xtask bench engine`. Without its parameters, only a few idle clients connect.

use std::path::Path;

use dynomite_rig::{Connection, Reply, Shape, stores, usage};
use rustix::process::{Pid, Resource, getrlimit, setrlimit};
use serde_json::{Value, json};

use crate::order::candidate::Candidate;
use crate::order::measured::{BenchmarkLoad, CONNECTIONS, figures_of};
use crate::order::{threads, tls};

/// The variable with the parameters: `benchmark`, `engine`, `nutcracker`, `libyaml` and `netflix`
/// (paths), `requests`, `clients`, `rounds`, and `threads` (whether to measure them).
const WANTED: &str = "DYNOMITE_BENCH_ENGINE";
/// Few keys, so that writing all of them before a `GET` load takes no time.
pub const KEYS: u32 = 1000;

#[test]
fn an_idle_client_takes_little_memory() {
    const CLIENTS: usize = 500;
    const KIBIBYTES_EACH: usize = 32;
    let Some(store) = stores::first() else {
        return;
    };
    if let Ok(wanted) = std::env::var(WANTED) {
        return measure(&store, &serde_json::from_str(&wanted).unwrap());
    }
    let node = Candidate::ring("one node", crate::PROGRAM, &store, Shape::ONE_NODE);
    assert!(processor_seconds(&node) > 0.0);
    let [before, after] = resident_with_idle_clients(node, CLIENTS);
    assert!(
        after < before + CLIENTS * KIBIBYTES_EACH,
        "{CLIENTS} idle clients raised the memory from {before} to {after} KiB"
    );
}

/// Prints one line for each round.
fn measure(store: &Path, wanted: &Value) {
    let path = |name: &str| wanted[name].as_str().unwrap();
    let number = |name: &str| u32::try_from(wanted[name].as_u64().unwrap()).unwrap();
    let engine: &str = path("engine").to_owned().leak();
    let ring = |name, shape: Shape| Candidate::ring(name, engine, store, shape);
    let one_node = || ring("one node", Shape::ONE_NODE);
    let nutcracker = || Candidate::nutcracker(store, path("nutcracker"), path("libyaml"));
    let clients = number("clients") as usize;
    allow_open_files(clients);
    for round in 0..number("rounds") as usize {
        let mut candidates = vec![Candidate::bare(store), nutcracker(), one_node()];
        let netflix = wanted["netflix"].as_str();
        candidates.extend(netflix.map(|engine| Candidate::netflix(store, engine)));
        let first = round % candidates.len();
        candidates.rotate_left(first);
        let mut loads = run_loads(&candidates, path("benchmark"), number("requests"));
        // Only one ring runs at a time.
        drop(candidates);
        // Three racks are several times slower, and would take most of the run.
        loads.extend(run_loads(
            &[ring("three racks", Shape::THREE_AT_QUORUM)],
            path("benchmark"),
            number("requests") / 2,
        ));
        let threads = (wanted["threads"] == true)
            .then(|| threads::rates(store, engine, path("benchmark"), number("requests")));
        // New processes, because a proxy may keep the buffers of earlier loads.
        let round = json!({
            "loads": loads,
            "threads": threads.unwrap_or_default(),
            "idle_engine": resident_with_idle_clients(one_node(), clients),
            "idle_nutcracker": resident_with_idle_clients(nutcracker(), clients),
            "tls": tls::costs(store, engine, path("benchmark"), number("requests"), clients),
        });
        println!("\nmeasured {round}");
    }
}

/// Runs each load on all candidates before the next load, so that noise hits them alike.
fn run_loads(candidates: &[Candidate], program: &str, requests: u32) -> Vec<Value> {
    let mut measured = Vec::new();
    for command in ["GET", "SET"] {
        // The factor makes a pipelined load last about as long as a load without pipelining.
        for (bytes, factor) in [(64, 6), (512, 6), (4096, 2)] {
            for candidate in candidates {
                fill(candidate.client(), bytes);
            }
            for (pipeline, requests) in [(1, requests), (16, requests * factor)] {
                let load = BenchmarkLoad {
                    program,
                    command,
                    pipeline,
                    requests: requests.next_multiple_of(CONNECTIONS * pipeline),
                    connections: CONNECTIONS,
                    keys: KEYS,
                    bytes,
                    through_all: false,
                };
                measured.extend(candidates.iter().map(|it| run_load(it, &load)));
            }
        }
    }
    measured
}

fn run_load(candidate: &Candidate, load: &BenchmarkLoad) -> Value {
    let of_store = || usage::processor_seconds(candidate.stores[0]);
    let before = (processor_seconds(candidate), of_store());
    let client = load.start(candidate.address, 1);
    let of_client = usage::processor_seconds_at_end(Pid::from_child(&client));
    let rate = figures_of(client)[0];
    let each = |seconds: f64| seconds * 1e6 / f64::from(load.requests);
    json!({
        "candidate": candidate.name,
        "command": load.command,
        "bytes": load.bytes,
        "pipeline": load.pipeline,
        "rate": rate,
        "processor": each(processor_seconds(candidate) - before.0),
        "store_and_client": each(of_store() - before.1 + of_client),
    })
}

/// Writes every key that `redis-benchmark` uses. A `GET` of a missing key would measure no value.
pub fn fill(mut client: Connection, bytes: usize) {
    let value = "x".repeat(bytes);
    let keys: Vec<String> = (0..KEYS).map(|key| format!("key:{key:012}")).collect();
    for keys in keys.chunks(100) {
        let writes: Vec<[&str; 3]> = keys.iter().map(|key| ["SET", key, &value]).collect();
        let writes: Vec<&[&str]> = writes.iter().map(|words| &words[..]).collect();
        for reply in client.pipeline(&writes).unwrap() {
            assert_eq!(reply, Reply::of("OK"));
        }
    }
}

pub fn processor_seconds(candidate: &Candidate) -> f64 {
    let proxies = candidate.proxies.iter().copied();
    proxies.map(usage::processor_seconds).sum()
}

/// The proxy's resident KiB without clients, and with clients that are idle after one request.
fn resident_with_idle_clients(candidate: Candidate, clients: usize) -> [usize; 2] {
    let resident = || usage::kibibytes(candidate.proxies[0], "VmRSS");
    let before = resident();
    let mut idle = Vec::new();
    while idle.len() < clients {
        // A batch saves round trips, and fits into the proxy's listen backlog.
        let first = idle.len();
        idle.resize_with(clients.min(first + 100), || candidate.client());
        for client in &mut idle[first..] {
            client.send(&[&["GET", "ready"]]).unwrap();
        }
        for client in &mut idle[first..] {
            assert_eq!(client.reply().unwrap(), Reply::of("yes"));
        }
    }
    let after = resident();
    // The proxy closes first. Otherwise each client's port stays in TIME_WAIT, and ports run out.
    drop(candidate);
    drop(idle);
    [before, after]
}

/// Raises the limit of open files, which the proxies inherit.
fn allow_open_files(clients: usize) {
    let needed = clients as u64 + 256;
    let mut limit = getrlimit(Resource::Nofile);
    assert!(
        limit.maximum.is_none_or(|files| files >= needed),
        "{clients} clients need {needed} open files: raise `ulimit -Hn`, or lower --clients"
    );
    limit.current = limit.current.map(|files| files.max(needed));
    setrlimit(Resource::Nofile, limit).unwrap();
}
