//! Writes at a fixed rate, and their latencies.

use std::thread;
use std::time::{Duration, Instant};

use dynomite_rig::Connection;
use serde_json::{Value, json};

use crate::order::candidate::Candidate;
use crate::order::measured::CONNECTIONS;
use crate::order::uniform_load::{Protocol, WAIT};

/// The times are in milliseconds.
pub fn percentiles(mut times: Vec<Duration>) -> Value {
    times.sort();
    let at = |permille: usize| times[(times.len() - 1) * permille / 1000].as_secs_f64() * 1e3;
    json!({"count": times.len(), "p50": at(500), "p99": at(990), "p999": at(999), "max": at(1000)})
}

/// Writes at a fixed rate over many connections in turn, because `WAIT` blocks its connection.
/// Returns the latency of each write, from the time at which it was due.
pub fn write_through_pool(candidate: &Candidate, rate: u32, time: Duration) -> Vec<Duration> {
    /// The time for starting the threads.
    const LEAD: Duration = Duration::from_millis(30);
    let (protocol, interval) = (candidate.protocol, Duration::from_secs(1) / rate);
    let mut callers: Vec<_> = (0..CONNECTIONS).map(|_| candidate.caller()).collect();
    let start = Instant::now() + LEAD;
    let write_share = |caller: &mut Connection, first: u32| {
        let counts = (first..).step_by(CONNECTIONS as usize);
        let latencies = counts.take_while(|it| interval * *it < time).map(|count| {
            let due = start + interval * count;
            set_at(due, caller, protocol, count % 1000);
            due.elapsed()
        });
        latencies.collect::<Vec<_>>()
    };
    thread::scope(|scope| {
        let spawn = |(caller, first)| scope.spawn(move || write_share(caller, first));
        let threads: Vec<_> = callers.iter_mut().zip(0..).map(spawn).collect();
        threads
            .into_iter()
            .flat_map(|it| it.join().unwrap())
            .collect()
    })
}

fn set_at(due: Instant, caller: &mut Connection, protocol: Protocol, key: u32) {
    let waits = protocol == Protocol::RedisWithWait;
    let request = protocol.exchange("SET", key, 100).0 + if waits { WAIT } else { "" };
    thread::sleep(due.saturating_duration_since(Instant::now()));
    caller.write(&request).unwrap();
    assert_eq!(caller.answer(), "+OK");
    if waits {
        let replicas = caller.answer();
        assert!(matches!(&*replicas, ":1" | ":2"), "{replicas}");
    }
}
