//! Checks that a ring at `DC_QUORUM` keeps its writes while it switches between leaders and the
//! classical (leaderless) mode.
//!
//! In the classical mode, stores may differ. So for concurrent writes of one key, this only checks
//! that each takes effect at most once.
//!
//! A key that is written once must be on every replica if it was written in the latest period with
//! leaders, or if all replicas have had it. Otherwise it must be on a majority, minus the replicas
//! that have restarted or made a full copy since the write. That is because a classical ring can
//! lose a quorum write if a replica loses its data meanwhile (`docs/reference/recovery.md`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dynomite_api::contract::Proof;
use dynomite_protocol::order::OrderRole;
use dynomite_sim::history::check;
use dynomite_sim::store::Value;

use crate::testbed::{Testbed, token};

pub(super) struct Audit {
    /// Since when all replicas have been in the mode with leaders, without a switch to the
    /// leaderless mode.
    ordered_since: Option<Duration>,
    /// Whether leaders were switched on while a node was unreachable, or had not yet left the
    /// previous period with leaders.
    is_premature: bool,
    was_wanted: bool,
    /// The keys that all replicas have had at one time.
    spread: BTreeSet<String>,
    /// For each time at which `look` was called, the proof of each node. A changed proof shows that
    /// the node has restarted or made a full copy.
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
    /// Creates the checks for a ring that begins with leaders.
    pub(super) fn new(world: &Testbed) -> Self {
        Self {
            ordered_since: Some(Duration::ZERO),
            is_premature: false,
            was_wanted: true,
            spread: BTreeSet::new(),
            proofs: BTreeMap::from([(Duration::ZERO, proofs(world))]),
        }
    }

    /// Records a switch between leaders and the leaderless mode. Call this before any node is told
    /// of the switch.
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

    /// Samples the state of the ring. Call it after each switch. Further calls make the checks
    /// stricter.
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

    /// How many replicas of a key have got a new proof since this time, by a restart or a full
    /// copy.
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

    /// Checks that a settled ring has the writes that it must keep. Call it before the followers
    /// copy a new leader.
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

    /// Checks that no request was executed twice, as `docs/reference/consistency.md` promises.
    ///
    /// After a switch to leaders, the leaders do not know the earlier requests. So the real
    /// operator delays that switch while a node is unreachable or has missed writes. The check is
    /// skipped if the test has switched earlier than that.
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
