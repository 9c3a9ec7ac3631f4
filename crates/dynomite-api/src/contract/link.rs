//! Defines a link, which tells a node how to reach and authenticate the ring of another datacenter.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// How to reach and authenticate the ring of another datacenter. The values come from the Secret
/// `<cluster>-link` that the other ring publishes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DatacenterLink {
    /// The other datacenter's name.
    pub datacenter: String,
    /// The host name or address of its gateway, the Service that leads to its nodes.
    pub host: String,
    /// The port of its gateway.
    pub port: u16,
    /// A name for which the certificate of its nodes is valid.
    pub server_name: String,
    /// The CAs of its nodes, PEM.
    pub authorities: String,
    /// How many replicas each token has there.
    pub replicas: usize,
}

impl DatacenterLink {
    /// The prefix of the connection error that a node reports when one ring rejects the
    /// certificates of the other.
    pub const DISTRUST: &str = "new connections fail";
}

impl super::NodeDesired {
    /// The link to a datacenter, if the node has one.
    pub fn link(&self, datacenter: &str) -> Option<&DatacenterLink> {
        self.links.iter().find(|link| link.datacenter == datacenter)
    }
}

/// Whether an address cannot belong to another machine, like a loopback address. Such an address
/// must not be used for a remote datacenter, because the ring would send its writes to itself.
pub fn is_unreachable(address: &IpAddr) -> bool {
    let local = match address {
        IpAddr::V4(v4) => v4.is_link_local() || v4.is_broadcast(),
        IpAddr::V6(v6) => {
            v6.is_unicast_link_local()
                || v6
                    .to_ipv4_mapped()
                    .is_some_and(|v4| is_unreachable(&v4.into()))
        }
    };
    local || address.is_loopback() || address.is_unspecified() || address.is_multicast()
}
