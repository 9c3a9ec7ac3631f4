//! Pipes two streams into each other, and passes the bytes of one direction to a counter or a
//! filter.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Buffer size in bytes for the direction that carries the data. It is large, because all data of a
/// store passes through it.
pub(crate) const DATA_BUFFER: usize = 256 * 1024;

/// Buffer size in bytes for the other direction, which carries only acknowledgements.
pub(crate) const REPLY_BUFFER: usize = 8 * 1024;

pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Duplex for S {}

pub(crate) fn garbled(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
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

/// A wrapper that passes all bytes read from a stream to the callback `show`. The read fails if the
/// callback rejects the bytes.
#[derive(Debug)]
pub(crate) struct Tapped<S, F> {
    stream: S,
    show: F,
}

impl<S, F: FnMut(&[u8]) -> io::Result<()>> Tapped<S, F> {
    /// Calls `show` with the bytes from `stream` before the reader gets them.
    pub(crate) fn new(stream: S, show: F) -> Self {
        Self { stream, show }
    }
}

impl<S: AsyncRead + Unpin, F: FnMut(&[u8]) -> io::Result<()> + Unpin> AsyncRead for Tapped<S, F> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(context, buffer);
        if let Err(error) = (self.show)(&buffer.filled()[before..]) {
            // Remove the rejected bytes from the buffer, so that they never reach the reader.
            buffer.set_filled(before);
            return Poll::Ready(Err(error));
        }
        polled
    }
}

impl<S: AsyncWrite + Unpin, F: Unpin> AsyncWrite for Tapped<S, F> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
