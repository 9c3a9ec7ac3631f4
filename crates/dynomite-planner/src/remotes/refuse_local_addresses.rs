//! Decides which addresses are refused for a remote datacenter, in its URL and in its answer.

use std::net::IpAddr;

/// Whether an address cannot belong to another machine. With such an address, a ring would write to
/// itself.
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
