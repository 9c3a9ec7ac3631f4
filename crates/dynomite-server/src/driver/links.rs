//! Manages the *links*, the engine's outgoing connections to its store and its peers. It also
//! upgrades plaintext links to TLS.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use dynomite_engine::{Attempt, Conn, LinkId};
use dynomite_protocol::backoff::doubled;
use dynomite_protocol::config::{Config, Endpoint};
use tokio::task::AbortHandle;

use super::connection::{Connection, Party, Transport};
use super::{Driver, dialer};
use crate::access_file::PeerKeys;
use crate::driver_event::{ClearLinkTo, DriverEvent, LinkFailure};
use crate::limits::{MAX_TLS_BACKOFF, MIN_TLS_BACKOFF};
use crate::socket::Socket;
use crate::tls_handshake::{HandshakeError, Port};

pub(super) struct Links {
    store: Endpoint,
    has_netflix_peers: bool,
    connecting: BTreeMap<LinkId, (Attempt, AbortHandle)>,
    /// The plaintext connections to peers. The key includes the number of the connection attempt,
    /// because a link has two connections while it is upgraded to TLS.
    clear: BTreeMap<(LinkId, u32), ClearLink>,
    /// The last logged problem of each link. A peer or a store usually fails in the same way at
    /// every retry, so a repeated problem is not logged again.
    logged: BTreeMap<LinkId, String>,
    /// The last logged reason why `pem_key_file` is unusable.
    logged_key: Option<String>,
}

struct ClearLink {
    endpoint: Endpoint,
    /// When to try next, on a second connection, whether the peer supports TLS.
    try_at: Instant,
    wait: Duration,
    is_trying: bool,
}

impl Links {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            store: config.server.clone(),
            has_netflix_peers: config.netflix_peers,
            connecting: BTreeMap::new(),
            clear: BTreeMap::new(),
            logged: BTreeMap::new(),
            logged_key: None,
        }
    }

    pub(super) fn clear_peers(&self) -> Vec<String> {
        let peers = self.clear.values().map(|link| link.endpoint.to_string());
        let mut peers: Vec<String> = peers.collect();
        peers.sort();
        peers.dedup();
        peers
    }

    pub(super) fn try_tls_soon(&mut self) {
        let now = Instant::now();
        for link in self.clear.values_mut() {
            (link.try_at, link.wait) = (now, MIN_TLS_BACKOFF);
        }
    }

    pub(super) fn forget(&mut self, id: LinkId, attempt: Attempt) {
        if let Some(task) = self.end_connecting(id, attempt) {
            task.abort();
        }
        self.clear.remove(&(id, attempt.0));
    }

    /// Removes the background task of a connection attempt, and returns it. `None` if the engine
    /// has abandoned that attempt.
    fn end_connecting(&mut self, id: LinkId, attempt: Attempt) -> Option<AbortHandle> {
        self.connecting.get(&id).filter(|it| it.0 == attempt)?;
        self.connecting.remove(&id).map(|(_, task)| task)
    }

    fn is_news(&mut self, id: LinkId, why: &str) -> bool {
        self.logged.insert(id, why.to_owned()).as_deref() != Some(why)
    }
}

impl Driver {
    fn dialling_keys(&self) -> Option<&PeerKeys> {
        let keys = self.doors.rules.peers.as_ref();
        keys.filter(|keys| keys.required || !self.links.has_netflix_peers)
    }

    pub(super) fn connect(&mut self, id: LinkId, attempt: Attempt, endpoint: Endpoint) {
        let task = if id == LinkId::STORE && self.engine.speaks_memcached() {
            self.in_background(dialer::memcached(attempt, endpoint))
        } else if endpoint == self.links.store {
            self.in_background(dialer::store(
                id,
                attempt,
                endpoint,
                self.engine.lifts_store_limits(),
            ))
        } else {
            let keys = self.dialling_keys().cloned();
            self.in_background(dialer::peer(id, attempt, endpoint, keys))
        };
        self.links.connecting.insert(id, (attempt, task));
    }

    /// Adds a newly opened outgoing connection to the IO loop. Returns false if the engine no
    /// longer wants the connection.
    pub(super) fn add_link(&mut self, id: LinkId, attempt: Attempt, link: Connection) -> bool {
        self.links.end_connecting(id, attempt);
        if link.transport != Transport::Clear {
            self.links.logged.remove(&id);
        }
        self.engine.handle_link_up(self.clock.now(), id, attempt) && self.add(link).is_some()
    }

    pub(super) fn add_clear_link(
        &mut self,
        id: LinkId,
        attempt: Attempt,
        socket: Socket,
        to: ClearLinkTo,
    ) {
        let owner = Conn::Link(id, attempt);
        let ClearLinkTo::Peer { endpoint, why } = to else {
            self.add_link(id, attempt, Connection::clear(socket, Party::Store, owner));
            return;
        };
        // Check again whether TLS is required, because that may have changed while the peer was
        // being dialled.
        if self.doors.requires_tls(Port::Peers) {
            return self.end(owner);
        }
        if let Some(error) = why {
            let is_refused = matches!(error, HandshakeError::Refused(_));
            self.doors.refusals.peer_handshakes += u64::from(is_refused);
            let why = error.to_string();
            if self.links.is_news(id, &why) {
                tracing::warn!(link = %endpoint, why, "a peer is connected without TLS");
            }
        }
        let mut connection = Connection::clear(socket, Party::Dialled, owner);
        match self.cipher_for_link(id) {
            Ok(cipher) => connection.cipher = cipher.map(Box::new),
            Err(error) => {
                let why = error.to_string();
                if self.links.logged_key.replace(why.clone()).as_ref() != Some(&why) {
                    tracing::warn!(link = %endpoint, why, "a peer cannot be connected");
                }
                return self.fail_link(id, attempt, LinkFailure::Unreachable(why));
            }
        }
        if self.add_link(id, attempt, connection) {
            let link = ClearLink {
                endpoint,
                try_at: Instant::now() + MIN_TLS_BACKOFF,
                wait: MIN_TLS_BACKOFF,
                is_trying: false,
            };
            self.links.clear.insert((id, attempt.0), link);
        }
    }

    pub(super) fn fail_link(&mut self, id: LinkId, attempt: Attempt, failure: LinkFailure) {
        let why = match failure {
            LinkFailure::Unreachable(why) => why,
            LinkFailure::NoTls(why) => {
                self.doors.refusals.peer_handshakes += 1;
                if self.links.is_news(id, &why) {
                    tracing::warn!(why, "a peer cannot be connected");
                }
                why
            }
        };
        self.engine.note_link_trouble(id, &why);
        self.end(Conn::Link(id, attempt));
    }

    pub(super) fn reject_store(&mut self, attempt: Attempt, why: String) {
        if self.links.is_news(LinkId::STORE, &why) {
            tracing::warn!(why, "the store cannot be used");
        }
        self.fail_link(LinkId::STORE, attempt, LinkFailure::Unreachable(why));
    }

    pub(super) fn note_peer_needs_tls(&mut self, id: LinkId, attempt: Attempt) {
        let link = self.links.clear.get(&(id, attempt.0));
        let endpoint = link.map_or_default(|it| it.endpoint.to_string());
        let why = format!("the peer at {endpoint} requires TLS, and this engine dials it without");
        self.fail_link(id, attempt, LinkFailure::NoTls(why));
    }

    /// Called after `access.json` has changed. Retries TLS on the plaintext connections to peers,
    /// and reconnects them if TLS has become required.
    pub(super) fn review_clear_links(&mut self) {
        self.links.try_tls_soon();
        if self.doors.requires_tls(Port::Peers) {
            for (id, _) in self.links.clear.keys() {
                self.engine.renew_link(self.clock.now(), *id);
            }
        }
    }

    /// For each plaintext connection to a peer whose retry is due, tries TLS on a second
    /// connection. The plaintext connection stays in use meanwhile.
    pub(super) fn try_tls(&mut self, now: Instant) {
        let Some(keys) = self.dialling_keys().cloned() else {
            return;
        };
        let mut due = Vec::new();
        for ((id, attempt), link) in &mut self.links.clear {
            if !link.is_trying && link.try_at <= now {
                link.is_trying = true;
                link.try_at = now + link.wait;
                link.wait = doubled(link.wait, 1, MAX_TLS_BACKOFF);
                due.push((*id, Attempt(*attempt), link.endpoint.clone()));
            }
        }
        for (id, attempt, endpoint) in due {
            let keys = keys.clone();
            self.in_background(async move {
                let works = dialer::secure(&endpoint, &keys).await.is_ok();
                DriverEvent::TlsTried(id, attempt, works)
            });
        }
    }

    pub(super) fn note_tls_tried(&mut self, id: LinkId, attempt: Attempt, works: bool) {
        let Some(link) = self.links.clear.get_mut(&(id, attempt.0)) else {
            return;
        };
        link.is_trying = false;
        if works {
            tracing::info!(link = %link.endpoint, "moving a link to TLS");
            self.engine.renew_link(self.clock.now(), id);
        }
    }
}
