//! Opens and closes sessions (accepted connections) and links (outgoing connections).

use dynomite_order::CpuUsage;

use super::Engine;
use crate::command::{Greeting, StoreAbility};
use crate::interface::{Attempt, LinkId, Now, SessionId};
use crate::link::{LinkEvent, UnknownPeer};
use crate::session::{Refused, SessionKind};
use crate::store::{SideEvent, check_greeting};

impl Engine {
    /// Accepts a new connection, or refuses it because the node has reached its connection limit or
    /// is shutting down.
    pub fn handle_accept(&mut self, kind: SessionKind) -> Result<SessionId, Refused> {
        let id = self.sessions.accept(&self.settings, kind)?;
        self.users.admit(&mut self.sessions, id);
        self.replication
            .open_lane(id, self.sessions.client(id).is_some());
        Ok(id)
    }

    /// Whether clients and store speak memcached's protocol, and not RESP.
    pub fn speaks_memcached(&self) -> bool {
        self.settings.speaks_memcached()
    }

    /// Tells the engine about the socket of a client that it has just accepted.
    pub fn describe_client(
        &mut self,
        now: Now,
        id: SessionId,
        local_address: String,
        descriptor: i32,
    ) {
        if let Some(client) = self.sessions.client_mut(id) {
            client.describe(now, local_address, descriptor);
        }
    }

    /// Logs a client in as the user in its certificate's common name, if that user exists and is
    /// enabled. Call this before passing the client's first bytes.
    pub fn authenticate_by_certificate(&mut self, _now: Now, id: SessionId, common_name: &str) {
        self.users.certify(&mut self.sessions, id, common_name);
    }

    /// Gives a client all permissions, regardless of the configured users. This is for programs of
    /// this node, such as the sidecar. Such a client does not count towards the client limit, and
    /// is never disconnected to balance clients between nodes.
    pub fn trust_session(&mut self, id: SessionId) {
        self.users.trust(&mut self.sessions, id);
    }

    /// Handles a client or peer that has closed its sending side. It may still read, so it gets its
    /// outstanding answers.
    pub fn handle_session_eof(&mut self, now: Now, id: SessionId) {
        self.end_source(now, id);
        self.sessions.end_input(id, &mut self.counters);
        self.settle(now);
    }

    /// Handles a client or peer that has disconnected. Its requests still run, and their answers
    /// are dropped.
    pub fn handle_session_closed(&mut self, now: Now, id: SessionId) {
        self.sessions.count_loss(id, &mut self.counters);
        if !self.sessions.keep_for_parked(id) {
            self.remove_session(now, id);
        }
        self.settle(now);
    }

    /// Tells the replication and the features that no more requests will arrive over this
    /// connection.
    fn end_source(&mut self, now: Now, id: SessionId) {
        let (replication, cx) = self.replication(now);
        replication.end_session(&cx, id);
        let (features, mut cx) = self.features(now);
        features.forget_session(&mut cx, id);
    }

    pub(super) fn remove_session(&mut self, now: Now, id: SessionId) {
        self.end_source(now, id);
        self.sessions.stop_reading(id);
        let (features, mut cx) = self.features(now);
        features.forget_client(&mut cx, id);
        self.users.forget(id);
        self.sessions.remove(id);
        let (replication, mut cx) = self.replication(now);
        replication.close_lane(&mut cx, id);
    }

    /// Stops reading requests from one accepted connection. The connection closes when its answers
    /// have been sent.
    pub fn finish_session(&mut self, now: Now, id: SessionId) {
        self.sessions.close_after_answers(id);
        self.settle(now);
    }

    /// Begins a graceful shutdown. The engine stops reading requests, except to finish an open
    /// transaction. Each accepted connection closes when its answers have been sent.
    pub fn handle_drain(&mut self, now: Now) {
        self.sessions.begin_drain(now);
        let (replication, mut cx) = self.replication(now);
        replication.drain(&mut cx);
        self.settle(now);
    }

    /// A connection requested by [`Output::Connect`](crate::Output::Connect) is up. Returns false if the
    /// peer was removed meanwhile: the caller must then drop the connection.
    #[must_use]
    pub fn handle_link_up(&mut self, now: Now, id: LinkId, attempt: Attempt) -> bool {
        if id.is_side_link() {
            return self.handle_side_link(now, id, attempt, SideEvent::Up);
        }
        let is_wanted = self.links.handle_up(now, id, attempt, &mut self.counters);
        if is_wanted && id == LinkId::STORE {
            let (replication, mut cx) = self.replication(now);
            replication.note_store_up(&mut cx);
        }
        self.settle(now);
        is_wanted
    }

    /// A connection was closed, or could not be established.
    pub fn handle_link_down(&mut self, now: Now, id: LinkId, attempt: Attempt) {
        if id.is_side_link() {
            self.handle_side_link(now, id, attempt, SideEvent::Down);
        } else {
            self.links.handle_down(now, id, attempt);
            self.settle(now);
        }
    }

    /// Passes on an event from one of the extra connections to the store, which exist beside the
    /// shared one. The component that opened the connection gets the event. Returns whether the
    /// connection is still wanted.
    pub(super) fn handle_side_link(
        &mut self,
        now: Now,
        id: LinkId,
        attempt: Attempt,
        event: SideEvent,
    ) -> bool {
        let is_wanted = if id >= LinkId::FIRST_ORDER_READ {
            self.replication
                .replica_io()
                .handle_store_link(now, id, attempt, event)
        } else if id >= LinkId::FIRST_WATCH {
            self.links.handle_watch(id, attempt, event)
        } else if id >= LinkId::FIRST_READ {
            self.links.handle_side_read(id, attempt, event)
        } else if id == LinkId::MOVER {
            self.rescale.handle_store(attempt, event)
        } else if id == LinkId::URGENT {
            self.links.handle_busy_store(attempt, event)
        } else {
            let (features, mut cx) = self.features(now);
            features.handle_side_link(&mut cx, id, attempt, event)
        };
        self.settle(now);
        is_wanted
    }

    /// Processes the store's answers to the handshake. Call this before the store gets a request.
    /// Returns the reason as an error if the store must not be used.
    pub fn handle_store_greeting(&mut self, greeting: &Greeting) -> Result<(), String> {
        check_greeting(self.settings.store_kind, &greeting.commands)?;
        self.catalog.take_greeting(greeting);
        self.features.note_store(&self.catalog, greeting);
        Ok(())
    }

    /// Whether the IO loop must lift the store's client limits, such as `maxclients`. It must then
    /// report the original limits to the engine, which enforces them.
    pub fn lifts_store_limits(&self) -> bool {
        self.catalog.has(StoreAbility::LiftedLimits)
    }

    /// Tells the engine that the store process is using CPU time. So the store is busy with a
    /// request, and not frozen.
    pub fn note_store_works(&mut self, now: Now) {
        self.take_link_event(now, LinkEvent::StoreWorks);
    }

    /// Tells the engine the current CPU usage. Call this about once a second, so that a leader
    /// under heavy load is not mistaken for a slow leader.
    pub fn set_processor_use(&mut self, used: CpuUsage) {
        self.replication.replica_io().set_processor_use(used);
    }

    pub fn note_link_trouble(&mut self, id: LinkId, why: &str) {
        self.links.note_trouble(id, why);
    }

    /// Replaces the connection to a peer with a new connection, without failing any request.
    pub fn renew_link(&mut self, now: Now, id: LinkId) {
        self.note_activity(now);
        self.links.renew(id);
    }

    /// Reconnects the peer with this host name, or `all` peers.
    pub fn handle_peer_reset(&mut self, now: Now, name: &str) -> Result<(), UnknownPeer> {
        self.links.reset(now, name)?;
        self.settle(now);
        Ok(())
    }
}
