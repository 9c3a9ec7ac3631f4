//! Runs leader-based replication (one order) for the writes of a token. One replica, the leader,
//! executes the writes, and the other replicas apply the resulting changes (effects).
//!
//! ```text
//!  client ─▶ coordinator ─▶ replica in its rack ─▶ leader ─▶ its store executes
//!  client ◀─ coordinator ◀─ its store repeats   ◀─ entry 42: effects and answers
//! ```
//!
//! The consensus algorithm is in [`dynomite_order`]. It reaches this node's store through
//! [`OwnStore`].
//!
//! | files | contents |
//! |---|---|
//! | `mod` | passes events between the engine's connections and this node's replica |
//! | `routes` | the coordinator: each token's requests reach one of its replicas |
//! | `commit_reports` | tells coordinators when a write that was acknowledged at `DC_ONE` is committed |
//! | `holders/` | how many replicas have a connection's writes |
//! | `switch` | how the engines of a datacenter switch one order on and off |
//! | `membership` | which replicas vote |
//! | `channels` | the connections to replicas in other datacenters |
//! | `view`, `replica_io`, `moves` | the three interfaces for the layers above replication |

mod channels;
mod commit_reports;
mod holders;
mod membership;
mod moves;
mod replica_io;
mod routes;
mod switch;
mod view;

use std::collections::VecDeque;
use std::time::Duration;

use dynomite_order::{
    Ending, Holding, Message, Operation, Output as Action, Reply, StoreCut, Waiter, identify_bytes,
};
use dynomite_protocol::dnode::{OrderState, Tag};
use dynomite_protocol::order::{DesiredOrder, OrderFacts, OrderPosition, OrderRole};
use dynomite_protocol::token::Token;

use self::channels::Channels;
use self::commit_reports::CommitReports;
use self::holders::Holders;
use self::membership::membership;
use self::routes::{Routes, replicas_of};
use self::switch::{Switch, own_obstacle};
use super::context::{Context, View};
use crate::interface::{CutId, CutRefused, LinkId, Now, Output, SessionId, Settings};
use crate::interface::{Protection, Protections};
use crate::limits::MAX_CUTS;
use crate::link::{CommitProgress, Hello, Link, Links, OrderMessage, PartId};
use crate::ring::Ring;
use crate::session::Sessions;
use crate::store::{ChangedKeys, Fence, OwnStore, Stamp};

pub(crate) use self::holders::{Reached, Uncounted};
pub(super) use self::moves::MoveSupport;
pub(super) use self::replica_io::ReplicaIo;
pub(super) use self::routes::Handling;
pub(crate) use self::switch::StoreUse;
pub(super) use self::view::OrderView;

/// This node's member of the consensus. It applies the replicated log to the local store.
pub(super) type Replica = dynomite_order::Replica<OwnStore, dynomite_order::LocalWrites>;

/// An output of the replica that must be handled outside this module.
pub(super) enum OrderEvent {
    /// A reply to requests that this node has submitted for its own clients.
    Reply(Reply),
    /// The cutover point that another node's warm-up has requested; `None` if it could not be
    /// determined.
    Cut(CutId, Option<StoreCut>),
    Ended(Ending),
}

#[derive(Debug)]
pub(super) struct Ordered {
    replica: Replica,
    routes: Routes,
    commit_reports: CommitReports,
    holders: Holders,
    switch: Switch,
    channels: Channels,
    /// Whether the replica has events to process.
    is_due: bool,
    /// The replica's state as it was last announced to the nodes that send it requests.
    said_state: OrderState,
    /// When the replica last switched to leader-based replication.
    entered_at: Duration,
    /// The racks that voted before a membership change that has not completed yet.
    former_racks: Vec<String>,
    outputs: VecDeque<Output>,
    protections: Protections,
}

impl Ordered {
    pub(super) fn new(settings: &Settings) -> Self {
        let id = identify_bytes(settings.incarnation.as_bytes());
        let mut store = OwnStore::new(
            settings.store_kind,
            settings.store.clone(),
            id,
            Fence::new(&settings.incarnation),
        );
        if !settings.store_corrections {
            store.disable_corrections();
        }
        Self {
            replica: Replica::new(id, store, settings.timeout),
            routes: Routes::default(),
            commit_reports: CommitReports::default(),
            holders: Holders::default(),
            switch: Switch::default(),
            channels: Channels::default(),
            is_due: false,
            said_state: OrderState::default(),
            entered_at: Duration::ZERO,
            former_racks: Vec::new(),
            outputs: VecDeque::new(),
            protections: Protections::default(),
        }
    }

    /// Queues one part of a request for its token's leader. The next [`advance`](Self::advance)
    /// sends it, when the IO loop polls for outputs. So all requests of one iteration of that loop
    /// share a batch.
    pub(super) fn submit(
        &mut self,
        cx: &mut Context<'_>,
        token: Token,
        part: PartId,
        handling: Handling,
    ) {
        self.touch(cx.now);
        self.routes
            .push(cx, self.replica.id(), token, part, handling);
    }

    /// The id of the operation that the next [`submit`](Self::submit) creates.
    pub(super) fn next_id(&self) -> u64 {
        self.routes.next_id()
    }

    /// Takes the local replica's report of how far its log is committed. Handle the report before
    /// the event that `next_event` has just returned.
    pub(super) fn take_own_progress(&mut self) -> Option<CommitProgress> {
        self.commit_reports.take_own()
    }

    /// Updates the replica's time, and schedules an [`advance`](Self::advance) before the next
    /// output.
    pub(super) fn touch(&mut self, now: Now) {
        self.replica.set_time(now);
        self.is_due = true;
    }

    pub(super) fn due_at(&self) -> Option<Now> {
        (self.is_due || self.routes.is_due()).then(|| self.replica.now())
    }

    /// Sends the queued requests, and lets the replica process its events. The caller must then
    /// call [`next_event`](Self::next_event) until it returns `None`.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>) {
        self.is_due = false;
        self.routes.send(cx, &mut self.replica);
        self.renew_stamp();
        // `WAIT` counts the stores that have applied a write. So apply entries at once, instead of
        // collecting a larger batch.
        if self.holders.is_asked() {
            self.replica.note_direct_read();
        }
        self.replica.advance();
    }

    /// Gives the store the current fencing stamp, which consists of the ring map's epoch (its
    /// version number) and the leader's term. The store rejects a rescale's writes that carry a
    /// different stamp.
    fn renew_stamp(&mut self) {
        if let Some(epoch) = self.switch.map_status().map(|it| it.map.epoch) {
            let term = self.replica.elected_term();
            self.replica
                .store_mut()
                .moves_mut()
                .set_stamp(Stamp { epoch, term });
        }
    }

    /// Carries out the replica's outputs until one of them must be handled by the caller, and
    /// returns that output.
    pub(super) fn next_event(&mut self, cx: &mut Context<'_>) -> Option<OrderEvent> {
        while let Some(action) = self.replica.poll_output() {
            if let Action::Reply(waiter, _) = action {
                self.commit_reports.precede_reply(cx, &self.replica, waiter);
            }
            match action {
                Action::Send(peer, message) => {
                    cx.links
                        .send_order(cx.now, peer.into(), &OrderMessage::Replica(message));
                }
                Action::Defer(peer, message) => {
                    cx.links
                        .defer_order(cx.now, peer.into(), &OrderMessage::Replica(message));
                }
                Action::Reply(Waiter::Caller(id), reply) => cx.sessions.send_order(
                    id.into(),
                    &OrderMessage::Reply(reply, self.replica.holding(1)),
                ),
                Action::Reply(Waiter::Own, reply) => return Some(OrderEvent::Reply(reply)),
                Action::Relay(id, message) => self.channels.send(id.into(), &message),
                Action::HangUp(id) => self.hang_up(id.into()),
                Action::Volume(job) => self.outputs.push_back(Output::Volume(job)),
                Action::Cut(id, cut) => return Some(OrderEvent::Cut(id, cut)),
                Action::Ended(ending) => {
                    self.switch.note_end(&ending);
                    return Some(OrderEvent::Ended(ending));
                }
            }
        }
        self.commit_reports.update(cx, &self.replica);
        self.holders.send_reports(cx, &self.replica);
        self.is_due |= self.replica.is_due();
        self.outputs.extend(self.replica.store_mut().take_outputs());
        self.channels.flush(&mut self.outputs);
        self.announce_state(cx);
        None
    }

    pub(super) fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Handles a replica's reply. Returns the request parts that the replica has handed back
    /// because it does not run leader-based replication.
    pub(super) fn take_reply(
        &mut self,
        cx: &mut Context<'_>,
        from: LinkId,
        reply: Reply,
        holding: Option<&Holding>,
    ) -> Option<Vec<PartId>> {
        let recorder = self.holders.recorder(cx.links.token_of(from)?, holding);
        let fallback_timeout = |view: View<'_>| self.switch.fallback_timeout(view);
        let returned = self
            .routes
            .take_reply(cx, from, reply, fallback_timeout, recorder)?;
        // The other engines have not started leader-based replication. So this engine withdraws its
        // own agreement to that mode, until all of them have announced their state in a `Hello`.
        self.switch.withdraw();
        Some(returned)
    }

    pub(super) fn holders(&mut self) -> &mut Holders {
        &mut self.holders
    }

    pub(super) fn count_holders(
        &mut self,
        cx: &mut Context<'_>,
        client: SessionId,
        listens: bool,
    ) -> Result<Reached, Uncounted> {
        let reached = self.holders.count(cx, client, listens);
        if self.holders.has_new_question() {
            self.touch(cx.now);
        }
        reached
    }

    /// Submits to the local replica the client requests that another node has forwarded.
    pub(super) fn take_operations(
        &mut self,
        cx: &Context<'_>,
        id: SessionId,
        operations: Vec<Operation>,
    ) {
        self.touch(cx.now);
        let sent = cx.sessions.peer(id).map(|it| it.sent(cx.now));
        if !sent.is_some_and(|it| self.is_outdated(it)) {
            for operation in operations {
                self.replica.submit(Waiter::Caller(id.into()), operation);
            }
        }
    }

    /// Whether requests that were sent at `sent` are too old to execute without risking a
    /// duplicate. The sender may have resent them through another replica. The leader that executed
    /// them may be gone, together with its record of request ids. A replica that was warmed up from
    /// a copy detects such duplicates only within the request timeout. A replica with a newly
    /// started log does not detect them at all.
    fn is_outdated(&self, sent: Duration) -> bool {
        let has_turned = self.replica.now().since_start >= sent + routes::FAILOVER_TIMEOUT;
        sent < self.replica.timed_out_before() || has_turned && sent < self.entered_at
    }

    pub(super) fn note_classical_write(&mut self, id: SessionId) {
        self.replica.note_classical_write(Waiter::Caller(id.into()));
    }

    /// Handles a message from another replica.
    pub(super) fn receive(&mut self, now: Now, id: SessionId, message: Message) {
        self.touch(now);
        self.replica.receive(id.into(), message);
    }

    pub(super) fn take_hello(&mut self, cx: &Context<'_>, id: SessionId, hello: Hello) {
        self.touch(cx.now);
        self.switch.take_hello(id, hello);
        self.find_sessions_of_replicas(cx.settings);
        self.replica.note_bytes(id.into());
    }

    /// Cleans up after an incoming connection has closed.
    pub(super) fn end_session(&mut self, cx: &Context<'_>, id: SessionId) {
        if self.switch.forget(cx.now.since_start, id) {
            self.touch(cx.now);
            self.find_sessions_of_replicas(cx.settings);
        } else if cx.sessions.is_store(id) {
            self.touch(cx.now);
            self.channels.close(id, &mut self.replica);
            self.replica.store_mut().feed_closed(id);
        }
    }

    fn find_sessions_of_replicas(&mut self, settings: &Settings) {
        self.replica
            .set_callers(|rack| self.switch.session_of(rack, settings.token).map(Into::into));
    }

    /// Called when a link to a peer has become usable, or has closed.
    pub(super) fn note_link(&mut self, cx: &mut Context<'_>, id: LinkId) {
        self.touch(cx.now);
        if self.replica.config().desired.is_some() && self.replica.has_peer(id.into()) {
            cx.links.retry_soon(cx.now, id);
        }
        self.routes.note_broken(id);
        self.holders.forget_replica(id);
        self.switch.say_hello(cx, id);
        let is_connected = cx.links.get(id).is_some_and(Link::takes_order_messages);
        self.replica.set_connected(id.into(), is_connected);
    }

    pub(super) fn review_routes(&mut self, now: Now) {
        self.touch(now);
        self.routes.review();
    }

    /// Tells the other engines whether this replica accepts their requests, if that has changed.
    fn announce_state(&mut self, cx: &mut Context<'_>) {
        let state = self.replica.state();
        if self.said_state == OrderState::Off && state != OrderState::Off {
            self.entered_at = cx.now.since_start;
        }
        if std::mem::replace(&mut self.said_state, state) != state {
            self.routes.review();
            for id in self.switch.coordinators() {
                cx.sessions.tell(id, Tag::Order(state));
            }
        }
    }

    /// Tells all engines that this replica is alive, and that their requests are queued behind a
    /// slow request.
    fn announce_slow_request(&mut self, cx: &mut Context<'_>) {
        self.touch(cx.now);
        cx.links.note_work(cx.now, LinkId::STORE);
        for id in self.switch.coordinators() {
            cx.sessions.send_order(id, &OrderMessage::Working);
        }
    }

    pub(super) fn tick(&mut self, cx: &mut Context<'_>) {
        self.is_due = true;
        self.replica.tick(cx.now);
        if self.replica.has_slow_request() {
            self.announce_slow_request(cx);
        }
        self.routes.watch(cx);
    }

    pub(super) fn set_desired(
        &mut self,
        desired: Option<DesiredOrder>,
        feed: Option<(String, u16)>,
    ) {
        if let Some(feed) = feed {
            self.replica.store_mut().set_feed_address(feed);
        }
        self.replica
            .store_mut()
            .set_desired(desired.unwrap_or_default());
        self.switch.set_desired(desired);
    }

    /// Takes the next step towards switching leader-based replication on. Returns whether this call
    /// has started the replica's log.
    pub(super) fn review(&mut self, cx: &mut Context<'_>, store: StoreUse) -> bool {
        self.touch(cx.now);
        self.switch.review(cx, &mut self.replica, store)
    }

    /// Updates the replica's list of peers after a change of the ring.
    pub(super) fn note_new_ring(&mut self, settings: &Settings, ring: &Ring) {
        self.replica.set_membership(membership(settings, ring));
        self.routes.review();
        self.find_sessions_of_replicas(settings);
    }

    /// Called when the set of voting racks has changed. `former` is the previous set.
    pub(super) fn note_new_racks(&mut self, settings: &Settings, ring: &Ring, former: Vec<String>) {
        if self.replica.has_settled_racks() {
            self.former_racks = former;
        }
        self.note_new_ring(settings, ring);
        self.replica.note_new_racks();
    }

    pub(super) fn cut(&mut self, now: Now, id: CutId) -> Result<(), CutRefused> {
        if self.replica.position().is_none() {
            return Err(CutRefused::Store);
        }
        if self.replica.waiting_cuts() >= MAX_CUTS {
            return Err(CutRefused::Busy);
        }
        self.touch(now);
        self.replica.request_cut(id);
        Ok(())
    }

    /// Called when another node copies this store in the classical mode.
    pub(super) fn note_classical_cut(&mut self, now: Now) {
        if self.switch.take_ended_alone() {
            self.touch(now);
            self.replica.note_copy_after_lone_end();
        }
    }

    /// Sets the replica's log position to that of the data that a warm-up has copied. `position` is
    /// `None` if the donor did not run leader-based replication.
    pub(super) fn adopt(&mut self, now: Now, position: Option<&OrderPosition>) {
        self.touch(now);
        if let Some(position) = position {
            self.replica.adopt(position);
        } else {
            self.replica.forget_log();
            self.switch
                .note_classical_copy(self.replica.config().desired.is_some());
        }
    }

    fn hang_up(&mut self, id: SessionId) {
        self.channels.close(id, &mut self.replica);
        self.outputs.push_back(Output::Abort(id));
    }

    pub(super) fn note_store_works(&mut self, cx: &mut Context<'_>) {
        self.replica.store_mut().note_work();
        if cx.links.has_slow_request(cx.now) {
            self.announce_slow_request(cx);
        }
    }

    #[cfg(any(test, feature = "mutations"))]
    pub(super) fn take_out(&mut self, protection: Protection) {
        match protection {
            Protection::Order(rule) => self.replica.take_out(rule),
            Protection::LeadersMisses => self.replica.store_mut().trust_misses(),
            Protection::MoveFence => self.replica.store_mut().moves_mut().ignore_stamps(),
            _ => self.protections.without = Some(protection),
        }
    }

    #[cfg(any(test, feature = "mutations"))]
    pub(super) fn replica_mut(&mut self) -> &mut Replica {
        &mut self.replica
    }

    pub(super) fn replica(&self) -> &Replica {
        &self.replica
    }

    pub(super) fn view(&self) -> OrderView<'_> {
        OrderView(self)
    }

    pub(super) fn replica_io(&mut self) -> ReplicaIo<'_> {
        ReplicaIo(self)
    }

    pub(super) fn moves(&mut self) -> MoveSupport<'_> {
        MoveSupport {
            replica: &mut self.replica,
            switch: &mut self.switch,
        }
    }

    pub(super) fn facts(&self, view: View<'_>, has_distributed: bool) -> OrderFacts {
        let mut facts = self.replica.facts(&view.settings.rack);
        facts.wanted = self.switch.is_wanted();
        facts.dropped = self
            .replica
            .is_dropped(|peer| view.links.get(peer.into()).is_some_and(Link::is_trusted));
        if facts.wanted && facts.role == OrderRole::Classical {
            let own = own_obstacle(view, &self.replica).map(str::to_owned);
            facts.obstacle = own
                .or_else(|| self.switch.peer_obstacle(view, has_distributed))
                .unwrap_or_default();
        }
        facts
    }

    /// Whether this engine has agreed to leader-based replication, and so sends no more writes
    /// straight to the stores.
    pub(super) fn is_agreed(&self) -> bool {
        self.switch.is_agreed()
    }

    /// Whether a token's writes go through its leader.
    pub(super) fn covers(&self, ring: &Ring, links: &Links, token: Token) -> bool {
        if self.is_agreed() || self.routes.has_requests(token) {
            return true;
        }
        let states = || replicas_of(ring, links, &self.replica, token).map(|(_, state)| state);
        // If a majority of the replicas is leaderless again, ignore an old leader that comes back,
        // because it cannot commit anything.
        let has_ended = || {
            let classical = states().filter(|it| *it == OrderState::Off).count();
            !self.switch.is_wanted()
                && classical > ring.topology().racks().len() / 2
                && self.protections.has(Protection::EndedOrder)
        };
        states().any(|it| it != OrderState::Off) && !has_ended()
    }

    /// The replica to which this node currently sends a token's requests.
    pub(super) fn target_of(&self, token: Token) -> Option<LinkId> {
        self.routes.target_of(token)
    }

    pub(super) fn take_changed_keys(&mut self) -> ChangedKeys {
        self.replica.store_mut().take_changed_keys()
    }

    /// Whether an incoming connection must stay open during a shutdown, after the clients have
    /// gone. The replica still needs the connections of the store and of other engines.
    pub(super) fn needs_session(&self, sessions: &Sessions, id: SessionId) -> bool {
        self.replica.holds_store() && (sessions.is_store(id) || self.switch.hello_of(id).is_some())
    }
}
