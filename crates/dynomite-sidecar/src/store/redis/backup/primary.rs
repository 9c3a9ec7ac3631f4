//! Loads a backup into this node's store by acting as its primary. Sends one full copy from a file
//! or bucket, and no writes.
//!
//! ```text
//!   store                            primary
//!     PING, REPLCONF ...   ------->
//!                          <-------  +PONG, +OK ...
//!     PSYNC <any>          ------->
//!                          <-------  +FULLRESYNC <history> 0
//!                          <-------  $<length>, the data
//!     REPLCONF ACK ...     ------->
//!                          <-------  PING now and then, as a primary does
//! ```
//!
//! The data is loaded by replication because that works with any persistence settings, and the
//! store rewrites its own files afterwards. At startup, in contrast, the settings decide which kind
//! of file a store loads. Each connection gets the full copy, because this primary does not support
//! a partial resync.

use std::io;
use std::time::Duration;

use async_trait::async_trait;
use bytes::BytesMut;
use dynomite_protocol::limits::Limits;
use dynomite_protocol::replication::Handshake;
use dynomite_protocol::resp::RequestParser;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::copy_stream::{
    DATA_BUFFER, Ended, Gate, Opened, Passage, Primary, REPLY_BUFFER, Source, garbled,
};

/// Size limits for the requests of a replica's handshake, which are short.
const REQUESTS: Limits = Limits {
    max_bytes: 4096,
    max_args: 32,
};

/// Interval between two PINGs, the same as the stores' default. A replica drops its link after a
/// minute without a PING.
const PING_INTERVAL: Duration = Duration::from_secs(10);

const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

/// A simulated primary that sends the store the data of `source`, in place of a donor's data.
#[derive(Debug)]
pub struct Play {
    /// A new replication id for the copy, 40 hexadecimal digits.
    pub history: String,
    pub source: Box<dyn Source>,
}

#[async_trait]
impl Primary for Play {
    fn history(&self) -> &str {
        &self.history
    }

    async fn serve(&self, store: TcpStream, gate: &Gate) -> Result<(), Ended> {
        play(store, self, gate).await
    }
}

/// Sends the copy to a connected store, and keeps the link up until the store disconnects.
pub(crate) async fn play<S>(store: S, play: &Play, gate: &Gate) -> Result<(), Ended>
where
    S: AsyncRead + AsyncWrite,
{
    play_with_pings(store, play, gate, PING_INTERVAL).await
}

async fn play_with_pings(
    store: impl AsyncRead + AsyncWrite,
    play: &Play,
    gate: &Gate,
    ping_period: Duration,
) -> Result<(), Ended> {
    let (mut from_store, mut to_store) = tokio::io::split(store);
    handshake(&mut from_store, &mut to_store)
        .await
        .map_err(Ended::Store)?;
    let mut opened = play.source.open().await.map_err(Ended::Source)?;
    let passage = gate.connect();
    tokio::select! {
        ended = ignore(&mut from_store) => ended.map_err(Ended::Store),
        ended = give(&mut to_store, &play.history, &mut opened, &passage, ping_period) => ended,
    }
}

/// Answers a replica's requests until it asks for the copy.
pub(super) async fn handshake(
    store: &mut (impl AsyncRead + Unpin),
    answers: &mut (impl AsyncWrite + Unpin),
) -> io::Result<()> {
    let mut parser = RequestParser::default();
    let mut buffer = BytesMut::with_capacity(REPLY_BUFFER);
    loop {
        while let Some(request) = parser.parse(&mut buffer, &REQUESTS).map_err(garbled)? {
            match Handshake::of(&request) {
                Handshake::Reply(answer) => answers.write_all(answer).await?,
                Handshake::Psync(_) => return Ok(()),
            }
        }
        answers.flush().await?;
        if store.read_buf(&mut buffer).await? == 0 {
            let why = "the store disconnected before it asked for a copy";
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, why));
        }
    }
}

/// Reads and discards the store's `REPLCONF ACK` requests until the store disconnects.
async fn ignore(store: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
    let mut buffer = vec![0; REPLY_BUFFER];
    while store.read(&mut buffer).await? > 0 {}
    Ok(())
}

async fn give(
    store: &mut (impl AsyncWrite + Unpin),
    history: &str,
    opened: &mut Opened,
    passage: &Passage<'_>,
    ping_period: Duration,
) -> Result<(), Ended> {
    send_copy(store, history, opened, passage).await?;
    loop {
        tokio::time::sleep(ping_period).await;
        to(store, PING).await?;
    }
}

pub(super) async fn send_copy(
    store: &mut (impl AsyncWrite + Unpin),
    history: &str,
    opened: &mut Opened,
    passage: &Passage<'_>,
) -> Result<(), Ended> {
    let begins = passage.begins(history, 0).map_err(io::Error::other);
    begins.map_err(Ended::Store)?;
    passage.copy_has(Some(opened.length));
    let head = format!("+FULLRESYNC {history} 0\r\n${}\r\n", opened.length);
    to(store, head.as_bytes()).await?;
    let mut buffer = vec![0; DATA_BUFFER];
    let mut left = opened.length;
    while left > 0 {
        let most = usize::try_from(left).map_or(buffer.len(), |left| left.min(buffer.len()));
        let length = opened.data.read(&mut buffer[..most]).await;
        let length = length.map_err(Ended::Source)?;
        if length == 0 {
            let why = format!("the data ended {left} bytes too early");
            let why = io::Error::new(io::ErrorKind::UnexpectedEof, why);
            return Err(Ended::Source(why));
        }
        to(store, &buffer[..length]).await?;
        passage.copied(length as u64);
        left -= length as u64;
    }
    Ok(())
}

pub(super) async fn to(store: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> Result<(), Ended> {
    store.write_all(bytes).await.map_err(Ended::Store)?;
    store.flush().await.map_err(Ended::Store)
}

#[cfg(test)]
pub(crate) mod tests;
