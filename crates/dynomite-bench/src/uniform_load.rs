//! Generates the same load in the Redis protocol or the memcached protocol, and checks every reply.
//!
//! Each connection repeats a few prepared pipelines, so the client is fast even in an unoptimised
//! build.

use std::fmt;
use std::io::{self, BufRead, Read};
use std::net::SocketAddr;
use std::ops::Range;
use std::time::{Duration, Instant};

use dynomite_rig::{Connection, usage};
use rustix::thread::gettid;

use crate::applied::wait_until_applied;
use crate::candidate::{Candidate, Cost, Served};

pub const CONNECTIONS: u32 = 48;

/// A pseudo-command for a load whose clients write a key, wait for the reply, and then read the new
/// value.
pub const SET_THEN_GET: &str = "SET, GET";

/// A pseudo-command for a load that reads keys which do not exist.
pub const MISS: &str = "GET, missing";

/// A pseudo-command for a load whose clients send nine reads for each write.
pub const MOSTLY_GET: &str = "9 GET, SET";

/// In a ring of many nodes, each client cycles through this many sets of keys, so that its requests
/// go to different nodes.
const KEY_SETS: u32 = 16;

/// The command `WAIT 1 0` in RESP. It has no timeout, so with two replicas its reply is 1 or 2, and
/// never 0.
pub const WAIT: &str = "*3\r\n$4\r\nWAIT\r\n$1\r\n1\r\n$1\r\n0\r\n";

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Workload {
    pub command: &'static str,
    pub connections: u32,
    pub pipeline: u32,
    /// The size of a value.
    pub bytes: usize,
}

impl Workload {
    pub const fn new(command: &'static str, bytes: usize, pipeline: u32) -> Self {
        Self {
            command,
            connections: CONNECTIONS,
            pipeline,
            bytes,
        }
    }

    pub const fn over(mut self, connections: u32) -> Self {
        self.connections = connections;
        self
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "`{}`, {} B, P={}",
            self.command, self.bytes, self.pipeline
        )
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    Redis,
    /// The Redis protocol, with [`WAIT`] at the end of each pipeline of writes.
    RedisWithWait,
    Memcached,
}

impl Protocol {
    /// The text of a request in this protocol, and the reply that is expected.
    pub fn exchange(self, command: &str, key: u32, bytes: usize) -> (String, String) {
        self.exchange_of(command, key, &"x".repeat(bytes))
    }

    /// Like [`Self::exchange`], with a given value. The expected reply to `INCR` is left empty,
    /// because it varies.
    fn exchange_of(self, command: &str, key: u32, value: &str) -> (String, String) {
        let (key, bytes) = (format!("key:{key:012}"), value.len());
        match (self, command) {
            (Self::Redis | Self::RedisWithWait, "SET") => (
                format!("*3\r\n$3\r\nSET\r\n$16\r\n{key}\r\n${bytes}\r\n{value}\r\n"),
                "+OK\r\n".to_owned(),
            ),
            (Self::Redis | Self::RedisWithWait, "INCR") => (
                format!("*2\r\n$4\r\nINCR\r\n$18\r\nn:{key}\r\n"),
                String::new(),
            ),
            (Self::Redis | Self::RedisWithWait, MISS) => (
                format!("*2\r\n$3\r\nGET\r\n$18\r\nx:{key}\r\n"),
                "$-1\r\n".to_owned(),
            ),
            (Self::Redis | Self::RedisWithWait, _) => (
                format!("*2\r\n$3\r\nGET\r\n$16\r\n{key}\r\n"),
                format!("${bytes}\r\n{value}\r\n"),
            ),
            (Self::Memcached, "SET") => (
                format!("set {key} 0 0 {bytes}\r\n{value}\r\n"),
                "STORED\r\n".to_owned(),
            ),
            (Self::Memcached, _) => (
                format!("get {key}\r\n"),
                format!("VALUE {key} 0 {bytes}\r\n{value}\r\nEND\r\n"),
            ),
        }
    }

    pub fn accepts_write(self, address: SocketAddr) -> bool {
        let client = Connection::to(address)
            .map(|it| Client::new(it, vec![Pipeline::new(self, "SET", 0..1, "x")]));
        client
            .and_then(|mut it| it.send().and_then(|()| it.receive()))
            .is_ok()
    }
}

fn is_read(command: &str) -> bool {
    ["GET", MISS].contains(&command)
}

struct Pipeline {
    requests: String,
    replies: String,
    /// How many positive integer replies follow `replies`. They are the replies to `INCR` and
    /// `WAIT`.
    numbers: usize,
}

impl Pipeline {
    fn new(protocol: Protocol, command: &str, keys: Range<u32>, value: &str) -> Self {
        let counters = if command == "INCR" { keys.len() } else { 0 };
        let waits = protocol == Protocol::RedisWithWait && !is_read(command);
        let (requests, replies): (String, String) = keys
            .map(|key| protocol.exchange_of(command, key, value))
            .unzip();
        Self {
            requests: requests + if waits { WAIT } else { "" },
            replies,
            numbers: counters + usize::from(waits),
        }
    }
}

struct Client {
    stream: Connection,
    pipelines: Vec<Pipeline>,
    /// The index of the pipeline whose replies are read next.
    next: usize,
    buffer: Vec<u8>,
}

impl Client {
    fn new(stream: Connection, pipelines: Vec<Pipeline>) -> Self {
        let longest = pipelines.iter().map(|it| it.replies.len()).max();
        Self {
            stream,
            pipelines,
            next: 0,
            buffer: vec![0; longest.unwrap_or_default()],
        }
    }

    fn send(&mut self) -> io::Result<()> {
        self.stream.write(&self.pipelines[self.next].requests)
    }

    fn receive(&mut self) -> io::Result<()> {
        let wrong = |reply: &[u8]| Err(io::Error::other(String::from_utf8_lossy(reply)));
        let (pipeline, reader) = (&self.pipelines[self.next], self.stream.reader());
        self.next = (self.next + 1) % self.pipelines.len();
        let replies = &mut self.buffer[..pipeline.replies.len()];
        reader.read_exact(replies)?;
        if replies != pipeline.replies.as_bytes() {
            return wrong(replies);
        }
        for _ in 0..pipeline.numbers {
            let mut line = Vec::new();
            reader.read_until(b'\n', &mut line)?;
            if !matches!(line[..], [b':', b'1'..=b'9', ..]) {
                return wrong(&line);
            }
        }
        Ok(())
    }
}

pub struct UniformLoad {
    clients: Vec<Client>,
    pipeline: u32,
}

impl UniformLoad {
    /// Writes the keys that the load reads, runs the load unmeasured for `warm_up`, and then
    /// measures it for at least `time`.
    pub fn measure(
        candidate: &Candidate,
        workload: Workload,
        warm_up: Duration,
        time: Duration,
    ) -> Cost {
        let mut load = Self::warmed_up(candidate, workload, warm_up, &mut Vec::new());
        candidate.cost_of(|| load.run(time))
    }

    /// Like [`Self::measure`], but elapsed time and CPU time are counted until all stores have
    /// applied the writes. The load borrows its connections from `pool`, because TLS handshakes
    /// would take longer than the load.
    pub fn measure_until_applied(
        candidate: &Candidate,
        workload: Workload,
        time: Duration,
        pool: &mut Vec<Connection>,
    ) -> Cost {
        let (mut client, mut replicas) = (candidate.client(), (candidate.replicas)());
        let mut load = Self::warmed_up(candidate, workload, time / 5, pool);
        wait_until_applied(&mut client, &mut replicas);
        let cost = candidate.cost_of(|| {
            let (began, served) = (Instant::now(), load.run(time));
            if !is_read(workload.command) {
                wait_until_applied(&mut client, &mut replicas);
            }
            let rate = f64::from(served.requests) / began.elapsed().as_secs_f64();
            Served { rate, ..served }
        });
        load.give_back(pool);
        cost
    }

    /// Returns the connections to the pool. They go back in reverse order, so that the next load
    /// assigns each connection the same database again.
    fn give_back(self, pool: &mut Vec<Connection>) {
        pool.extend(self.clients.into_iter().rev().map(|it| it.stream));
    }

    fn warmed_up(
        candidate: &Candidate,
        workload: Workload,
        time: Duration,
        pool: &mut Vec<Connection>,
    ) -> Self {
        if ["GET", MOSTLY_GET].contains(&workload.command) {
            let of_keys = Workload {
                command: "SET",
                ..workload
            };
            let mut writes = Self::from_pool(candidate, of_keys, pool);
            for _ in 0..writes.clients[0].pipelines.len() {
                writes.run(Duration::ZERO);
            }
            writes.give_back(pool);
        }
        let mut load = Self::from_pool(candidate, workload, pool);
        // Send half of the clients one pipeline ahead, so that some clients read while others
        // write.
        for client in load.clients.iter_mut().step_by(2) {
            if workload.command == SET_THEN_GET {
                client.send().and_then(|()| client.receive()).unwrap();
            }
        }
        load.run(time);
        load
    }

    /// Opens the connections for a load. A `GET` load needs the keys that an earlier `SET` load
    /// with the same sizes has written.
    pub fn connect(candidate: &Candidate, workload: Workload) -> Self {
        Self::from_pool(candidate, workload, &mut Vec::new())
    }

    /// Takes connections from the pool, and opens new connections if the pool has too few.
    fn from_pool(candidate: &Candidate, workload: Workload, pool: &mut Vec<Connection>) -> Self {
        let Workload {
            command,
            connections,
            pipeline,
            bytes,
        } = workload;
        let steps: &[_] = match command {
            // Alternate between two values, so that a stale read fails the check of the reply.
            SET_THEN_GET => &[("SET", "x"), ("GET", "x"), ("SET", "y"), ("GET", "y")],
            MOSTLY_GET => &[&[("GET", "x"); 9][..], &[("SET", "x")]].concat(),
            _ => &[(command, "x")],
        };
        let key_sets = if candidate.further_addresses.is_empty() {
            1
        } else {
            KEY_SETS
        };
        let prepare = |((client, mut stream), database): ((u32, Connection), &u8)| {
            if *database != 0 {
                stream.expect(&format!("SELECT {database}"), "+OK");
            }
            let mut pipelines = Vec::new();
            for set in client * key_sets..(client + 1) * key_sets {
                pipelines.extend(steps.iter().map(|(command, letter)| {
                    let keys = set * pipeline..(set + 1) * pipeline;
                    Pipeline::new(candidate.protocol, command, keys, &letter.repeat(bytes))
                }));
            }
            // Start each client at a different step of the sequence, because otherwise all clients
            // would write at the same moment.
            if command == MOSTLY_GET {
                pipelines.rotate_left(client as usize % steps.len());
            }
            Client::new(stream, pipelines)
        };
        let streams =
            (0..connections).zip(std::iter::from_fn(|| pool.pop()).chain(candidate.clients()));
        let databases = candidate.databases.iter().cycle();
        Self {
            clients: streams.zip(databases).map(prepare).collect(),
            pipeline,
        }
    }

    /// Runs the load for at least `time`.
    pub fn run(&mut self, time: Duration) -> Served {
        let used = || usage::seconds_of_thread(gettid()).unwrap();
        let (before, began, mut requests) = (used(), Instant::now(), 0);
        for client in &mut self.clients {
            client.send().unwrap();
        }
        loop {
            let is_last = began.elapsed() >= time;
            for client in &mut self.clients {
                client.receive().unwrap();
                requests += self.pipeline;
                if !is_last {
                    client.send().unwrap();
                }
            }
            if is_last {
                let rate = f64::from(requests) / began.elapsed().as_secs_f64();
                return Served {
                    requests,
                    rate,
                    client: used() - before,
                };
            }
        }
    }
}
