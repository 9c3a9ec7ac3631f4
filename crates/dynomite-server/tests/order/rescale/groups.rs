//! A ring of two groups, and the operator's steps of a move.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{MutexGuard, PoisonError};

use dynomite_protocol::hash::Hash;
use dynomite_protocol::order::{BacklogSize, FEED_HEADER, ORDER_HEADER, OrderFacts, OrderWish};
use dynomite_protocol::rescale::{
    Move, MoveFailure, RESCALE_HEADER, RescaleFacts, RescaleTask, RescaleWish,
};
use dynomite_protocol::ring_map::{Owners, RingMap};
use dynomite_protocol::seeds::QUORUM_RACKS_HEADER;
use dynomite_protocol::token::Token;

use crate::connection::Connection;
use crate::rig::{Dir, Node, PATIENCE, Provider, eventually, socket_dir};
use crate::ring::{ONE_RING, free_port};
use crate::server::Server;

/// The group that owns all keys at first, and the group that owns none.
pub const OLD: Token = Token(1_000_000_000);
pub const NEW: Token = Token(3_000_000_000);

const SETTINGS: &str = "  dyn_seed_provider: florida_provider\n  gos_interval: 50\n  \
    hash_tag: '{}'\n  allow_flush: true\n  read_consistency: dc_quorum\n  \
    write_consistency: dc_quorum\n";

pub struct Member {
    pub node: Node,
    pub store: Server,
    group: Token,
    rack: String,
    provider: Provider,
    feed_port: u16,
}

impl Member {
    fn start(program: &Path, dir: &Path, group: Token, rack: String) -> Self {
        let (dir, provider) = (dir.join(group.to_string()), Provider::start());
        std::fs::create_dir_all(&dir).unwrap();
        let store = Server::start(program, &dir, &rack, free_port());
        let node = Node::start(&dir, &rack, &rack, group.0, SETTINGS, Some(&provider));
        let timeout = format!("/set_timeout/{}", PATIENCE.as_millis() / 2);
        eventually("the admin port answers", || node.get(&timeout).is_some());
        Self {
            node,
            store,
            group,
            rack,
            provider,
            feed_port: free_port(),
        }
    }

    fn order(&self) -> OrderFacts {
        serde_json::from_value(self.node.info()["order"].take()).unwrap_or_default()
    }

    pub fn facts(&self) -> RescaleFacts {
        *self.order().rescale.unwrap_or_default()
    }
}

pub struct Groups {
    members: Vec<Member>,
    wish: RescaleWish,
    dir: Dir,
    _turn: MutexGuard<'static, ()>,
}

impl Groups {
    pub fn start(program: &Path, racks: usize) -> Self {
        let turn = ONE_RING.lock().unwrap_or_else(PoisonError::into_inner);
        println!("store: {}", program.display());
        let dir = socket_dir("groups");
        let places = (0..racks).flat_map(|rack| [OLD, NEW].map(|it| (it, format!("r{rack}"))));
        let members = places.map(|(group, rack)| Member::start(program, &dir, group, rack));
        let mut groups = Self {
            members: members.collect(),
            wish: RescaleWish {
                map: RingMap::first(owners(&[OLD])),
                task: None,
                bytes_per_second: None,
            },
            dir,
            _turn: turn,
        };
        groups.set_task(None);
        groups.wait_for_leaders();
        // Otherwise each group would elect its preferred rack half a minute later, which ends a move.
        for (place, group) in [OLD, NEW].into_iter().enumerate() {
            eventually("the preferred rack leads", || {
                let leader = groups.leader(group);
                let is_preferred = leader.rack == format!("r{}", place % racks);
                if !is_preferred {
                    leader.node.get("/state/standby").unwrap();
                    eventually("another rack leads", || {
                        groups.leader(group).rack != leader.rack
                    });
                    leader.node.get("/state/normal").unwrap();
                    groups.wait_for_leaders();
                }
                is_preferred
            });
        }
        groups
    }

    fn wait_for_leaders(&self) {
        eventually("every node has its peers and a leader", || {
            self.members.iter().all(|it| {
                let order = it.order();
                order.majority
                    && order.admitted
                    && it.node.info()["peers_connected"] == self.members.len() - 1
            })
        });
    }

    pub fn members(&self) -> &[Member] {
        &self.members
    }

    pub fn of(&self, group: Token) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(move |it| it.group == group)
    }

    pub fn addresses(&self, group: Token) -> Vec<SocketAddr> {
        self.of(group).map(|it| it.node.clients).collect()
    }

    pub fn client(&self, group: Token) -> Connection {
        Connection::to_node(self.addresses(group)[0]).unwrap()
    }

    pub fn leader(&self, group: Token) -> &Member {
        let mut found = None;
        eventually("the group has a leader", || {
            found = self.of(group).find(|it| it.facts().term.is_some());
            found.is_some()
        });
        found.unwrap()
    }

    /// A connection to the leader's store that bypasses the engine.
    pub fn store(&self, group: Token) -> Connection {
        self.leader(group).store.client()
    }

    pub fn bare_store(&self, program: &Path, name: &str) -> Server {
        Server::start(program, &self.dir, name, free_port())
    }

    pub fn set_rate(&mut self, bytes_per_second: Option<u64>) {
        self.wish.bytes_per_second = bytes_per_second;
        self.set_task(self.wish.task.clone());
    }

    fn set_task(&mut self, task: Option<RescaleTask>) {
        self.wish.task = task;
        let racks: Vec<_> = self.of(OLD).map(|it| it.rack.as_str()).collect();
        let wish = serde_json::to_string(&self.wish).unwrap();
        let order = OrderWish {
            backlog: BacklogSize::OnVolume(256 << 20),
            ..OrderWish::default()
        };
        for member in &self.members {
            let headers = [
                format!("{QUORUM_RACKS_HEADER}: {}", racks.join("|")),
                format!("{FEED_HEADER}: 127.0.0.1:{}", member.feed_port),
                format!("{ORDER_HEADER}: {order}"),
                format!("{RESCALE_HEADER}: {wish}"),
            ];
            let seeds = self.members.iter().map(|it| it.node.seed());
            let seeds: Vec<_> = seeds.filter(|it| *it != member.node.seed()).collect();
            member.provider.set_with_headers(&headers, &seeds.join("|"));
        }
    }

    pub fn sweep(&mut self) {
        self.set_task(Some(RescaleTask::Sweep));
        for group in [OLD, NEW] {
            eventually("the group has swept", || {
                let facts = self.leader(group).facts();
                facts.is_swept && facts.map.as_ref() == Some(&self.wish.map)
            });
        }
    }

    /// Begins the move after which these groups have a range.
    pub fn begin(&mut self, after: &[Token]) {
        self.sweep();
        let owners = owners(after);
        let (source, target) = self.wish.map.owners.move_to(&owners).unwrap();
        let [source_term, target_term] =
            [source, target].map(|it| self.leader(it).facts().term.unwrap());
        self.set_task(Some(RescaleTask::Copy(Move {
            owners,
            source_term,
            target_term,
        })));
    }

    fn present_move(&self) -> (&Move, &Member) {
        let Some(RescaleTask::Copy(it) | RescaleTask::HandOver(it)) = &self.wish.task else {
            panic!("no move has begun");
        };
        let (source, _) = self.wish.map.owners.move_to(&it.owners).unwrap();
        (it, self.leader(source))
    }

    /// Waits for a report of the source's leader. The move must not fail meanwhile.
    pub fn wait_for(&self, what: &str, holds: impl Fn(&RescaleFacts) -> bool) -> RescaleFacts {
        let ((_, source), mut facts) = (self.present_move(), RescaleFacts::default());
        eventually(what, || {
            facts = source.facts();
            facts.failure.take_if(|it| it.epoch < self.wish.map.epoch);
            assert!(holds(&facts) || facts.failure.is_none(), "{facts:?}");
            holds(&facts)
        });
        facts
    }

    pub fn wait_until_copied(&self) -> RescaleFacts {
        self.wait_for("the range is copied", |it| it.is_copied)
    }

    /// Completes the move. The source keeps the keys until the next sweep.
    pub fn hand_over(&mut self) {
        self.wait_until_copied();
        let order = self.present_move().0.clone();
        let next = self.wish.map.completed(order.owners.clone());
        self.set_task(Some(RescaleTask::HandOver(order)));
        let is_over = |it: &RescaleFacts| it.map.as_ref() == Some(&next) && it.holding_ms.is_none();
        self.wait_for("the move is completed", is_over);
        eventually("all nodes have the new map", || {
            self.members.iter().all(|it| is_over(&it.facts()))
        });
        self.wish.map = next;
        self.set_task(None);
    }

    /// Waits until the move fails, and sweeps.
    pub fn abandon(&mut self) -> MoveFailure {
        let facts = self.wait_for("the move fails", |it| it.failure.is_some());
        self.wish.map = self.wish.map.abandoned();
        self.sweep();
        facts.failure.unwrap()
    }
}

impl Drop for Groups {
    /// After a failure, prints what is needed to understand it.
    fn drop(&mut self) {
        for it in self.members.iter().filter(|_| std::thread::panicking()) {
            let file = format!("{}/{}.log", it.group, it.rack);
            let log = std::fs::read_to_string(self.dir.join(&file)).unwrap_or_default();
            println!("--- {file}: {:?}\n{log}", it.facts());
        }
    }
}

fn owners(groups: &[Token]) -> Owners {
    Owners::of_ids(groups.iter().copied()).unwrap()
}

/// A hash tag whose keys belong to this group when both groups have a range.
pub fn tag_of(group: Token) -> String {
    let owner = |letter| owners(&[OLD, NEW]).group_of(Hash::default().token(&[letter]));
    let letter = (b'a'..=b'z').find(|it| owner(*it) == group).unwrap();
    format!("{{{}}}", char::from(letter))
}
