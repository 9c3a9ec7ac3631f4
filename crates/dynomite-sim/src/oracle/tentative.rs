//! Writes at `DC_ONE` in a ring with leaders, until all replicas have them.
//!
//! Their keys never conflict. So by "Can I lose a write?" in `docs/reference/consistency.md`, only a failure may
//! cost such a write. By `docs/runbooks/lost-writes.md`, the status then has a record of that token, whose number
//! is no less than the loss.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dynomite_api::Token;
use dynomite_api::crd::{LossReason, LossStatus};

use crate::ring::Node;
use crate::world::World;

/// The pause between two searches for the writes in all replicas, milliseconds.
const SEARCH_MS: u64 = 500;
/// A network that lets no merge through for this long has failed.
const MERGE_LIMIT: Duration = Duration::from_secs(29);

#[derive(Clone)]
struct Write {
    key: String,
    /// When it was acknowledged, milliseconds.
    at: u64,
    has_met_failure: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Tentative {
    writes: Vec<Write>,
    /// The tokens that have had a failure since all their replicas were last in step.
    troubled: BTreeSet<Token>,
    /// Each node's failures at the last step.
    failures: BTreeMap<usize, u64>,
    /// Nodes may be gone when their records are judged.
    tokens: BTreeMap<String, Token>,
}

impl Tentative {
    pub(super) fn add(&mut self, key: String, at: u64) {
        self.writes.push(Write {
            key,
            at,
            has_met_failure: false,
        });
    }
}

impl World {
    pub(super) fn follow_tentative_writes(&mut self) {
        let own = self.own();
        let (ring, tentative) = (&self.ring, &mut self.oracle.tentative);
        let replicas = |token| {
            let nodes = ring.nodes[own.clone()].iter();
            nodes.filter(move |it| it.token() == Some(token) && it.has_pod())
        };
        let is_due = self.now.is_multiple_of(SEARCH_MS);
        let is_in_step =
            |it: &Node| it.is_ready() && it.facts().is_in_step() && it.facts().admitted;
        tentative.troubled.retain(|token| {
            !is_due || replicas(*token).next().is_none() || !replicas(*token).all(is_in_step)
        });
        let mut has_news = is_due;
        for (index, node) in own.clone().zip(&ring.nodes[own.clone()]) {
            // See "A pod that leaves" in `docs/reference/recovery.md`.
            let is_overdue = ring.network.loss_percent > 0
                && node
                    .terminating
                    .is_some_and(|it| it + MERGE_LIMIT <= ring.now);
            let before = tentative.failures.insert(index, node.failures).unwrap_or(0);
            if let Some(token) = node
                .token()
                .filter(|_| before != node.failures || is_overdue)
            {
                has_news |= tentative.troubled.insert(token);
            }
            if let Some(token) = node.token().filter(|_| is_due) {
                tentative.tokens.insert(node.name.clone(), token);
            }
        }
        if !has_news {
            return;
        }
        let least = self.server.resource.spec.racks.len().min(2);
        tentative.writes.retain_mut(|write| {
            let Some(token) = ring.group_of(&write.key) else {
                return true;
            };
            write.has_met_failure |= tentative.troubled.contains(&token);
            let has_it = |it: &Node| it.is_proven() && it.keys().contains_key(&write.key);
            let has_spread = replicas(token).count() >= least && replicas(token).all(has_it);
            if has_spread {
                self.oracle.ledger.owe(token, write.key.clone(), self.now);
            }
            !has_spread
        });
    }

    /// Call this when the world has settled.
    pub(super) fn check_tentative_writes(&self) -> Result<(), String> {
        let tentative = &self.oracle.tentative;
        let mut lost = BTreeMap::<Token, Vec<&Write>>::new();
        for write in &tentative.writes {
            let token = self.ring.group_of(&write.key);
            let lacks = |it: &Node| it.token() == token && !it.keys().contains_key(&write.key);
            if let Some(token) = token.filter(|_| self.nodes().any(lacks)) {
                lost.entry(token).or_default().push(write);
            }
        }
        let status = self.server.resource.status.clone().unwrap_or_default();
        for (token, writes) in lost {
            let what = |it: &Write| {
                format!(
                    "{} writes at DC_ONE are lost, such as {} of {} ms",
                    writes.len(),
                    it.key,
                    it.at
                )
            };
            if let Some(write) = writes.iter().find(|it| !it.has_met_failure) {
                return Err(format!("{}, although nothing has failed", what(write)));
            }
            // After a change of size, a key may have had another owner.
            let is_of_token = |it: &&LossStatus| {
                self.config.grows_to.is_some() || tentative.tokens.get(&it.node) == Some(&token)
            };
            let records = || status.losses().iter().filter(is_of_token);
            let is_unknown =
                records().any(|it| it.reason == LossReason::WritesPossiblyLost && it.writes == 0);
            let recorded: u64 = records().map(|it| it.writes).sum();
            if !is_unknown && recorded < writes.len() as u64 {
                return Err(format!(
                    "{}, and the status records {recorded}",
                    what(writes[0])
                ));
            }
        }
        Ok(())
    }
}
