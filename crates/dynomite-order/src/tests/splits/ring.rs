//! Simulates replicas with one client each, on a network that can be partitioned. No replica
//! restarts or makes a full copy.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::dnode::ExecutionHints;
use dynomite_protocol::home::DatacenterId;
use dynomite_protocol::order::{DesiredOrder, OrderFacts, OrderRole};

use super::store::{Change, StreamStore, Streams, Verb, decode, request};
use crate::interface::millis;
use crate::limits::TICK;
use crate::tests::replicas::extension::Inert;
use crate::{
    Beginning, CallerId, Config, Member, Membership, Message, Now, Operation, Output, PeerId,
    Protection, Replica, Reply, Store as _, Waiter,
};

/// Simulation rounds per timer tick. In one round, each message travels one hop, and each store
/// finishes its pending work.
const ROUNDS_PER_TICK: u32 = 2;
/// The number of rounds after which each side of a network partition has a leader.
pub(super) const FAILOVER_DURATION_ROUNDS: u32 = 45 * ROUNDS_PER_TICK;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Link {
    Open,
    /// The messages are held back, and arrive when the link opens.
    Stalled,
    /// One message arrives in each round.
    Slow,
    /// The connections close, and their messages are lost.
    #[default]
    Broken,
}

/// A write at `DC_ONE`. The item that it writes is its index in the list of writes.
#[derive(Clone, Debug)]
pub(super) struct Write {
    pub keys: Vec<u8>,
    pub answer: Option<Bytes>,
    /// How often the network has changed while the write had no answer.
    pub changes: u32,
}

impl Write {
    /// The changes that the answer reported to the client. `None` if there is no answer yet, or if
    /// the answer was an error.
    pub(super) fn told(&self) -> Option<Vec<Change>> {
        decode(&mut &self.answer.as_ref()?[..])
    }
}

#[derive(Clone)]
pub(super) struct Ring {
    replicas: Vec<Replica<StreamStore, Inert>>,
    /// The links, by sender and receiver.
    links: BTreeMap<(usize, usize), (Link, VecDeque<Message>)>,
    writes: Vec<Write>,
    round: u32,
}

fn peer(index: usize) -> PeerId {
    PeerId(index.try_into().unwrap())
}

impl Ring {
    /// Creates a ring in which replica 0 leads.
    pub(super) fn new(size: usize, without: Option<Protection>) -> Self {
        let start = |index: usize| {
            let config = Config {
                desired: Some(DesiredOrder::default()),
                timeout: Duration::from_secs(10),
                serves: true,
                ..Config::default()
            };
            let member = |other| Member {
                id: peer(other),
                rack: other.to_string(),
                votes: true,
            };
            let mut replica =
                Replica::new(index as u64 + 1, StreamStore::default(), config.timeout);
            replica.set_membership(Membership {
                datacenter: DatacenterId::of("dc"),
                peers: (0..size).filter(|it| *it != index).map(member).collect(),
                votes: true,
                voters: size,
                preference: index as u64,
            });
            replica.configure(config);
            if let Some(protection) = without {
                replica.take_out(protection);
            }
            replica.begin(Beginning::default());
            replica
        };
        let mut ring = Self {
            replicas: (0..size).map(start).collect(),
            links: BTreeMap::new(),
            writes: Vec::new(),
            round: 0,
        };
        ring.heal();
        assert_eq!(ring.facts(0).role, OrderRole::Leader);
        ring
    }

    pub(super) fn size(&self) -> usize {
        self.replicas.len()
    }

    pub(super) fn facts(&self, index: usize) -> OrderFacts {
        self.replicas[index].facts("")
    }

    pub(super) fn streams(&self, index: usize) -> &Streams {
        &self.replicas[index].store().streams
    }

    pub(super) fn writes(&self) -> &[Write] {
        &self.writes
    }

    /// The number of writes that the replicas have recorded as lost.
    pub(super) fn recorded_writes(&self) -> usize {
        let mut by_id = BTreeMap::new();
        for loss in self.replicas.iter().flat_map(Replica::losses) {
            let writes = by_id.entry(loss.id).or_insert(0);
            *writes = loss.writes.max(*writes);
        }
        by_id.values().sum::<u64>().try_into().unwrap()
    }

    /// Stalls the messages in one direction.
    pub(super) fn stall(&mut self, from: usize, to: usize) {
        let (link, _) = self.links.entry((from, to)).or_default();
        if *link == Link::Open {
            *link = Link::Stalled;
        }
    }

    fn set_link(&mut self, from: usize, to: usize, new: Link) {
        let (link, messages) = self.links.entry((from, to)).or_default();
        let is_up = new != Link::Broken;
        if (std::mem::replace(link, new) != Link::Broken) != is_up {
            messages.clear();
            let (replica, links) = (&mut self.replicas[to], &self.links);
            replica.set_connected(peer(from), is_up);
            replica.set_callers(|rack| {
                let from: usize = rack.parse().unwrap();
                (links.get(&(from, to))?.0 != Link::Broken).then_some(CallerId(from as u64))
            });
        }
    }

    /// Opens the links between replicas of the same side, and gives all other links the state `across`.
    pub(super) fn split(&mut self, sides: &[usize], across: Link) {
        for write in self.writes.iter_mut().filter(|it| it.answer.is_none()) {
            write.changes += 1;
        }
        for from in 0..self.size() {
            for to in (0..self.size()).filter(|it| *it != from) {
                let is_inside = sides[from] == sides[to];
                self.set_link(from, to, if is_inside { Link::Open } else { across });
            }
        }
    }

    /// Opens all links, and waits until each write has its answer and each store has the same entries.
    pub(super) fn heal(&mut self) {
        self.split(&vec![0; self.size()], Link::Open);
        self.run_until(|ring| {
            let last = |index| ring.facts(index).position.map(|it| it.entry());
            let is_level = |index| {
                let facts = ring.facts(index);
                facts.admitted
                    && facts.majority
                    && facts.position.is_some_and(|it| it.committed == it.last)
                    && last(index) == last(0)
                    && ring.replicas[index].store().is_idle()
            };
            (0..ring.size()).all(is_level) && ring.writes.iter().all(|it| it.answer.is_some())
        });
    }

    pub(super) fn write(&mut self, index: usize, verb: Verb, keys: &[u8]) -> u32 {
        let item = self.writes.len().try_into().unwrap();
        self.writes.push(Write {
            keys: keys.into(),
            answer: None,
            changes: 0,
        });
        let operation = Operation {
            hints: ExecutionHints::NONE,
            origin: index as u64 + 1,
            id: u64::from(item) + 1,
            quorum: false,
            write: true,
            payload: request(verb, item, keys),
            repeatable: false,
            local: false,
            allows_follower_read: false,
            retries: 0,
            issued_at: self.replicas[index].now().since_start,
        };
        self.replicas[index].submit(Waiter::Own, operation);
        item
    }

    /// Writes, and waits for the answer.
    pub(super) fn ask(&mut self, index: usize, verb: Verb, keys: &[u8]) {
        let item = self.write(index, verb, keys);
        self.run_until(|ring| ring.writes[item as usize].answer.is_some());
    }

    pub(super) fn run_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        let limit = self.round + 10 * FAILOVER_DURATION_ROUNDS;
        while !is_done(self) {
            assert!(self.round < limit, "the ring stands still");
            self.run(1);
        }
    }

    pub(super) fn run(&mut self, rounds: u32) {
        for _ in 0..rounds {
            self.round += 1;
            let sent: Vec<_> = (0..self.size()).map(|it| self.take_turn(it)).collect();
            for (from, messages) in sent.into_iter().enumerate() {
                for (to, message) in messages {
                    let (link, queue) = self.links.entry((from, to)).or_default();
                    queue.extend((*link != Link::Broken).then_some(message));
                }
            }
        }
    }

    /// Lets a replica process its pending work once. Returns the messages that it sends, each with
    /// its receiver.
    fn take_turn(&mut self, index: usize) -> Vec<(usize, Message)> {
        let since_start = TICK * self.round / ROUNDS_PER_TICK;
        let now = Now {
            since_start,
            unix_millis: millis(since_start),
        };
        let replica = &mut self.replicas[index];
        replica.set_time(now);
        for (&(from, to), (link, messages)) in &mut self.links {
            let count = match link {
                Link::Open if to == index => messages.len(),
                Link::Slow if to == index => messages.len().min(1),
                _ => 0,
            };
            for message in messages.drain(..count) {
                replica.note_bytes(CallerId(from as u64));
                replica.receive(CallerId(from as u64), message);
            }
        }
        replica
            .store_mut()
            .work(self.round * 1000 + peer(index).0 * 101);
        if self.round.is_multiple_of(ROUNDS_PER_TICK) {
            replica.tick(now);
        }
        replica.advance();
        while replica.is_due() {
            replica.advance();
        }
        assert_eq!(replica.check_invariants(), Ok(()));
        let mut sent = Vec::new();
        while let Some(output) = replica.poll_output() {
            match output {
                Output::Send(to, message) | Output::Defer(to, message) => {
                    sent.push((to.0 as usize, message));
                }
                Output::Reply(_, Reply::Answers(answers)) => {
                    for (id, answer) in answers {
                        self.writes[usize::try_from(id).unwrap() - 1].answer = Some(answer);
                    }
                }
                _ => {}
            }
        }
        sent
    }
}
