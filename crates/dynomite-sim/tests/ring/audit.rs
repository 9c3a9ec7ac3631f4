//! What the stores owe their clients at `DC_QUORUM`, in a ring that switches between its modes.
//!
//! Classical stores may differ, so racing writes are only judged to count at most once. A key that is written once
//! is owed by every replica if it was written under the last order, or if all replicas have had it. Otherwise a
//! majority owes it, less the replicas that have restarted or copied since: quorum writes can be lost "when a
//! replica loses its data meanwhile" (`docs/reference/recovery.md`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dynomite_api::contract::Proof;
use dynomite_protocol::order::OrderRole;
use dynomite_sim::history::check;
use dynomite_sim::store::Value;

use crate::testbed::{Testbed, token};

pub(super) struct Audit {
    /// Since when all replicas are in one order, which has not been switched off.
    ordered_since: Option<Duration>,
    /// The order was switched on while a node was silent, or had not left the last order.
    is_premature: bool,
    was_wanted: bool,
    /// The keys that all replicas have had at one time.
    spread: BTreeSet<String>,
    /// The proof of each node at each look. A restart and a copy end a proof.
    proofs: BTreeMap<Duration, Vec<Option<Proof>>>,
}

fn holders(world: &Testbed, key: &str) -> usize {
    let has_key = |node: &usize| world.keys(*node).contains_key(key);
    world.all().filter(has_key).count()
}

fn proofs(world: &Testbed) -> Vec<Option<Proof>> {
    world.nodes.iter().map(|it| it.proof().cloned()).collect()
}

impl Audit {
    /// For a ring that begins with leaders.
    pub(super) fn new(world: &Testbed) -> Self {
        Self {
            ordered_since: Some(Duration::ZERO),
            is_premature: false,
            was_wanted: true,
            spread: BTreeSet::new(),
            proofs: BTreeMap::from([(Duration::ZERO, proofs(world))]),
        }
    }

    /// Call it before any node is told.
    pub(super) fn note_switch(
        &mut self,
        world: &Testbed,
        has_silent_node: bool,
    ) -> Result<(), String> {
        let is_wanted = world.plan.desired.is_some();
        if !std::mem::replace(&mut self.was_wanted, is_wanted) && is_wanted {
            self.judge_repeated_writes(world)?;
            let has_order = |node| world.facts(node).role != OrderRole::Classical;
            self.is_premature |= has_silent_node || world.all().any(has_order);
        }
        Ok(())
    }

    /// Call it after each switch. Further looks make the judgement stricter.
    pub(super) fn look(&mut self, world: &Testbed) {
        let is_ordered = |node| {
            let history = |node| world.facts(node).position.map_or(0, |it| it.history);
            world.facts(node).wanted
                && history(node) != 0
                && world.replicas(node).all(|it| history(it) == history(node))
        };
        if world.plan.desired.is_none() {
            self.ordered_since = None;
        } else if world.leader(0).is_some() && world.all().all(is_ordered) {
            self.ordered_since.get_or_insert(world.now);
        }
        let keys = world.sent("SET u").map(|it| it.word(1));
        let spread = keys.filter(|key| holders(world, key) == world.plan.racks);
        self.spread.extend(spread.map(str::to_owned));
        self.proofs.insert(world.now, proofs(world));
    }

    pub(super) fn was_always_ordered(&self) -> bool {
        self.ordered_since == Some(Duration::ZERO)
    }

    /// How many replicas of a key have got another proof since this time.
    fn renewed(&self, world: &Testbed, key: &str, since: Duration) -> usize {
        let (_, before) = self.proofs.range(..=since).next_back().unwrap();
        let tokens = world.plan.tokens;
        let is_replica = |node: &usize| {
            world
                .group_of(key)
                .is_some_and(|it| it.0 == token(node % tokens, tokens))
        };
        let is_renewed = |node: &usize| world.nodes[*node].proof() != before[*node].as_ref();
        world.all().filter(is_replica).filter(is_renewed).count()
    }

    /// Judges a ring that has settled, before its followers copy a new leader.
    pub(super) fn judge_owed_writes(&self, world: &Testbed) -> Result<(), String> {
        for write in world.sent("SET u").filter(|it| it.is_acknowledged()) {
            let (key, racks) = (write.word(1), world.plan.racks);
            let is_ordered = self.ordered_since.is_some_and(|it| it <= write.called);
            let owed = if is_ordered || self.spread.contains(key) {
                racks
            } else {
                (racks / 2 + 1).saturating_sub(self.renewed(world, key, write.called))
            };
            let found = holders(world, key);
            check(found >= owed, || {
                format!("{found} replicas have a write that {owed} owe: {write:?}")
            })?;
        }
        Ok(())
    }

    /// "A request is executed only once, even if nodes retry it" (`docs/reference/consistency.md`). A new order does
    /// not know the requests from before it, so "that switch waits while a node is silent or has missed writes".
    pub(super) fn judge_repeated_writes(&self, world: &Testbed) -> Result<(), String> {
        let judged = world.all().filter(|_| !self.is_premature);
        for (key, item) in judged.flat_map(|node| world.keys(node)) {
            let counts_once = match &item.value {
                Value::List(all) => BTreeSet::from_iter(all).len() == all.len(),
                Value::Text(count) if key.starts_with('c') => {
                    let sent = world.sent("INCR").filter(|it| it.word(1) == key).count();
                    count.parse::<usize>().is_ok_and(|it| it <= sent)
                }
                _ => true,
            };
            check(counts_once, || {
                format!("a write counts twice in {key}: {item:?}")
            })?;
        }
        check(world.complaints.is_empty(), || world.complaints.join("; "))
    }
}
