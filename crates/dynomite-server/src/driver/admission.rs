//! Admits new connections. Depending on its first bytes, a connection starts a TLS handshake,
//! continues in plaintext, or is refused. A client of the local Unix socket needs neither TLS nor a
//! password.
//!
//! This module also applies or rejects a changed *access file* (`access.json`, with the users and
//! TLS keys). It closes the connections that the new file forbids.

use std::collections::BTreeSet;
use std::os::fd::AsRawFd as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use dynomite_engine::{Conn, SessionId, SessionKind};
use dynomite_protocol::access::AccessFacts;
use dynomite_protocol::acl::list_users;
use slotmap::SecondaryMap;
use tokio::task::AbortHandle;

use super::Driver;
use super::connection::{Connection, Party, Transport};
use super::connections::ConnectionKey;
use crate::access_file::{Access, AccessReport, DoorRules, Refusals, has_expired};
use crate::driver_event::{DriverEvent, HandshakeEnd};
use crate::limits::{COMPLAINT_INTERVAL, HANDSHAKE_TIMEOUT, MOVE_TO_TLS_GRACE_PERIOD};
use crate::listener;
use crate::socket::Socket;
use crate::tls_handshake::{self, NO_TLS_ALERT, Offer, Port, QUESTION, TLS_BEGINS};

/// The errors with which a new client connection is refused, in the client's protocol (Redis or
/// memcached).
struct ClientErrors {
    needs_tls: &'static [u8],
    is_full: &'static [u8],
}

const REDIS_ERRORS: ClientErrors = ClientErrors {
    // Executed: no. Connect to the same port with TLS.
    needs_tls: b"-ERR this ring requires TLS: connect to the same port with TLS, \
        for example by a rediss:// address or with redis-cli --tls\r\n",
    // Executed: no. Close idle connections, or make the clients' connection pools smaller.
    is_full: b"-ERR max number of clients reached\r\n",
};

const MEMCACHED_ERRORS: ClientErrors = ClientErrors {
    // Executed: no. Connect to the same port with TLS.
    needs_tls: b"SERVER_ERROR this ring requires TLS: connect to the same port with TLS\r\n",
    // Executed: no. Close idle connections, or make the clients' connection pools smaller.
    is_full: b"SERVER_ERROR max number of clients reached\r\n",
};

/// The reply to a peer that connects in plaintext although TLS is required. An engine that does not
/// know this reply skips it as garbage.
pub(super) const PEER_NEEDS_TLS: &[u8] = b"!TLS is required\r\n";

pub(super) struct Doors {
    pub(super) rules: DoorRules,
    /// Why the newest version of `access.json` was rejected, if it was.
    pub(super) refused: Option<String>,
    /// The users that can log in according to the `access.json` that is in force.
    users: Vec<String>,
    pub(super) refusals: Refusals,
    pub(super) backlog: u32,
    /// The TLS handshakes that are running on the background thread.
    handshakes: SecondaryMap<SessionId, AbortHandle>,
    /// Plaintext connections that must switch to TLS, each with the deadline at which it is
    /// otherwise closed.
    deadlines: BTreeSet<(Instant, ConnectionKey)>,
    /// When a refused connection was last logged as a warning, for clients and for peers. It is
    /// used to rate-limit these warnings.
    complained: [Option<Instant>; 2],
}

impl Doors {
    pub(super) fn new(backlog: u32) -> Self {
        Self {
            rules: DoorRules::default(),
            refused: None,
            users: Vec::new(),
            refusals: Refusals::default(),
            backlog,
            handshakes: SecondaryMap::new(),
            deadlines: BTreeSet::new(),
            complained: [None; 2],
        }
    }

    pub(super) fn requires_tls(&self, port: Port) -> bool {
        match port {
            Port::Clients => self.rules.clients.as_ref().is_some_and(|it| it.required),
            Port::Peers => self.rules.peers.as_ref().is_some_and(|it| it.required),
        }
    }

    /// Whether the current TLS rules allow an open connection to stay open. Its certificate is not
    /// verified again after the handshake.
    pub(super) fn allow(&self, connection: &Connection) -> bool {
        match (connection.party, connection.transport) {
            (Party::Local, _) => self.rules.local_socket.is_some(),
            (Party::At(port), Transport::Clear) => !self.requires_tls(port),
            (Party::Dialled, Transport::Clear) => !self.requires_tls(Port::Peers),
            (Party::At(Port::Clients), Transport::Tls { has_certificate }) => {
                let keys = self.rules.clients.as_ref();
                let needs_certificate = keys.is_some_and(|keys| keys.certificate_required);
                !needs_certificate || has_certificate
            }
            _ => true,
        }
    }

    fn end_unless_allowed(&mut self, key: ConnectionKey, after: Duration) {
        self.deadlines.insert((Instant::now() + after, key));
    }

    pub(super) fn abandon_handshake(&mut self, id: SessionId) {
        if let Some(handshake) = self.handshakes.remove(id) {
            handshake.abort();
        }
    }

    /// Logs a refused connection. Warnings are rate-limited, because anybody can cause a refusal.
    /// Refusals over that limit are logged at debug level.
    pub(super) fn complain(&mut self, port: Port, from: &str, why: &str) {
        let now = Instant::now();
        let last = &mut self.complained[port as usize];
        let who = match port {
            Port::Clients => "client",
            Port::Peers => "peer",
        };
        if last.is_none_or(|last| now >= last + COMPLAINT_INTERVAL) {
            *last = Some(now);
            tracing::warn!(from, why, who, "a connection is refused");
        } else {
            tracing::debug!(from, why, who, "a connection is refused");
        }
    }

    fn count_failed_handshake(&mut self, port: Port, from: &str, why: &str) {
        match port {
            Port::Clients => self.refusals.client_handshakes += 1,
            Port::Peers => self.refusals.peer_handshakes += 1,
        }
        self.complain(port, from, &format!("the TLS handshake failed: {why}"));
    }
}

impl Drop for Doors {
    fn drop(&mut self) {
        remove_socket_file(self.rules.local_socket.as_deref());
    }
}

fn remove_socket_file(path: Option<&str>) {
    if let Some(Err(error)) = path.map(std::fs::remove_file) {
        tracing::debug!(%error, "cannot remove the local socket");
    }
}

impl Driver {
    fn client_errors(&self) -> ClientErrors {
        if self.engine.speaks_memcached() {
            MEMCACHED_ERRORS
        } else {
            REDIS_ERRORS
        }
    }

    /// Registers a newly accepted connection. It counts towards the engine's connection limit even
    /// before its TLS handshake, so that limit also bounds the handshakes.
    pub(super) fn admit(&mut self, socket: Socket, address: String, party: Party) {
        let kind = match party {
            Party::At(Port::Clients) => SessionKind::Client(address),
            Party::Local => SessionKind::Local(address),
            Party::At(Port::Peers) | Party::Dialled => SessionKind::Peer,
            Party::Store => SessionKind::Store,
        };
        let id = match self.engine.handle_accept(kind) {
            Ok(id) => id,
            Err(error) => {
                tracing::debug!(%error, "a connection is refused");
                // Send no error to a peer, because the peer would take any reply to mean that this
                // node does not support TLS.
                if party != Party::At(Port::Peers) {
                    socket.say(self.client_errors().is_full);
                }
                return;
            }
        };
        if party == Party::Local {
            self.engine.trust_session(id);
        }
        self.engine
            .describe_client(self.clock.now(), id, socket.local(), socket.as_raw_fd());
        let added = self.add(Connection::clear(socket, party, Conn::Session(id)));
        if let (Some(key), Party::At(port)) = (added, party)
            && self.doors.requires_tls(port)
        {
            self.doors.end_unless_allowed(key, HANDSHAKE_TIMEOUT);
        }
    }

    /// Checks the first bytes of an incoming connection. Returns the bytes for the engine to
    /// process, or `None` if they start a TLS handshake or the connection is refused.
    pub(super) fn sort_by_first_bytes(
        &mut self,
        key: ConnectionKey,
        id: SessionId,
        port: Port,
        bytes: BytesMut,
    ) -> Option<BytesMut> {
        let rules = &self.doors.rules;
        let offer = match (port, bytes[0]) {
            (Port::Clients, TLS_BEGINS) => {
                let keys = rules.clients.as_ref();
                keys.map(|keys| Offer::ToClient(Arc::clone(&keys.accepting)))
            }
            (Port::Peers, TLS_BEGINS) if rules.peers.is_none() => None,
            (Port::Peers, first) if first == TLS_BEGINS || first == QUESTION[0] => {
                Some(Offer::ToPeer(rules.peers.clone()))
            }
            _ if self.doors.requires_tls(port) => {
                self.refuse_clear(key, id, port);
                return None;
            }
            (Port::Peers, _) => {
                self.accept_ciphered(key);
                return Some(bytes);
            }
            (Port::Clients, _) => return Some(bytes),
        };
        if let Some(offer) = offer {
            self.begin_handshake(key, id, port, bytes, offer);
        } else {
            let from = self.turn_away(key, id, NO_TLS_ALERT);
            let why = "this engine has no certificate for that port";
            self.doors.count_failed_handshake(port, &from, why);
        }
        None
    }

    fn refuse_clear(&mut self, key: ConnectionKey, id: SessionId, port: Port) {
        let needs_tls = self.client_errors().needs_tls;
        let refusals = &mut self.doors.refusals;
        let (count, answer) = match port {
            Port::Clients => (&mut refusals.clear_clients, needs_tls),
            Port::Peers => (&mut refusals.clear_peers, PEER_NEEDS_TLS),
        };
        *count += 1;
        let from = self.turn_away(key, id, answer);
        let why = "TLS is required, and it connects without";
        self.doors.complain(port, &from, why);
    }

    /// Sends `answer` as the last message, and closes the connection. Returns the remote address.
    fn turn_away(&mut self, key: ConnectionKey, id: SessionId, answer: &[u8]) -> String {
        let from = self.connections.get_mut(key).map(|connection| {
            let from = connection.socket.remote();
            connection.socket.say(answer);
            from
        });
        self.connections.linger(key);
        self.end(Conn::Session(id));
        from.unwrap_or_default()
    }

    fn begin_handshake(
        &mut self,
        key: ConnectionKey,
        id: SessionId,
        port: Port,
        first: BytesMut,
        offer: Offer,
    ) {
        let Some(socket) = self.connections.take(key) else {
            return self.end(Conn::Session(id));
        };
        let handshake = self.in_background(async move {
            let end = tls_handshake::accept(socket, &first, offer).await;
            DriverEvent::Handshake(id, port, end)
        });
        self.doors.handshakes.insert(id, handshake);
    }

    pub(super) fn end_handshake(&mut self, id: SessionId, port: Port, end: HandshakeEnd) {
        if self.doors.handshakes.remove(id).is_none() {
            return;
        }
        let owner = Conn::Session(id);
        let secured = match end {
            HandshakeEnd::Secured(secured) => secured,
            HandshakeEnd::Declined => return self.dismiss(id),
            HandshakeEnd::Failed { from, why } => {
                self.doors.count_failed_handshake(port, &from, &why);
                return self.end(owner);
            }
        };
        let user = tls_handshake::name_of(&secured.tls);
        let connection = Connection::secured(secured, Party::At(port), owner);
        // Check the connection against the TLS rules again, because they may have changed during
        // the handshake.
        if !self.doors.allow(&connection) {
            return self.end(owner);
        }
        self.add(connection);
        match (port, user) {
            (Port::Clients, Some(user)) => {
                let now = self.clock.now();
                self.engine.authenticate_by_certificate(now, id, &user);
            }
            (Port::Clients, None) => {}
            // Retry TLS on our plaintext connections to peers, because this peer may have just
            // received its TLS keys.
            (Port::Peers, _) => self.links.try_tls_soon(),
        }
    }

    /// Closes an incoming connection as if the other side had closed it, so that the statistics do
    /// not count an error.
    fn dismiss(&mut self, id: SessionId) {
        self.engine.handle_session_eof(self.clock.now(), id);
    }

    /// Closes the connections that have not switched to the required TLS by their deadline.
    pub(super) fn end_forbidden(&mut self, now: Instant) {
        while let Some(&(end, key)) = self.doors.deadlines.first()
            && end <= now
        {
            self.doors.deadlines.pop_first();
            if let Some(connection) = self.connections.get_mut(key)
                && let Some(owner) = connection.owner
                && !self.doors.allow(connection)
            {
                self.end(owner);
            }
        }
    }

    pub(super) fn access_report(&self) -> AccessReport {
        let mut report = AccessReport {
            facts: AccessFacts {
                id: self.doors.rules.id.clone(),
                refused: self.doors.refused.clone(),
                clear_peers: self.links.clear_peers(),
            },
            expiries: self.doors.rules.expiries(),
            refusals: self.doors.refusals,
            ..AccessReport::default()
        };
        for (_, connection) in self.connections.owned() {
            let open = match connection.party {
                Party::At(Port::Clients) => &mut report.clients,
                Party::At(Port::Peers) => &mut report.incoming_peers,
                Party::Dialled => &mut report.outgoing_peers,
                Party::Local | Party::Store => continue,
            };
            match connection.transport {
                Transport::Clear => open.clear += 1,
                Transport::Tls { .. } => open.tls += 1,
            }
        }
        report
    }

    pub(super) fn change_access(&mut self, access: anyhow::Result<Box<Access>>) {
        let applied = access.and_then(|access| {
            let now = self.clock.now();
            access.doors.check_expiry(&self.doors.rules, now)?;
            self.apply_access(*access)
        });
        self.doors.refused = applied.err().map(|error| format!("{error:#}"));
        let id = &self.doors.rules.id;
        if let Some(why) = &self.doors.refused {
            let users_with_earlier_rights = list_users(&self.doors.users);
            tracing::warn!(
                why,
                in_force = id,
                users_with_earlier_rights,
                "the access file is refused"
            );
        } else {
            tracing::info!(id, "the access file is in force");
        }
    }

    /// Applies the users and TLS settings of `access.json`. On an error, nothing changes.
    pub(super) fn apply_access(&mut self, access: Access) -> anyhow::Result<()> {
        let old_socket = self.doors.rules.local_socket.as_deref();
        if access.doors.local_socket.as_deref() != old_socket {
            match &access.doors.local_socket {
                Some(path) => {
                    let listener = listener::bind_local(path, self.doors.backlog)?;
                    self.listeners.open(Party::Local, listener)?;
                }
                None => self.listeners.close(Party::Local),
            }
            remove_socket_file(old_socket);
        }
        self.doors.rules = access.doors;
        let active = access.users.iter().filter(|user| user.is_on());
        self.doors.users = active.map(|user| user.name.clone()).collect();
        for (section, expires) in self.doors.rules.expiries() {
            if has_expired(expires, self.clock.now()) {
                tracing::warn!("{section}.certificate of the access file has expired");
            }
        }
        let now = self.clock.now();
        self.engine
            .set_users(now, access.users, access.allow_anonymous);
        for (key, connection) in self.connections.owned() {
            match (connection.owner, connection.party) {
                _ if self.doors.allow(connection) => {}
                (Some(Conn::Session(id)), Party::Local) => self.engine.finish_session(now, id),
                (Some(Conn::Session(id)), Party::At(Port::Clients)) if connection.has_spoken => {
                    self.engine.finish_session(now, id);
                }
                // Close the connection only after a grace period. A client that has sent nothing
                // yet may be about to start TLS, and a peer may be about to reconnect with TLS.
                _ => self.doors.end_unless_allowed(key, MOVE_TO_TLS_GRACE_PERIOD),
            }
        }
        self.review_clear_links();
        Ok(())
    }
}
