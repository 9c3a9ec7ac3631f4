//! Several threads serve the clients of one node.

use std::path::Path;
use std::thread;
use std::time::Instant;

use dynomite_rig::{Reply, Shape, THREADS, alone, usage};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use serde_json::{Value, json};

use crate::order::candidate::Candidate;
use crate::order::measured::{BenchmarkLoad, figures_of};
use crate::order::side_by_side::{KEYS, fill};
use crate::order::start_ring;

/// Measures `GET` at a node that may use one processor, and then two. Store and clients get the
/// other processors. Returns the requests per second, for each length of a pipeline.
pub fn rates(store: &Path, engine: &'static str, program: &str, requests: u32) -> Vec<Value> {
    const BYTES: usize = 512;
    let allowed = sched_getaffinity(None).unwrap();
    let all: Vec<usize> = (0..CpuSet::MAX_CPU)
        .filter(|it| allowed.is_set(*it))
        .collect();
    let others = if all.len() > 2 { &all[2..] } else { &all[..] };
    // One `redis-benchmark` is slower than the engine. Programs inherit the processors.
    let clients = u32::try_from(others.len().min(4)).unwrap();
    sched_setaffinity(None, &set_of(others)).unwrap();
    let node = Candidate::ring("one node", engine, store, Shape::ONE_NODE);
    fill(node.client(), BYTES);
    let measure = |(pipeline, requests): (u32, u32)| {
        let connections = 48 * clients;
        let load = BenchmarkLoad {
            program,
            command: "GET",
            pipeline,
            requests: requests.next_multiple_of(connections * pipeline),
            connections,
            keys: KEYS,
            bytes: BYTES,
            through_all: false,
        };
        let rates = [1, 2].map(|count| {
            for thread in usage::threads(node.proxies[0]) {
                sched_setaffinity(Some(thread), &set_of(&all[..count.min(all.len())])).unwrap();
            }
            let start = Instant::now();
            let running: Vec<_> = (0..clients)
                .map(|_| load.start(node.address, clients))
                .collect();
            for client in running {
                figures_of(client);
            }
            f64::from(load.requests) / start.elapsed().as_secs_f64()
        });
        json!({"pipeline": pipeline, "rates": rates})
    };
    // The loads last a second or more, because the second thread joins only after a tick.
    let measured = [(1, requests * 15), (16, requests * 60)].map(measure);
    sched_setaffinity(None, &allowed).unwrap();
    measured.into()
}

pub fn set_of(processors: &[usize]) -> CpuSet {
    let mut set = CpuSet::new();
    for processor in processors {
        set.set(*processor);
    }
    set
}

#[test]
fn threads_share_the_work_and_every_client_gets_its_answers_in_order() {
    const CLIENTS: usize = 40;
    let _alone = alone();
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM) else {
        return;
    };
    let node = ring.node(ring.leader()).pid();
    let seconds = || {
        let threads = usage::threads(node).into_iter();
        threads.map(|it| usage::seconds_of_thread(it).unwrap_or_default())
    };
    let before: Vec<f64> = seconds().collect();
    thread::scope(|scope| {
        for client in 0..CLIENTS {
            let mut connection = ring.client(client % 3);
            scope.spawn(move || {
                let key = format!("list:{client}");
                // The largest answers fill the socket.
                let filler = "x".repeat([1, 1_000, 1, 50_000][client % 4]);
                for round in 0..10 {
                    let values: Vec<_> =
                        (0..10).map(|it| format!("{round}.{it}{filler}")).collect();
                    let pair = |it| [["LPUSH", &key, it], ["LINDEX", &key, "0"]];
                    let requests: Vec<_> =
                        values.iter().map(String::as_str).flat_map(pair).collect();
                    let requests: Vec<&[&str]> = requests.iter().map(|it| &it[..]).collect();
                    let replies = connection.pipeline(&requests).unwrap();
                    for ((pair, value), length) in
                        replies.chunks(2).zip(&values).zip(round * 10 + 1..)
                    {
                        assert_eq!(pair[0], Reply::Number(length));
                        assert!(pair[1] == Reply::of(value), "{key}: wrong element {length}");
                    }
                }
            });
        }
    });
    ring.wait_until_level();
    ring.wait_until_equal();
    if std::env::var_os(THREADS).is_none() {
        let mut used: Vec<f64> = seconds()
            .zip(before)
            .map(|(now, then)| now - then)
            .collect();
        used.sort_by(|a, b| b.total_cmp(a));
        assert!(used[1] > used[0] / 10.0, "seconds of each thread: {used:?}");
    }
}
