//! Reads a snapshot from the store's replication stream, as a replica would.

use std::io;
use std::path::Path;
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use dynomite_protocol::hidden::Gist;
use dynomite_protocol::replication::{Psync, Replies, What};
use dynomite_protocol::store::Vendor;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

use crate::job_failure::JobFailure;
use crate::store::SnapshotBytes;

/// How long the store may send nothing. It sends newlines as keepalives while it prepares the
/// snapshot.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);

/// The size of each read from the replication stream, in bytes.
const PIECE: usize = 256 << 10;

/// The `REPLCONF` requests to send before `PSYNC`. They are safe with any store: a store answers an
/// unknown option with an error, and keeps the connection open.
fn offers() -> [String; 3] {
    let (major, minor) = Vendor::Valkey.newest();
    [
        // Allows the store to stream the snapshot while creating it (diskless sync).
        "REPLCONF capa eof\r\n".to_owned(),
        // Ask for the snapshot only, so that the store need not buffer later writes.
        "REPLCONF rdb-only 1\r\n".to_owned(),
        // Claim the newest version, because Valkey picks the RDB format by its replica's version,
        // and its oldest format cannot store TTLs of hash fields.
        format!("REPLCONF version {major}.{minor}.0\r\n"),
    ]
}

/// A snapshot that the store sends.
#[derive(Debug)]
pub(crate) struct SnapshotStream {
    socket: UnixStream,
    replies: Replies,
    buffer: BytesMut,
    pub(crate) id: String,
    pub(crate) offset: u64,
    begun: bool,
}

impl SnapshotStream {
    /// Requests a snapshot, for which the store forks.
    pub(crate) async fn ask(sockets: &[&Path]) -> Result<Self, JobFailure> {
        let mut snapshot = Self {
            socket: connect(sockets).await?,
            replies: Replies::default(),
            buffer: BytesMut::with_capacity(PIECE),
            id: String::new(),
            offset: 0,
            begun: false,
        };
        for offer in offers() {
            snapshot.say(&offer).await?;
            while snapshot.piece().await?.0 != What::Reply {}
        }
        let psync = Psync { follows: None };
        snapshot.say(&psync.request()).await?;
        snapshot.replies.asked(psync);
        loop {
            let (what, raw) = snapshot.piece().await?;
            match what {
                What::FullResync { id, offset } => {
                    (snapshot.id, snapshot.offset) = (id, offset);
                    return Ok(snapshot);
                }
                What::KeepAlive => {}
                _ => return Err(refused(&raw)),
            }
        }
    }

    /// Sends one request. Read its reply before sending the next, because a store refuses `PSYNC`
    /// while a reply is outstanding.
    async fn say(&mut self, words: &str) -> Result<(), JobFailure> {
        let said = self.socket.write_all(words.as_bytes()).await;
        said.map_err(|error| lost(&error))
    }

    async fn piece(&mut self) -> Result<(What, Bytes), JobFailure> {
        loop {
            let piece = self.replies.next(&mut self.buffer);
            let piece =
                piece.map_err(|error| JobFailure::retryable("StreamBroke", error.to_string()))?;
            if let Some(piece) = piece {
                return Ok((piece.what, piece.raw));
            }
            self.buffer.reserve(PIECE);
            let read = self.socket.read_buf(&mut self.buffer);
            match tokio::time::timeout(IDLE_TIMEOUT, read).await {
                Ok(Ok(0)) if !self.begun => {
                    let message = "the store closed the stream before it sent a snapshot: it \
                                   could not fork or save; its log says why";
                    return Err(JobFailure::retryable("SaveFailed", message));
                }
                Ok(Ok(0)) => {
                    let message = "the store closed the stream in the middle of its snapshot";
                    return Err(JobFailure::retryable("StreamBroke", message));
                }
                Ok(Ok(_)) => {}
                Ok(Err(error)) => return Err(lost(&error)),
                Err(_) => {
                    let seconds = IDLE_TIMEOUT.as_secs();
                    let message = format!("the store sent nothing for {seconds} s");
                    return Err(JobFailure::retryable("StreamStalled", message));
                }
            }
        }
    }
}

#[async_trait]
impl SnapshotBytes for SnapshotStream {
    async fn next(&mut self) -> Result<Option<Bytes>, JobFailure> {
        loop {
            let (what, raw) = self.piece().await?;
            match what {
                What::Snapshot => return Ok(Some(raw)),
                What::SnapshotEnd => return Ok(None),
                What::SnapshotHead { .. } => self.begun = true,
                What::KeepAlive => {}
                _ => return Err(refused(&raw)),
            }
        }
    }

    fn history(&self) -> Option<(String, u64)> {
        Some((self.id.clone(), self.offset))
    }
}

async fn connect(sockets: &[&Path]) -> Result<UnixStream, JobFailure> {
    let mut last = io::Error::from(io::ErrorKind::NotFound);
    for socket in sockets {
        match UnixStream::connect(socket).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    let message = format!("the store cannot be reached: {last}");
    Err(JobFailure::retryable("StoreAway", message))
}

fn lost(error: &io::Error) -> JobFailure {
    JobFailure::retryable("StreamBroke", format!("the store's stream broke: {error}"))
}

fn refused(raw: &[u8]) -> JobFailure {
    let message = format!(
        "the store refused to send a snapshot: {}",
        Gist::of_answer(raw)
    );
    JobFailure::retryable("SaveFailed", message)
}
