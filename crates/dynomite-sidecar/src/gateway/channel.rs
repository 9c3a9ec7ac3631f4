//! Relays and compresses the bytes of a *channel*: a replication connection between this node's
//! engine and a replica in another datacenter.

use std::convert::Infallible;
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::time::Duration;

use dynomite_protocol::home::CHANNEL_MARK;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use zstd::stream::raw::{CParameter, DParameter, Decoder, Operation as _};
use zstd::stream::write::Encoder;

/// Sets the zstd window to 32 KiB. The window is small because a node has two connections for each
/// remote replica, and each connection has its own buffers.
const WINDOW_LOG: u32 = 15;
const BUFFER: usize = 1 << WINDOW_LOG;
const LEVEL: i32 = 1;
/// Timeout for a replication connection that carries no data. The engines disconnect after half
/// this time, but the sidecar would not notice that while it is blocked in a write.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Connects to the local engine, and announces that this connection replicates with `datacenter`.
pub(crate) async fn to_engine(feed: SocketAddr, datacenter: &str) -> io::Result<TcpStream> {
    let mut engine = timeout(IDLE_TIMEOUT, TcpStream::connect(feed)).await??;
    engine.set_nodelay(true)?;
    engine
        .write_all(&[&[CHANNEL_MARK], datacenter.as_bytes(), b"\n"].concat())
        .await?;
    Ok(engine)
}

/// Relays both ways between the local engine and the remote replica. Returns why the connection has
/// ended.
pub(crate) async fn carry(mut engine: TcpStream, remote: impl AsyncRead + AsyncWrite) -> io::Error {
    let (from_engine, to_engine) = engine.split();
    let (from_remote, to_remote) = tokio::io::split(remote);
    let Err(error) = tokio::select! {
        ended = compress(from_engine, to_remote) => ended,
        ended = expand(from_remote, to_engine) => ended,
    };
    error
}

async fn compress(
    mut engine: impl AsyncRead + Unpin,
    mut remote: impl AsyncWrite + Unpin,
) -> io::Result<Infallible> {
    let mut encoder = Encoder::new(Vec::new(), LEVEL)?;
    encoder.set_parameter(CParameter::WindowLog(WINDOW_LOG))?;
    let mut plain = Vec::with_capacity(BUFFER);
    while engine.read_buf(&mut plain).await? > 0 {
        encoder.write_all(&plain)?;
        // Flush at once, because a client may be waiting for these bytes.
        encoder.flush()?;
        remote.write_all(encoder.get_ref()).await?;
        remote.flush().await?;
        encoder.get_mut().clear();
        plain.clear();
    }
    Err(io::Error::other("this node's engine hung up"))
}

async fn expand(
    mut remote: impl AsyncRead + Unpin,
    mut engine: impl AsyncWrite + Unpin,
) -> io::Result<Infallible> {
    let mut decoder = Decoder::new()?;
    decoder.set_parameter(DParameter::WindowLogMax(WINDOW_LOG))?;
    let (mut packed, mut plain) = (Vec::with_capacity(BUFFER), vec![0; BUFFER]);
    while let Ok(1..) = timeout(IDLE_TIMEOUT, remote.read_buf(&mut packed)).await? {
        let mut rest = packed.as_slice();
        loop {
            let step = decoder.run_on_buffers(rest, &mut plain)?;
            rest = &rest[step.bytes_read..];
            timeout(IDLE_TIMEOUT, engine.write_all(&plain[..step.bytes_written])).await??;
            // Stop only if the output buffer is not full, because otherwise the decoder may have
            // more output.
            if rest.is_empty() && step.bytes_written < plain.len() {
                break;
            }
        }
        packed.clear();
    }
    Err(io::Error::other("the other side hung up"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn every_byte_arrives_without_an_end_of_the_stream() {
        for length in [1, BUFFER - 1, BUFFER, BUFFER + 1, 20 * BUFFER] {
            let plain: Vec<u8> = (0..=250).cycle().take(length).collect();
            let (mut packed, mut arrived) = (Vec::new(), Vec::new());
            compress(plain.as_slice(), &mut packed).await.unwrap_err();
            assert!(packed.len() < 20 + length / 10, "{length}");
            expand(packed.as_slice(), &mut arrived).await.unwrap_err();
            assert!(arrived == plain, "{length}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn silence_and_a_large_window_end_a_channel() {
        let (silent, _open) = tokio::io::duplex(1);
        let error = expand(silent, Vec::new()).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        let packed = zstd::encode_all(vec![7; 20 * BUFFER].as_slice(), LEVEL).unwrap();
        let error = expand(packed.as_slice(), Vec::new()).await.unwrap_err();
        assert!(error.to_string().contains("memory"), "{error}");
    }
}
