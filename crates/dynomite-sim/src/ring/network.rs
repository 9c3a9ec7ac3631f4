//! Simulates the network. A *wire* is a TCP connection, which delivers packets in order and with
//! random delays.
//!
//! Packets for a frozen process, or across a partition, are held as in TCP: they arrive late,
//! unless one end closes the connection first.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynomite_engine::{Attempt, Conn, Engine, LinkId, Output, SessionKind};
use dynomite_protocol::config::Endpoint;

use super::{Ring, Timer};
use crate::store::{Action, Store};
use crate::time::ms;

/// TCP repeats an unanswered attempt to connect after this time. The engine's connect timeout is
/// twice this time.
const CONNECT_BACKOFF: Duration = ms(1000);
/// TCP retransmits a lost packet after this time, which doubles with each further loss.
const RETRANSMIT_BACKOFF: Duration = ms(200);
const MAX_RETRANSMIT_BACKOFF: Duration = ms(5000);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Engine,
    Store,
    Sidecar,
    Client(usize),
    /// An address that no pod has.
    Nobody,
}

enum Packet {
    Open,
    Opened,
    Bytes(Bytes),
    Closed,
    /// The kernel at this end aborts the connection. The event is local, so a partition does not
    /// delay it.
    Failed,
}

struct End {
    node: usize,
    part: Part,
    /// The id by which an engine knows the connection.
    conn: Option<Conn>,
    is_open: bool,
    is_paused: bool,
    /// Packets on their way to this end, with their times of arrival.
    incoming: VecDeque<(Duration, Packet)>,
}

struct Wire {
    /// The connecting end and the accepting end.
    ends: [End; 2],
    is_broken: bool,
}

#[derive(Default)]
pub struct Network {
    /// The longest time that a message takes between two nodes.
    pub delay: Duration,
    /// The percentage of packets between nodes that are lost and retransmitted.
    pub loss_percent: u64,
    /// The pairs of nodes for which all packets from the first to the second are blocked.
    pub(super) blocked: BTreeSet<(usize, usize)>,
    /// The pairs of nodes for which the first can open connections to the second, but those
    /// connections carry no data.
    pub(super) dead_dials: BTreeSet<(usize, usize)>,
    /// The maximum delay for each pair of nodes whose link is slower than `delay`.
    pub slow: BTreeMap<(usize, usize), Duration>,
    /// The total number of writes to all connections.
    pub messages: usize,
    wires: Vec<Wire>,
    ends: HashMap<(usize, Conn), (usize, usize)>,
    /// The connection ends whose packets are due but cannot be delivered, because of a partition, a
    /// frozen process or paused reading.
    stuck: BTreeSet<(usize, usize)>,
}

impl Network {
    pub(super) fn renumber(&mut self, old: usize, new: usize) {
        let ends = self.wires.iter_mut().flat_map(|wire| &mut wire.ends);
        for end in ends.filter(|it| it.node == old) {
            end.node = new;
            if let Some(conn) = end.conn
                && let Some(place) = self.ends.remove(&(old, conn))
            {
                self.ends.insert((new, conn), place);
            }
        }
    }
}

impl Ring {
    pub(super) fn perform(&mut self, node: usize, output: Output) {
        let now = self.clock(node);
        let end = |world: &Self, conn| world.network.ends.get(&(node, conn)).copied();
        match output {
            Output::Send { to, bytes } => {
                if let Some(engine) = self.nodes[node].engine_mut() {
                    engine.handle_sent(now, to, bytes.len());
                }
                if let Some((wire, end)) = end(self, to) {
                    self.send(wire, end, bytes);
                }
            }
            Output::Connect {
                link,
                attempt,
                endpoint,
            } => {
                let to = match endpoint {
                    Endpoint::Unix(_) => (node, Part::Store),
                    Endpoint::Tcp(host, _) => self
                        .resolve(&host)
                        .map_or((node, Part::Nobody), |peer| (peer, Part::Engine)),
                };
                self.dial((node, Part::Engine), Some(Conn::Link(link, attempt)), to);
            }
            Output::Disconnect { link, attempt } => {
                if let Some((wire, end)) = end(self, Conn::Link(link, attempt)) {
                    self.hang_up(wire, end);
                }
            }
            Output::Abort(id) | Output::Close(id) => {
                if let Some((wire, end)) = end(self, Conn::Session(id)) {
                    self.hang_up(wire, end);
                }
                if let Some(engine) = self.nodes[node].engine_mut() {
                    engine.handle_session_closed(now, id);
                }
            }
            Output::PauseRead(id) | Output::ResumeRead(id) => {
                if let Some((wire, end)) = end(self, Conn::Session(id)) {
                    let is_paused = matches!(output, Output::PauseRead(_));
                    self.network.wires[wire].ends[end].is_paused = is_paused;
                    self.after(Duration::ZERO, Timer::Arrival(wire, end));
                }
            }
            Output::Volume(job) => self.begin_volume_job(node, job),
            Output::Cut { id, outcome } => self.hand_cut(node, id, outcome),
        }
    }

    pub(super) fn perform_for_store(&mut self, node: usize, action: Action) {
        let end = |wire: usize| usize::from(self.network.wires[wire].ends[1].part == Part::Store);
        match action {
            Action::Send(wire, bytes) => self.send(wire, end(wire), bytes),
            Action::Close(wire) => self.hang_up(wire, end(wire)),
            Action::ConnectToFeed => {
                self.dial((node, Part::Store), None, (node, Part::Engine));
            }
        }
    }

    /// Opens a connection, and returns its index.
    pub(super) fn dial(
        &mut self,
        from: (usize, Part),
        conn: Option<Conn>,
        to: (usize, Part),
    ) -> usize {
        let wire = self.lay_wire(from, conn, to);
        self.knock(wire, false);
        wire
    }

    /// Connects two engines in different datacenters for replication, as their sidecars do. Each
    /// engine first receives its line from `greetings`.
    pub(super) fn splice(&mut self, nodes: [usize; 2], greetings: [Bytes; 2]) -> usize {
        let wire = self.lay_wire((nodes[0], Part::Engine), None, (nodes[1], Part::Engine));
        for (end, greeting) in greetings.into_iter().enumerate() {
            self.post(wire, end, Packet::Open);
            self.send(wire, 1 - end, greeting);
        }
        wire
    }

    pub(super) fn is_open(&self, wire: usize) -> bool {
        self.network.wires[wire].ends.iter().all(|end| end.is_open)
    }

    fn lay_wire(&mut self, from: (usize, Part), conn: Option<Conn>, to: (usize, Part)) -> usize {
        let end = |(node, part), conn| End {
            node,
            part,
            conn,
            is_open: true,
            is_paused: false,
            incoming: VecDeque::new(),
        };
        let wire = self.network.wires.len();
        self.network.wires.push(Wire {
            ends: [end(from, conn), end(to, None)],
            is_broken: false,
        });
        if let Some(conn) = conn {
            self.network.ends.insert((from.0, conn), (wire, 0));
        }
        wire
    }

    /// Makes one attempt to open a new connection, as a TCP SYN does. If the other end is
    /// unreachable, retries later unless `is_last` is true.
    pub(super) fn knock(&mut self, wire: usize, is_last: bool) {
        let [from, to] = &mut self.network.wires[wire].ends;
        let listens = match to.part {
            Part::Store => self.nodes[to.node].is_exposed(),
            // An engine that is shutting down refuses new connections, except from its own store. A
            // leader needs that connection to hand over its leadership.
            Part::Engine => self.nodes[to.node]
                .server
                .as_ref()
                .is_some_and(|it| !it.drains() || from.part == Part::Store),
            _ => false,
        };
        let (way, is_wanted) = ((from.node, to.node), from.is_open);
        let blocked = &self.network.blocked;
        let is_reached = !blocked.contains(&way) && !blocked.contains(&(way.1, way.0));
        let is_accepted = is_wanted && is_reached && listens;
        self.network.wires[wire].ends[1].is_open = is_accepted;
        self.network.wires[wire].is_broken = !is_accepted;
        if is_accepted {
            self.post(wire, 1, Packet::Open);
            self.post(wire, 0, Packet::Opened);
        } else if is_reached {
            self.enqueue(wire, 0, ms(1), Packet::Failed);
        } else if is_last {
            self.enqueue(wire, 0, CONNECT_BACKOFF, Packet::Failed);
        } else {
            self.after(CONNECT_BACKOFF, Timer::Knock(wire));
        }
    }

    /// The newest connection that an engine has open for `link`, its link to a peer or to its
    /// store.
    pub fn attempt(&self, node: usize, link: LinkId) -> Option<Attempt> {
        let open = self.network.ends.keys().filter_map(|end| match *end {
            (at, Conn::Link(id, attempt)) if (at, id) == (node, link) => Some(attempt),
            _ => None,
        });
        open.max_by_key(|attempt| attempt.0)
    }

    /// Whether a connection from `a` to `b` works.
    pub(crate) fn are_connected(&self, a: usize, b: usize) -> bool {
        let Network {
            blocked,
            dead_dials,
            ..
        } = &self.network;
        !blocked.contains(&(a, b)) && !blocked.contains(&(b, a)) && !dead_dials.contains(&(a, b))
    }

    pub(super) fn send(&mut self, wire: usize, from: usize, mut bytes: Bytes) {
        self.network.messages += 1;
        if bytes.len() > 1 && self.random.one_in(16) {
            let length = 1 + self.random.below(bytes.len() as u64 - 1);
            let first = bytes.split_to(usize::try_from(length).unwrap());
            self.post(wire, 1 - from, Packet::Bytes(first));
        }
        self.post(wire, 1 - from, Packet::Bytes(bytes));
    }

    fn post(&mut self, wire: usize, to: usize, packet: Packet) {
        let Wire { ends, is_broken } = &self.network.wires[wire];
        if *is_broken {
            return;
        }
        let way = (ends[1 - to].node, ends[to].node);
        let longest = match self.network.slow.get(&way) {
            Some(slow) => *slow,
            None if way.0 == way.1 => self.network.delay / 8,
            None => self.network.delay * self.network_factor(way),
        };
        let micros = u64::try_from(longest.as_micros()).unwrap();
        let mut delay = Duration::from_micros(1 + self.random.below(micros));
        while way.0 != way.1 && self.is_lost() {
            delay = (delay * 2).clamp(RETRANSMIT_BACKOFF, MAX_RETRANSMIT_BACKOFF);
        }
        self.enqueue(wire, to, delay + self.distance(way.0, way.1), packet);
    }

    /// Decides at random whether one packet is lost.
    pub(crate) fn is_lost(&mut self) -> bool {
        let percent = self.network.loss_percent;
        percent > 0 && self.random.below(100) < percent
    }

    fn enqueue(&mut self, wire: usize, to: usize, delay: Duration, packet: Packet) {
        let end = &mut self.network.wires[wire].ends[to];
        if !end.is_open {
            return;
        }
        let at = self.now + delay;
        // Keep the packets in order: a packet that would overtake an earlier packet arrives
        // together with it.
        let is_last = end.incoming.back().is_none_or(|it| it.0 < at);
        let at = end.incoming.back().map_or(at, |last| last.0.max(at));
        end.incoming.push_back((at, packet));
        if is_last {
            self.after(delay, Timer::Arrival(wire, to));
        }
    }

    /// Delivers the packets that are due at one end of a connection.
    pub(super) fn arrive(&mut self, wire: usize, to: usize) {
        loop {
            let ends = &self.network.wires[wire].ends;
            let (end, from) = (&ends[to], ends[1 - to].node);
            let Some((_, next)) = end.incoming.front().filter(|it| it.0 <= self.now) else {
                return;
            };
            let dial = (ends[0].node, ends[1].node);
            let is_blocked = match next {
                Packet::Failed => false,
                Packet::Bytes(_) if self.network.dead_dials.contains(&dial) => true,
                _ => self.network.blocked.contains(&(from, end.node)),
            };
            if is_blocked || end.is_paused || self.is_frozen(end.node, end.part) {
                self.network.stuck.insert((wire, to));
                return;
            }
            if let Some(stall) = self.stall(end.node, end.part) {
                return self.after(stall, Timer::Arrival(wire, to));
            }
            let incoming = &mut self.network.wires[wire].ends[to].incoming;
            let mut bytes = BytesMut::new();
            while let Some((at, Packet::Bytes(more))) = incoming.front()
                && *at <= self.now
            {
                bytes.extend_from_slice(more);
                incoming.pop_front();
            }
            if !bytes.is_empty() {
                self.deliver(wire, to, bytes);
                continue;
            }
            match incoming.pop_front() {
                Some((_, Packet::Open)) => self.accept(wire, to),
                Some((_, Packet::Opened)) => self.opened(wire),
                _ => self.tell_closed(wire, to),
            }
        }
    }

    /// Resumes the delivery of delayed packets, after a partition has ended or a frozen process
    /// runs again.
    pub(super) fn release(&mut self) {
        for (wire, end) in std::mem::take(&mut self.network.stuck) {
            let delay = self.random.millis(30);
            self.after(delay, Timer::Arrival(wire, end));
        }
    }

    fn accept(&mut self, wire: usize, end: usize) {
        let ends = &self.network.wires[wire].ends;
        let (from, to) = (&ends[1 - end], &ends[end]);
        let node = to.node;
        let kind = match (from.part, to.part) {
            (_, Part::Store) => return self.with_store(node, |store| store.accept(wire)),
            (Part::Engine, _) if !self.are_distant(from.node, node) => SessionKind::Peer,
            (Part::Engine | Part::Store, _) => SessionKind::Store,
            _ => SessionKind::Client("client".to_owned()),
        };
        let engine = self.nodes[node].engine_mut();
        match engine.and_then(|engine| engine.handle_accept(kind).ok()) {
            Some(id) => {
                let conn = Conn::Session(id);
                self.network.wires[wire].ends[end].conn = Some(conn);
                self.network.ends.insert((node, conn), (wire, end));
                self.with_engine(node, |_, _| ());
            }
            None => self.hang_up(wire, end),
        }
    }

    fn opened(&mut self, wire: usize) {
        let end = &mut self.network.wires[wire].ends[0];
        match (end.node, end.part, end.conn) {
            (node, Part::Store, _) => self.with_store(node, |store| store.connected(wire)),
            (node, _, Some(Conn::Link(link, attempt))) => {
                let up = |engine: &mut Engine, now| engine.handle_link_up(now, link, attempt);
                if self.with_engine(node, up) != Some(true) {
                    self.hang_up(wire, 0);
                }
            }
            _ => {}
        }
    }

    fn deliver(&mut self, wire: usize, to: usize, bytes: BytesMut) {
        let ends = &self.network.wires[wire].ends;
        let (
            from,
            End {
                node, part, conn, ..
            },
        ) = (&ends[1 - to], &ends[to]);
        if self.verbosity > 1 {
            let text = bytes.escape_ascii().to_string().replace("\\r\\n", " ");
            let (sender, kind) = (from.node, from.part);
            let now = self.now.as_secs_f64();
            eprintln!("{now:9.4}   n{sender} {kind:?} > n{node} {part:?} #{wire}: {text}");
        }
        match (*part, *conn) {
            (Part::Client(client), _) => self.take_replies(client, &bytes),
            (Part::Sidecar, _) => self.take_pong(*node, Some(&bytes)),
            (Part::Nobody, _) => {}
            (Part::Store, _) => self.with_store(*node, |store| store.receive(wire, &bytes)),
            (Part::Engine, conn) => {
                self.with_engine(*node, |engine, now| match conn {
                    Some(Conn::Session(id)) => engine.handle_session_bytes(now, id, bytes),
                    Some(Conn::Link(id, attempt)) => {
                        engine.handle_link_bytes(now, id, attempt, bytes);
                    }
                    None => unreachable!("bytes follow the packet that opens the connection"),
                });
            }
        }
    }

    fn tell_closed(&mut self, wire: usize, to: usize) {
        self.forget(wire, to);
        let End {
            node, part, conn, ..
        } = self.network.wires[wire].ends[to];
        match part {
            Part::Client(client) => self.lose_connection(client),
            Part::Sidecar => self.take_pong(node, None),
            Part::Nobody => {}
            Part::Store => self.with_store(node, |store: &mut Store| {
                if to == 0 {
                    store.refused();
                }
                store.closed(wire);
            }),
            Part::Engine => {
                self.with_engine(node, |engine, now| match conn {
                    Some(Conn::Session(id)) => engine.handle_session_closed(now, id),
                    Some(Conn::Link(id, attempt)) => engine.handle_link_down(now, id, attempt),
                    None => {}
                });
            }
        }
    }

    fn forget(&mut self, wire: usize, end: usize) {
        let end = &mut self.network.wires[wire].ends[end];
        end.incoming = VecDeque::new();
        if std::mem::take(&mut end.is_open)
            && let Some(conn) = end.conn
        {
            self.network.ends.remove(&(end.node, conn));
        }
    }

    /// Closes one end of a connection. The other end learns of that after it has received the last
    /// bytes.
    pub(super) fn hang_up(&mut self, wire: usize, end: usize) {
        self.forget(wire, end);
        self.post(wire, 1 - end, Packet::Closed);
    }

    /// Closes all connections of a process that has exited.
    pub(super) fn close_all(&mut self, node: usize, part: Part) {
        for wire in 0..self.network.wires.len() {
            for at in 0..2 {
                let end = &self.network.wires[wire].ends[at];
                if end.is_open && (end.node, end.part) == (node, part) {
                    self.hang_up(wire, at);
                }
            }
        }
    }

    /// Resets the connections that one node has opened to another. Each direction loses some of its
    /// last packets, and each end notices the reset at a different time.
    pub fn break_connections(&mut self, from: usize, to: usize) {
        self.say(format!(
            "the connections from {} to {} break",
            self.nodes[from].name, self.nodes[to].name
        ));
        // If both nodes are the same, this breaks the engine's connection to its own store. Record
        // that as a failure, because the engine then cannot know which writes the store has
        // executed.
        if from == to {
            self.note_failure(from);
        }
        self.break_wires(from, to);
    }

    pub(super) fn break_wires(&mut self, from: usize, to: usize) {
        for wire in 0..self.network.wires.len() {
            let Wire { ends, is_broken } = &mut self.network.wires[wire];
            if (ends[0].node, ends[1].node) != (from, to) || std::mem::replace(is_broken, true) {
                continue;
            }
            for end in 0..2 {
                let incoming = &mut self.network.wires[wire].ends[end].incoming;
                let kept = self.random.below(incoming.len() as u64 + 1);
                incoming.truncate(usize::try_from(kept).unwrap());
                let longest = self.random.choose(&[1, 40, 300]);
                let delay = self.random.millis(longest);
                self.enqueue(wire, end, delay, Packet::Failed);
            }
        }
    }
}
