//! Listeners: for clients, for peers, for the admin port.

use std::net::{Ipv6Addr, SocketAddr};

use anyhow::Context as _;
use dynomite_engine::SessionKind;
use dynomite_protocol::config::Endpoint;
use tokio::net::{TcpListener, TcpSocket, UnixListener, lookup_host};
use tokio::sync::mpsc::Sender;

use crate::event::DriverEvent;
use crate::limits::ACCEPT_PAUSE;
use crate::socket::Socket;

/// A bound listener.
pub(crate) enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener),
}

/// Binds an endpoint. A stale Unix socket is replaced.
pub(crate) async fn bind(endpoint: &Endpoint, backlog: u32) -> anyhow::Result<Listener> {
    let context = || format!("cannot listen at {endpoint}");
    match endpoint {
        Endpoint::Tcp(host, port) => {
            let mut addresses = lookup_host((host.as_str(), *port))
                .await
                .with_context(context)?;
            let address = addresses.next().with_context(context)?;
            let pod_addresses = std::env::var("POD_IPS").unwrap_or_default();
            let listener = bind_tcp(address, &pod_addresses, backlog).with_context(context)?;
            Ok(Listener::Tcp(listener))
        }
        Endpoint::Unix(path) => {
            let stale = std::os::unix::net::UnixStream::connect(path).is_err();
            if stale && std::path::Path::new(path).exists() {
                std::fs::remove_file(path).with_context(context)?;
            }
            Ok(Listener::Unix(
                UnixListener::bind(path).with_context(context)?,
            ))
        }
    }
}

/// In a pod that has an IPv6 address, `0.0.0.0` means both families. The configuration cannot say
/// so, because Netflix's engine reads the same file.
fn bind_tcp(
    mut address: SocketAddr,
    pod_addresses: &str,
    backlog: u32,
) -> std::io::Result<TcpListener> {
    let has_ipv6 = pod_addresses
        .split(',')
        .any(|text| text.parse::<Ipv6Addr>().is_ok());
    let both_families = has_ipv6 && address.ip().is_unspecified();
    if both_families {
        address.set_ip(Ipv6Addr::UNSPECIFIED.into());
    }
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    if both_families {
        socket2::SockRef::from(&socket).set_only_v6(false)?;
    }
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(backlog)
}

impl Listener {
    async fn accept(&self) -> std::io::Result<(Socket, String)> {
        match self {
            Self::Tcp(listener) => {
                let (stream, address) = listener.accept().await?;
                let address = SocketAddr::new(address.ip().to_canonical(), address.port());
                Ok((Socket::tcp(stream)?, address.to_string()))
            }
            Self::Unix(listener) => {
                let (stream, _) = listener.accept().await?;
                Ok((Socket::Unix(stream), "unix".to_owned()))
            }
        }
    }

    /// Accepts until the driver ends. Errors are temporary or concern one connection.
    pub(crate) async fn serve(self, kind: fn(String) -> SessionKind, events: Sender<DriverEvent>) {
        loop {
            match self.accept().await {
                Ok((socket, address)) => {
                    let kind = kind(address);
                    if events
                        .send(DriverEvent::Accepted(socket, kind))
                        .await
                        .is_err()
                    {
                        return;
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    const DUAL_STACK: &str = "192.0.2.7,2001:db8::7";

    #[tokio::test]
    async fn a_dual_stack_pod_accepts_clients_of_both_families() -> anyhow::Result<()> {
        for (address, pod) in [("0.0.0.0:0", "192.0.2.7"), ("127.0.0.1:0", DUAL_STACK)] {
            assert!(bind_tcp(address.parse()?, pod, 8)?.local_addr()?.is_ipv4());
        }
        if std::net::TcpListener::bind("[::1]:0").is_err() {
            println!("this machine has no IPv6");
            return Ok(());
        }
        let listener = bind_tcp("0.0.0.0:0".parse()?, DUAL_STACK, 8)?;
        assert!(listener.local_addr()?.is_ipv6());
        let port = listener.local_addr()?.port();
        let listener = Listener::Tcp(listener);
        for host in ["127.0.0.1", "::1"] {
            let client = TcpStream::connect((host, port)).await?;
            assert_eq!(listener.accept().await?.1, client.local_addr()?.to_string());
        }
        Ok(())
    }
}
