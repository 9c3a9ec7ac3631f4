//! One order for the writes of a token: one replica, the leader, executes them, and the other
//! replicas repeat what its store did.
//!
//! ```text
//!  client ─▶ coordinator ─▶ replica in its rack ─▶ leader ─▶ its store executes
//!  client ◀─ coordinator ◀─ its store repeats   ◀─ entry 42: effects and answers
//! ```
//!
//! The consensus is in [`dynomite_order`], and its store is [`OwnStore`].
//!
//! | files | contents |
//! |---|---|
//! | `mod` | between the engine's connections and this node's replica |
//! | `routes` | the coordinator: each token's requests reach one of its replicas |
//! | `commit_reports` | when a write that was answered at `DC_ONE` is committed |
//! | `holders/` | how many replicas have a connection's writes |
//! | `switch` | how the engines of a datacenter begin and end the order |
//! | `membership` | which replicas count |
//! | `channels` | the connections to replicas in other datacenters |
//! | `view`, `replica_io`, `moves` | the three interfaces for the parts above the replication |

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

/// This node's replica, on the local store.
pub(super) type Replica = dynomite_order::Replica<OwnStore, dynomite_order::LocalWrites>;

/// An output of the replica that concerns more than the order.
pub(super) enum OrderEvent {
    /// For this node as a coordinator.
    Reply(Reply),
    /// `None` if the cut has failed.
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
    /// Whether the replica has events to look at.
    is_due: bool,
    /// The state that the coordinators were last told.
    said_state: OrderState,
    /// When the replica last entered the order.
    entered_at: Duration,
    /// The racks that counted before a change that has not settled.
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

    /// Queues a part for its token's leader. It leaves with the next [`advance`](Self::advance), which
    /// runs when the driver asks for outputs, so that all requests of one turn share a batch.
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

    /// The id of the operation that the next [`submit`](Self::submit) makes.
    pub(super) fn next_id(&self) -> u64 {
        self.routes.next_id()
    }

    /// The own replica's news for this coordinator, which comes before the event that was just returned.
    pub(super) fn take_own_progress(&mut self) -> Option<CommitProgress> {
        self.commit_reports.take_own()
    }

    /// Something has happened that the order must look at before the next output.
    pub(super) fn touch(&mut self, now: Now) {
        self.replica.set_time(now);
        self.is_due = true;
    }

    pub(super) fn due_at(&self) -> Option<Now> {
        (self.is_due || self.routes.is_due()).then(|| self.replica.now())
    }

    /// Sends the queued parts, and lets the replica work. The caller must then use up
    /// [`next_event`](Self::next_event).
    pub(super) fn advance(&mut self, cx: &mut Context<'_>) {
        self.is_due = false;
        self.routes.send(cx, &mut self.replica);
        self.renew_stamp();
        // `WAIT` counts stores, so no entry may wait for a larger batch.
        if self.holders.is_asked() {
            self.replica.note_direct_read();
        }
        self.replica.advance();
    }

    /// Tells the store which stamped writes it may execute.
    fn renew_stamp(&mut self) {
        if let Some(epoch) = self.switch.map_status().map(|it| it.map.epoch) {
            let term = self.replica.elected_term();
            self.replica
                .store_mut()
                .moves_mut()
                .set_stamp(Stamp { epoch, term });
        }
    }

    /// Carries out the replica's outputs, up to the next one that concerns the caller.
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
                Action::Ended(ending) => return Some(OrderEvent::Ended(ending)),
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

    /// Takes a replica's answers. Returns the parts that it has given back because it has no order.
    pub(super) fn take_reply(
        &mut self,
        cx: &mut Context<'_>,
        from: LinkId,
        reply: Reply,
        holding: Option<&Holding>,
    ) -> Option<Vec<PartId>> {
        let recorder = self.holders.recorder(cx.links.token_of(from)?, holding);
        let patience = |view: View<'_>| self.switch.patience(view);
        let returned = self
            .routes
            .take_reply(cx, from, reply, patience, recorder)?;
        // The other engines have not begun: agree again only when all are heard.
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

    /// Takes the requests of another coordinator.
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

    /// Whether requests that were delayed since `sent` may have been executed through another replica, by a leader
    /// whose request ids are gone. A copy guards against that only for the timeout, and a new order not at all.
    fn is_outdated(&self, sent: Duration) -> bool {
        let has_turned = self.replica.now().since_start >= sent + routes::PATIENCE;
        sent < self.replica.timed_out_before() || has_turned && sent < self.entered_at
    }

    pub(super) fn note_classical_write(&mut self, id: SessionId) {
        self.replica.note_classical_write(Waiter::Caller(id.into()));
    }

    /// Takes a message of another replica.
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

    /// Nothing more comes over this session.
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

    /// A link to a peer has become usable, or has ended.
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

    /// Tells the coordinators whether this replica takes their requests.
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

    /// Tells all coordinators that their requests here wait behind a slow request.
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

    /// Takes the next step towards the order. Returns whether this replica has begun its log now.
    pub(super) fn review(&mut self, cx: &mut Context<'_>, store: StoreUse) -> bool {
        self.touch(cx.now);
        self.switch.review(cx, &mut self.replica, store)
    }

    /// Gives the replica the other replicas of its token, after a change of the ring.
    pub(super) fn note_new_ring(&mut self, settings: &Settings, ring: &Ring) {
        self.replica.set_membership(membership(settings, ring));
        self.routes.review();
        self.find_sessions_of_replicas(settings);
    }

    /// Other racks count than the `former` ones.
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

    /// Takes the position of a copy, which has none if its donor had no order.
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

    /// Whether this engine distributes no writes.
    pub(super) fn is_agreed(&self) -> bool {
        self.switch.is_agreed()
    }

    /// Whether a token's writes go through its leader.
    pub(super) fn covers(&self, ring: &Ring, links: &Links, token: Token) -> bool {
        if self.is_agreed() || self.routes.has_requests(token) {
            return true;
        }
        let states = || replicas_of(ring, links, &self.replica, token).map(|(_, state)| state);
        // A leader that returns after the order has ended cannot commit anything, so nobody waits for it.
        let has_ended = || {
            let classical = states().filter(|it| *it == OrderState::Off).count();
            !self.switch.is_wanted()
                && classical > ring.topology().racks().len() / 2
                && self.protections.has(Protection::EndedOrder)
        };
        states().any(|it| it != OrderState::Off) && !has_ended()
    }

    /// The replica that has this coordinator's requests for a token.
    pub(super) fn target_of(&self, token: Token) -> Option<LinkId> {
        self.routes.target_of(token)
    }

    pub(super) fn take_changed_keys(&mut self) -> ChangedKeys {
        self.replica.store_mut().take_changed_keys()
    }

    /// Whether a session must outlast the clients of a draining engine.
    pub(super) fn needs_session(&self, sessions: &Sessions, id: SessionId) -> bool {
        self.replica.holds_store() && (sessions.is_store(id) || self.switch.hello_of(id).is_some())
    }
}
