//! Replays archived writes into a scratch (temporary) store by acting as its primary. Sends one
//! full copy, and then the commands.
//!
//! Only the store's first connection is served, because a second full copy would silently undo the
//! commands replayed so far.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use dynomite_protocol::limits::Limits;
use dynomite_protocol::resp::RequestParser;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::primary::{handshake, send_copy, to};
use crate::copy_stream::{Ended, FileSource, Gate, Primary, Source as _, garbled};

const ASK_OFFSET: &[u8] = b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";

/// The error that the store's replication connection was closed.
#[derive(Debug)]
pub struct LinkLost;

/// A handle that sends the store one batch of commands at a time, over its replication connection.
/// No pings are sent, so the store needs a long `repl-timeout`.
pub struct Feed {
    batches: mpsc::Sender<Part>,
    executed: mpsc::Receiver<()>,
}

/// A part of a batch of commands. A batch may be split at any byte.
pub struct Part {
    pub commands: Bytes,
    pub ends_batch: bool,
}

#[derive(Debug)]
struct FeedingPrimary {
    history: String,
    copy: FileSource,
    channels: Mutex<Option<(mpsc::Receiver<Part>, mpsc::Sender<()>)>>,
}

impl Feed {
    /// Returns the handle for sending commands, and the simulated primary behind it. The caller
    /// must serve that primary on the sidecar's replication port.
    pub fn new(copy: PathBuf, history: String) -> (Self, Arc<dyn Primary>) {
        let (batches, received) = mpsc::channel(1);
        let (confirmations, executed) = mpsc::channel(1);
        let primary = FeedingPrimary {
            history,
            copy: FileSource(copy),
            channels: Mutex::new(Some((received, confirmations))),
        };
        (Self { batches, executed }, Arc::new(primary))
    }

    /// Sends a part of a batch. A batch must consist of complete commands and transactions. Call
    /// [`executed`](Self::executed) after its last part.
    pub async fn send(&mut self, part: Part) -> Result<(), LinkLost> {
        self.batches.send(part).await.map_err(|_| LinkLost)
    }

    /// Waits until the store's replication offset has passed the batch. The offset also advances
    /// over commands that the store has rejected.
    pub async fn executed(&mut self) -> Result<(), LinkLost> {
        self.executed.recv().await.ok_or(LinkLost)
    }
}

#[async_trait]
impl Primary for FeedingPrimary {
    fn history(&self) -> &str {
        &self.history
    }

    async fn serve(&self, mut store: TcpStream, gate: &Gate) -> Result<(), Ended> {
        store.set_nodelay(true).map_err(Ended::Store)?;
        let (mut from_store, mut to_store) = store.split();
        handshake(&mut from_store, &mut to_store)
            .await
            .map_err(Ended::Store)?;
        let channels = self
            .channels
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        let Some((mut batches, confirmations)) = channels else {
            return Ok(());
        };
        let mut copy = self.copy.open().await.map_err(Ended::Source)?;
        let passage = gate.connect();
        send_copy(&mut store, &self.history, &mut copy, &passage).await?;
        let mut offsets = Offsets::default();
        let mut sent = 0;
        while let Some(part) = batches.recv().await {
            to(&mut store, &part.commands).await?;
            sent += part.commands.len() as u64;
            if !part.ends_batch {
                continue;
            }
            to(&mut store, ASK_OFFSET).await?;
            // Wait for the acknowledgement before adding the `REPLCONF GETACK` request to `sent`,
            // because the acknowledged offset does not include that request.
            while offsets.next(&mut store).await.map_err(Ended::Store)? < sent {}
            sent += ASK_OFFSET.len() as u64;
            // Ignore a failed send, which only means that the replay has ended.
            let _ = confirmations.send(()).await;
        }
        Ok(())
    }
}

/// Reads the offsets that a replica acknowledges.
#[derive(Default)]
struct Offsets {
    parser: RequestParser,
    buffer: BytesMut,
}

impl Offsets {
    async fn next(&mut self, store: &mut TcpStream) -> io::Result<u64> {
        loop {
            while let Some(request) = self
                .parser
                .parse(&mut self.buffer, &Limits::REPLICA)
                .map_err(garbled)?
            {
                let offset = request.number(2).and_then(|it| u64::try_from(it).ok());
                if let Some(offset) = offset.filter(|_| request.arg_is(1, "ack")) {
                    return Ok(offset);
                }
            }
            if store.read_buf(&mut self.buffer).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}
