//! Owns the engine's components, and passes events between them. This file contains the path of a
//! request.
//!
//! | files | contents |
//! |---|---|
//! | `mod` | requests, replies, outputs and the tick |
//! | `connections` | opening and closing accepted connections (sessions) and outgoing connections (links) |
//! | `control` | what the sidecar and the admin port change |
//! | `idleness` | how an idle node saves CPU |
//! | `moves` | during a rescale: the map of key owners, and the key range whose requests must wait |
//! | `report` | the state and counters that the sidecar and the admin port read |

mod connections;
mod control;
mod idleness;
#[cfg(test)]
mod inspection;
mod moves;
mod report;

use std::time::Duration;

use bytes::BytesMut;
use dynomite_protocol::database::Database;

use self::idleness::{Idleness, is_work};
use crate::answer::Merge;
use crate::buffer::inbox;
use crate::command::Catalog;
use crate::feature::Features;
use crate::interface::{
    Attempt, Conn, Counters, Histogram, LinkId, Now, Output, Protections, SessionId, Settings,
};
use crate::job::{Jobs, RequestPlan};
use crate::link::{Link, LinkEvent, Links, OrderMessage};
use crate::replicate::Replication;
use crate::rescale::Rescale;
use crate::ring::Ring;
use crate::session::{Input, ParkedStep, Sessions};
use crate::store::{SideEvent, StoreProfile};
use crate::users::Users;
use crate::{feature, replicate};

pub use self::report::Report;

/// The proxy's state machine, which does no IO itself. See the crate's page for the path of a
/// request.
///
/// The caller's IO loop reports each event through a `handle_*` method. Before the loop sleeps, it
/// calls [`poll_output`](Self::poll_output) until that returns `None`.
#[derive(Debug)]
pub struct Engine {
    settings: Settings,
    timeout_factor: u32,
    /// The effective request timeout: the timeout from the settings, multiplied by
    /// `timeout_factor`.
    timeout: Duration,
    catalog: Catalog,
    ring: Ring,
    links: Links,
    sessions: Sessions,
    users: Users,
    jobs: Jobs,
    replication: Replication,
    rescale: Rescale,
    last_own_request: u64,
    protections: Protections,
    features: Features,
    idleness: Idleness,
    counters: Counters,
    /// A histogram of request sizes in bytes.
    payload: Histogram,
}

impl Engine {
    /// Creates an engine without connections. The first timer tick opens them.
    pub fn new(settings: Settings) -> Self {
        let seeds = settings.seeds.clone();
        let catalog = Catalog::new(&StoreProfile::of(settings.store_kind).vocabulary);
        let mut engine = Self {
            timeout_factor: 1,
            timeout: settings.timeout,
            ring: Ring::new(settings.member()),
            links: Links::new(&settings),
            sessions: Sessions::new(&settings.incarnation),
            users: Users::default(),
            jobs: Jobs::default(),
            replication: Replication::new(&settings),
            rescale: Rescale::new(settings.store.clone()),
            last_own_request: 0,
            protections: Protections::default(),
            features: Features::new(&settings.store, &catalog),
            idleness: Idleness::default(),
            catalog,
            counters: Counters::default(),
            payload: Histogram::default(),
            settings,
        };
        if let Some(seeds) = seeds {
            engine.handle_seeds(Now::default(), &seeds);
        }
        engine
    }

    /// Handles bytes that have arrived over an accepted connection. They come from a client, from a
    /// peer, or from a follower's store, which connects as a Redis replica.
    pub fn handle_session_bytes(&mut self, now: Now, id: SessionId, bytes: BytesMut) {
        if !self.sessions.takes_input(id) {
            return;
        }
        let replica = self.replication.replica_io();
        if self.sessions.is_store(id) {
            for notice in replica.feed_bytes(now, id, &bytes) {
                let (features, mut cx) = self.features(now);
                features.take_remote_notice(&mut cx, id, notice);
            }
            return;
        }
        replica.note_peer_bytes(id);
        for piece in inbox::pieces(bytes, self.sessions.missing_bytes(id)) {
            self.sessions.receive(now, id, piece);
            self.settle(now);
        }
        // Close a connection that exceeds the input limit, unless it comes from another replica. A
        // log entry of any size must get through.
        if self.sessions.overflows_input(id) && !self.replication.order().is_replica(id) {
            self.sessions.abort(id);
        }
    }

    /// Does the follow-up work after an event: delivers finished answers, and continues the
    /// connections that were waiting. Every event handler that may finish a request or unblock a
    /// connection calls this at its end.
    fn settle(&mut self, now: Now) {
        self.take_link_events(now);
        if self
            .links
            .review_load(now, || self.replication.order().stays_busy(now))
        {
            self.sessions.wake_waiting();
        }
        self.deliver_answers(now);
        while let Some(id) = self.sessions.next_woken() {
            let (replication, mut cx) = self.replication(now);
            replication.start_waiting(&mut cx, id);
            self.take_requests(now, id);
            if self.sessions.close_if_due(id) {
                self.remove_session(now, id);
                self.deliver_answers(now);
            }
        }
        self.sessions.make_room();
        self.rescale.touch(now);
    }

    /// Processes the messages of one accepted connection, until its input is empty or the
    /// connection must wait.
    fn take_requests(&mut self, now: Now, id: SessionId) {
        loop {
            self.deliver_answers(now);
            if let Some(step) = self.sessions.advance_parked(id) {
                self.resume(now, id, step);
                self.deliver_answers(now);
            }
            self.sessions.close_between_transactions(now, id);
            let (load, in_lane) = (self.links.load(), self.replication.waiting_bytes(id));
            let input = self.sessions.next_input(&self.settings, id, load, in_lane);
            if input.as_ref().is_some_and(is_work) {
                self.note_activity(now);
            }
            match input {
                None => return,
                Some(Input::Request(sequence, request, header)) => {
                    self.payload.record(request.bytes() as u64);
                    let (features, mut cx) = self.features(now);
                    let plan = features.plan(&mut cx, id, request, header.as_ref());
                    self.follow(now, id, sequence, plan);
                }
                Some(Input::Order(message)) => {
                    let is_hello = matches!(message, OrderMessage::Hello(_));
                    let (replication, mut cx) = self.replication(now);
                    replication.take_order_message(&mut cx, id, message);
                    if is_hello {
                        self.with_rescale(now, |rescale, cx| rescale.handle_map_status(cx, id));
                    }
                }
                Some(Input::Control(tag)) => {
                    let (replication, mut cx) = self.replication(now);
                    replication.take_control(&mut cx, id, tag);
                }
                Some(Input::Notice(notice)) => {
                    let (features, mut cx) = self.features(now);
                    features.take_notice(&mut cx, id, notice);
                }
                Some(Input::Malformed) => {
                    self.counters.client_err += 1;
                    self.features.note_malformed(id);
                }
                Some(Input::Unusable(why)) => {
                    tracing::warn!(%why, "closing the connection of a peer");
                    self.sessions.reject_peer(id, &mut self.counters);
                }
            }
        }
    }

    fn follow(&mut self, now: Now, id: SessionId, sequence: u64, plan: RequestPlan) {
        match plan {
            RequestPlan::Ask(plan) => {
                let (replication, mut cx) = self.replication(now);
                cx.counters.fragments += plan.fragments as u64;
                replication.start(&mut cx, id, sequence, plan);
            }
            RequestPlan::Answer(answer) => self.sessions.answer(id, sequence, answer),
            RequestPlan::AnswerAndClose(answer) => {
                self.sessions.answer(id, sequence, answer);
                self.sessions.stop_reading(id);
            }
            RequestPlan::Later => {}
        }
    }

    /// Continues a request for which the engine had suspended (*parked*) its client.
    fn resume(&mut self, now: Now, id: SessionId, step: ParkedStep) {
        let (features, mut cx) = self.features(now);
        match step {
            ParkedStep::Blocked { ticket, is_leaving } => {
                features.advance_blocked(&mut cx, id, ticket, is_leaving);
            }
            ParkedStep::Turn(sequence, request) => {
                let plan = features.plan_parked(&mut cx, id, request);
                self.follow(now, id, sequence, plan);
            }
        }
    }

    /// Returns the next action for the IO loop, or `None` if there is nothing to do until the next
    /// event.
    pub fn poll_output(&mut self) -> Option<Output> {
        // Advance the replicated log only here, so that all requests from one iteration of the IO
        // loop share a batch.
        loop {
            if let Some(now) = self.replication.due_at() {
                let (replication, mut cx) = self.replication(now);
                let changed = replication.advance(&mut cx);
                self.features.note_changes(&mut self.links, changed);
                self.settle(now);
            } else if let Some(now) = self.rescale.take_due() {
                if self.with_rescale(now, Rescale::advance) {
                    self.settle(now);
                }
            } else {
                break;
            }
        }
        // Return the accepted connections' bytes before the outputs that close connections. A
        // follower sends replicated writes to its store over such a connection, and they must go
        // out before it closes.
        self.links
            .poll_output()
            .or_else(|| self.sessions.poll_bytes())
            .or_else(|| self.replication.poll_output())
            .or_else(|| self.sessions.poll_output())
    }

    /// Handles bytes that have arrived over a connection that this engine has opened.
    pub fn handle_link_bytes(&mut self, now: Now, id: LinkId, attempt: Attempt, bytes: BytesMut) {
        if id.is_side_link() {
            self.handle_side_link(now, id, attempt, SideEvent::Bytes(bytes));
            return;
        }
        self.links.finish_renewal(id, attempt);
        for piece in inbox::pieces(bytes, self.links.get(id).map_or(0, Link::missing_bytes)) {
            self.links.receive(now, id, attempt, piece);
            while let Some(event) = self.links.next_event(now, id) {
                self.take_link_event(now, event);
                self.deliver_answers(now);
            }
        }
        if id == LinkId::STORE {
            self.links.flush_store_pipe();
        } else {
            self.links.move_if_drained(&self.settings, id, |links| {
                self.features.greet(now, links, id);
            });
        }
        self.settle(now);
    }

    fn take_link_events(&mut self, now: Now) {
        while let Some(event) = self.links.poll_event() {
            self.take_link_event(now, event);
        }
    }

    fn take_link_event(&mut self, now: Now, event: LinkEvent) {
        if !matches!(event, LinkEvent::Answered(..)) {
            self.note_activity(now);
        }
        let (replication, mut cx) = self.replication(now);
        match event {
            LinkEvent::Notice(id, notice) => {
                let (features, mut cx) = self.features(now);
                features.take_notice_back(&mut cx, id, notice);
            }
            LinkEvent::Greeted(id) => {
                replication.take_link_event(&mut cx, event);
                self.features.greet(now, &mut self.links, id);
            }
            LinkEvent::Down(id) => {
                replication.take_link_event(&mut cx, event);
                let (features, mut cx) = self.features(now);
                features.note_link_down(&mut cx, id);
            }
            _ => replication.take_link_event(&mut cx, event),
        }
    }

    /// Passes the answer of each finished request to the connection that sent the request.
    fn deliver_answers(&mut self, now: Now) {
        while let Some(job) = self.jobs.poll_finished() {
            if matches!(job.merge, Merge::OwnRequest) {
                self.rescale.take_answer(job.sequence, &job.answer);
                continue;
            }
            if job.has_started && self.replication.note_finished(job.session) {
                self.sessions.wake(job.session);
            }
            let (features, mut cx) = self.features(now);
            if let Some(answer) = features.conclude(&mut cx, job.session, job.merge, job.answer) {
                self.sessions.answer(job.session, job.sequence, answer);
            }
        }
    }

    /// Tells the engine that the operating system has accepted `count` bytes of an
    /// [`Output::Send`].
    pub fn handle_sent(&mut self, now: Now, to: Conn, count: usize) {
        match to {
            Conn::Session(id) if !self.sessions.is_store(id) => self.sessions.note_sent(id, count),
            Conn::Link(id, attempt) if !id.belongs_to_order() => {
                self.links.note_sent(now, id, attempt, count);
            }
            _ => return self.replication.replica_io().note_store_progress(to, count),
        }
        self.settle(now);
    }

    /// When the IO loop must call [`send_deferred`](Self::send_deferred), as a time since the
    /// engine's start. `None` if no message is waiting to be batched.
    pub fn deferred_until(&self) -> Option<Duration> {
        let feed = self.replication.order().collects_until();
        self.links.deferred_until().into_iter().chain(feed).min()
    }

    /// Releases the messages that were delayed for batching and have waited long enough. They
    /// become outputs.
    pub fn send_deferred(&mut self, now: Now) {
        self.links.send_deferred(now);
        self.replication.replica_io().feed_collected(now);
    }

    /// Whether heartbeats from a leader will wake the IO loop about once per timer tick anyway.
    pub fn expects_heartbeat(&self) -> bool {
        self.replication.order().expects_heartbeat()
    }

    /// Reconnects broken connections, probes peers and times out requests. Call it every
    /// [`crate::limits::TICK`].
    pub fn handle_tick(&mut self, now: Now) {
        self.review_idleness(now);
        self.links.tick(now, self.timeout, &mut self.counters);
        self.take_link_events(now);
        let (size, state) = (self.ring.rack_size(), self.replication.state());
        self.sessions
            .share_clients(now, &self.settings, &self.links, size, state);
        self.sessions.tick_drain(now);
        self.sessions.watch_turn(now);
        let (replication, mut cx) = self.replication(now);
        replication.tick(&mut cx);
        self.deliver_answers(now);
        let (features, mut cx) = self.features(now);
        features.tick(&mut cx);
        self.links
            .tick_busy_store(now, self.replication.order().store().is_awaited());
        self.users.tick(now, &self.settings, &mut self.sessions);
        self.sessions.tick_client_limits(now);
        self.settle(now);
    }

    /// Borrows the component that implements client features such as pub/sub and transactions, and
    /// a context with the other components that it may use.
    fn features(&mut self, now: Now) -> (&mut Features, feature::Context<'_>) {
        let context = feature::Context {
            now,
            database: Database::ZERO,
            timeout: self.timeout,
            settings: &self.settings,
            catalog: &self.catalog,
            ring: &self.ring,
            links: &mut self.links,
            sessions: &mut self.sessions,
            move_obstacle: self.rescale.obstacle(),
            users: &mut self.users,
            jobs: &mut self.jobs,
            replication: &mut self.replication,
            counters: &mut self.counters,
        };
        (&mut self.features, context)
    }

    /// Borrows the replication component, and a context with the other components that it may use.
    fn replication(&mut self, now: Now) -> (&mut Replication, replicate::Context<'_>) {
        let context = replicate::Context {
            now,
            timeout: self.timeout,
            settings: &self.settings,
            catalog: &self.catalog,
            ring: &self.ring,
            links: &mut self.links,
            sessions: &mut self.sessions,
            jobs: &mut self.jobs,
            counters: &mut self.counters,
        };
        (&mut self.replication, context)
    }
}
