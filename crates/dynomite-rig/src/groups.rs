//! Runs a ring with two *groups* for tests of rescaling. A group is the replicas of one token. This
//! module does the operator's part in moving a range of keys from one group to the other.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use dynomite_protocol::hash::Hash;
use dynomite_protocol::rescale::{DesiredRescale, Move, MoveFailure, RescaleFacts, RescaleTask};
use dynomite_protocol::ring_map::{Owners, RingMap};
use dynomite_protocol::token::Token;

use crate::waiting::eventually_some;
use crate::{Connection, Engine, Member, Ring, Shape, Store, eventually};

/// The token of the first replica group. At the start it owns all keys, and `NEW` owns none.
pub const OLD: Token = Token(1_000_000_000);
pub const NEW: Token = Token(3_000_000_000);

const SETTINGS: &str = "  hash_tag: '{}'\n  allow_flush: true\n  read_consistency: dc_quorum\n  \
    write_consistency: dc_quorum\n";

pub struct Groups {
    ring: Ring,
    desired: DesiredRescale,
}

impl Groups {
    pub fn start(engine: &Engine, store: &Path, racks: usize) -> Self {
        Self::start_mixed(engine, [store; 2], racks)
    }

    /// Like [`Self::start`], with one store program for [`OLD`] and another for [`NEW`].
    pub fn start_mixed(engine: &Engine, stores: [&Path; 2], racks: usize) -> Self {
        let shape = Shape::new(racks, &[OLD.0, NEW.0]).with_settings(SETTINGS);
        let shape = shape.polling_every(Duration::from_millis(50));
        let mut groups = Self {
            ring: Ring::without_seeds(engine, &stores, shape),
            desired: DesiredRescale {
                map: RingMap::first(owners(&[OLD])),
                task: None,
                bytes_per_second: None,
            },
        };
        groups.set_task(None);
        groups.wait_for_leaders();
        // Move each token's leadership to its preferred rack now. Otherwise that election would
        // happen half a minute later, and a change of leader aborts a key migration.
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
            self.members().iter().all(|it| {
                let order = it.node.order();
                order.majority
                    && order.admitted
                    && it.node.health()["peers_connected"] == self.members().len() - 1
            })
        });
    }

    pub fn members(&self) -> &[Member] {
        self.ring.members()
    }

    pub fn of(&self, group: Token) -> impl Iterator<Item = &Member> {
        self.members().iter().filter(move |it| it.token == group.0)
    }

    pub fn addresses(&self, group: Token) -> Vec<SocketAddr> {
        self.of(group).map(|it| it.node.clients).collect()
    }

    pub fn client(&self, group: Token) -> Connection {
        Connection::to(self.addresses(group)[0]).unwrap()
    }

    pub fn leader(&self, group: Token) -> &Member {
        let find = || self.of(group).find(|it| it.rescale().term.is_some());
        eventually_some("the group has a leader", find)
    }

    /// A connection to the leader's store that bypasses the engine.
    pub fn store(&self, group: Token) -> Connection {
        self.leader(group).store.client()
    }

    pub fn bare_store(&self, program: &Path, name: &str) -> Store {
        self.ring.bare_store(program, name)
    }

    pub fn set_rate(&mut self, bytes_per_second: Option<u64>) {
        self.desired.bytes_per_second = bytes_per_second;
        self.set_task(self.desired.task.clone());
    }

    fn set_task(&mut self, task: Option<RescaleTask>) {
        self.desired.task = task;
        self.ring.set_rescale(&self.desired);
    }

    pub fn sweep(&mut self) {
        self.set_task(Some(RescaleTask::Sweep));
        for group in [OLD, NEW] {
            eventually("the group has swept", || {
                let facts = self.leader(group).rescale();
                facts.is_swept && facts.map.as_ref() == Some(&self.desired.map)
            });
        }
    }

    /// Starts migrating a range of keys between the two tokens. `after` lists the tokens that own
    /// keys when the migration is complete.
    pub fn begin(&mut self, after: &[Token]) {
        self.sweep();
        let owners = owners(after);
        let (source, target) = self.desired.map.owners.move_to(&owners).unwrap();
        let [source_term, target_term] =
            [source, target].map(|it| self.leader(it).rescale().term.unwrap());
        self.set_task(Some(RescaleTask::Copy(Move {
            owners,
            source_term,
            target_term,
        })));
    }

    fn present_move(&self) -> (&Move, &Member) {
        let Some(RescaleTask::Copy(it) | RescaleTask::HandOver(it)) = &self.desired.task else {
            panic!("no move has begun");
        };
        let (source, _) = self.desired.map.owners.move_to(&it.owners).unwrap();
        (it, self.leader(source))
    }

    /// Waits until the leader of the token that is giving up keys reports a state that satisfies
    /// `holds`. Panics if the key migration fails first.
    pub fn wait_for(&self, what: &str, holds: impl Fn(&RescaleFacts) -> bool) -> RescaleFacts {
        let ((_, source), mut facts) = (self.present_move(), RescaleFacts::default());
        eventually(what, || {
            facts = source.rescale();
            facts
                .failure
                .take_if(|it| it.epoch < self.desired.map.epoch);
            assert!(holds(&facts) || facts.failure.is_none(), "{facts:?}");
            holds(&facts)
        });
        facts
    }

    pub fn wait_until_copied(&self) -> RescaleFacts {
        self.wait_for("the range is copied", |it| it.is_copied)
    }

    /// Completes the key migration. The previous owner keeps its copies of the migrated keys until
    /// the next [`Self::sweep`] deletes them.
    pub fn hand_over(&mut self) {
        self.wait_until_copied();
        let order = self.present_move().0.clone();
        let next = self.desired.map.completed(order.owners.clone());
        self.set_task(Some(RescaleTask::HandOver(order)));
        let is_over = |it: &RescaleFacts| it.map.as_ref() == Some(&next) && it.holding_ms.is_none();
        self.wait_for("the move is completed", is_over);
        eventually("all nodes have the new map", || {
            self.members().iter().all(|it| is_over(&it.rescale()))
        });
        self.desired.map = next;
        self.set_task(None);
    }

    /// Waits until the key migration fails, and then deletes the keys that were already copied to
    /// the target.
    pub fn abandon(&mut self) -> MoveFailure {
        let facts = self.wait_for("the move fails", |it| it.failure.is_some());
        self.desired.map = self.desired.map.abandoned();
        self.sweep();
        facts.failure.unwrap()
    }
}

fn owners(groups: &[Token]) -> Owners {
    Owners::of_ids(groups.iter().copied()).unwrap()
}

/// A hash tag whose keys belong to the token `group`, provided that both `OLD` and `NEW` own a
/// range of keys.
pub fn tag_of(group: Token) -> String {
    let owner = |letter| owners(&[OLD, NEW]).group_of(Hash::default().token(&[letter]));
    let letter = (b'a'..=b'z').find(|it| owner(*it) == group).unwrap();
    format!("{{{}}}", char::from(letter))
}
