//! Implements the client *features* that need more than forwarding a request, such as transactions,
//! pub/sub and blocking commands. Each feature owns its state, including its state per client.
//! [`Features`] holds all features.
//!
//! | files | contents |
//! |---|---|
//! | `protocol` | whether the RESP code or the memcached code handles a request |
//! | `dispatch` | which feature or routing code handles a RESP request |
//! | `memcached` | the same for a memcached ring, which has none of the other features |
//! | `context` | the lower-level components that a feature may use |
//! | `hints` | which requests the store answers in RESP3, or on a separate connection |
//! | `refusals` | requests that a client's permissions or earlier refusals forbid |
//! | `refused_requests` | counts of the requests that a ring refuses but a single server accepts |
//! | `hold`, `separable` | requests that wait for a rescale, or that would fail with more nodes per rack |
//! | `connection`, `description` | commands that the engine answers itself |
//! | `identity` | the ring's version and id, which are the same at every node |
//! | `transaction/`, `script/` | `MULTI` and `WATCH`; scripts and functions |
//! | `blocking/`, `pubsub/`, `tracking/` | clients that wait for data, subscribe, monitor, or cache |
//! | `wait` | clients that wait for replicas |
//! | `client_list/`, `census` | listing and controlling the clients of all nodes |
//! | `used_keys`, `used_items` | reports reads to other racks and to the home, so that hot keys are not evicted there |

mod blocking;
mod census;
mod client_list;
mod connection;
mod context;
mod description;
mod dispatch;
mod hints;
mod hold;
mod identity;
mod memcached;
mod protocol;
mod pubsub;
mod refusals;
mod refused_requests;
mod script;
mod separable;
mod tracking;
mod transaction;
mod used_items;
mod used_keys;
mod wait;

use bytes::Bytes;
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::resp::{reply, write};

use self::blocking::Blocking;
use self::client_list::ClientLists;
use self::context::Correspondent as _;
use self::identity::Identity;
use self::pubsub::Topics;
use self::refused_requests::Refused;
use self::script::Scripts;
use self::tracking::Tracker;
use self::transaction::{OwnPart, Transactions, exec_answer};
use self::used_items::UsedItems;
use self::used_keys::UsedKeys;
use self::wait::Waits;
use crate::answer::Merge;
use crate::command::{Catalog, Class, Greeting};
use crate::error_text;
use crate::guard::without_guards;
use crate::interface::{Attempt, LinkId, Now, SessionId};
use crate::job::RequestPlan;
use crate::link::{Links, Notice};
use crate::store::{ChangedKeys, SideEvent};

pub(crate) use self::context::Context;

#[derive(Debug)]
pub(crate) struct Features {
    transactions: Transactions,
    scripts: Scripts,
    blocking: Blocking,
    waits: Waits,
    topics: Topics,
    tracker: Tracker,
    client_lists: ClientLists,
    used_keys: UsedKeys,
    used_items: UsedItems,
    separable: separable::Separable,
    identity: Identity,
    refused: Refused,
}

impl Features {
    pub(crate) fn new(store: &Endpoint, catalog: &Catalog) -> Self {
        Self {
            transactions: Transactions::default(),
            scripts: Scripts::default(),
            blocking: Blocking::new(store.clone(), catalog),
            waits: Waits::default(),
            topics: Topics::new(store.clone()),
            tracker: Tracker::new(store.clone()),
            client_lists: ClientLists::default(),
            used_keys: UsedKeys::new(store.clone()),
            used_items: UsedItems::default(),
            separable: separable::Separable::default(),
            identity: Identity::default(),
            refused: Refused::default(),
        }
    }

    /// Turns the result of a finished request into the answer for its connection. Returns `None` if
    /// the client must keep waiting.
    pub(crate) fn conclude(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        merge: Merge,
        answer: Bytes,
    ) -> Option<Bytes> {
        let what = match merge {
            Merge::Question(_) => "config|set",
            _ => refused_requests::SCRIPT,
        };
        self.refused.note(cx, id, &answer, |_| what);
        Some(match merge {
            Merge::Transaction(layout) => {
                let has_databases = cx.ring.first_group().is_some();
                exec_answer(*layout, &answer, has_databases, |part| match part {
                    OwnPart::Info(info) => RequestPlan::Answer(self.with_own_info(cx, info)),
                    OwnPart::Command(command, request) => match command.class {
                        Class::Transaction => RequestPlan::Answer(write::OK),
                        Class::PubSub => self.topics.plan(cx, id, command, request),
                        _ => self.answer_own(cx, id, command, request),
                    },
                })
            }
            Merge::Libraries if !reply::is_error(&answer) => without_guards(&answer),
            Merge::Info(..) => self.with_own_info(cx, answer),
            Merge::Watch(request) if answer == error_text::WATCH_LATER => {
                self.transactions.defer_watch(cx, id, &request);
                return None;
            }
            Merge::Attempt(ticket) => {
                self.blocking.take_attempt(cx, ticket, answer);
                return None;
            }
            _ => answer,
        })
    }

    pub(crate) fn advance_blocked(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        ticket: u64,
        is_leaving: bool,
    ) {
        if ticket == wait::TICKET {
            self.waits.advance(cx, id, is_leaving);
        } else {
            self.blocking.advance(cx, ticket, is_leaving);
        }
    }

    pub(crate) fn note_changes(&mut self, links: &mut Links, changed: ChangedKeys) {
        self.blocking.note_changes(links, changed);
    }

    /// Fails the client's open transaction, because the client has sent bytes that are not a valid
    /// request.
    pub(crate) fn note_malformed(&mut self, id: SessionId) {
        self.transactions.fail(id);
    }

    /// Passes a message from a peer to the feature that it is for. The message has arrived over a
    /// connection that the peer has opened.
    pub(crate) fn take_notice(&mut self, cx: &mut Context<'_>, peer: SessionId, notice: Notice) {
        match notice {
            Notice::Join { .. } | Notice::Leave(_) => {
                self.blocking.take_notice(cx, Some(peer), notice);
            }
            Notice::Listen(..) | Notice::Sync(_) => self.topics.take_notice(cx, Some(peer), notice),
            Notice::Track(_) | Notice::Invalidate(..) => {
                self.tracker.take_notice(cx, Some(peer), notice);
            }
            Notice::Store(server, hello) => self.identity.take(Some(peer), &server, &hello),
            Notice::Used(keys) if cx.settings.speaks_memcached() => used_items::touch(cx, &keys),
            Notice::Used(keys) => self.used_keys.touch(cx, &keys),
            Notice::UsedForHome(keys) => self.used_keys.send_home(cx, keys),
            Notice::ControlClients(number, request) => {
                self.control_for_peer(cx, peer, number, &request);
            }
            Notice::ListClients(number) => {
                let lines = self.client_lines(cx);
                cx.sessions
                    .notify(peer, Notice::Clients(number, lines.into()));
            }
            _ => {}
        }
    }

    /// Handles a message from a replica in another datacenter. These messages keep keys that are
    /// read in one datacenter from being evicted in the home.
    pub(crate) fn take_remote_notice(
        &mut self,
        cx: &mut Context<'_>,
        channel: SessionId,
        notice: Notice,
    ) {
        self.used_keys.take_remote_notice(cx, channel, notice);
    }

    /// Passes a peer's reply to the feature that it is for. The reply has arrived over a connection
    /// that this node has opened.
    pub(crate) fn take_notice_back(&mut self, cx: &mut Context<'_>, node: LinkId, notice: Notice) {
        match notice {
            Notice::Wake(_) => self.blocking.take_notice_back(cx, node, notice),
            Notice::Synced(_) | Notice::Message(_) | Notice::Dropped(_) => {
                self.topics.take_notice_back(cx, node, notice);
            }
            Notice::Reporting(_) | Notice::Changed(_) | Notice::Gone { .. } => {
                self.tracker.take_notice_back(cx, node, notice);
            }
            Notice::Clients(number, lines) => {
                self.client_lists.take_clients(node, number, &lines);
                self.advance_list_rounds(cx);
            }
            _ => {}
        }
    }

    /// Tells a peer, after each new connection to it, what it must know about this node. That is
    /// the node's subscriptions, its need for `CLIENT TRACKING` reports, and its store's version.
    pub(crate) fn greet(&self, now: Now, links: &mut Links, peer: LinkId) {
        self.topics.announce_all(now, links, peer);
        self.tracker.announce(now, links, peer);
        self.identity.announce(now, links, peer);
    }

    pub(crate) fn note_link_down(&mut self, cx: &mut Context<'_>, id: LinkId) {
        if id != LinkId::STORE {
            self.tracker.take_reporting(cx, id, false);
        }
    }

    pub(crate) fn note_store(&mut self, catalog: &Catalog, greeting: &Greeting) {
        self.used_keys.note_store(catalog.has_touch());
        self.identity.note_store(greeting);
    }

    /// Passes on an event from a store connection that a feature has opened for itself. Returns
    /// whether that connection is still wanted.
    pub(crate) fn handle_side_link(
        &mut self,
        cx: &mut Context<'_>,
        id: LinkId,
        attempt: Attempt,
        event: SideEvent,
    ) -> bool {
        match id {
            LinkId::SENSOR => self.blocking.handle_sensor(cx, attempt, event),
            LinkId::LISTENER => self.topics.handle_listener(cx, attempt, event),
            LinkId::REPORTER => self.tracker.handle_reporter(cx, attempt, event),
            LinkId::USED_KEYS => self.used_keys.handle(cx, attempt, event),
            _ => false,
        }
    }

    /// Cleans up after an accepted connection has closed. For a peer, forgets its subscriptions,
    /// its blocked clients and its store's version. For a client that was the target of a `CLIENT
    /// TRACKING ... REDIRECT`, tells the peers that it is gone.
    pub(crate) fn forget_session(&mut self, cx: &mut Context<'_>, id: SessionId) {
        self.tracker.forget_session(cx, id);
        if cx.sessions.peer(id).is_some() {
            self.topics.forget_peer(id);
            self.identity.forget_peer(id);
            self.blocking.forget_peer(cx, id);
        }
    }

    /// Ends a client's blocking command, `WAIT`, transaction, subscriptions and tracking.
    pub(crate) fn forget_client(&mut self, cx: &mut Context<'_>, id: SessionId) {
        if let Some(ticket) = cx.sessions.blocked_ticket(id) {
            self.blocking.unblock(cx, ticket, Bytes::new());
        }
        self.waits.forget(id);
        self.transactions.end(cx, id);
        self.topics.end_subscriptions(cx, id);
        self.tracker.end(cx, id);
    }

    /// Whether any client is blocked, waiting, subscribed or tracking keys. If so, the node must
    /// not enter its CPU-saving idle mode. Such clients need punctual timer ticks, and peers rely
    /// on this node's health probes to know that it is alive.
    pub(crate) fn have_waiting_clients(&self) -> bool {
        self.blocking.has_clients()
            || self.waits.has_clients()
            || self.topics.has_clients()
            || self.tracker.has_clients()
    }

    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        self.blocking.tick(cx);
        self.transactions.tick(cx);
        self.waits.tick(cx);
        self.topics.tick(cx);
        self.used_keys.tick(cx);
        self.used_items.tick(cx);
        self.advance_list_rounds(cx);
        self.identity.tick(cx);
        self.refused.tick(cx.now);
        self.tracker.tick(cx);
    }
}
