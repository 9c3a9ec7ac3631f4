//! Checks the protocol of key migration with a model. It visits every state of two attempts to move
//! one key, and checks that each request sees the last write.
//!
//! The model treats the replicas of a token as a single linearizable store, which is what the
//! consensus provides. Any message may be delayed, and any engine may time out. There is at most
//! one restart or election, and one request in flight at a time.

use std::collections::{BTreeSet, VecDeque};

use super::rules::{Sight, Standing, inherited_step, next_step};
use super::source::Stage;
use crate::interface::Protection;
use crate::link::Step;

/// The indexes of the model's nodes: the leader of the key's old owner, the leader of its new
/// owner, and a stray engine that is in no node's list of peers.
const SOURCE: usize = 0;
const TARGET: usize = 1;
const STRAY: usize = 2;
const ATTEMPTS: u64 = 2;
const WRITES: u8 = 2;

/// The number of the last write; `None` if that write was a deletion.
type Value = Option<u8>;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    #[default]
    Sweep,
    Copy,
    HandOver,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Node {
    /// The ring map and the rescale task that the node's sidecar has saved.
    saved: (Standing, Task),
    own: Standing,
    /// The last handover step that the other leader has reported for this node's version of the
    /// ring map.
    heard: Step,
    /// The store to which the node's request in flight goes: `SOURCE` or `TARGET`.
    request: Option<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Write {
    Value(Value),
    Ticket,
    Rename,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Copier {
    /// The stage of the migration; `None` before it starts, and after it has failed.
    stage: Option<Stage>,
    has_begun: bool,
    is_dirty: bool,
    sent: Option<Write>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct World {
    record: (Standing, Task),
    nodes: [Node; 3],
    stores: [Value; 2],
    truth: Value,
    writes: u8,
    faults: u8,
    copier: Copier,
    /// A write of a failed migration that is still in flight, with the ring map's epoch (version
    /// number) in which it was sent.
    late: Option<(u64, Write)>,
    /// Whether the marker key (ticket) in the target's store has been renamed, which completes the
    /// migration; `None` if there is no such key.
    ticket: Option<bool>,
    is_wrong: bool,
}

fn map_of(standing: Standing) -> Standing {
    Standing {
        step: Step::Idle,
        ..standing
    }
}

fn outcome(of: Standing, is_completed: bool) -> Standing {
    let epoch = of.epoch + 1;
    Standing {
        epoch,
        changed_at: if is_completed { epoch } else { 0 },
        step: Step::Idle,
    }
}

type Without = Option<Protection>;
/// One possible step of the given node. It leaves the world unchanged if the step is not enabled.
type Action = fn(&mut World, usize, Without);

const ACTIONS: [(Action, &[usize]); 14] = [
    (World::plan_request, &[SOURCE, TARGET, STRAY]),
    (World::execute_request, &[SOURCE, TARGET, STRAY]),
    (World::hear, &[SOURCE, TARGET]),
    (World::get_desired, &[SOURCE, TARGET]),
    (World::step, &[SOURCE, TARGET]),
    (World::give_up, &[SOURCE, TARGET]),
    (World::restart, &[SOURCE, TARGET]),
    (World::record_map, &[SOURCE, TARGET]),
    (World::order, &[SOURCE]),
    (World::abandon, &[SOURCE]),
    (World::elect, &[SOURCE]),
    (World::copy, &[SOURCE]),
    (World::deliver, &[TARGET]),
    (World::deliver_late, &[TARGET]),
];

impl World {
    fn plan_request(&mut self, at: usize, without: Without) {
        if self.nodes.iter().any(|it| it.request.is_some()) {
            return;
        }
        let node = &mut self.nodes[at];
        if node.own.step < Step::Holding || without == Some(Protection::Hold) {
            node.request = Some(if node.own.changed_at > 0 {
                TARGET
            } else {
                SOURCE
            });
        }
    }

    /// Reads the key, and then sets or deletes it.
    fn execute_request(&mut self, at: usize, without: Without) {
        let Some(group) = self.nodes[at].request.take() else {
            return;
        };
        // Let the receiver learn the sender's ring map first, because the real engine sends the map
        // ahead of its requests.
        self.learn(group, self.nodes[at].own, without);
        if !self.nodes[group].own.admits(self.nodes[at].own)
            && without != Some(Protection::StalePeers)
        {
            return;
        }
        self.is_wrong |= self.stores[group] != self.truth;
        if self.writes < WRITES {
            self.writes += 1;
            self.truth = self.truth.xor(Some(self.writes));
            self.stores[group] = self.truth;
            let is_ignored = self.copier.stage >= Some(Stage::Calling)
                && without == Some(Protection::LastChanges);
            self.copier.is_dirty |= group == SOURCE && self.copier.stage.is_some() && !is_ignored;
        }
    }

    fn learn(&mut self, at: usize, from: Standing, without: Without) {
        let own = self.nodes[at].own;
        if map_of(from) <= map_of(own) {
            return;
        }
        if !own.is_ready_for(from.changed_at) && without != Some(Protection::StalePeers) {
            self.nodes[at].request = None;
        }
        if at == SOURCE {
            self.stop_copy();
        }
        (self.nodes[at].own, self.nodes[at].heard) = (map_of(from), Step::Idle);
    }

    fn hear(&mut self, at: usize, without: Without) {
        let other = self.nodes[if at == SOURCE { TARGET } else { SOURCE }].own;
        self.learn(at, other, without);
        if other.epoch == self.nodes[at].own.epoch {
            self.nodes[at].heard = other.step;
        }
    }

    fn get_desired(&mut self, at: usize, without: Without) {
        self.nodes[at].saved = self.record;
        self.learn(at, self.record.0, without);
        if (self.nodes[at].own, Task::HandOver) == self.record {
            self.nodes[at].own.step = Step::Prepared;
        }
    }

    fn step(&mut self, at: usize, without: Without) {
        let sight = Sight {
            is_called: self.copier.stage >= Some(Stage::Calling),
            is_drained: self.nodes[at].request.is_none() || without == Some(Protection::Drain),
            others: self.nodes[at].heard,
            is_in_sync: true,
        };
        let step = &mut self.nodes[at].own.step;
        *step = next_step(*step, sight).unwrap_or(*step);
    }

    fn give_up(&mut self, at: usize, without: Without) {
        let own = self.nodes[at].own;
        if own.step > Step::Idle && without == Some(Protection::Ticket) {
            self.learn(at, outcome(own, false), without);
        } else if own.step > Step::Idle && own.epoch == self.nodes[TARGET].own.epoch {
            self.ticket.take_if(|is_renamed| !*is_renamed);
            self.learn(at, outcome(own, self.ticket.is_some()), without);
        }
    }

    fn restart(&mut self, at: usize, without: Without) {
        if self.faults == 0 {
            return;
        }
        if at == SOURCE {
            self.elect(at, without);
        } else {
            self.faults -= 1;
        }
        let saved @ (mut own, task) = self.nodes[at].saved;
        if task == Task::HandOver {
            own.step = if without == Some(Protection::HoldAtStart) {
                Step::Prepared
            } else {
                inherited_step(at == SOURCE)
            };
        }
        self.nodes[at] = Node {
            saved,
            own,
            ..Node::default()
        };
    }

    fn elect(&mut self, _: usize, without: Without) {
        if self.faults > 0 {
            self.faults -= 1;
            self.stop_copy();
            self.copier.has_begun &= without != Some(Protection::SourceTerm);
        }
    }

    fn stop_copy(&mut self) {
        let sent = self
            .copier
            .sent
            .map(|it| (self.nodes[SOURCE].own.epoch, it));
        self.late = sent.or(self.late);
        self.copier = Copier {
            has_begun: self.copier.has_begun,
            ..Copier::default()
        };
    }

    fn record_map(&mut self, at: usize, _: Without) {
        self.record = self.record.max((map_of(self.nodes[at].own), Task::Sweep));
    }

    fn order(&mut self, _: usize, _: Without) {
        let (map, task) = self.record;
        let is_saved = self.nodes[..STRAY].iter().all(|it| it.saved == self.record);
        if task == Task::Sweep && is_saved {
            self.stores[if map.changed_at > 0 { SOURCE } else { TARGET }] = None;
            (self.ticket, self.copier) = (None, Copier::default());
            if map.changed_at == 0 && map.epoch < ATTEMPTS {
                self.record.1 = Task::Copy;
            }
        } else if task == Task::Copy && self.copier.stage == Some(Stage::Copied) {
            self.record.1 = Task::HandOver;
        }
    }

    fn abandon(&mut self, _: usize, _: Without) {
        if self.record.1 == Task::Copy {
            self.record = (outcome(self.record.0, false), Task::Sweep);
        }
    }

    fn copy(&mut self, _: usize, _: Without) {
        let (node, copier) = (self.nodes[SOURCE], &mut self.copier);
        let reached = node.heard.min(node.own.step);
        match copier.stage {
            None if !copier.has_begun && node.saved == (node.own, Task::Copy) => {
                (copier.stage, copier.has_begun) = (Some(Stage::Copying), true);
                copier.is_dirty = self.stores[SOURCE].is_some();
            }
            Some(Stage::Copied) if reached >= Step::Prepared => copier.stage = Some(Stage::Calling),
            Some(Stage::Calling) if reached == Step::Closed => {
                copier.stage = Some(Stage::Finishing);
            }
            _ if copier.sent.is_some() => {}
            _ if std::mem::take(&mut copier.is_dirty) => {
                copier.sent = Some(Write::Value(self.stores[SOURCE]));
            }
            Some(Stage::Copying) => copier.sent = Some(Write::Ticket),
            Some(Stage::Finishing) => copier.sent = Some(Write::Rename),
            _ => {}
        }
    }

    /// Delivers a write of the migration to the target. Returns whether the target has executed it.
    fn write(&mut self, epoch: u64, write: Write, without: Without) -> bool {
        if epoch != self.nodes[TARGET].own.epoch && without != Some(Protection::MoveFence) {
            return false;
        }
        match write {
            Write::Value(value) => self.stores[TARGET] = value,
            Write::Ticket => self.ticket = Some(false),
            Write::Rename if self.ticket == Some(false) => self.ticket = Some(true),
            Write::Rename => return false,
        }
        true
    }

    fn deliver(&mut self, _: usize, without: Without) {
        let Some(write) = self.copier.sent.take() else {
            return;
        };
        let own = self.nodes[SOURCE].own;
        match (self.write(own.epoch, write, without), write) {
            (false, _) => self.stop_copy(),
            (true, Write::Value(_)) => {}
            (true, Write::Ticket) => self.copier.stage = Some(Stage::Copied),
            (true, Write::Rename) => self.learn(SOURCE, outcome(own, true), without),
        }
    }

    fn deliver_late(&mut self, _: usize, without: Without) {
        if let Some((epoch, write)) = self.late.take() {
            self.write(epoch, write, without);
        }
    }
}

/// Returns all reachable states, or the first state in which a request has seen a wrong value.
fn explore(without: Without) -> Result<BTreeSet<World>, Box<World>> {
    let first = World {
        faults: 1,
        ..World::default()
    };
    let (mut seen, mut queue) = (BTreeSet::from([first]), VecDeque::from([first]));
    while let Some(world) = queue.pop_front() {
        for (action, at) in ACTIONS
            .iter()
            .flat_map(|(it, nodes)| nodes.iter().map(move |at| (it, *at)))
        {
            let mut next = world;
            action(&mut next, at, without);
            if next.is_wrong {
                return Err(Box::new(next));
            }
            if next != world && seen.insert(next) {
                queue.push_back(next);
            }
        }
    }
    Ok(seen)
}

#[test]
fn every_request_sees_the_last_write() {
    let states = explore(None).unwrap();
    assert_eq!(states.len(), 120_510, "the manual has this figure");
    let has_moved = |it: &World| it.record.0.changed_at == ATTEMPTS && it.stores == [None, Some(1)];
    assert!(states.iter().any(has_moved));
}

#[test]
fn each_rule_is_needed() {
    use Protection::{
        Drain, Hold, HoldAtStart, LastChanges, MoveFence, SourceTerm, StalePeers, Ticket,
    };
    for rule in [
        Hold,
        Drain,
        LastChanges,
        Ticket,
        MoveFence,
        HoldAtStart,
        StalePeers,
        SourceTerm,
    ] {
        assert!(explore(Some(rule)).is_err(), "{rule:?}");
    }
}
