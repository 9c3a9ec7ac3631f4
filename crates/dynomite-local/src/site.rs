//! Derives the addresses and ports of a node from its `desired.yaml`.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};

use anyhow::{Context as _, Result, bail};
use dynomite_api::contract::{
    NodeDesired, PORT_CLIENT, PORT_ENGINE_ADMIN, PORT_PEER, PORT_PLAIN, PORT_REPLICATION,
    PORT_SECURE, PORT_STORE_FEED,
};

/// The ports that clients and other nodes connect to. All nodes of a ring have the same ports, on
/// different hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ports {
    pub client: u16,
    pub peer: u16,
    pub plain: u16,
    pub secure: u16,
}

impl Ports {
    /// The ports of a pod.
    pub const STANDARD: Self = Self {
        client: PORT_CLIENT,
        peer: PORT_PEER,
        plain: PORT_PLAIN,
        secure: PORT_SECURE,
    };
    /// The highest possible client port, because the node also uses the next three ports.
    pub const HIGHEST: u16 = u16::MAX - 3;

    /// Four consecutive ports. A local ring avoids the standard ports, because on a laptop some web
    /// server usually has 8080 and 8443.
    pub fn beginning_at(client: u16) -> Self {
        Self {
            client,
            peer: client.saturating_add(1),
            plain: client.saturating_add(2),
            secure: client.saturating_add(3),
        }
    }

    fn of(desired: &NodeDesired) -> Self {
        let named = desired.peers.first().zip(desired.donors.first());
        let named = named.map(|(peer, donor)| (peer.port, donor.port));
        let in_a_row = named.map(|(peer, _)| Self::beginning_at(peer.saturating_sub(1)));
        let in_a_row = in_a_row.filter(|it| named == Some((it.peer, it.secure)));
        in_a_row.unwrap_or(Self::STANDARD)
    }

    /// Writes these ports into a node's configuration.
    pub(crate) fn apply(self, desired: &mut NodeDesired) {
        for peer in &mut desired.peers {
            peer.port = self.peer;
        }
        for donor in &mut desired.donors {
            donor.port = self.secure;
        }
    }
}

/// Where a node listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Site {
    /// The address for clients and other nodes; all addresses if the node's host is a name.
    pub(crate) listen: IpAddr,
    /// The loopback address on which the node's own processes talk to each other.
    pub(crate) local: IpAddr,
    pub ports: Ports,
}

impl Site {
    pub fn of(desired: &NodeDesired) -> Self {
        let ports = Ports::of(desired);
        let any = Ipv4Addr::UNSPECIFIED.into();
        let listen = desired.node.host.parse().unwrap_or(any);
        let local = match listen {
            IpAddr::V4(host) if host.is_loopback() && ports == Ports::STANDARD => host,
            // The node's internal ports are fixed, so each ring on a machine needs its own loopback
            // addresses. Derive them from the client port.
            IpAddr::V4(host) if host.is_loopback() => {
                let [high, low] = ports.client.to_be_bytes();
                Ipv4Addr::new(127, high, low, host.octets()[3])
            }
            _ => Ipv4Addr::LOCALHOST,
        };
        Self {
            listen,
            local: local.into(),
            ports,
        }
    }

    /// Where clients on this machine connect.
    pub fn clients(&self) -> SocketAddr {
        SocketAddr::new(self.reachable(), self.ports.client)
    }

    /// The address at which this machine's programs reach the node.
    pub(crate) fn reachable(&self) -> IpAddr {
        if self.listen.is_unspecified() {
            self.local
        } else {
            self.listen
        }
    }

    /// Whether only this machine can reach the node.
    pub(crate) fn is_on_loopback(&self) -> bool {
        self.listen.is_loopback()
    }

    /// Where the engine asks the sidecar for the seeds, which the sidecar gives only over loopback.
    pub(crate) fn seeds(&self) -> SocketAddr {
        let host = if self.is_on_loopback() {
            self.listen
        } else {
            self.local
        };
        SocketAddr::new(host, self.ports.plain)
    }

    /// Fails if the node could not listen on its ports. Without this check, its processes would
    /// restart in a loop.
    pub(crate) fn check_free(&self) -> Result<()> {
        let Ports {
            client,
            peer,
            plain,
            secure,
        } = self.ports;
        let open = [client, peer, plain, secure].map(|port| (self.listen, port));
        let own = [PORT_ENGINE_ADMIN, PORT_REPLICATION, PORT_STORE_FEED];
        let all = open.into_iter().chain(own.map(|port| (self.local, port)));
        for (host, port) in all.chain([(self.seeds().ip(), plain)]) {
            let address = SocketAddr::new(host, port);
            let Err(error) = TcpListener::bind(address) else {
                continue;
            };
            match error.kind() {
                ErrorKind::AddrInUse if own.contains(&port) || self.ports == Ports::STANDARD => {
                    bail!("{address} is in use: stop the program that listens there")
                }
                ErrorKind::AddrInUse => bail!(
                    "{address} is in use: stop the program that listens there, or choose another \
                     --port (a ring uses four consecutive ports, now {client} to {secure})"
                ),
                ErrorKind::AddrNotAvailable => bail!(
                    "this machine does not have the address {host}: run the node on its own machine"
                ),
                _ => return Err(error).context(format!("cannot listen at {address}")),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::StoreKind;

    use super::*;
    use crate::{Layout, ReplicationOptions};

    fn site(host: &str, ports: Ports) -> Site {
        let hosts = [host, "b", "c"].map(str::to_owned);
        let options = ReplicationOptions::default();
        let layout = Layout::new(&hosts, 1, StoreKind::Redis, ports, options).unwrap();
        Site::of(&layout.documents()[0])
    }

    #[test]
    fn a_document_tells_its_ports() {
        let in_a_row = [1024, 8100, 8102, 8440, Ports::HIGHEST].map(Ports::beginning_at);
        for ports in in_a_row.into_iter().chain([Ports::STANDARD]) {
            assert_eq!(site("127.0.0.1", ports).ports, ports);
        }
    }

    #[test]
    fn only_the_own_processes_reach_the_local_address() {
        for (host, ports, listen, local) in [
            ("127.0.0.2", Ports::STANDARD, "127.0.0.2", "127.0.0.2"),
            (
                "127.0.0.2",
                Ports::beginning_at(8102),
                "127.0.0.2",
                "127.31.166.2",
            ),
            ("192.0.2.7", Ports::STANDARD, "192.0.2.7", "127.0.0.1"),
            ("one.example.com", Ports::STANDARD, "0.0.0.0", "127.0.0.1"),
        ] {
            let site = site(host, ports);
            let found = (site.listen.to_string(), site.local.to_string());
            assert_eq!(found, (listen.to_owned(), local.to_owned()));
        }
    }
}
