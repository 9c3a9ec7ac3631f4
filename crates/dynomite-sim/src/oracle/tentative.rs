//! Acknowledged writes that may still be lost, until all replicas have them.
//!
//! Each lost write needs a cause of its own that the manual names, and the record that the manual promises for it.

use std::time::Duration;

use dynomite_api::Token;
use dynomite_api::crd::LossStatus;

use super::records::Claim;
use crate::history::Write;
use crate::ring::{Node, NodeFailure};
use crate::world::World;

/// The pause between two searches for the writes during a partition, milliseconds.
const SEARCH_MS: u64 = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// A ring with leaders has acknowledged it at `DC_ONE`.
    Ordered,
    /// Only a minority of a classical ring has had it.
    Minority,
    /// A majority of a classical ring has had it.
    Majority,
    /// It was owed, until a recovery or a person accepted data that lacks it.
    GivenUp,
}

#[derive(Clone)]
pub(super) struct Tentative {
    pub(super) write: Write,
    pub(super) standing: Standing,
}

/// What the manual demands after it has allowed a loss.
#[derive(Clone, Copy, Debug)]
enum Excuse {
    Recorded(Claim),
    Silent,
}

fn recorded(since: Duration, is_conflict: bool) -> Excuse {
    Excuse::Recorded(Claim { since, is_conflict })
}

impl World {
    pub(super) fn follow_tentative_writes(&mut self) {
        let (ring, ledger) = (&self.ring, &mut self.oracle.ledger);
        let is_split = ring.is_partitioned();
        if is_split && !self.now.is_multiple_of(SEARCH_MS) {
            return;
        }
        for mut it in std::mem::take(&mut ledger.tentative) {
            let token = ring.group_of(&it.write.key);
            let replicas = ring.nodes.iter().filter(|node| node.token() == token);
            let (pods, has_it) = (replicas.filter(|node| node.has_pod()), |node: &&Node| {
                it.write.is_in(node.keys())
            });
            let mut serving = pods.clone().filter(|node| node.holds_data());
            let has_spread = !is_split
                && it.standing != Standing::GivenUp
                && serving.clone().any(|node| node.terminating.is_none())
                && serving.clone().all(|node| has_it(&node));
            if let Some(token) = token.filter(|_| has_spread) {
                ledger.owe(token, it.write, self.now);
                continue;
            }
            if it.standing == Standing::Minority
                && 2 * serving.by_ref().filter(has_it).count() > pods.count()
            {
                it.standing = Standing::Majority;
            }
            ledger.tentative.push(it);
        }
    }

    pub(crate) fn note_losses(&mut self, losses: &[LossStatus]) {
        for loss in losses {
            let token = self.oracle.tokens.get(&loss.node).copied();
            let token = token.filter(|_| self.config.grows_to.is_none());
            let records = &mut self.oracle.ledger.records;
            records.note(loss, token, self.ring.now);
        }
    }

    /// The sentences of the manual that allow the loss of this write.
    fn excuses(&self, it: &Tentative, has_effect: bool) -> Vec<Excuse> {
        let (ring, write) = (&self.ring, &it.write);
        let orphaned_at = write.orphaned_at(ring);
        let mut excuses = Vec::new();
        match it.standing {
            Standing::Ordered => {
                let has_conflict = write.has_conflict(ring);
                // Both sides have executed the request, so only its result is another one.
                excuses.extend((has_conflict && has_effect).then_some(Excuse::Silent));
                excuses.extend(has_conflict.then(|| recorded(write.sent, true)));
                excuses.extend(orphaned_at.map(|at| recorded(at, false)));
            }
            // "In a classical ring" in `docs/reference/recovery.md`. By "Risk" in `docs/runbooks/lost-writes.md`,
            // such a ring does not record what a crash costs.
            Standing::Minority | Standing::Majority if orphaned_at.is_some() => {
                excuses.push(Excuse::Silent);
            }
            Standing::Minority if self.config.misses_writes => {
                excuses.push(recorded(write.sent, false));
            }
            Standing::Minority => {}
            Standing::Majority => {
                let ends_majority = |failure: &NodeFailure| {
                    let holders = failure.survivors.iter().filter(|keys| write.is_in(keys));
                    !self.config.persistent && 2 * holders.count() <= failure.survivors.len() + 1
                };
                let has_lost_replica = write.failures(ring).any(ends_majority);
                excuses.extend(has_lost_replica.then_some(Excuse::Silent));
            }
            Standing::GivenUp => excuses.push(recorded(write.sent, false)),
        }
        excuses
    }

    /// Call this when the world has settled.
    pub(super) fn check_tentative_writes(&self) -> Result<(), String> {
        let ledger = &self.oracle.ledger;
        let lacking = |it: &Tentative| -> Option<(Token, &Node)> {
            let token = self.ring.group_of(&it.write.key)?;
            let lacks = |node: &&Node| node.token() == Some(token) && !it.write.is_in(node.keys());
            Some((token, self.nodes().find(lacks)?))
        };
        let mut lost: Vec<_> = (ledger.tentative.iter())
            .filter_map(|it| Some((it, lacking(it)?)))
            .collect();
        lost.sort_by_key(|(it, _)| it.write.sent);
        let mut records = ledger.records.clone();
        for (it, (token, node)) in &lost {
            let excuses = self.excuses(it, it.write.has_effect_in(node.keys()));
            let is_excused = excuses.iter().any(|excuse| match excuse {
                Excuse::Recorded(claim) => records.redeem(*token, *claim),
                Excuse::Silent => true,
            });
            if !is_excused {
                let why = if excuses.is_empty() {
                    "without a cause".to_owned()
                } else {
                    format!("without a record for {excuses:?}")
                };
                return Err(format!(
                    "an acknowledged write is lost {why}: {:?} {:?}, one of {}; {} has {:?}",
                    it.standing,
                    it.write,
                    lost.len(),
                    node.name,
                    node.keys().get(&it.write.key),
                ));
            }
        }
        Ok(())
    }
}
