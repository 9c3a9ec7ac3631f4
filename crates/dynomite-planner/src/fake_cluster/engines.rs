//! Fakes engines with leaders, for tests of rescaling. They delete and copy a sample of keys, and
//! hand the ownership of those keys to another token. Each such task takes one tick.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::contract::{OrderFacts, OrderPosition, OrderRole};
use dynomite_protocol::order::Term;
use dynomite_protocol::rescale::{FailureCause, MoveFailure, RescaleFacts, RescaleTask};
use dynomite_protocol::ring_map::{Owners, RingMap};
use dynomite_protocol::token::Token;

use super::{FakeCluster, Life};

#[derive(Clone, Default)]
pub(crate) struct Engines {
    /// The latest ring map (which token owns which key hashes) that any engine knows.
    map: Option<RingMap>,
    /// The hashes of the keys that each token's replicas store.
    pub(crate) keys: BTreeMap<Token, BTreeSet<Token>>,
    /// If set, every attempt to copy keys to another token fails with this cause.
    pub(crate) failure: Option<FailureCause>,
    pub(crate) handovers_fail: bool,
}

fn sample() -> impl Iterator<Item = Token> {
    (0..64).map(|i| Token(i << 26))
}

fn group(life: &Life) -> Option<Token> {
    life.proof?;
    Some(Token(life.desired.as_ref()?.node.token.0))
}

impl Engines {
    pub(crate) fn has_foreign_keys(&self) -> bool {
        self.keys.values().map(BTreeSet::len).sum::<usize>() > sample().count()
    }

    fn learn(&mut self, map: &RingMap) {
        if self.map.is_none() {
            self.fill(&map.owners);
        }
        let known = self.map.get_or_insert_with(|| map.clone());
        assert!(
            known.epoch != map.epoch || known == map,
            "a move has two outcomes"
        );
        if map.epoch > known.epoch {
            *known = map.clone();
        }
    }

    fn fill(&mut self, owners: &Owners) {
        for key in sample() {
            self.keys
                .entry(owners.group_of(key))
                .or_default()
                .insert(key);
        }
    }

    fn lead(&mut self, id: Token, life: &Life, facts: &mut RescaleFacts) {
        let counter = life.since.as_second().unsigned_abs();
        let leader = life
            .desired
            .iter()
            .flat_map(|it| it.node.rack.bytes())
            .map(u64::from)
            .sum();
        facts.term = Some(Term { counter, leader });
        let Some(rescale) = life
            .desired_rescale()
            .filter(|it| Some(&it.map) == self.map.as_ref())
        else {
            return;
        };
        let owners = &rescale.map.owners;
        match &rescale.task {
            Some(RescaleTask::Sweep) => {
                self.keys
                    .entry(id)
                    .or_default()
                    .retain(|key| owners.group_of(*key) == id);
                facts.is_swept = true;
            }
            Some(RescaleTask::Copy(it))
                if owners.move_to(&it.owners).unwrap().0 == id
                    && facts.term == Some(it.source_term) =>
            {
                self.fill(&it.owners);
                facts.is_copied = self.failure.is_none();
                facts.failure = self.failure.map(|cause| MoveFailure {
                    epoch: rescale.map.epoch,
                    cause,
                    message: "key big".to_owned(),
                });
            }
            _ => {}
        }
    }
}

impl Life {
    pub(crate) fn desired_rescale(&self) -> Option<&dynomite_protocol::rescale::DesiredRescale> {
        self.desired.as_ref()?.rescale.as_ref()
    }
}

impl FakeCluster {
    pub(super) fn run_engines(&mut self) {
        let Some(engines) = &mut self.engines else {
            return;
        };
        let pods = &self.observed.pods;
        let rescales: Vec<_> = pods
            .keys()
            .map(|name| self.lives[name].desired_rescale())
            .collect();
        for rescale in rescales.iter().flatten() {
            engines.learn(&rescale.map);
        }
        if let Some(Some(rescale)) = rescales.first()
            && let Some(RescaleTask::HandOver(it)) = &rescale.task
            && rescales.iter().all(|other| *other == Some(rescale))
            && engines.map.as_ref() == Some(&rescale.map)
        {
            engines.map = Some(if engines.handovers_fail {
                rescale.map.abandoned()
            } else {
                rescale.map.completed(it.owners.clone())
            });
        }
        // The replica with the oldest proof leads.
        let mut lives: Vec<&mut Life> = self.lives.values_mut().collect();
        lives.sort_by_key(|it| it.since);
        let mut leaders = BTreeMap::new();
        for life in lives {
            let mut facts = RescaleFacts {
                map: engines.map.clone(),
                ..RescaleFacts::default()
            };
            life.order = OrderFacts::default();
            if let Some((id, desired)) = group(life).zip(life.desired.as_ref()) {
                let leader = leaders
                    .entry(id)
                    .or_insert_with(|| desired.node.rack.clone());
                let role = if *leader == desired.node.rack {
                    engines.lead(id, life, &mut facts);
                    OrderRole::Leader
                } else {
                    OrderRole::Follower
                };
                let position = Some(OrderPosition {
                    in_sync: true,
                    ..OrderPosition::default()
                });
                life.order = OrderFacts {
                    role,
                    leader: leader.clone(),
                    majority: true,
                    admitted: true,
                    position,
                    ..OrderFacts::default()
                };
            }
            life.order.knows_homes = true;
            life.order.rescale = Some(Box::new(facts));
        }
        let has_volume = |id: &Token| {
            self.lives
                .values()
                .flat_map(|it| &it.desired)
                .any(|it| it.node.token.0 == id.0)
        };
        engines.keys.retain(|id, _| has_volume(id));
        if let Some(map) = &engines.map {
            assert!(
                sample().all(|key| engines.keys[&map.owners.group_of(key)].contains(&key)),
                "a key is lost"
            );
        }
    }
}
