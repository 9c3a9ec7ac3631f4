//! Switches the engines of a datacenter between classical (leaderless) replication and one order
//! (leader-based replication), without a restart or a lost write.
//!
//! Each engine announces its step to the other engines in a *hello* message. To *distribute* a
//! write is to send it the classical way, straight to the stores.
//!
//! ```text
//!   its sidecar wants the order          ─▶ an engine says "wants", and still distributes
//!   all engines have said "wants"        ─▶ it says "agreed", and sends requests to one replica
//!   all have said "agreed", store idle   ─▶ as a replica it begins its log
//! ```
//!
//! A hello travels on the same connection as the sender's classical writes, and behind them. So no
//! classical write can arrive after the log has started. To switch back, the leader appends a final
//! entry to the log.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use dynomite_order::{Beginning, Config, Ending, Store as _};
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::dnode::OrderState;
use dynomite_protocol::order::DesiredOrder;
use dynomite_protocol::token::Token;

use super::Replica;
use crate::command::StoreAbility;
use crate::interface::{LinkId, SessionId};
use crate::limits::{MIN_RECONNECT_TIMEOUT, PROBE_INTERVAL, TRANSACTION_GRACE_PERIOD};
use crate::link::{Hello, Link, Links, MapStatus, OrderMessage};
use crate::replicate::context::{Context, View};
use crate::session::{PeerSpeaks, Sessions, WatchEnd};

/// How long an engine that has agreed to leader-based replication waits for an engine that still
/// sends leaderless writes.
const AGREEMENT_TIMEOUT: Duration = Duration::from_millis(500);

/// How long newly missed writes block the start of leader-based replication. Within that time the
/// operator notices them, and postpones the switch until the node has copied them from another
/// replica. If writes stay missing for longer, all replicas have missed some, so no copy can help.
const REPAIR_GRACE_PERIOD: Duration = Duration::from_secs(30);

/// How classical (leaderless) replication is using the store. Leader-based replication must know
/// this before it takes over the store.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoreUse {
    /// Whether the run state lets writes reach the store.
    pub takes_writes: bool,
    pub held_writes: usize,
    pub missing_writes: u64,
    /// Whether leaderless writes have reached the store, or been sent by this engine, since
    /// leader-based replication last started.
    pub has_distributed: bool,
}

/// How many writes the store has missed, and when that number last grew.
#[derive(Debug, Default)]
struct Gaps {
    writes: u64,
    grown_at: Duration,
}

impl Gaps {
    fn are_new(&mut self, now: Duration, writes: u64) -> bool {
        if writes > std::mem::replace(&mut self.writes, writes) {
            self.grown_at = now;
        }
        writes > 0 && now < self.grown_at + REPAIR_GRACE_PERIOD
    }
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Switch {
    desired: Option<DesiredOrder>,
    /// Whether this engine has agreed to leader-based replication, and so sends no more leaderless
    /// writes.
    agreed: bool,
    /// Whether this engine has sent leaderless writes after it had agreed to stop. A replica may
    /// have started its log without those writes.
    has_withdrawn: bool,
    /// When the state that this engine announces in its `Hello` message last changed.
    said_at: Duration,
    gaps: Gaps,
    awaits_repair: bool,
    /// Since when this engine has been ready to agree, except that its clients have open `WATCH`es.
    awaits_watches_since: Option<Duration>,
    /// Whether the store was copied from a leaderless node although leader-based replication was
    /// already configured. This node may have been a voter before, and have forgotten its votes and
    /// its log.
    is_late_copy: bool,
    /// Whether the replica has switched leader-based replication off without a majority, and has
    /// not copied another replica since. The other replicas may have committed further entries.
    has_ended_alone: bool,
    /// The last `Hello` message of each connected engine, with a sequence number that shows which
    /// message is the newest.
    hellos: BTreeMap<SessionId, (Hello, u64)>,
    heard: u64,
    /// When the connection of an engine that had sent a `Hello` last closed.
    lost_at: Duration,
    /// What this engine has last announced: whether it wants leader-based replication, and whether
    /// it has agreed to it.
    said: (bool, bool),
    map_status: Option<MapStatus>,
}

impl Switch {
    pub(super) fn set_desired(&mut self, desired: Option<DesiredOrder>) {
        self.desired = desired;
    }

    pub(super) fn is_wanted(&self) -> bool {
        self.desired.is_some()
    }

    pub(super) fn is_agreed(&self) -> bool {
        self.agreed
    }

    pub(super) fn withdraw(&mut self) {
        (self.agreed, self.has_withdrawn) = (false, true);
    }

    pub(super) fn note_classical_copy(&mut self, is_order_wanted: bool) {
        (self.is_late_copy, self.has_ended_alone) = (is_order_wanted, false);
    }

    pub(super) fn note_end(&mut self, ending: &Ending) {
        let at = &ending.position;
        self.has_ended_alone = at.history != 0 && (!ending.is_complete || at.committed < at.last);
    }

    pub(super) fn take_ended_alone(&mut self) -> bool {
        std::mem::take(&mut self.has_ended_alone)
    }

    pub(super) fn take_hello(&mut self, id: SessionId, hello: Hello) {
        self.agreed &= hello.wants;
        self.heard += 1;
        self.hellos.insert(id, (hello, self.heard));
    }

    /// Forgets the `Hello` message of a closed connection. Returns whether there was one.
    pub(super) fn forget(&mut self, now: Duration, id: SessionId) -> bool {
        let hello = self.hellos.remove(&id);
        hello.inspect(|_| self.lost_at = now).is_some()
    }

    pub(super) fn hello_of(&self, id: SessionId) -> Option<&Hello> {
        self.hellos.get(&id).map(|(hello, _)| hello)
    }

    pub(super) fn coordinators(&self) -> impl Iterator<Item = SessionId> {
        self.hellos.keys().copied()
    }

    /// The newest incoming connection from the engine with this rack and token.
    pub(super) fn session_of(&self, rack: &str, token: Token) -> Option<SessionId> {
        let its = self
            .hellos
            .iter()
            .filter(|(_, (it, _))| it.token == u64::from(token.0) && it.rack == rack);
        its.max_by_key(|(_, (_, heard))| *heard).map(|(id, _)| *id)
    }

    pub(super) fn map_status(&self) -> Option<&MapStatus> {
        self.map_status.as_ref()
    }

    pub(super) fn set_map_status(&mut self, cx: &mut Context<'_>, map_status: MapStatus) {
        self.map_status = Some(map_status);
        self.say_hello_to_all(cx);
    }

    fn say_hello_to_all(&self, cx: &mut Context<'_>) {
        for link in cx.links.ids_where(Link::takes_order_messages) {
            self.say_hello(cx, link);
        }
    }

    pub(super) fn say_hello(&self, cx: &mut Context<'_>, link: LinkId) {
        let (wants, agreed) = self.said;
        let hello = Hello {
            rack: Bytes::from(cx.settings.rack.clone()),
            token: u64::from(cx.settings.token.0),
            wants,
            agreed,
            map_status: self.map_status.clone(),
        };
        cx.links
            .send_order(cx.now, link, &OrderMessage::Hello(hello));
    }

    /// Takes the next step towards leader-based replication, if there is one. Returns whether this
    /// call has started the replica's log.
    pub(super) fn review(
        &mut self,
        cx: &mut Context<'_>,
        replica: &mut Replica,
        store: StoreUse,
    ) -> bool {
        let desired = self
            .desired
            .filter(|_| own_obstacle(cx.view(), replica).is_none());
        let serves = store.takes_writes && !cx.is_leaving();
        replica.configure(Config {
            desired,
            is_opposed: self.hellos.values().any(|(it, _)| !it.wants),
            timeout: cx.timeout,
            serves,
            reads_at_leader: cx.settings.read_consistency != Consistency::DcOne,
            writes_at_quorum: cx.settings.write_consistency != Consistency::DcOne,
            leaves: cx.is_leaving(),
        });
        // Do not switch until the store has got its missed writes from another replica, because the
        // first leader's data overwrites the other replicas. If every replica has missed some
        // writes, writes that a quorum acknowledged would be lost.
        self.awaits_repair = self.gaps.are_new(cx.now.since_start, store.missing_writes)
            && !replica.holds_store()
            && !has_begun_elsewhere(cx.links);
        self.review_words(cx, desired.is_some(), store);
        if !serves || replica.holds_store() {
            return false;
        }
        // Disconnect unresponsive engines. They would block the start of leader-based replication,
        // or let it start on the basis of their outdated `Hello` messages.
        if desired.is_some() {
            cx.sessions
                .abort_silent_peers(cx.now, PROBE_INTERVAL + MIN_RECONNECT_TIMEOUT);
        }
        let begins = self.agreed && is_idle(cx.links, store) && self.do_peers_allow(cx, store);
        if begins {
            replica.begin(self.take_beginning(cx, store));
        } else if replica.store().is_left_attached() {
            replica.store_mut().release();
        }
        begins
    }

    /// Updates this engine's `Hello` message, and sends it to the other engines if it has changed.
    /// The engine agrees to leader-based replication once nothing stands in the way, such as
    /// another engine that does not want it.
    fn review_words(&mut self, cx: &mut Context<'_>, wants: bool, store: StoreUse) {
        let is_free = || {
            self.peer_obstacle(cx.view(), store.has_distributed)
                .is_none()
        };
        let may_agree = wants && !self.awaits_repair && (self.agreed || is_free());
        self.agreed = !self.await_watches(cx, may_agree && !self.agreed) && may_agree;
        let words = (wants, self.agreed);
        if std::mem::replace(&mut self.said, words) != words {
            self.said_at = cx.now.since_start;
            self.say_hello_to_all(cx);
            if self.agreed && store.has_distributed {
                for link in cx.links.ids_where(Link::takes_order_messages) {
                    cx.links.probe(cx.now, link, cx.counters);
                }
            }
        }
    }

    /// Briefly delays the switch to leader-based replication while clients have open `WATCH`es,
    /// because the switch loses a `WATCH`. Returns whether to keep waiting.
    fn await_watches(&mut self, cx: &mut Context<'_>, has_cause: bool) -> bool {
        let since = self.awaits_watches_since.unwrap_or(cx.now.since_start);
        let waits = has_cause
            && cx.now.since_start < since + TRANSACTION_GRACE_PERIOD
            && cx.sessions.has_watches();
        self.awaits_watches_since = waits.then_some(since);
        cx.sessions.hold_new_watches(WatchEnd::FirstLeader, waits);
        waits
    }

    fn do_peers_allow(&self, cx: &Context<'_>, store: StoreUse) -> bool {
        let has_begun = has_begun_elsewhere(cx.links);
        // Once another replica has started its log, wait only briefly for all engines to agree. An
        // engine that cannot reach that replica agrees only after it sees this replica start.
        let follows_first = has_begun && cx.now.since_start >= self.said_at + 2 * AGREEMENT_TIMEOUT;
        // Become the first leader only if at least half of the replicas are connected. Unreachable
        // replicas may still accept leaderless writes, and the first leader would overwrite those
        // writes.
        let may_lead = !store.has_distributed || has_begun || self.hears_half(cx);
        may_lead
            && (!store.has_distributed || self.are_hellos_current(cx))
            && self.have_all_said(cx.sessions, |it| it.agreed || it.wants && follows_first)
    }

    /// Whether every peer has answered since this engine agreed, or has had the time to do so. An
    /// engine that was frozen first reads old `Hello` messages. Their senders may have closed the
    /// connections since, and sent further leaderless writes that this engine does not know of.
    fn are_hellos_current(&self, cx: &Context<'_>) -> bool {
        let has_answered = |it: &Link| it.is_up() && it.last_received() > self.said_at;
        cx.links.local_peers().all(has_answered)
            || cx.now.since_start >= self.said_at + AGREEMENT_TIMEOUT
    }

    /// The ways in which the store's data may differ from the other replicas when its log starts.
    fn take_beginning(&mut self, cx: &Context<'_>, store: StoreUse) -> Beginning {
        let has_late_writes = std::mem::take(&mut self.has_withdrawn)
            && cx.settings.write_consistency == Consistency::DcOne
            && cx.links.local_peers().any(has_open_write);
        // Count a peer only if it has announced `agreed`, because only that proves that all its
        // leaderless writes have arrived.
        let has_agreed = |it: &Link| self.last_hello(it).is_some_and(|it| it.agreed);
        Beginning {
            may_differ: store.has_distributed,
            has_missed_writes: store.missing_writes > 0,
            lacks_peer: has_late_writes || !cx.links.local_peers().all(has_agreed),
            is_late_copy: std::mem::take(&mut self.is_late_copy),
        }
    }

    /// How long requests wait for a replica to start its log, before this engine sends them
    /// straight to the stores.
    pub(super) fn fallback_timeout(&self, view: View<'_>) -> Duration {
        let is_any_classical = || {
            view.links.local_peers().any(Link::is_earlier_engine)
                || view.sessions.has_plain_peer()
                || self.hellos.values().any(|(it, _)| !it.agreed)
        };
        if !self.agreed {
            Duration::ZERO
        } else if is_any_classical() {
            AGREEMENT_TIMEOUT
        } else {
            // Wait indefinitely, because an engine whose `Hello` message has merely not arrived may
            // already have started its log.
            Duration::MAX
        }
    }

    /// Whether every connected engine of the datacenter has sent a `Hello` message that passes
    /// `test`.
    fn have_all_said(&self, sessions: &Sessions, test: impl Fn(&Hello) -> bool) -> bool {
        let mut of_datacenter = sessions
            .peers()
            .filter(|(_, peer)| peer.speaks() != PeerSpeaks::Unknown);
        of_datacenter.all(|(id, _)| self.hello_of(id).is_some_and(&test))
    }

    /// Why this engine cannot agree to leader-based replication yet. The usual reason is that other
    /// engines may still send leaderless writes.
    pub(super) fn peer_obstacle(&self, view: View<'_>, has_distributed: bool) -> Option<String> {
        if self.awaits_repair {
            return Some("it has missed writes, which a copy must repair first".to_owned());
        }
        if let Some(link) = view
            .links
            .local_peers()
            .find(|link| link.is_earlier_engine())
        {
            return Some(format!("{} does not support one order", name(link)));
        }
        if !self.have_all_said(view.sessions, |hello| hello.wants) {
            return Some(
                "another node is still classical, or its engine is too old for one order"
                    .to_owned(),
            );
        }
        // If the ring has had leaderless writes, require every engine to be connected. Otherwise
        // one side of a partition could elect leaders while the other side stays leaderless.
        let needs_all = has_distributed && !has_begun_elsewhere(view.links);
        let missing = self.absent_peer(view.links).filter(|_| needs_all);
        missing.map(|name| format!("{name} is not connected"))
    }

    /// Describes an engine of the datacenter that is not connected to this engine, if there is any.
    pub(super) fn absent_peer(&self, links: &Links) -> Option<String> {
        links
            .local_peers()
            .find(|it| !self.has_spoken(it))
            .map(name)
    }

    fn last_hello(&self, link: &Link) -> Option<&Hello> {
        let seed = link.peer()?;
        self.hello_of(self.session_of(&seed.rack, seed.token)?)
    }

    fn has_spoken(&self, link: &Link) -> bool {
        self.last_hello(link).is_some()
    }

    /// Whether this engine and the connected engines of its token are at least half of that token's replicas.
    fn hears_half(&self, cx: &Context<'_>) -> bool {
        let is_replica = |it: &&Link| it.peer().is_some_and(|it| it.token == cx.settings.token);
        let replicas = || cx.links.local_peers().filter(is_replica);
        // Distrust the count shortly after a connection has closed. In a network partition the
        // connections time out one after the other, so the remaining ones may be dead too.
        let is_current = self.absent_peer(cx.links).is_none()
            || cx.now.since_start >= self.lost_at + PROBE_INTERVAL + AGREEMENT_TIMEOUT;
        let heard = replicas().filter(|it| self.has_spoken(it)).count();
        is_current && 2 * (1 + heard) > replicas().count()
    }
}

fn has_open_write(link: &Link) -> bool {
    link.in_flight().iter().any(|it| it.write)
}

/// Whether no leaderless write is on its way to the local store.
fn is_idle(links: &Links, store: StoreUse) -> bool {
    let link = links.get(LinkId::STORE);
    store.held_writes == 0 && link.is_some_and(|it| it.is_up() && !has_open_write(it))
}

fn has_begun_elsewhere(links: &Links) -> bool {
    let mut states = links.local_peers().filter_map(Link::order_state);
    states.any(|it| it != OrderState::Off)
}

fn name(link: &Link) -> String {
    link.peer().map_or_else(String::new, |it| {
        format!("the engine at {} in rack {}", it.host, it.rack)
    })
}

/// Why this engine stays leaderless although the ring is configured for leader-based replication.
pub(super) fn own_obstacle(view: View<'_>, replica: &Replica) -> Option<&'static str> {
    if !replica.store().can_follow() {
        Some("the engine cannot listen for its store: see its log")
    } else if !view.catalog.has(StoreAbility::AbsoluteExpiry) {
        Some("the store is older than Redis 6.2")
    } else if !view.ring.is_known() {
        Some("the engine does not know its peers yet")
    } else {
        // Require equal racks only before leader-based replication starts. A rack that is being
        // removed loses its nodes one by one, and that must not switch the replication off.
        let differ = !replica.holds_store() && !view.ring.topology().has_equal_racks();
        differ.then_some("the racks have different tokens")
    }
}
