//! Generates a test load that writes at a fixed rate, and records the latency of each write.

use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::{Connection, Reply, Ring};

/// A key that shows how current a replica is. On one connection, every fifth write sets this key to
/// the microseconds since the start of the load.
pub const CLOCK: &str = "clock";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Writes {
    Sets,
    Increments {
        keys: u32,
    },
    /// `EXPIRE` on the keys that `Sets` writes.
    Extensions,
}

impl Writes {
    pub fn key(self, count: u32) -> String {
        match self {
            Self::Sets | Self::Extensions => format!("key:{}", count % 1000),
            Self::Increments { keys } => format!("counter:{}", count % keys),
        }
    }

    pub fn words<'a>(self, key: &'a str, value: &'a str) -> Vec<&'a str> {
        match self {
            Self::Sets => vec!["SET", key, value],
            Self::Increments { .. } => vec!["INCR", key],
            Self::Extensions => vec!["EXPIRE", key, "900"],
        }
    }
}

/// Writes at a fixed rate, over one connection to each node. No write waits for an earlier answer, so a
/// slow ring does not lower the load.
pub struct Load {
    /// The start time of the load. The writer threads hold weak references to it, and stop when it
    /// is dropped.
    start: Arc<Instant>,
    connections: Vec<JoinHandle<Vec<Duration>>>,
}

impl Load {
    pub fn of(ring: &Ring, rate: u32, writes: Writes) -> Self {
        let nodes = ring.racks().into_iter().map(|it| ring.node(it).clients);
        Self::start(&nodes.collect::<Vec<_>>(), rate, writes, "")
    }

    /// Starts a load of `SET` commands whose keys all begin with `prefix`.
    pub fn with_prefix(nodes: &[SocketAddr], rate: u32, prefix: &str) -> Self {
        Self::start(nodes, rate, Writes::Sets, prefix)
    }

    fn start(nodes: &[SocketAddr], rate: u32, writes: Writes, prefix: &str) -> Self {
        let start = Arc::new(Instant::now());
        let interval = Duration::from_secs(nodes.len() as u64) / rate;
        let connect = |&node| {
            write(
                node,
                &start,
                interval,
                writes,
                prefix.to_owned(),
                writes == Writes::Sets && node == nodes[0],
            )
        };
        Self {
            connections: nodes.iter().map(connect).collect(),
            start,
        }
    }

    pub fn started(&self) -> Instant {
        *self.start
    }

    /// Stops the load, and returns the latency of each write, counted from the time at which the
    /// write was scheduled.
    pub fn finish(self) -> Vec<Duration> {
        drop(self.start);
        self.connections
            .into_iter()
            .flat_map(|it| it.join().unwrap())
            .collect()
    }
}

fn write(
    node: SocketAddr,
    start: &Arc<Instant>,
    interval: Duration,
    writes: Writes,
    prefix: String,
    sets_clock: bool,
) -> JoinHandle<Vec<Duration>> {
    let mut stream = Connection::to(node).unwrap();
    let answers = BufReader::new(stream.socket().try_clone().unwrap()).lines();
    let (running, start, (sent, due_times)) = (Arc::downgrade(start), **start, channel());
    thread::spawn(move || {
        for count in (0..u32::MAX).take_while(|it| *it == 0 || running.strong_count() > 0) {
            let due = interval * count;
            thread::sleep(due.saturating_sub(start.elapsed()));
            let key = if sets_clock && count % 5 == 0 {
                format!("{prefix}{CLOCK}")
            } else {
                format!("{prefix}{}", writes.key(count))
            };
            let value = format!("{:0100}", due.as_micros());
            sent.send(start + due).unwrap();
            stream.send(&[&writes.words(&key, &value)]).unwrap();
        }
    });
    thread::spawn(move || {
        let latencies = due_times.into_iter().zip(answers).map(|(due, answer)| {
            let answer = answer.unwrap();
            match writes {
                Writes::Sets => assert_eq!(answer, "+OK"),
                Writes::Increments { .. } | Writes::Extensions => {
                    assert!(answer.starts_with(':'), "{answer}");
                }
            }
            due.elapsed()
        });
        latencies.collect()
    })
}

/// One connection to each of three nodes sends `count` writes as fast as it can. Returns the writes per second.
pub fn burst(ring: &Ring, writes: Writes, count: u32) -> f64 {
    const PIPELINE: usize = 50;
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
