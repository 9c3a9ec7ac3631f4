//! Keeps a replication connection (a *channel*) open to each replica of this node's token in every
//! linked datacenter.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use dynomite_api::contract::{DatacenterLink, Donor, NodeDesired};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::channel;
use crate::copy_stream::Tapped;
use crate::driver_channels::SidecarView;
use crate::peer_client::PeerClient;

/// The minimum interval between the starts of two connection attempts. A connection that was open
/// for longer is reopened at once.
const REDIAL_INTERVAL: Duration = Duration::from_secs(1);
/// The time between two checks that a linked ring still accepts new connections.
const TRUST_CHECK_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct LinkErrors {
    /// For each remote replica, why the last connection attempt failed; `None` while the connection
    /// works.
    channels: Vec<Option<String>>,
    distrust: Option<String>,
}

impl LinkErrors {
    fn new(link: &DatacenterLink) -> Self {
        Self {
            channels: vec![None; link.replicas],
            distrust: None,
        }
    }

    fn gravest(&self) -> Option<String> {
        let is_down = self.channels.iter().all(Option::is_some);
        let first = self.channels.first().filter(|_| is_down);
        self.distrust.clone().or_else(|| first?.clone())
    }
}

/// The errors of each linked datacenter, by its name.
type Errors = BTreeMap<String, LinkErrors>;

/// Opens the replication connections to linked datacenters, and records their errors. Clones share
/// the errors.
#[derive(Clone, Debug)]
pub(crate) struct Dialer {
    /// The address at which the local engine accepts replication connections.
    feed: SocketAddr,
    errors: Arc<Mutex<Errors>>,
}

impl Dialer {
    pub(crate) fn new(feed: SocketAddr) -> Self {
        Self {
            feed,
            errors: Arc::default(),
        }
    }

    /// An error for each datacenter in which no replica is reachable, or in which a new connection
    /// would be rejected.
    pub(crate) fn errors(&self) -> BTreeMap<String, String> {
        let all = self.lock();
        all.iter()
            .filter_map(|(name, errors)| Some((name.clone(), errors.gravest()?)))
            .collect()
    }

    /// Keeps replication connections open to the linked datacenters that the operator has
    /// configured. Returns when the sidecar's main loop exits.
    pub(crate) async fn attend(self, client: PeerClient, mut view: watch::Receiver<SidecarView>) {
        loop {
            let desired = view.borrow().desired.clone();
            let links = wanted(desired.as_deref());
            *self.lock() = links
                .iter()
                .map(|link| (link.datacenter.clone(), LinkErrors::new(link)))
                .collect();
            let mut channels = JoinSet::new();
            for link in links {
                let client = client.with_links(desired.clone());
                channels.spawn(self.clone().check_trust(client.clone(), link.clone()));
                for index in 0..link.replicas {
                    channels.spawn(self.clone().redial(
                        client.clone(),
                        link.datacenter.clone(),
                        index,
                    ));
                }
            }
            if view
                .wait_for(|view| wanted(view.desired.as_deref()) != links)
                .await
                .is_err()
            {
                return;
            }
        }
    }

    /// Periodically opens a new connection to a linked datacenter, to check the certificates. Open
    /// connections keep working after either side changes its CA, so only a new connection shows
    /// that the next reconnect would fail.
    async fn check_trust(self, client: PeerClient, link: DatacenterLink) {
        loop {
            tokio::time::sleep(TRUST_CHECK_INTERVAL).await;
            let mut error = client.distrust(&link).await;
            if error.is_some() {
                // Check twice: a pod that is shutting down closes the connection in the same way,
                // but only once.
                error = client.distrust(&link).await;
            }
            if let Some(errors) = self.lock().get_mut(&link.datacenter) {
                errors.distrust =
                    error.map(|it| format!("{}, because {it}", DatacenterLink::DISTRUST));
            }
        }
    }

    async fn redial(self, client: PeerClient, datacenter: String, index: usize) {
        loop {
            let next = Instant::now() + REDIAL_INTERVAL;
            let error = self.carry(&client, &datacenter, index).await;
            self.note(&datacenter, index, Some(error));
            tokio::time::sleep_until(next).await;
        }
    }

    /// Opens a replication connection to one remote replica, and relays it to the local engine.
    /// Returns why the connection has failed or ended.
    async fn carry(&self, client: &PeerClient, datacenter: &str, index: usize) -> String {
        let remote = match client
            .channel(&Donor::in_datacenter(datacenter, index))
            .await
        {
            Ok(remote) => remote,
            Err(error) => return error.to_string(),
        };
        let mut is_heard = false;
        let remote = Tapped::new(remote, |bytes: &[u8]| {
            if !bytes.is_empty() && !std::mem::replace(&mut is_heard, true) {
                self.note(datacenter, index, None);
            }
            Ok(())
        });
        match channel::to_engine(self.feed, datacenter).await {
            Ok(engine) => channel::carry(engine, remote).await.to_string(),
            Err(error) => format!("this node's engine does not answer: {error}"),
        }
    }

    fn note(&self, datacenter: &str, index: usize, error: Option<String>) {
        let mut all = self.lock();
        let Some(last) = all
            .get_mut(datacenter)
            .and_then(|errors| errors.channels.get_mut(index))
        else {
            return;
        };
        match &error {
            None => tracing::info!(datacenter, replica = index, "a channel is open"),
            Some(_) if *last == error => {}
            Some(error) => tracing::warn!(datacenter, replica = index, error, "a channel is down"),
        }
        *last = error;
    }

    fn lock(&self) -> MutexGuard<'_, Errors> {
        self.errors.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The linked datacenters that need replication connections. Empty while no home datacenter is set,
/// because the engine would then close each connection at once.
fn wanted(desired: Option<&NodeDesired>) -> &[DatacenterLink] {
    desired
        .filter(|it| it.log.home.is_some())
        .map_or(&[], |it| &it.links)
}
