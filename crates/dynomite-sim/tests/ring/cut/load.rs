//! Provides the load and the faults for the tests of a warm-up's cutover. Each client writes only
//! its own keys.

use std::time::Duration;

use dynomite_protocol::hash::Placement;
use dynomite_sim::random::Random;
use dynomite_sim::store::MEMORY_FULL;

use super::{NODES, PER_RACK};
use crate::testbed::{Testbed, token};

/// The number of keys of each kind that a client writes.
const KEYS: u64 = 2;

/// A client that is the only writer of its keys. So the writes of a key have one order, whichever
/// nodes they pass through.
pub(super) struct Client {
    number: usize,

    next: Duration,
    /// The time at which the client stops writing.
    until: Duration,
    sequence: u64,
    keys: Vec<String>,
}

/// A key name that belongs to the token with this index.
fn key(name: &str, wanted: usize) -> String {
    let owner = |key: &str| {
        let at = Placement::default().token(key.as_bytes());
        let found = (0..PER_RACK).find(|index| at.0 <= token(*index, PER_RACK));
        found.unwrap_or(0)
    };
    (0..1000)
        .map(|number| format!("{name}{number}"))
        .find(|key| owner(key) == wanted)
        .expect("there is one")
}

impl Client {
    pub(super) fn new(number: usize, at: Duration, until: Duration) -> Self {
        let kinds = ["counter", "text", "list", "value"];
        let keys = kinds
            .iter()
            .flat_map(|kind| (0..KEYS).map(move |index| format!("{kind}.{number}.{index}.")))
            .map(|name| key(&name, 0))
            .collect();
        Self {
            number,
            next: at,
            until,
            sequence: 0,
            keys,
        }
    }

    pub(super) fn poll(&mut self, world: &mut Testbed, pause: u64, overwrites: bool) {
        if world.now < self.next || world.now >= self.until {
            return;
        }
        self.next = world.now + world.random.millis(pause);
        self.sequence += 1;
        let item = format!("{}-{};", self.number, self.sequence);
        let kind = world.random.below(if overwrites { 6 } else { 4 });
        let index = kind.min(3) * KEYS + world.random.below(KEYS);
        let name = self.keys[usize::try_from(index).unwrap()].clone();
        let pair = [0, 1].map(|token| key(&format!("pair.{item}"), token));
        let words: &[&str] = match kind {
            0 => &["INCR", &name],
            1 => &["APPEND", &name, &item],
            2 => &["LPUSH", &name, &item],
            // The engine splits this `MSET` in two, because its keys belong to two nodes.
            3 => &["MSET", &pair[0], &item, &pair[1], &item],
            4 => &["SET", &name, &item],
            _ => &["DEL", &name],
        };
        world.call(self.number, &words.join(" "));
    }
}

/// Which kinds of fault a run injects, besides network delays.
#[derive(Debug, Clone, Copy)]
pub(super) struct Troubles {
    /// Connections between nodes break, and pairs of nodes cannot connect for a while.
    pub(super) network: bool,
    /// Links between nodes are congested for a while, and accept no more writes.
    pub(super) congestion: bool,
    /// Connections to stores break, and stores refuse writes.
    pub(super) stores: bool,
    /// The node whose process crashes and restarts while it forwards its clients' writes.
    pub(super) crash: Option<usize>,
    /// The index of a donor to kill during the run.
    pub(super) donor: Option<usize>,
}

impl Troubles {
    pub(super) const NONE: Self = Self {
        network: false,
        congestion: false,
        stores: false,
        crash: None,
        donor: None,
    };

    pub(super) fn any(random: &mut Random, newcomer: Option<usize>) -> Self {
        let mut troubles = Self {
            network: random.one_in(2),
            congestion: random.one_in(3),
            stores: random.one_in(5),
            ..Self::NONE
        };
        if random.one_in(3) {
            troubles.crash = Some(random.choose(&[1, 3, 5]));
        }
        if newcomer.is_some() && random.one_in(4) {
            troubles.donor = Some(random.choose(&[0, 4]));
        }
        troubles
    }

    /// Injects or heals one random fault. The store of the node `spared` gets no fault.
    pub(super) fn strike(&mut self, world: &mut Testbed, spared: Option<usize>) {
        let any = |random: &mut Random| usize::try_from(random.below(NODES as u64)).unwrap();
        let (a, b) = (any(&mut world.random), any(&mut world.random));
        if self.network && a != b {
            match world.random.below(4) {
                0 | 1 => {
                    let both = world.random.one_in(2);
                    break_between(world, a, b, both);
                }
                2 => {
                    world.separate(a, b);
                    break_between(world, a, b, true);
                }
                _ => world.end_partitions(),
            }
        }
        if self.congestion && a != b {
            let congested = world.random.one_in(2);
            set_congested(world, a, b, congested);
        }
        if self.stores && Some(a) != spared {
            if world.random.one_in(2) {
                world.break_connections(a, a);
            } else {
                let refusal = world.random.one_in(2).then_some(MEMORY_FULL);
                world.with_store(a, |store| store.refusal = refusal);
            }
        }
        if let Some(node) = self.crash.filter(|_| world.random.one_in(4)) {
            world.kill(node);
            self.crash = None;
            if world.random.one_in(2) {
                world.restart(node);
            }
        }
        if let Some(node) = self.donor.filter(|_| world.random.one_in(4)) {
            world.kill(node);
            self.donor = None;
        }
    }
}

/// Heals all faults.
pub(super) fn heal(world: &mut Testbed) {
    world.end_partitions();
    for node in 0..NODES {
        world.with_store(node, |store| store.refusal = None);
        for other in 0..NODES {
            set_congested(world, node, other, false);
        }
    }
}

fn break_between(world: &mut Testbed, a: usize, b: usize, both: bool) {
    world.break_connections(a, b);
    if both {
        world.break_connections(b, a);
    }
}

/// Makes a node's link to another node congested, as if that node were too slow, or ends the
/// congestion.
fn set_congested(world: &mut Testbed, node: usize, to: usize, congested: bool) {
    world.with_engine(node, |engine, _| {
        for link in engine.report().links {
            if link.peer.is_some_and(|peer| peer.host == format!("n{to}")) {
                engine.set_congested(link.id, congested);
            }
        }
    });
}
