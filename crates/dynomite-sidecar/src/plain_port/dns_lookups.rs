//! Resolves the host names of peers while the operator does not supply their addresses.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use dynomite_api::contract::Peer;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::operator_or_dns_address::is_operator_fresh;
use crate::driver_channels::SidecarView;

/// Pause between two rounds of lookups, and so about the age of an engine's seeds.
const EVERY: Duration = Duration::from_secs(1);

/// Look-ups at a time; each occupies a thread.
const LOOKUPS: usize = 4;

/// How long one look-up is waited for.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The resolved addresses by host name; clones share them.
#[derive(Clone, Debug)]
pub(super) struct Resolver {
    known: Arc<RwLock<HashMap<String, IpAddr>>>,
}

impl Resolver {
    /// Looks peers up in the background, for as long as a clone lives.
    pub(super) fn spawn(view: watch::Receiver<SidecarView>) -> Self {
        let resolver = Self {
            known: Arc::default(),
        };
        let known = Arc::downgrade(&resolver.known);
        tokio::spawn(async move {
            while let Some(known) = known.upgrade() {
                round(&view, &known).await;
                drop(known);
                tokio::time::sleep(EVERY).await;
            }
        });
        resolver
    }

    /// The last address of every peer that was ever found.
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
    let mut hosts = wanted(peers, is_operator_fresh(&view.borrow())).into_iter();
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

/// The hosts that have no fresh address from the operator.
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
    use crate::fixture;

    #[test]
    fn only_hosts_without_a_fresh_address_are_resolved() {
        let told = fixture::peer("dc1-b", 0, 1);
        let untold = Peer {
            address: None,
            ..fixture::peer("dc1-b", 1, 2)
        };
        let peers = [told.clone(), untold.clone()];
        assert_eq!(wanted(&peers, true), std::slice::from_ref(&untold.host));
        assert_eq!(wanted(&peers, false), [told.host, untold.host]);
    }

    #[tokio::test]
    async fn an_address_stays_when_its_name_is_not_found_any_more() {
        let mut named = fixture::peer("dc1-b", 0, 1);
        named.host = "localhost".to_owned();
        let mut lost = fixture::peer("dc1-b", 1, 2);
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
