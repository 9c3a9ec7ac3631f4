//! Wraps TCP and Unix sockets in one type, and provides an async variant of that type.

use std::io::{self, IoSlice, Read, Write};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::{AsRawFd, RawFd};

use dynomite_protocol::config::Endpoint;
use rustix::net::{RecvFlags, SendFlags, recv, send};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::Interest;
use tokio::net::{TcpStream, UnixStream};

use crate::limits::KEEP_ALIVE_INTERVAL;

/// Formats an address for `CLIENT LIST`. A Unix socket is shown as `unix:0`, because tools that
/// parse that list expect a port.
pub(crate) fn shown_address(address: Option<SocketAddr>) -> String {
    address.map_or_else(
        || "unix:0".to_owned(),
        |it| SocketAddr::new(it.ip().to_canonical(), it.port()).to_string(),
    )
}

/// A connected socket that never blocks.
#[derive(Debug)]
pub(crate) struct Socket(socket2::Socket);

impl Socket {
    pub(crate) async fn connect(endpoint: &Endpoint) -> io::Result<Self> {
        match endpoint {
            Endpoint::Tcp(host, port) => {
                let stream = TcpStream::connect((host.as_str(), *port)).await?;
                Self::tcp(stream.into_std()?.into())
            }
            Endpoint::Unix(path) => {
                let stream = UnixStream::connect(path).await?;
                Ok(Self::unix(stream.into_std()?.into()))
            }
        }
    }

    pub(crate) fn tcp(socket: socket2::Socket) -> io::Result<Self> {
        socket.set_tcp_nodelay(true)?;
        let keep_alive = TcpKeepalive::new()
            .with_time(KEEP_ALIVE_INTERVAL)
            .with_interval(KEEP_ALIVE_INTERVAL);
        socket.set_tcp_keepalive(&keep_alive)?;
        Ok(Self(socket))
    }

    pub(crate) fn unix(socket: socket2::Socket) -> Self {
        Self(socket)
    }

    /// The address of the other side, for the log.
    pub(crate) fn remote(&self) -> String {
        let address = self.0.peer_addr().ok().and_then(|it| it.as_socket());
        address.map_or_else(
            || "unknown".to_owned(),
            |it| it.ip().to_canonical().to_string(),
        )
    }

    pub(crate) fn local(&self) -> String {
        shown_address(self.0.local_addr().ok().and_then(|it| it.as_socket()))
    }

    /// Sends a final message, unless that would block.
    pub(crate) fn say(&self, text: &[u8]) {
        if let Err(error) = self.0.send(text) {
            tracing::trace!(%error, "cannot send the last message of a connection");
        }
    }

    /// Corks the socket, so that the last answer and the close arrive together. Otherwise a client
    /// could send its next request between the two.
    pub(crate) fn hold_back(&self) {
        if let Err(error) = self.0.set_tcp_cork(true) {
            tracing::trace!(%error, "cannot cork a closing connection");
        }
    }

    /// Sends the TCP ACK now. The kernel would delay it by up to 40 ms, to combine it with outgoing
    /// data.
    pub(crate) fn acknowledge(&self) {
        if let Err(error) = self.0.set_tcp_quickack(true) {
            tracing::trace!(%error, "cannot set TCP_QUICKACK on a connection");
        }
    }

    pub(crate) fn shutdown_write(&self) {
        if let Err(error) = self.0.shutdown(Shutdown::Write) {
            tracing::trace!(%error, "cannot shut down a connection");
        }
    }
}

impl AsRawFd for Socket {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

// Reads and writes use `rustix`, which calls the kernel directly and is faster here. In a
// multi-threaded process, the C library makes each such call a cancellation point, which costs
// time.
impl Read for &Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        Ok(recv(&self.0, buffer, RecvFlags::empty())?.0)
    }
}

impl Write for &Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(send(&self.0, bytes, SendFlags::NOSIGNAL)?)
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        match pieces {
            [only] => self.write(only),
            _ => self.0.send_vectored(pieces),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// An async socket, with which the background thread runs a TLS handshake or queries the store. It
/// wraps Tokio's `TcpStream` only to wait for readiness, so it works for a Unix socket too.
pub(crate) struct AsyncSocket(TcpStream);

impl AsyncSocket {
    pub(crate) fn new(socket: Socket) -> io::Result<Self> {
        TcpStream::from_std(socket.0.into()).map(Self)
    }

    pub(crate) fn shutdown_write(&self) -> io::Result<()> {
        SockRef::from(&self.0).shutdown(Shutdown::Write)
    }

    pub(crate) fn into_socket(self) -> io::Result<Socket> {
        Ok(Socket(self.0.into_std()?.into()))
    }

    /// Calls `read` when there are bytes. The end of the stream is an error.
    pub(crate) async fn read_by(
        &self,
        mut read: impl FnMut(&socket2::Socket) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let read = || read(&SockRef::from(&self.0));
        match self.0.async_io(Interest::READABLE, read).await? {
            0 => Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "the other side closed the connection",
            )),
            count => Ok(count),
        }
    }

    pub(crate) async fn read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.read_by(|mut socket| socket.read(buffer)).await
    }

    /// Calls `write` when the socket is writable.
    pub(crate) async fn write_by(
        &self,
        mut write: impl FnMut(&socket2::Socket) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let write = || write(&SockRef::from(&self.0));
        self.0.async_io(Interest::WRITABLE, write).await
    }

    pub(crate) async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let count = self.write_by(|mut socket| socket.write(bytes)).await?;
            bytes = &bytes[count..];
        }
        Ok(())
    }
}

pub(crate) fn would_block(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::WouldBlock
}
