//! Describes a set of keys by who owns them. An owner is a *replica group*, the nodes with the same
//! token, and the ring map assigns each key hash to one group.

use std::sync::Arc;

use dynomite_protocol::hash::Placement;
use dynomite_protocol::rescale::MOVE_KEY_PREFIX;
use dynomite_protocol::ring_map::Owners;
use dynomite_protocol::token::Token;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Rule {
    OwnedBy(Token),
    ForeignTo(Token),
    MovingTo(Owners),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Range {
    placement: Placement,
    owners: Arc<Owners>,
    rule: Rule,
}

impl Range {
    pub(crate) fn owned_by(placement: Placement, owners: Arc<Owners>, group: Token) -> Self {
        Self {
            placement,
            owners,
            rule: Rule::OwnedBy(group),
        }
    }

    /// The keys that replica groups other than `group` own, plus the internal bookkeeping keys of
    /// key migrations.
    pub(crate) fn foreign_to(placement: Placement, owners: &Owners, group: Token) -> Self {
        Self {
            placement,
            owners: owners.clone().into(),
            rule: Rule::ForeignTo(group),
        }
    }

    /// The keys that a migration moves, because their owner in `before` differs from their owner in
    /// `after`.
    pub(crate) fn moving(placement: Placement, before: &Owners, after: &Owners) -> Self {
        Self {
            placement,
            owners: before.clone().into(),
            rule: Rule::MovingTo(after.clone()),
        }
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        if key.starts_with(MOVE_KEY_PREFIX) {
            return matches!(self.rule, Rule::ForeignTo(_));
        }
        self.contains_token(self.placement.token(key))
    }

    pub(crate) fn contains_token(&self, token: Token) -> bool {
        let owner = self.owners.group_of(token);
        match &self.rule {
            Rule::OwnedBy(group) => owner == *group,
            Rule::ForeignTo(group) => owner != *group,
            Rule::MovingTo(after) => owner != after.group_of(token),
        }
    }
}
