//! Serves a peer that copies this node's Kvrocks.
//!
//! An empty store needs a workaround. Kvrocks reuses a checkpoint for a second peer only while its
//! write-ahead log has the checkpoint's last write. The checkpoint of an empty store has no write,
//! so Kvrocks would refuse a second peer until the checkpoint expires. But an empty checkpoint is a
//! valid start for any later writes. So the sidecar answers in the store's place, with the names of
//! the checkpoint's files.

use std::io;
use std::path::Path;
use std::sync::atomic::AtomicU64;

use dynomite_protocol::store::volume::STORE_FOLDER;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use super::PEER_RULES;
use super::files::empty_checkpoint;
use super::relay::{line, number};
use crate::copy_stream::Duplex;

pub(super) async fn donate(
    store: impl Duplex,
    peer: impl Duplex,
    data_dir: &Path,
    sent: &AtomicU64,
) -> io::Result<()> {
    let (mut store, mut peer) = (BufReader::new(store), BufReader::new(peer));
    // Pass on a leading `INFO`. The peer's sidecar sends it to learn the size of the data, before
    // it asks for the file names.
    if forward_if("INFO", &mut peer, &mut store).await? {
        let head = line(&mut store).await?;
        let rest = number(&head, "$").map_or(0, |length| length.saturating_add(2));
        let mut reply = head.as_bytes().chain((&mut store).take(rest));
        tokio::io::copy_buf(&mut reply, &mut peer).await?;
    }
    if forward_if("_fetch_meta", &mut peer, &mut store).await?
        && store.fill_buf().await?.starts_with(b"-")
    {
        let folder = data_dir.join(STORE_FOLDER);
        if let Some(names) = tokio::task::spawn_blocking(move || empty_checkpoint(&folder)).await? {
            peer.write_all(format!("{names}\r\n").as_bytes()).await?;
            return peer.shutdown().await;
        }
    }
    PEER_RULES.serve(store, &mut peer, sent).await
}

/// Forwards the peer's next bytes to the store if they are exactly this command, and returns
/// whether they were.
async fn forward_if(
    name: &str,
    peer: &mut BufReader<impl Duplex>,
    store: &mut impl Duplex,
) -> io::Result<bool> {
    let request = redis::cmd(name).get_packed_command();
    let is_next = peer.fill_buf().await? == request;
    if is_next {
        peer.consume(request.len());
        store.write_all(&request).await?;
    }
    Ok(is_next)
}
