//! Binds the listening sockets: for clients, for peers, for the other programs of the node, and for
//! the admin port.

use std::fs::Permissions;
use std::io;
use std::net::{Ipv6Addr, SocketAddr, ToSocketAddrs as _};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};

use anyhow::Context as _;
use dynomite_protocol::config::Endpoint;
use socket2::{Domain, SockAddr, Type};

use crate::socket::{Socket, shown_address};

/// The file mode of the Unix socket for trusted local clients. Only its owner and its Unix group
/// may connect.
const LOCAL_SOCKET_MODE: u32 = 0o660;

/// A bound listener that never blocks.
#[derive(Debug)]
pub(crate) struct Listener(socket2::Socket);

/// Binds an endpoint. A stale Unix socket is replaced.
pub(crate) fn bind(endpoint: &Endpoint, backlog: u32) -> anyhow::Result<Listener> {
    let context = || format!("cannot listen at {endpoint}");
    let socket = match endpoint {
        Endpoint::Tcp(host, port) => {
            let addresses = (host.as_str(), *port).to_socket_addrs();
            let address = addresses.with_context(context)?.next();
            let pod_addresses = std::env::var("POD_IPS").unwrap_or_default();
            bind_tcp(address.with_context(context)?, &pod_addresses)
        }
        Endpoint::Unix(path) => bind_unix(path),
    };
    let listener = socket.and_then(|socket| Listener::new(socket, backlog));
    listener.with_context(context)
}

/// Binds the socket for trusted clients. Its permissions are set before anybody can connect.
pub(crate) fn bind_local(path: &str, backlog: u32) -> anyhow::Result<Listener> {
    let listener = bind_unix(path).and_then(|socket| {
        std::fs::set_permissions(path, Permissions::from_mode(LOCAL_SOCKET_MODE))?;
        Listener::new(socket, backlog)
    });
    listener.with_context(|| format!("localSocket: cannot listen at {path}"))
}

fn bind_unix(path: &str) -> io::Result<socket2::Socket> {
    let is_socket = std::fs::metadata(path).is_ok_and(|file| file.file_type().is_socket());
    if is_socket && std::os::unix::net::UnixStream::connect(path).is_err() {
        std::fs::remove_file(path)?;
    }
    let socket = socket2::Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.bind(&SockAddr::unix(path)?)?;
    Ok(socket)
}

/// Binds a TCP socket. In a pod that has an IPv6 address, `0.0.0.0` binds both IPv4 and IPv6. That
/// is automatic and has no setting, because Netflix's Dynomite must be able to read the same
/// configuration file.
fn bind_tcp(mut address: SocketAddr, pod_addresses: &str) -> io::Result<socket2::Socket> {
    let has_ipv6 = pod_addresses
        .split(',')
        .any(|text| text.parse::<Ipv6Addr>().is_ok());
    let both_families = has_ipv6 && address.ip().is_unspecified();
    if both_families {
        address.set_ip(Ipv6Addr::UNSPECIFIED.into());
    }
    let socket = socket2::Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if both_families {
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

impl Listener {
    fn new(socket: socket2::Socket, backlog: u32) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        socket.listen(i32::try_from(backlog).unwrap_or(i32::MAX))?;
        Ok(Self(socket))
    }

    /// The next connection, and the address that it comes from.
    pub(crate) fn accept(&self) -> io::Result<(Socket, String)> {
        let (socket, address) = self.0.accept()?;
        socket.set_nonblocking(true)?;
        let address = address.as_socket();
        let socket = match address {
            Some(_) => Socket::tcp(socket)?,
            None => Socket::unix(socket),
        };
        Ok((socket, shown_address(address)))
    }

    /// Converts this into a standard TCP listener. `None` for a Unix socket.
    pub(crate) fn into_tcp(self) -> Option<std::net::TcpListener> {
        self.0.local_addr().ok()?.as_socket()?;
        Some(self.0.into())
    }
}

impl AsRawFd for Listener {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;

    const DUAL_STACK: &str = "192.0.2.7,2001:db8::7";

    #[test]
    fn a_dual_stack_pod_accepts_clients_of_both_families() -> anyhow::Result<()> {
        for (address, pod) in [("0.0.0.0:0", "192.0.2.7"), ("127.0.0.1:0", DUAL_STACK)] {
            assert!(bind_tcp(address.parse()?, pod)?.local_addr()?.is_ipv4());
        }
        if std::net::TcpListener::bind("[::1]:0").is_err() {
            test_tier::skip("this machine has no IPv6 on loopback");
            return Ok(());
        }
        let listener = Listener::new(bind_tcp("0.0.0.0:0".parse()?, DUAL_STACK)?, 8)?;
        listener.0.set_nonblocking(false)?;
        let address = listener.0.local_addr()?.as_socket_ipv6();
        let port = address.context("an IPv6 address")?.port();
        for host in ["127.0.0.1", "::1"] {
            let client = TcpStream::connect((host, port))?;
            assert_eq!(listener.accept()?.1, client.local_addr()?.to_string());
        }
        Ok(())
    }
}
