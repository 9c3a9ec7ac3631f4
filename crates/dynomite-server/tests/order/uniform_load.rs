//! The same load in the protocols of Redis and of memcached. It checks every reply.
//!
//! Each connection repeats one prepared pipeline, so the client is fast without optimisation.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use crate::measured::CONNECTIONS;
use crate::rig::PATIENCE;

const BYTES: usize = 512;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    Redis,
    Memcached,
}

impl Protocol {
    /// A request and its reply.
    fn exchange(self, command: &str, key: u32) -> (String, String) {
        let (key, value) = (format!("key:{key:012}"), "x".repeat(BYTES));
        match (self, command) {
            (Self::Redis, "SET") => (
                format!("*3\r\n$3\r\nSET\r\n$16\r\n{key}\r\n${BYTES}\r\n{value}\r\n"),
                "+OK\r\n".to_owned(),
            ),
            (Self::Redis, _) => (
                format!("*2\r\n$3\r\nGET\r\n$16\r\n{key}\r\n"),
                format!("${BYTES}\r\n{value}\r\n"),
            ),
            (Self::Memcached, "SET") => (
                format!("set {key} 0 0 {BYTES}\r\n{value}\r\n"),
                "STORED\r\n".to_owned(),
            ),
            (Self::Memcached, _) => (
                format!("get {key}\r\n"),
                format!("VALUE {key} 0 {BYTES}\r\n{value}\r\nEND\r\n"),
            ),
        }
    }

    pub fn accepts_write(self, address: SocketAddr) -> bool {
        let client = Client::connect(address, self.exchange("SET", 0));
        client
            .and_then(|mut it| it.send().and_then(|()| it.receive()))
            .is_ok()
    }
}

struct Client {
    stream: TcpStream,
    requests: String,
    replies: String,
    buffer: Vec<u8>,
}

impl Client {
    fn connect(address: SocketAddr, (requests, replies): (String, String)) -> io::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        Ok(Self {
            stream,
            buffer: vec![0; replies.len()],
            requests,
            replies,
        })
    }

    fn send(&mut self) -> io::Result<()> {
        self.stream.write_all(self.requests.as_bytes())
    }

    fn receive(&mut self) -> io::Result<()> {
        self.stream.read_exact(&mut self.buffer)?;
        if self.buffer == self.replies.as_bytes() {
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
    /// A `GET` load needs the keys of an earlier `SET` load with the same pipeline.
    pub fn connect(address: SocketAddr, protocol: Protocol, command: &str, pipeline: u32) -> Self {
        let connect = |client| {
            let keys = client * pipeline..(client + 1) * pipeline;
            Client::connect(
                address,
                keys.map(|key| protocol.exchange(command, key)).unzip(),
            )
            .unwrap()
        };
        Self {
            clients: (0..CONNECTIONS).map(connect).collect(),
            pipeline,
        }
    }

    /// Runs for at least this time. Returns the number of requests, and how long they took.
    pub fn run(&mut self, millis: u64) -> (u32, Duration) {
        let (began, mut requests) = (Instant::now(), 0);
        for client in &mut self.clients {
            client.send().unwrap();
        }
        loop {
            let is_last = began.elapsed() >= Duration::from_millis(millis);
            for client in &mut self.clients {
                client.receive().unwrap();
                requests += self.pipeline;
                if !is_last {
                    client.send().unwrap();
                }
            }
            if is_last {
                return (requests, began.elapsed());
            }
        }
    }
}
