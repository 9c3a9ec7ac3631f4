//! Runs clients that write independently of each other. The benchmarks' usual client,
//! `UniformLoad`, does not fit here. It reads its connections one after another, so one slow
//! `WAITAOF` would block all of them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::grpc::Put;
use crate::uniform_load::{Protocol, WAIT};

pub const VALUE_BYTES: usize = 100;
const WAITAOF: &str = "*4\r\n$7\r\nWAITAOF\r\n$1\r\n1\r\n$1\r\n1\r\n$1\r\n0\r\n";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Request {
    Set,
    /// The client sends `WAITAOF` only after the reply to `SET`. If both were in one pipeline, the
    /// replicas would acknowledge before their fsync, and their next acknowledgement would take up
    /// to a second.
    SetThenWaitAof,
    SetWithWait,
    Put,
}

/// A connection that writes one key.
pub struct Writer {
    stream: BufReader<TcpStream>,
    request: Request,
    set: String,
    put: Put,
}

impl Writer {
    pub async fn connect(
        address: SocketAddr,
        request: Request,
        key: u32,
        bytes: usize,
    ) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let wait = if request == Request::SetWithWait {
            WAIT
        } else {
            ""
        };
        Ok(Self {
            stream: BufReader::new(stream),
            request,
            set: Protocol::Redis.exchange("SET", key, bytes).0 + wait,
            put: Put::new(&format!("key:{key:012}"), &"x".repeat(bytes)),
        })
    }

    pub async fn write(&mut self) -> Result<()> {
        if self.request == Request::Put {
            return Ok(self.put.call(&mut self.stream).await?);
        }
        self.stream.write_all(self.set.as_bytes()).await?;
        self.expect(&["+OK"]).await?;
        if self.request == Request::SetThenWaitAof {
            self.stream.write_all(WAITAOF.as_bytes()).await?;
            self.expect(&["*2"]).await?;
            self.expect(&[":1"]).await?;
        }
        if self.request != Request::Set {
            self.expect(&[":1", ":2"]).await?;
        }
        Ok(())
    }

    async fn expect(&mut self, allowed: &[&str]) -> Result<()> {
        let mut line = String::new();
        self.stream.read_line(&mut line).await?;
        ensure!(
            allowed.contains(&line.trim_end()),
            "a write got the reply {line:?}"
        );
        Ok(())
    }

    async fn repeat(mut self, acknowledged: Arc<AtomicU32>) -> Result<()> {
        loop {
            self.write().await?;
            acknowledged.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Runs the writers, and returns their acknowledged writes per second. A short initial period is
/// not counted.
pub async fn rate(
    address: SocketAddr,
    request: Request,
    connections: u32,
    time: Duration,
) -> Result<f64> {
    let (acknowledged, mut writers) = (Arc::new(AtomicU32::new(0)), JoinSet::new());
    for key in 0..connections {
        let writer = Writer::connect(address, request, key, VALUE_BYTES).await?;
        writers.spawn(writer.repeat(Arc::clone(&acknowledged)));
    }
    sleep(time / 5).await;
    acknowledged.store(0, Ordering::Relaxed);
    let began = Instant::now();
    sleep(time).await;
    let rate = f64::from(acknowledged.load(Ordering::Relaxed)) / began.elapsed().as_secs_f64();
    if let Some(failed) = writers.try_join_next() {
        failed??;
    }
    writers.shutdown().await;
    Ok(rate)
}
