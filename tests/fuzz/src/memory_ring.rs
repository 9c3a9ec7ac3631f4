//! Runs a ring of real engines that are connected in memory, without sockets. Bytes arrive at once,
//! and time passes only when the caller advances the simulated clock.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_engine::limits::TICK;
use dynomite_engine::{Attempt, Conn, Engine, LinkId, Now, Output, SessionKind, Settings};
use dynomite_protocol::acl::User;
use dynomite_protocol::config::{Config, Endpoint};
use dynomite_protocol::order::{DesiredOrder, OrderRole};
use dynomite_protocol::seeds::Seed;
use dynomite_protocol::store::StoreKind;

use crate::canned_store::{CannedStore, FEED_PORT};

/// The maximum number of messages that are delivered before the simulated clock may advance again.
/// Without this limit, two engines could answer each other for ever after a forged message.
const DELIVERIES_IN_A_ROW: usize = 2000;

const ELECTION_TIMEOUT_TICKS: usize = 100;

#[derive(Clone, Copy)]
pub(crate) struct RingForm {
    racks: u16,
    tokens: u16,
    is_ordered: bool,
    level: &'static str,
    kind: StoreKind,
}

impl RingForm {
    pub(crate) const fn classical(racks: u16, tokens: u16, level: &'static str) -> Self {
        Self {
            racks,
            tokens,
            is_ordered: false,
            level,
            kind: StoreKind::Redis,
        }
    }

    pub(crate) const fn ordered(racks: u16, tokens: u16, level: &'static str) -> Self {
        Self {
            racks,
            tokens,
            is_ordered: true,
            level,
            kind: StoreKind::Redis,
        }
    }

    pub(crate) const fn memcached(racks: u16, tokens: u16, level: &'static str) -> Self {
        Self {
            kind: StoreKind::Memcached,
            ..Self::classical(racks, tokens, level)
        }
    }

    /// The peer address entry (host, port, rack and token) of the node with this index. Its port is
    /// the index plus 1.
    fn seed(self, node: u16) -> Seed {
        let token = 1_383_429_731 + (u32::from(node % self.tokens) << 31);
        Seed {
            host: format!("n{node}"),
            port: node + 1,
            rack: format!("r{}", node / self.tokens),
            datacenter: "dc".to_owned(),
            token: token.to_string().parse().expect("the token is valid"),
        }
    }

    fn engine(self, node: u16) -> Engine {
        let (
            Seed {
                host,
                port,
                rack,
                token,
                ..
            },
            level,
        ) = (self.seed(node), self.level);
        let config = format!(
            "ring:\n  datacenter: dc\n  rack: {rack}\n  dyn_listen: {host}:{port}\n  \
             listen: {host}:8102\n  servers:\n  - /store.sock:1\n  tokens: '{token}'\n  \
             hash_tag: '{{}}'\n  read_consistency: {level}\n  write_consistency: {level}\n"
        );
        let config: Config = config.parse().expect("the configuration is valid");
        let others = (0..self.racks * self.tokens).filter(|other| *other != node);
        let mut engine = Engine::new(Settings {
            seeds: Some(others.map(|other| self.seed(other)).collect()),
            allow_flush: true,
            store_kind: self.kind,
            ring: Some("ring".to_owned()),
            ..Settings::from_config(&config, host)
        });
        let desired = self.is_ordered.then_some(DesiredOrder::default());
        engine.set_order(at(Duration::ZERO), desired, Some((config.rack, FEED_PORT)));
        engine
    }
}

fn at(since_start: Duration) -> Now {
    let millis = u64::try_from(since_start.as_millis()).expect("a run is short");
    Now {
        since_start,
        unix_millis: 1_700_000_000_000 + millis,
    }
}

/// One end of a connection: a node's index, and the id by which its engine knows the connection.
pub(crate) type WireEnd = (usize, Conn);

#[derive(Clone, Copy)]
enum FarEnd {
    Client,
    Store,
    Peer(WireEnd),
}

pub(crate) struct MemoryRing<'a> {
    nodes: Vec<(Engine, CannedStore)>,
    wires: Vec<(WireEnd, FarEnd)>,
    arriving: VecDeque<(WireEnd, Bytes)>,
    is_ordered: bool,
    isolated: Option<usize>,
    now: Now,
    answers: Vec<u8>,
    /// A hook that receives all bytes that the engines send to each other, and returns the bytes to
    /// deliver instead.
    tamper: Box<dyn FnMut(Bytes) -> Bytes + 'a>,
}

impl<'a> MemoryRing<'a> {
    pub(crate) fn new(form: RingForm, tamper: impl FnMut(Bytes) -> Bytes + 'a) -> Self {
        let node = |node| (form.engine(node), CannedStore::new(form.kind));
        let mut ring = Self {
            nodes: (0..form.racks * form.tokens).map(node).collect(),
            wires: Vec::new(),
            arriving: VecDeque::new(),
            is_ordered: form.is_ordered,
            isolated: None,
            now: at(Duration::ZERO),
            answers: Vec::new(),
            tamper: Box::new(tamper),
        };
        ring.await_leaders();
        ring
    }

    pub(crate) fn await_leaders(&mut self) {
        for _ in 0..ELECTION_TIMEOUT_TICKS {
            self.tick();
            let has_leader = |node: usize| {
                self.isolated == Some(node) || self.nodes[node].0.order_facts().majority
            };
            if !self.is_ordered || (0..self.nodes.len()).all(has_leader) {
                return;
            }
        }
    }

    pub(crate) fn leader(&self) -> Option<usize> {
        let leads = |node: &(Engine, _)| node.0.order_facts().role == OrderRole::Leader;
        self.nodes.iter().position(leads)
    }

    pub(crate) fn tick(&mut self) {
        self.pass(TICK);
    }

    /// Advances the clock by `time`, and then lets each engine run its timers once.
    pub(crate) fn pass(&mut self, time: Duration) {
        self.now = at(self.now.since_start + time);
        for (engine, _) in &mut self.nodes {
            engine.handle_tick(self.now);
        }
        self.settle();
    }

    pub(crate) fn set_users(&mut self, users: &[User]) {
        for (engine, _) in &mut self.nodes {
            engine.set_users(self.now, users.to_vec(), false);
        }
    }

    /// Cuts one node off from its peers, or with `None` lets all nodes connect again.
    pub(crate) fn isolate(&mut self, node: Option<usize>) {
        self.isolated = node;
        for (end, far) in self.wires.clone() {
            if Some(end.0) == node && matches!(far, FarEnd::Peer(_)) {
                self.close(end);
            }
        }
    }

    pub(crate) fn client(&mut self, node: usize) -> WireEnd {
        let kind = SessionKind::Client("127.0.0.1:1".to_owned());
        let client = self.accept(node % self.nodes.len(), kind, FarEnd::Client);
        client.expect("the node has room")
    }

    pub(crate) fn send(&mut self, client: WireEnd, bytes: &[u8]) {
        self.arriving
            .push_back((client, Bytes::copy_from_slice(bytes)));
        self.settle();
    }

    /// All replies that the clients have received so far, as text.
    pub(crate) fn answers(&self) -> String {
        String::from_utf8_lossy(&self.answers).into_owned()
    }

    pub(crate) fn close(&mut self, end: WireEnd) {
        let Some(far) = self.far_end(end) else { return };
        self.wires.retain(|wire| wire.0 != end);
        let engine = &mut self.nodes[end.0].0;
        match end.1 {
            Conn::Session(id) => engine.handle_session_closed(self.now, id),
            Conn::Link(id, attempt) => engine.handle_link_down(self.now, id, attempt),
        }
        if let FarEnd::Peer(other) = far {
            self.close(other);
        }
    }

    fn far_end(&self, end: WireEnd) -> Option<FarEnd> {
        Some(self.wires.iter().find(|wire| wire.0 == end)?.1)
    }

    fn accept(&mut self, node: usize, kind: SessionKind, far: FarEnd) -> Option<WireEnd> {
        let end = (
            node,
            Conn::Session(self.nodes[node].0.handle_accept(kind).ok()?),
        );
        self.wires.push((end, far));
        Some(end)
    }

    fn settle(&mut self) {
        for node in 0..self.nodes.len() {
            self.carry_out(node);
        }
        for _ in 0..DELIVERIES_IN_A_ROW {
            let Some((end, bytes)) = self.arriving.pop_front() else {
                return;
            };
            if bytes.is_empty() || self.far_end(end).is_none() {
                continue;
            }
            let (engine, bytes) = (&mut self.nodes[end.0].0, BytesMut::from(bytes));
            match end.1 {
                Conn::Session(id) => engine.handle_session_bytes(self.now, id, bytes),
                Conn::Link(id, attempt) => engine.handle_link_bytes(self.now, id, attempt, bytes),
            }
            self.carry_out(end.0);
        }
    }

    fn carry_out(&mut self, node: usize) {
        while let Some(output) = self.nodes[node].0.poll_output() {
            match output {
                Output::Volume(_) => unreachable!("these engines have no volume"),
                Output::Send { to, bytes } => self.carry((node, to), bytes),
                Output::Connect {
                    link,
                    attempt,
                    endpoint,
                } => self.connect(node, link, attempt, &endpoint),
                Output::Disconnect { link, attempt } => {
                    let end = (node, Conn::Link(link, attempt));
                    let far = self.far_end(end);
                    self.wires.retain(|wire| wire.0 != end);
                    if let Some(FarEnd::Peer(other)) = far {
                        self.close(other);
                    }
                }
                Output::Close(id) | Output::Abort(id) => self.close((node, Conn::Session(id))),
                Output::PauseRead(_) | Output::ResumeRead(_) | Output::Cut { .. } => {}
            }
        }
    }

    fn connect(&mut self, node: usize, link: LinkId, attempt: Attempt, to: &Endpoint) {
        let end = (node, Conn::Link(link, attempt));
        let far = match to {
            Endpoint::Unix(_) => Some(FarEnd::Store),
            Endpoint::Tcp(_, port) => Some(usize::from(port - 1))
                .filter(|peer| ![Some(node), Some(*peer)].contains(&self.isolated))
                .and_then(|peer| self.accept(peer, SessionKind::Peer, FarEnd::Peer(end)))
                .map(FarEnd::Peer),
        };
        let engine = &mut self.nodes[node].0;
        let Some(far) = far else {
            return engine.handle_link_down(self.now, link, attempt);
        };
        self.wires.push((end, far));
        if !engine.handle_link_up(self.now, link, attempt) {
            self.close(end);
        }
    }

    fn carry(&mut self, from: WireEnd, bytes: Bytes) {
        let Some(far) = self.far_end(from) else {
            return;
        };
        let (node, conn) = from;
        let (engine, store) = &mut self.nodes[node];
        engine.handle_sent(self.now, conn, bytes.len());
        match far {
            FarEnd::Client => self.answers.extend_from_slice(&bytes),
            FarEnd::Peer(other) => self.arriving.push_back((other, (self.tamper)(bytes))),
            FarEnd::Store => {
                self.arriving.push_back((from, store.receive(conn, &bytes)));
                if let Some((to, effects)) = store.take_effects() {
                    self.arriving.push_back(((node, to), effects));
                }
                if let Some(request) = store.take_feed_request()
                    && let Some(feed) = self.accept(node, SessionKind::Store, FarEnd::Store)
                {
                    self.arriving.push_back((feed, request));
                }
            }
        }
    }
}
