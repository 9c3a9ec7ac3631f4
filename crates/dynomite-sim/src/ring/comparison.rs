//! Simulates the sidecar's IO for two jobs: comparing the keys of replicas (anti-entropy), and
//! merging their keys after all replicas were down. The sidecar's real [`Comparison`] decides which
//! value wins.
//!
//! Differing keys are repaired only in classical (leaderless) rings. With leaders, a difference
//! between replicas is a bug, and a repair would hide it from the simulation's checks.

use std::collections::BTreeSet;
use std::time::Duration;

use dynomite_api::contract::{
    Broken, CompareOrder, CompareReport, CompareRound, CompareTally, Key, KeyVote, Merge,
    OrderRole, ValueDetail,
};
use dynomite_lifecycle::{
    Comparison, SETTLE_DELAY, Verdict, merge_source, repairable, same, settle_time, verdict,
    vote_without_key,
};

use super::network::Part;
use super::{Node, Ring};
use crate::store::Store;
use crate::time::{ms, shown};

/// How long the node that runs a comparison waits for the other replicas to get the operator's
/// request for it (`CompareOrder`).
const JOIN_TIMEOUT: Duration = ms(30_000);

#[derive(Default)]
pub(super) struct Comparer {
    report: CompareReport,
    /// The comparison of the replicas' keys that this node currently runs.
    round: Option<Round>,
}

struct Round {
    order: CompareOrder,
    began: Duration,
    keys: Comparison,
    stage: Stage,
}

/// The stages of a comparison. Each stage takes one step of the sidecar, so that writes and faults
/// can happen between the stages.
#[derive(Clone, Copy)]
enum Stage {
    FirstLook,
    SecondLook,
    /// The replica at this index in the `CompareOrder` overwrites its differing keys with the
    /// winning values.
    Repair(usize),
}

impl Comparer {
    fn record(&mut self, order: &CompareOrder) -> &mut Option<CompareRound> {
        match order.merge {
            Some(_) => &mut self.report.merge,
            None => &mut self.report.last,
        }
    }
}

fn name(key: &Key) -> &str {
    std::str::from_utf8(&key.0).expect("the tests send only text")
}

fn broken(reason: &str, message: String) -> Broken {
    let reason = reason.to_owned();
    Broken { reason, message }
}

impl Node {
    fn compare_order(&self) -> Option<&CompareOrder> {
        let order = self.life()?.desired()?.compare.as_ref()?;
        (order.pod_uid == self.uid).then_some(order)
    }

    /// The operator's request to compare or merge the replicas' keys, if the node can take part. A
    /// comparison needs a node that serves, and a merge needs a node without a proof.
    fn compare_work(&self) -> Option<&CompareOrder> {
        let life = self.life()?;
        self.compare_order().filter(|order| match order.merge {
            Some(_) => !self.is_proven(),
            None => life.donates() && life.is_ready(),
        })
    }

    pub(super) fn compare_report(&self) -> Option<CompareReport> {
        Some(CompareReport {
            ordered: self.compare_order().map(|it| it.round),
            can_merge: true,
            ..self.sidecar.as_ref()?.comparer.report.clone()
        })
    }

    fn vote(&self, key: &str) -> KeyVote {
        let item = self.keys().get(key);
        let is_partial = self.proof().is_some_and(|it| it.is_partial);
        item.map_or(vote_without_key(is_partial), |item| KeyVote::Value {
            digest: item.value.dump(),
            expires_at: item.expires,
            detail: ValueDetail::default(),
        })
    }
}

impl Ring {
    /// If this node runs a comparison of the replicas' keys, advances it by one stage.
    pub(super) fn compare(&mut self, node: usize) {
        let (now, pod) = (self.now, &self.nodes[node]);
        let work = pod.compare_work().filter(|it| it.leader == pod.name);
        let work = work.cloned();
        let Some(sidecar) = self.sidecar(node) else {
            return;
        };
        let (clock, comparer) = (shown(now, sidecar.clock_ms), &mut sidecar.comparer);
        let Some(mut round) = comparer.round.take() else {
            let Some(order) = work else { return };
            let record = comparer.record(&order);
            if record.as_ref().is_none_or(|it| it.round != order.round) {
                *record = Some(CompareRound {
                    round: order.round,
                    basis: order.basis.clone(),
                    started_at: clock,
                    finished_at: None,
                    broken: None,
                    found: CompareTally::default(),
                });
            }
            let is_open = record.as_ref().is_some_and(|it| it.finished_at.is_none());
            comparer.round = is_open.then(|| Round {
                order,
                began: now,
                keys: Comparison::default(),
                stage: Stage::FirstLook,
            });
            return;
        };
        let outcome = match round.order.merge {
            _ if work.as_ref() == Some(&round.order) => self.advance(node, &mut round),
            // Drop an interrupted merge of the replicas' keys without a result, because the
            // operator requests it again when it reaches all replicas.
            Some(_) => return,
            None => Some(Err(broken("Withdrawn", "the order has ended".to_owned()))),
        };
        let found = round.keys.tally();
        if let Some(outcome) = &outcome {
            let name = &self.nodes[node].name;
            self.say(format!("{name} has compared: {outcome:?} {found:?}"));
        }
        let Some(comparer) = self.sidecar(node).map(|it| &mut it.comparer) else {
            return;
        };
        let Some(outcome) = outcome else {
            comparer.round = Some(round);
            return;
        };
        if outcome.is_ok() && round.order.merge.is_none() {
            comparer.report.left = found.left;
        }
        if let Some(record) = comparer.record(&round.order) {
            (record.finished_at, record.broken) = (Some(clock), outcome.err());
            record.found = found;
        }
    }

    /// Runs the next stage of a comparison of the replicas' keys. Returns the outcome if the
    /// comparison has ended.
    fn advance(&mut self, node: usize, round: &mut Round) -> Option<Result<(), Broken>> {
        let timeout = self.nodes[node].life()?.desired()?.engine.timeout_ms;
        let ripe_at = round
            .keys
            .ripe_at(settle_time(SETTLE_DELAY, ms(timeout.into())));
        if ripe_at.is_some_and(|it| self.now < it) {
            return None;
        }
        let replicas = match (self.reach_replicas(node, &round.order), round.stage) {
            (Ok(replicas), _) => replicas,
            (Err(_), Stage::FirstLook) if self.now < round.began + JOIN_TIMEOUT => return None,
            (Err(away), _) => return Some(Err(away)),
        };
        if let Some(merge) = round.order.merge {
            self.merge_keys(&replicas, merge, &mut round.keys);
            return Some(Ok(()));
        }
        round.stage = match round.stage {
            Stage::FirstLook => {
                for key in self.keys_of(&replicas) {
                    let votes = self.votes(&replicas, &key);
                    round.keys.first(key, votes, self.now);
                }
                Stage::SecondLook
            }
            Stage::SecondLook => {
                for key in round.keys.next(usize::MAX) {
                    if round.keys.is_over() {
                        round.keys.ends_early();
                        break;
                    }
                    round.keys.second(&key, self.votes(&replicas, &key));
                }
                Stage::Repair(0)
            }
            Stage::Repair(at) if at < replicas.len() => {
                self.repair(&replicas, at, round);
                Stage::Repair(at + 1)
            }
            Stage::Repair(_) => return Some(Ok(())),
        };
        None
    }

    /// The indexes of the nodes that take part in the comparison `order`. Fails unless this node
    /// can reach all of them.
    fn reach_replicas(&self, node: usize, order: &CompareOrder) -> Result<Vec<usize>, Broken> {
        let answers = |it: &usize| {
            let other = &self.nodes[*it];
            self.are_connected(node, *it)
                && other.store.is_some()
                && self.now >= other.loaded_at
                && !self.is_frozen(*it, Part::Store)
                && other.compare_work().map(|it| it.round) == Some(order.round)
        };
        let replicas = order.replicas.iter().map(|replica| {
            let found = self.resolve(&replica.host).filter(answers);
            found.ok_or_else(|| broken("ReplicaAway", format!("{} is away", replica.name)))
        });
        replicas.collect()
    }

    fn keys_of(&self, replicas: &[usize]) -> BTreeSet<Key> {
        let names = replicas.iter().flat_map(|it| self.keys(*it).keys());
        names.map(|it| Key(it.clone().into_bytes())).collect()
    }

    fn votes(&self, replicas: &[usize], key: &Key) -> Vec<KeyVote> {
        let votes = replicas.iter().map(|it| self.nodes[*it].vote(name(key)));
        votes.collect()
    }

    fn repair(&mut self, replicas: &[usize], at: usize, round: &mut Round) {
        if self.nodes[replicas[at]].facts().role != OrderRole::Classical {
            return;
        }
        for difference in round.keys.differences().to_vec() {
            let (key, before) = (&difference.key, &difference.votes);
            let now = self.votes(replicas, key);
            if let Verdict::Differ { winner, losers } = verdict(before)
                && losers.contains(&at)
                && !same(&now[at], &now[winner])
            {
                let is_repaired = round.order.repair
                    && repairable(&now, before)
                    && self.take_value(replicas[at], replicas[winner], key);
                let left = !is_repaired;
                round.keys.count_repairs(is_repaired.into(), left.into());
            }
        }
    }

    fn merge_keys(&mut self, replicas: &[usize], merge: Merge, tally: &mut Comparison) {
        self.with_store(replicas[0], Store::promote);
        for key in self.keys_of(replicas) {
            if let Some(source) = merge_source(&self.votes(replicas, &key), merge) {
                let is_taken = self.take_value(replicas[0], replicas[source], &key);
                tally.count_repairs(is_taken.into(), (!is_taken).into());
            }
        }
    }

    fn take_value(&mut self, node: usize, source: usize, key: &Key) -> bool {
        let (item, mut is_taken) = (self.keys(source).get(name(key)).cloned(), false);
        self.with_store(node, |store| is_taken = store.rewrite(name(key), item));
        is_taken
    }
}
