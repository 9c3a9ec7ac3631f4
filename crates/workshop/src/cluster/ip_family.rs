//! Assigns the IP addresses of the test cluster. They lie in 198.18.0.0/15, which is reserved for
//! tests, or in an IPv6 unique local range, so they do not shadow any real address.

use std::net::{IpAddr, Ipv6Addr};

use super::locations::Node;

/// The IP family of all nodes, pods and Services. The cluster is never dual-stack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum IpFamily {
    #[default]
    V4,
    V6,
}

impl IpFamily {
    fn address(self, [range, subnet, host]: [u8; 3]) -> IpAddr {
        match self {
            Self::V4 => [198, range, subnet, host].into(),
            Self::V6 => Ipv6Addr::new(
                0xfd00,
                198,
                range.into(),
                subnet.into(),
                0,
                0,
                0,
                host.into(),
            )
            .into(),
        }
    }

    fn with_prefix(self, address: IpAddr, [of_v4, of_v6]: [u8; 2]) -> String {
        format!("{address}/{}", if self == Self::V4 { of_v4 } else { of_v6 })
    }

    /// The control plane's address in the nodes' network.
    pub(super) fn control_plane(self) -> IpAddr {
        self.address([18, 0, 1])
    }

    pub(super) fn node(self, node: Node) -> IpAddr {
        self.address([18, 0, 10 + node.index])
    }

    /// Formats `address` with the prefix length of the nodes' network.
    pub(super) fn among_nodes(self, address: IpAddr) -> String {
        self.with_prefix(address, [24, 64])
    }

    pub(super) fn services(self) -> String {
        self.with_prefix(self.address([18, 64, 0]), [18, 112])
    }

    /// The first Service address, which Kubernetes gives to its own API.
    pub(super) fn api_service(self) -> IpAddr {
        self.address([18, 64, 1])
    }

    pub(super) fn dns_service(self) -> IpAddr {
        self.address([18, 64, 10])
    }

    pub(super) fn pods(self) -> String {
        self.with_prefix(self.address([19, 0, 0]), [16, 48])
    }

    pub(super) fn pods_of(self, node: Node) -> String {
        self.with_prefix(self.address([19, node.index, 0]), [24, 64])
    }

    /// The wildcard address.
    pub(super) fn any(self) -> &'static str {
        match self {
            Self::V4 => "0.0.0.0",
            Self::V6 => "::",
        }
    }

    /// A shell command that enables IP forwarding in a network namespace. For IPv6 it also turns
    /// off duplicate address detection, so that new addresses work at once.
    pub(super) fn forwarding(self) -> &'static str {
        match self {
            Self::V4 => "echo 1 > /proc/sys/net/ipv4/ip_forward",
            Self::V6 => {
                "cd /proc/sys/net/ipv6/conf && echo 1 > all/forwarding && echo 0 | tee */accept_dad"
            }
        }
    }
}
