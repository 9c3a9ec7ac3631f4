//! The same load in the protocols of Redis and of memcached. It checks every reply.
//!
//! Each connection repeats one prepared pipeline, so the client is fast without optimisation.

use std::fmt;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use dynomite_rig::{Connection, usage};
use rustix::thread::gettid;

use crate::candidate::{Candidate, Cost, Served};

pub const CONNECTIONS: u32 = 48;

/// It has no timeout, so its reply counts one replica or both.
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
    /// Each pipeline of writes ends with [`WAIT`].
    RedisWithWait,
    Memcached,
}

impl Protocol {
    /// A request and its reply.
    pub fn exchange(self, command: &str, key: u32, bytes: usize) -> (String, String) {
        let (key, value) = (format!("key:{key:012}"), "x".repeat(bytes));
        match (self, command) {
            (Self::Redis | Self::RedisWithWait, "SET") => (
                format!("*3\r\n$3\r\nSET\r\n$16\r\n{key}\r\n${bytes}\r\n{value}\r\n"),
                "+OK\r\n".to_owned(),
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
        let client = Connection::to(address).map(|it| Client::new(it, self.exchange("SET", 0, 1)));
        client
            .and_then(|mut it| it.send().and_then(|()| it.receive()))
            .is_ok()
    }
}

struct Client {
    stream: Connection,
    requests: String,
    replies: String,
    buffer: Vec<u8>,
}

impl Client {
    fn new(stream: Connection, (requests, replies): (String, String)) -> Self {
        Self {
            stream,
            buffer: vec![0; replies.len()],
            requests,
            replies,
        }
    }

    fn append_wait(&mut self) {
        self.requests += WAIT;
        self.buffer.extend(b":1\r\n");
    }

    fn send(&mut self) -> io::Result<()> {
        self.stream.write(&self.requests)
    }

    fn receive(&mut self) -> io::Result<()> {
        self.stream.reader().read_exact(&mut self.buffer)?;
        let of_wait = self.buffer.strip_prefix(self.replies.as_bytes());
        if matches!(of_wait, Some(b"" | b":1\r\n" | b":2\r\n")) {
            return Ok(());
        }
        Err(io::Error::other(String::from_utf8_lossy(&self.buffer)))
    }
}

pub struct UniformLoad {
    clients: Vec<Client>,
    pipeline: u32,
}

impl UniformLoad {
    /// Writes the load's keys, warms the candidate up, and measures for at least `time`.
    pub fn measure(
        candidate: &Candidate,
        workload: Workload,
        warm_up: Duration,
        time: Duration,
    ) -> Cost {
        Self::connect(
            candidate,
            Workload {
                command: "SET",
                ..workload
            },
        )
        .run(Duration::ZERO);
        let mut load = Self::connect(candidate, workload);
        load.run(warm_up);
        candidate.cost_of(|| load.run(time))
    }

    /// A `GET` load needs the keys of an earlier `SET` load with the same sizes.
    pub fn connect(candidate: &Candidate, workload: Workload) -> Self {
        let Workload {
            command,
            connections,
            pipeline,
            bytes,
        } = workload;
        let connect = |(client, database): (u32, &u8)| {
            let keys = client * pipeline..(client + 1) * pipeline;
            let exchanges = keys.map(|key| candidate.protocol.exchange(command, key, bytes));
            let mut client = Client::new(candidate.client(), exchanges.unzip());
            if *database != 0 {
                client.stream.expect(&format!("SELECT {database}"), "+OK");
            }
            if candidate.protocol == Protocol::RedisWithWait && command == "SET" {
                client.append_wait();
            }
            client
        };
        let databases = candidate.databases.iter().cycle();
        Self {
            clients: (0..connections).zip(databases).map(connect).collect(),
            pipeline,
        }
    }

    /// Runs for at least this time.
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
