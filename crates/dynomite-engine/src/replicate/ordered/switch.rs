//! How the engines of a datacenter begin and end the order, without a restart or a lost write.
//!
//! ```text
//!   its sidecar wants the order          ─▶ an engine says "wants", and still distributes
//!   all engines have said "wants"        ─▶ it says "agreed", and sends requests to one replica
//!   all have said "agreed", store idle   ─▶ as a replica it begins its log
//! ```
//!
//! Each hello follows the sender's distributed writes on the same connection, so no such write can
//! arrive after the log has begun. The way back is a last entry in the log.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use dynomite_order::{Beginning, Config, Store as _};
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::dnode::OrderState;
use dynomite_protocol::order::DesiredOrder;
use dynomite_protocol::token::Token;

use super::Replica;
use crate::command::StoreAbility;
use crate::interface::{LinkId, SessionId};
use crate::limits::{PROBE_INTERVAL, SHORT_TRANSACTION, SILENCE_MIN};
use crate::link::{Hello, Link, Links, MapStatus, OrderMessage};
use crate::replicate::context::{Context, View};
use crate::session::{PeerSpeaks, Sessions, WatchEnd};

/// How long an engine that has agreed waits for one that still distributes.
const PATIENCE: Duration = Duration::from_millis(500);

/// How long newly missed writes keep the order from beginning. The operator sees them in that time, and puts the order
/// off until it has repaired them. Older gaps are those that all replicas have.
const REPAIR_TIME: Duration = Duration::from_secs(30);

/// How the classical way uses the store. The order must know that before it takes the store over.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoreUse {
    /// Whether the run state lets writes reach the store.
    pub takes_writes: bool,
    pub held_writes: usize,
    pub missing_writes: u64,
    /// Distributed writes have reached the store, or left this engine, since the last order began.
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
        writes > 0 && now < self.grown_at + REPAIR_TIME
    }
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Switch {
    desired: Option<DesiredOrder>,
    /// This engine distributes no writes.
    agreed: bool,
    /// It has distributed writes after it had agreed, so a replica may have begun without them.
    has_withdrawn: bool,
    /// When its hello last changed.
    said_at: Duration,
    gaps: Gaps,
    awaits_repair: bool,
    /// Since when only the watches of its clients keep it from agreeing.
    awaits_watches_since: Option<Duration>,
    /// The store was copied from a classical node while the order was wanted. The node may have been
    /// in that order before, and have forgotten it.
    is_late_copy: bool,
    /// The last hello of each connected engine, with a number that grows.
    hellos: BTreeMap<SessionId, (Hello, u64)>,
    heard: u64,
    /// When the last session with a hello has ended.
    lost_at: Duration,
    /// This engine's last hello: whether it wants the order, and whether it has agreed.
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
        self.is_late_copy = is_order_wanted;
    }

    pub(super) fn take_hello(&mut self, id: SessionId, hello: Hello) {
        self.agreed &= hello.wants;
        self.heard += 1;
        self.hellos.insert(id, (hello, self.heard));
    }

    /// Returns whether the session had sent a hello.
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

    /// The newest session of the engine at this place in the ring.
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

    /// Takes the next step towards the order, if there is one. Returns whether the replica has begun.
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
        // The first leader's values win. If every replica has missed writes, those of a quorum would be lost.
        self.awaits_repair = self.gaps.are_new(cx.now.since_start, store.missing_writes)
            && !replica.holds_store()
            && !has_begun_elsewhere(cx.links);
        self.review_words(cx, desired.is_some(), store);
        if !serves || replica.holds_store() {
            return false;
        }
        // A silent engine would keep the order from beginning, or let it begin with an outdated hello.
        if desired.is_some() {
            cx.sessions
                .abort_silent_peers(cx.now, PROBE_INTERVAL + SILENCE_MIN);
        }
        let begins = self.agreed && is_idle(cx.links, store) && self.do_peers_allow(cx, store);
        if begins {
            replica.begin(self.take_beginning(cx, store));
        } else if replica.store().is_left_attached() {
            replica.store_mut().release();
        }
        begins
    }

    /// Agrees once no other engine may distribute writes, and tells the others of any change.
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
        }
    }

    /// A watch at a classical store ends when a replica takes that store over. Returns whether the wait goes on.
    fn await_watches(&mut self, cx: &mut Context<'_>, has_cause: bool) -> bool {
        let since = self.awaits_watches_since.unwrap_or(cx.now.since_start);
        let waits = has_cause
            && cx.now.since_start < since + SHORT_TRANSACTION
            && cx.sessions.has_watches();
        self.awaits_watches_since = waits.then_some(since);
        cx.sessions.hold_new_watches(WatchEnd::FirstLeader, waits);
        waits
    }

    fn do_peers_allow(&self, cx: &Context<'_>, store: StoreUse) -> bool {
        let has_begun = has_begun_elsewhere(cx.links);
        // An engine that is cut off from the first replica agrees only when it sees this one begin.
        let follows_first = has_begun && cx.now.since_start >= self.said_at + 2 * PATIENCE;
        // The replicas that it does not hear may still distribute writes, and a first leader would undo those.
        let may_lead = !store.has_distributed || has_begun || self.hears_half(cx);
        may_lead && self.have_all_said(cx.sessions, |it| it.agreed || it.wants && follows_first)
    }

    /// How the store may differ from its replicas as its log begins.
    fn take_beginning(&mut self, cx: &Context<'_>, store: StoreUse) -> Beginning {
        let has_late_writes = std::mem::take(&mut self.has_withdrawn)
            && cx.settings.write_consistency == Consistency::DcOne
            && cx.links.local_peers().any(has_open_write);
        // Only a hello that agrees shows that all writes of its engine have arrived.
        let has_agreed = |it: &Link| self.last_hello(it).is_some_and(|it| it.agreed);
        Beginning {
            may_differ: store.has_distributed,
            has_missed_writes: store.missing_writes > 0,
            lacks_peer: has_late_writes || !cx.links.local_peers().all(has_agreed),
            is_late_copy: std::mem::take(&mut self.is_late_copy),
        }
    }

    /// How long requests wait for a replica to begin its log, before this engine distributes them.
    pub(super) fn patience(&self, view: View<'_>) -> Duration {
        let is_any_classical = || {
            view.links.local_peers().any(Link::is_earlier_engine)
                || view.sessions.has_plain_peer()
                || self.hellos.values().any(|(it, _)| !it.agreed)
        };
        if !self.agreed {
            Duration::ZERO
        } else if is_any_classical() {
            PATIENCE
        } else {
            // An engine whose hello is only missing may have begun its log already.
            Duration::MAX
        }
    }

    /// Whether every connected engine of the datacenter has sent such a hello.
    fn have_all_said(&self, sessions: &Sessions, test: impl Fn(&Hello) -> bool) -> bool {
        let mut of_datacenter = sessions
            .peers()
            .filter(|(_, peer)| peer.speaks() != PeerSpeaks::Unknown);
        of_datacenter.all(|(id, _)| self.hello_of(id).is_some_and(&test))
    }

    /// Why the other engines may still distribute writes.
    pub(super) fn peer_obstacle(&self, view: View<'_>, has_distributed: bool) -> Option<String> {
        if self.awaits_repair {
            return Some("it has missed writes, which a copy must repair first".to_owned());
        }
        if let Some(link) = view
            .links
            .local_peers()
            .find(|link| link.is_earlier_engine())
        {
            return Some(format!("{} knows no order", name(link)));
        }
        if !self.have_all_said(view.sessions, |hello| hello.wants) {
            return Some(
                "another node is still classical, or its engine is too old for one order"
                    .to_owned(),
            );
        }
        // Without the hello of every engine, a ring that distributes could be split into two kinds.
        let needs_all = has_distributed && !has_begun_elsewhere(view.links);
        let missing = self.absent_peer(view.links).filter(|_| needs_all);
        missing.map(|name| format!("{name} is not connected"))
    }

    /// Names an engine of the datacenter that has no connection to this one.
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
        // After a cut, the silent sessions end one after the other, and their hellos are outdated until then.
        let is_current = self.absent_peer(cx.links).is_none()
            || cx.now.since_start >= self.lost_at + PROBE_INTERVAL + PATIENCE;
        let heard = replicas().filter(|it| self.has_spoken(it)).count();
        is_current && 2 * (1 + heard) > replicas().count()
    }
}

fn has_open_write(link: &Link) -> bool {
    link.in_flight().iter().any(|it| it.write)
}

/// Whether no distributed write is on its way to the own store.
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

/// Why this engine stays classical although the ring asks for one order.
pub(super) fn own_obstacle(view: View<'_>, replica: &Replica) -> Option<&'static str> {
    if !replica.store().can_follow() {
        Some("the engine cannot listen for its store: see its log")
    } else if !view.catalog.has(StoreAbility::AbsoluteExpiry) {
        Some("the store is older than Redis 6.2")
    } else if !view.ring.is_known() {
        Some("the engine does not know its peers yet")
    } else {
        // A rack that leaves loses its nodes one by one; that does not end the order.
        let differ = !replica.holds_store() && !view.ring.topology().has_equal_racks();
        differ.then_some("the racks have different tokens")
    }
}
