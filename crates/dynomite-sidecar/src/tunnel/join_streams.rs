//! Joins two streams, and counts the bytes of one direction.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::io::{AsyncRead, AsyncWrite};

use super::tap::Tapped;

/// The buffer of the direction that carries the data, bytes: large, because a
/// whole store passes through it.
pub(super) const DATA_BUFFER: usize = 256 * 1024;

/// The buffer of the other direction, bytes: it carries acknowledgements.
pub(super) const REPLY_BUFFER: usize = 8 * 1024;

pub(super) fn garbled(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// Copies both ways until both streams end, and adds the bytes from `source` to `count`.
pub(crate) async fn pipe<S, T>(source: S, mut target: T, count: &AtomicU64) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
    T: AsyncRead + AsyncWrite + Unpin,
{
    let mut source = Tapped::new(source, |bytes: &[u8]| {
        count.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Ok(())
    });
    tokio::io::copy_bidirectional_with_sizes(&mut source, &mut target, DATA_BUFFER, REPLY_BUFFER)
        .await?;
    Ok(())
}
