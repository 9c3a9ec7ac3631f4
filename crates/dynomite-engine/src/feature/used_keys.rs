//! Makes a key that is read in one rack count as recently used in all racks, and in the home
//! datacenter, so that it is not evicted.
//!
//! ```text
//!   client's node ── used: the keys of one tick ──▶ the other racks' replicas ── TOUCH ──▶ their stores
//!         └──▶ one replica ── its connection ──▶ the home's leader ──▶ the home's other replicas
//! ```
//!
//! A read at `DC_ONE` reaches only the local rack, but the leader's store chooses which keys to
//! evict. All replicas are told of the read, because any of them may become the leader. In a
//! leaderless ring, each replica also evicts by itself. The reported keys are only hints. They are
//! not written to the log, and they are dropped for a node, a connection or a store that falls
//! behind.
//!
//! Each linked datacenter has its own eviction settings. So the home's leader explicitly asks for
//! the keys while its store has an LRU or LFU policy.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::config::Endpoint;
use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::database::{Database, QualifiedKey};
use dynomite_protocol::resp::{Request, reply, write};
use dynomite_protocol::store::Info;

use super::context::Context;
use crate::command;
use crate::command::{Access, Command};
use crate::interface::{Attempt, LinkId, SessionId};
use crate::link::{EvictionBasis, Link, Notice};
use crate::route::Router;
use crate::store::{SideConnection, SideEvent, select};

/// The size at which a batch of recently read keys is sent without waiting for the timer tick. A
/// key longer than this is not reported.
const BATCH_BYTES: usize = 128 * 1024;

/// The overhead that is counted for each key of a batch, in addition to its length. Sender and
/// receiver must use the same value, because the receiver acknowledges a batch by its size.
const KEY_BYTES: usize = 32;

/// With this many bytes queued for a peer or for the store, no more recently read keys are sent
/// there.
const MAX_WAITING_BYTES: usize = 2 * 1024 * 1024;

/// How often the store is asked for its eviction policy, which may change while the store runs.
const POLICY_INTERVAL: Duration = Duration::from_secs(1);

/// For how long this node reports read keys to the home's leader after that leader has asked for
/// them.
const HOME_REQUEST_TTL: Duration = Duration::from_secs(5);

/// With this many bytes of read keys in flight to the home, further keys are dropped. The limit is
/// low because writes queue behind these keys.
const HOME_WINDOW_BYTES: u64 = 256 * 1024;

/// The read commands that do not make a key count as recently used in a store.
#[rustfmt::skip]
const INSPECTIONS: &[&str] =
    &["exists", "expiretime", "memory", "object", "pexpiretime", "pttl", "ttl", "type"];

/// Whether the store evicts by recency (LRU) or frequency (LFU). `None` if its policy does not
/// depend on how keys are used.
fn basis_of(info: &Info<'_>) -> Option<EvictionBasis> {
    Some(match info.eviction_basis()? {
        "lru" => EvictionBasis::Recency,
        _ => EvictionBasis::Frequency,
    })
}

/// The leader of this node's token in the home datacenter. It has asked to be told which keys are
/// read here, because its store evicts by use.
#[derive(Debug)]
struct Home {
    channel: SessionId,
    basis: EvictionBasis,
    asked_at: Duration,
    unanswered_bytes: u64,
}

#[derive(Debug)]
pub(crate) struct UsedKeys {
    store: SideConnection,
    /// The size of each request that the store has not answered, and their sum.
    unanswered: VecDeque<usize>,
    unanswered_bytes: usize,
    /// When the store is next asked for its eviction policy; `None` for a store without `TOUCH`.
    next_question: Option<Duration>,
    /// The eviction policy that the local store has last reported. All stores of a ring have the
    /// same settings.
    basis: Option<EvictionBasis>,
    home: Option<Home>,
    /// Whether the engine has ever sent `TOUCH` for a key of databases 1 to 15. From then on, a
    /// `SELECT` precedes each `TOUCH`.
    selects: bool,
    batch: Vec<QualifiedKey>,
    batch_bytes: usize,
}

impl UsedKeys {
    pub(crate) fn new(store: Endpoint) -> Self {
        Self {
            store: SideConnection::new(LinkId::USED_KEYS, store),
            unanswered: VecDeque::new(),
            unanswered_bytes: 0,
            next_question: None,
            basis: None,
            home: None,
            selects: false,
            batch: Vec::new(),
            batch_bytes: 0,
        }
    }

    pub(crate) fn note_store(&mut self, has_touch: bool) {
        self.next_question = has_touch.then_some(Duration::ZERO);
    }

    fn send(&mut self, request: &Bytes) {
        if self.store.is_open() && self.unanswered_bytes < MAX_WAITING_BYTES {
            self.unanswered.push_back(request.len());
            self.unanswered_bytes += request.len();
            self.store.send(request);
        }
    }

    fn ask_for_policy_if_due(&mut self, now: Duration) {
        if self.next_question.is_some_and(|due| due <= now) {
            self.next_question = Some(now + POLICY_INTERVAL);
            if !self.store.is_open() {
                (self.unanswered, self.unanswered_bytes) = Default::default();
                self.store.open();
            }
            self.send(&write::strings_reply(["INFO", "memory"]));
        }
    }

    fn deciding_basis(&self) -> Option<EvictionBasis> {
        self.home.as_ref().map(|it| it.basis).or(self.basis)
    }

    fn take_batch(&mut self) -> Vec<QualifiedKey> {
        self.batch_bytes = 0;
        let mut keys = std::mem::take(&mut self.batch);
        if self.deciding_basis() == Some(EvictionBasis::Recency) {
            keys.sort_unstable();
            keys.dedup();
        }
        keys
    }

    /// Remembers the keys that a client reads from only this rack's store, so that they are
    /// reported to the other replicas.
    pub(crate) fn note(
        &mut self,
        cx: &mut Context<'_>,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) {
        if self.deciding_basis().is_none()
            || !is_read_in_rack(cx, id, command, request)
            || INSPECTIONS.contains(&command.name)
        {
            return;
        }
        let keys = command::key_args(command, request);
        for key in keys.filter(|key| key.len() <= BATCH_BYTES) {
            // Copy the key, because a slice would keep the whole receive buffer alive.
            self.batch.push(cx.database.qualify(key));
            self.batch_bytes += key.len() + KEY_BYTES;
            if self.batch_bytes >= BATCH_BYTES {
                self.report(cx);
            }
        }
    }

    fn report(&mut self, cx: &mut Context<'_>) {
        for (segment, keys) in by_segment(cx, self.take_batch()) {
            if self.basis.is_some() {
                tell_other_racks(cx, segment, &keys);
            }
            match self
                .home
                .as_ref()
                .and_then(|_| nearest_replica(cx, segment))
            {
                Some(LinkId::STORE) => self.send_home(cx, keys),
                Some(node) => cx.links.notify(cx.now, node, Notice::UsedForHome(keys)),
                None => {}
            }
        }
    }

    pub(crate) fn send_home(&mut self, cx: &mut Context<'_>, keys: Vec<QualifiedKey>) {
        if let Some(channel) = self.reserve_window(bytes_of(&keys)) {
            cx.replication
                .replica_io()
                .notify(channel, Notice::Used(keys));
        }
    }

    /// Counts `bytes` as in flight to the home's leader, and returns the replication connection to
    /// that leader. Returns `None` if too many bytes are in flight already.
    fn reserve_window(&mut self, bytes: u64) -> Option<SessionId> {
        let home = self
            .home
            .as_mut()
            .filter(|it| it.unanswered_bytes < HOME_WINDOW_BYTES)?;
        home.unanswered_bytes += bytes;
        Some(home.channel)
    }

    fn release_window(&mut self, channel: SessionId, bytes: u64) {
        if let Some(home) = self.home.as_mut().filter(|it| it.channel == channel) {
            home.unanswered_bytes = home.unanswered_bytes.saturating_sub(bytes);
        }
    }

    fn note_home(&mut self, now: Duration, channel: SessionId, basis: EvictionBasis) {
        let known = self.home.take().filter(|it| it.channel == channel);
        self.home = Some(Home {
            channel,
            basis,
            asked_at: now,
            unanswered_bytes: known.map_or(0, |it| it.unanswered_bytes),
        });
    }

    pub(crate) fn take_remote_notice(
        &mut self,
        cx: &mut Context<'_>,
        channel: SessionId,
        notice: Notice,
    ) {
        match notice {
            Notice::Evicts(basis) => self.note_home(cx.now.since_start, channel, basis),
            Notice::Touched(bytes) => self.release_window(channel, bytes),
            Notice::Used(keys) => {
                let answer = Notice::Touched(bytes_of(&keys));
                cx.replication.replica_io().notify(channel, answer);
                self.touch(cx, &keys);
                tell_other_racks(cx, cx.ring.own_segment(), &keys);
            }
            _ => {}
        }
    }

    fn ask_other_datacenters(&self, cx: &mut Context<'_>) {
        if let Some(basis) = self.basis.filter(|_| leads_home(cx)) {
            for channel in cx.replication.order().channels() {
                cx.replication
                    .replica_io()
                    .notify(channel, Notice::Evicts(basis));
            }
        }
    }

    pub(crate) fn touch(&mut self, cx: &mut Context<'_>, keys: &[QualifiedKey]) {
        let mut by_database: BTreeMap<Database, Vec<&[u8]>> = BTreeMap::new();
        for (database, key) in keys.iter().map(QualifiedKey::split) {
            by_database
                .entry(database)
                .or_insert_with(|| vec![b"TOUCH"])
                .push(key);
        }
        for (database, words) in by_database {
            self.selects |= !database.is_zero();
            if self.selects {
                self.send(&select(database));
            }
            self.send(&write::strings_reply(words));
        }
        cx.links.flush(&mut self.store);
    }

    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        self.report(cx);
        self.home
            .take_if(|it| it.asked_at + HOME_REQUEST_TTL < cx.now.since_start);
        if cx.ring.topology().racks().len() < 2 && !leads_home(cx) {
            self.basis = None;
        } else if !cx.links.is_idle() && cx.links.get(LinkId::STORE).is_some_and(Link::is_up) {
            // Poll the eviction policy only while the node is not idle, to save CPU. The first read
            // ends the idleness. So if the policy has changed meanwhile, the reads of at most two
            // timer ticks go unreported.
            self.ask_for_policy_if_due(cx.now.since_start);
            cx.links.flush(&mut self.store);
        }
    }

    /// Handles an event on the store connection that carries `TOUCH` and the polls of the eviction
    /// policy. Returns whether that connection is still wanted.
    pub(crate) fn handle(
        &mut self,
        cx: &mut Context<'_>,
        attempt: Attempt,
        event: SideEvent,
    ) -> bool {
        if !self.store.handle(attempt, event) {
            return false;
        }
        while let Some(answer) = self.store.next_reply() {
            self.unanswered_bytes -= self.unanswered.pop_front().unwrap_or(0);
            if let Some(info) = reply::string(&answer) {
                self.basis = basis_of(&Info::parse(&String::from_utf8_lossy(&info)));
                self.ask_other_datacenters(cx);
            }
        }
        cx.links.flush(&mut self.store);
        true
    }
}

fn leads_home(cx: &Context<'_>) -> bool {
    let order = cx.replication.order();
    order.has_home() && order.leading_term().is_some()
}

fn is_read_in_rack(cx: &Context<'_>, id: SessionId, command: &Command, request: &Request) -> bool {
    let is_local = || {
        cx.database.is_zero()
            && cx.replication.order().is_local(command.access)
            && command::may_be_local(command, request)
    };
    if command.access == Access::Write {
        // Count `GETEX` as a read if this datacenter answers it itself. It is a write, but unless
        // it changes the TTL, it never reaches the home.
        return command.name == "getex" && is_local();
    }
    let asks_one_store = matches!(command.class, command::Class::Scan(_))
        || cx.router().reach_of(id, Access::Read).level == Consistency::DcOne;
    asks_one_store && !command.needs_decider || is_local()
}

fn bytes_of(keys: &[QualifiedKey]) -> u64 {
    keys.iter()
        .map(|it| (it.encoded_len() + KEY_BYTES) as u64)
        .sum()
}

pub(super) fn by_segment(
    cx: &Context<'_>,
    keys: Vec<QualifiedKey>,
) -> BTreeMap<usize, Vec<QualifiedKey>> {
    let mut groups: BTreeMap<usize, Vec<QualifiedKey>> = BTreeMap::new();
    for key in keys {
        let (database, name) = key.split();
        let router = Router {
            database,
            ..cx.router()
        };
        if let Ok(segment) = router.segment_of(name) {
            groups.entry(segment).or_default().push(key);
        }
    }
    groups
}

pub(super) fn keeps_up(link: &Link) -> bool {
    link.is_trusted() && link.backlog() < MAX_WAITING_BYTES
}

pub(super) fn tell_other_racks(cx: &mut Context<'_>, segment: usize, keys: &[QualifiedKey]) {
    let topology = cx.ring.topology();
    for (rack, &node) in topology.segment(segment).local.iter().enumerate() {
        if rack != topology.local_rack() && cx.links.get(node).is_some_and(keeps_up) {
            cx.links.notify(cx.now, node, Notice::Used(keys.to_vec()));
        }
    }
}

/// The nearest usable replica of the hash range `segment`. Read keys must go to the home through
/// such a replica, because only a replica has a connection to that range's leader in the home.
fn nearest_replica(cx: &Context<'_>, segment: usize) -> Option<LinkId> {
    let topology = cx.ring.topology();
    let replicas = &topology.segment(segment).local;
    std::iter::once(&replicas[topology.local_rack()])
        .chain(replicas)
        .copied()
        .find(|&it| it == LinkId::STORE || cx.links.get(it).is_some_and(keeps_up))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_reported_only_for_a_store_that_evicts_by_their_use() {
        for (limit, policy, basis) in [
            (9, "allkeys-lru", Some(EvictionBasis::Recency)),
            (9, "volatile-lfu", Some(EvictionBasis::Frequency)),
            (0, "allkeys-lru", None),
            (9, "noeviction", None),
            (9, "volatile-ttl", None),
        ] {
            let info = format!("maxmemory:{limit}\r\nmaxmemory_policy:{policy}\r\n");
            assert_eq!(basis_of(&Info::parse(&info)), basis, "{info}");
        }
    }

    #[test]
    fn a_home_gets_keys_only_if_it_asks_and_only_as_fast_as_it_answers() {
        let (mut used, channel) = (UsedKeys::new(Endpoint::default()), SessionId::default());
        let batch = HOME_WINDOW_BYTES / 4;
        let sent =
            |used: &mut UsedKeys| (0..100).filter_map(|_| used.reserve_window(batch)).count();
        assert_eq!(sent(&mut used), 0);
        for expected in [4, 0] {
            used.note_home(Duration::ZERO, channel, EvictionBasis::Recency);
            assert_eq!(sent(&mut used), expected);
        }
        used.release_window(channel, batch);
        assert_eq!(sent(&mut used), 1);
    }

    #[test]
    fn a_silent_store_gets_a_bounded_amount_of_keys() {
        let mut used = UsedKeys::new(Endpoint::default());
        used.note_store(true);
        used.ask_for_policy_if_due(Duration::ZERO);
        let request = Bytes::from(vec![0; BATCH_BYTES]);
        (0..1000).for_each(|_| used.send(&request));
        assert_eq!(used.unanswered.len(), 1 + MAX_WAITING_BYTES / BATCH_BYTES);
    }
}
