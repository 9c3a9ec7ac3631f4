//! Chooses the address of each peer. Resolves host names while the operator supplies no addresses.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use dynomite_api::contract::Peer;
use dynomite_protocol::seeds::Seed;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::driver_channels::SidecarView;

/// For how long after the operator's last call the peer addresses from the operator are preferred
/// over DNS. This covers several reconciliations, and the operator sends a pod's new address within
/// one reconciliation.
const OPERATOR_ADDRESS_TTL: Duration = Duration::from_secs(30);

/// Interval between two rounds of DNS lookups. The peer addresses that the engine gets are
/// therefore about this old.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// Limit on concurrent DNS lookups. Each lookup occupies a thread.
const LOOKUPS: usize = 4;

/// Timeout for one DNS lookup.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether the operator's addresses are recent enough to be preferred.
pub(super) fn is_operator_fresh(view: &SidecarView) -> bool {
    view.operator_heard_at
        .is_some_and(|at| at.elapsed() < OPERATOR_ADDRESS_TTL)
}

/// Builds the engine's list of peers (the seeds), in the same order as `peers`.
///
/// A peer without an address is never left out, because the engine would give that peer's token
/// range to a neighbour. Such a peer keeps its last known address, or else is listed by host name.
pub(super) fn seeds(
    peers: &[Peer],
    operator_fresh: bool,
    resolved: &HashMap<String, IpAddr>,
) -> Vec<Seed> {
    let peers = peers.iter().map(|peer| Seed {
        host: host(peer, operator_fresh, resolved),
        port: peer.port,
        rack: peer.rack.clone(),
        datacenter: peer.datacenter.clone(),
        token: dynomite_protocol::token::Token(peer.token.0),
    });
    peers.collect()
}

fn host(peer: &Peer, operator_fresh: bool, resolved: &HashMap<String, IpAddr>) -> String {
    let seen = peer.address.clone();
    let found = resolved.get(&peer.host).map(IpAddr::to_string);
    let best = if operator_fresh {
        seen.or(found)
    } else {
        found.or(seen)
    };
    best.unwrap_or_else(|| peer.host.clone())
}

/// A cache of the peers' IP addresses by host name. All clones share the cache.
#[derive(Clone, Debug)]
pub(super) struct Resolver {
    known: Arc<RwLock<HashMap<String, IpAddr>>>,
}

impl Resolver {
    /// Resolves the peers' host names in the background, until the last clone is dropped.
    pub(super) fn spawn(view: watch::Receiver<SidecarView>) -> Self {
        let resolver = Self {
            known: Arc::default(),
        };
        let known = Arc::downgrade(&resolver.known);
        tokio::spawn(async move {
            while let Some(known) = known.upgrade() {
                round(&view, &known).await;
                drop(known);
                crate::rhythm::wait(LOOKUP_INTERVAL).await;
            }
        });
        resolver
    }

    /// The last known address of each peer, by host name.
    pub(super) fn known(&self) -> HashMap<String, IpAddr> {
        self.known
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

async fn round(view: &watch::Receiver<SidecarView>, known: &RwLock<HashMap<String, IpAddr>>) {
    let desired = view.borrow().desired.clone();
    let peers = desired.as_ref().map_or(&[][..], |desired| &desired.peers);
    let operator_fresh = is_operator_fresh(&view.borrow());
    if operator_fresh {
        // Cache the operator's addresses too. Otherwise the stale result of an earlier lookup would
        // be used again when the operator stops calling.
        let told = |peer: &Peer| Some((peer.host.clone(), peer.address.as_ref()?.parse().ok()?));
        let mut known = known.write().unwrap_or_else(PoisonError::into_inner);
        known.extend(peers.iter().filter_map(told));
    }
    let mut hosts = wanted(peers, operator_fresh).into_iter();
    let mut running: JoinSet<_> = hosts.by_ref().take(LOOKUPS).map(look_up).collect();
    while let Some(found) = running.join_next().await {
        if let Ok((host, Some(address))) = found {
            let mut known = known.write().unwrap_or_else(PoisonError::into_inner);
            known.insert(host, address);
        }
        if let Some(host) = hosts.next() {
            running.spawn(look_up(host));
        }
    }
    let mut known = known.write().unwrap_or_else(PoisonError::into_inner);
    known.retain(|host, _| peers.iter().any(|peer| peer.host == *host));
}

/// The host names that need a DNS lookup, because the operator has supplied no recent address for
/// them.
fn wanted(peers: &[Peer], operator_fresh: bool) -> Vec<String> {
    let to_resolve = peers
        .iter()
        .filter(|peer| !operator_fresh || peer.address.is_none());
    to_resolve.map(|peer| peer.host.clone()).collect()
}

/// Resolves one host. After a failure the caller keeps the last known address.
async fn look_up(host: String) -> (String, Option<IpAddr>) {
    let looked = tokio::net::lookup_host((host.as_str(), 0));
    let found = match tokio::time::timeout(LOOKUP_TIMEOUT, looked).await {
        Ok(Ok(mut addresses)) => addresses.next().map(|address| address.ip()),
        Ok(Err(error)) => {
            tracing::debug!(host, %error, "a peer was not found by name");
            None
        }
        Err(_) => None,
    };
    (host, found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{self, peer};

    #[test]
    fn the_best_address_is_taken_and_no_peer_is_lost() {
        let (seen, found) = (Some("10.0.0.1"), Some("10.0.0.2"));
        let name = "ring-dc1-b-1.ring-nodes.default.svc.cluster.local";
        // Each case: whether the operator has called recently, the address from the operator, the
        // address from DNS, and the expected host.
        let cases = [
            (true, seen, found, "10.0.0.1"),
            (true, seen, None, "10.0.0.1"),
            (true, None, found, "10.0.0.2"),
            (true, None, None, name),
            (false, seen, found, "10.0.0.2"),
            (false, seen, None, "10.0.0.1"),
            (false, None, found, "10.0.0.2"),
            (false, None, None, name),
        ];
        for (fresh, seen, found, want) in cases {
            let peer = Peer {
                address: seen.map(str::to_owned),
                ..peer("dc1-b", 1, 7)
            };
            let resolved = found.map(|text| (peer.host.clone(), text.parse().unwrap()));
            let list = seeds(&[peer], fresh, &resolved.into_iter().collect());
            assert_eq!(list[0].host, want, "{fresh} {seen:?} {found:?}");
        }
    }

    #[test]
    fn only_hosts_without_a_fresh_address_are_resolved() {
        let told = peer("dc1-b", 0, 1);
        let untold = Peer {
            address: None,
            ..peer("dc1-b", 1, 2)
        };
        let peers = [told.clone(), untold.clone()];
        assert_eq!(wanted(&peers, true), std::slice::from_ref(&untold.host));
        assert_eq!(wanted(&peers, false), [told.host, untold.host]);
    }

    #[tokio::test]
    async fn a_peer_that_has_moved_keeps_its_address_when_the_operator_falls_silent() {
        let mut moved = peer("dc1-b", 0, 1);
        moved.address = Some("192.0.2.2".to_owned());
        let (_view, shown) = watch::channel(SidecarView {
            desired: Some(Arc::new(dynomite_api::contract::NodeDesired {
                peers: vec![moved.clone()],
                ..fixture::desired()
            })),
            operator_heard_at: Some(tokio::time::Instant::now()),
            ..fixture::view()
        });
        let before = (moved.host.clone(), "192.0.2.1".parse().unwrap());
        let known = RwLock::new(HashMap::from([before]));
        round(&shown, &known).await;
        let list = seeds(&[moved], false, &known.into_inner().unwrap());
        assert_eq!(list[0].host, "192.0.2.2");
    }

    #[tokio::test]
    async fn an_address_stays_when_its_name_is_not_found_any_more() {
        let mut named = peer("dc1-b", 0, 1);
        named.host = "localhost".to_owned();
        let mut lost = peer("dc1-b", 1, 2);
        lost.host = "no such name".to_owned();
        let (_view, shown) = watch::channel(SidecarView {
            desired: Some(Arc::new(dynomite_api::contract::NodeDesired {
                peers: vec![named, lost],
                ..fixture::desired()
            })),
            operator_heard_at: None,
            ..fixture::view()
        });
        let old: IpAddr = "192.0.2.9".parse().unwrap();
        let known = RwLock::new(HashMap::from([
            ("no such name".to_owned(), old),
            ("not a peer".to_owned(), old),
        ]));
        round(&shown, &known).await;
        let known = known.into_inner().unwrap();
        assert!(known["localhost"].is_loopback());
        assert_eq!(known["no such name"], old);
        assert_eq!(known.len(), 2);
    }
}
