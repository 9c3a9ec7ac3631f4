//! Defines the *route*, with which a caller from another datacenter says which replica it wants to
//! reach. The route is sent as the application protocol (ALPN) of the TLS handshake. The server
//! name (SNI) cannot carry the route, because that name must match the nodes' certificate.

use std::fmt;

use dynomite_api::Token;
use dynomite_api::contract::{NodeDesired, Peer};

const PREFIX: &str = "dynomite-link/";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    /// The caller's datacenter. The receiver uses it to choose the CA that must have signed the
    /// caller's certificate.
    pub(crate) from: String,
    pub(crate) token: Token,
    /// The index of the replica's rack among the token's racks, in alphabetical order.
    pub(crate) index: usize,
}

pub(crate) enum Replica<'a> {
    Own,
    Peer(&'a Peer),
}

impl Route {
    pub(crate) fn parse(protocol: &[u8]) -> Option<Self> {
        let mut parts = str::from_utf8(protocol)
            .ok()?
            .strip_prefix(PREFIX)?
            .splitn(3, '/');
        Some(Self {
            from: parts.next()?.to_owned(),
            token: parts.next()?.parse().ok()?,
            index: parts.next()?.parse().ok()?,
        })
    }

    /// Finds the requested replica, which is always in this node's own datacenter.
    pub(crate) fn replica<'a>(&self, desired: &'a NodeDesired) -> Option<Replica<'a>> {
        let own = &desired.node;
        let peers = desired
            .peers
            .iter()
            .filter(|peer| peer.token == self.token && peer.datacenter == own.datacenter);
        let mut replicas: Vec<_> = peers
            .map(|peer| (&peer.rack, Replica::Peer(peer)))
            .collect();
        replicas.extend((own.token == self.token).then_some((&own.rack, Replica::Own)));
        replicas.sort_by_key(|(rack, _)| *rack);
        Some(replicas.into_iter().nth(self.index)?.1)
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}/{}/{}", self.from, self.token, self.index)
    }
}
