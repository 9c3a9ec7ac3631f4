//! Serves a peer that copies this node's memcached. The peer chooses among four requests, and
//! cannot send commands of its own to the store.
//!
//! | request | reply |
//! |---|---|
//! | `stats` | the store's reply; no further request is accepted on this stream |
//! | `list` | `WAIT` each second, then `LISTED keys bytes` or `SERVER_ERROR why` |
//! | `next` | the store's replies to `mg` for the next batch of keys, with values, and `MN` |
//! | `again` | the same for the last batch, with only the CAS numbers and TTLs |

use std::io;
use std::path::Path;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;

use super::connection::{Connection, LAST_REQUEST, Line, closed, meta, send};
use super::key_list::KeyList;
use super::stats::STATS;
use crate::copy_stream::Duplex;

pub(super) const LIST: &str = "list";
pub(super) const WAIT: &str = "WAIT";
pub(super) const LISTED: &str = "LISTED";
pub(super) const NEXT: &str = "next";
pub(super) const AGAIN: &str = "again";

const WAIT_INTERVAL: Duration = Duration::from_secs(1);

/// Serves one connection of a copying peer until the peer closes it. Adds the bytes of the store's
/// replies to `sent`.
pub(super) async fn serve(
    store: UnixStream,
    peer: &mut dyn Duplex,
    scratch: &Path,
    sent: &AtomicU64,
) -> io::Result<()> {
    let (mut store, mut peer) = (Connection::new(store), Connection::new(peer));
    let keys = match peer.line().await? {
        line if line.is(STATS) => store.say(STATS).await.map(|()| None)?,
        line if line.is(LIST) => Some(list(&mut store, &mut peer, scratch).await?),
        _ => return Err(forbidden()),
    };
    let ((from_store, to_store), (from_peer, to_peer)) = (store.halves(), peer.halves());
    tokio::select! {
        ended = request_batches(from_peer, to_store, keys) => ended,
        ended = pass_replies(from_store, to_peer, sent) => ended,
    }
}

async fn list(
    store: &mut Connection<UnixStream>,
    peer: &mut Connection<&mut dyn Duplex>,
    scratch: &Path,
) -> io::Result<KeyList> {
    let mut listing = pin!(KeyList::of(store, scratch));
    let listed = loop {
        match tokio::time::timeout(WAIT_INTERVAL, &mut listing).await {
            Ok(listed) => break listed,
            // Tell the peer that the listing is still running. These few bytes never fill the
            // socket's buffer, so a slow peer cannot hold up the listing.
            Err(_) => peer.say(WAIT).await?,
        }
    };
    let reply = match &listed {
        Ok(keys) => format!("{LISTED} {} {}", keys.keys_left(), keys.bytes()),
        Err(error) => format!("SERVER_ERROR Dynomite: the donor cannot list its keys: {error}"),
    };
    peer.say(&reply).await?;
    listed
}

async fn request_batches(
    peer: &mut (impl AsyncBufRead + Unpin),
    store: &mut (impl AsyncWrite + Unpin),
    mut keys: Option<KeyList>,
) -> io::Result<()> {
    let mut batch = Vec::new();
    while !peer.fill_buf().await?.is_empty() {
        // The flag `u` leaves the LRU order unchanged, so the copy does not affect which items the
        // donor evicts first.
        let flags = match (Line::read(peer).await?, &mut keys) {
            (line, Some(keys)) if line.is(NEXT) => {
                batch = keys.next_batch().await?;
                "u k c t f v"
            }
            (line, Some(_)) if line.is(AGAIN) => "u c t",
            _ => return Err(forbidden()),
        };
        for key in &batch {
            store.write_all(&meta("mg", key, flags)).await?;
        }
        send(store, LAST_REQUEST).await?;
    }
    Ok(())
}

async fn pass_replies(
    store: &mut (impl AsyncBufRead + Unpin),
    peer: &mut (impl AsyncWrite + Unpin),
    sent: &AtomicU64,
) -> io::Result<()> {
    loop {
        let bytes = store.fill_buf().await?;
        let length = bytes.len();
        if length == 0 {
            return Err(closed());
        }
        send(peer, bytes).await?;
        store.consume(length);
        sent.fetch_add(length as u64, Ordering::Relaxed);
    }
}

fn forbidden() -> io::Error {
    io::Error::new(
        io::ErrorKind::PermissionDenied,
        "the peer sent a request that is not part of a copy",
    )
}
