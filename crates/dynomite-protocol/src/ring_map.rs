//! Which group owns which keys, in a ring that has been rescaled.
//!
//! A *group* is the replicas with the same pod ordinal, one in each rack. Its *id* is the token in
//! its seeds and in its `dynomite.yml`, and never changes. Without a map, each group's range ends
//! at its id.

use crate::token::Token;

/// The group that owns the keys after the previous token, up to this token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Owner {
    pub token: Token,
    pub group: Token,
}

/// The owners of all keys. A group that is not among them has no range.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(try_from = "Vec<Owner>"))]
pub struct Owners(Vec<Owner>);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a ring map needs at least one owner, and must name each token and each group once")]
pub struct InvalidOwners;

impl TryFrom<Vec<Owner>> for Owners {
    type Error = InvalidOwners;

    fn try_from(mut owners: Vec<Owner>) -> Result<Self, InvalidOwners> {
        owners.sort_unstable_by_key(|it| it.group);
        let groups_differ = owners.is_sorted_by(|a, b| a.group < b.group);
        owners.sort_unstable();
        let tokens_differ = owners.is_sorted_by(|a, b| a.token < b.token);
        let is_valid = groups_differ && tokens_differ && !owners.is_empty();
        is_valid.then_some(Self(owners)).ok_or(InvalidOwners)
    }
}

impl Owners {
    /// The owners of a ring that has never been rescaled.
    pub fn of_ids(ids: impl IntoIterator<Item = Token>) -> Result<Self, InvalidOwners> {
        let owners = ids.into_iter().map(|id| Owner {
            token: id,
            group: id,
        });
        Self::try_from(owners.collect::<Vec<_>>())
    }

    /// The owners, by ascending token. Never empty.
    pub fn list(&self) -> &[Owner] {
        &self.0
    }

    /// The group that owns a key with this token.
    pub fn group_of(&self, key: Token) -> Token {
        let at = self.0.partition_point(|it| it.token < key);
        self.0.get(at).unwrap_or(&self.0[0]).group
    }

    /// The end of a group's range; `None` if it has no range.
    pub fn token_of(&self, group: Token) -> Option<Token> {
        Some(self.0.iter().find(|it| it.group == group)?.token)
    }

    /// The source group and the target group, if a single move turns these owners into `next`.
    pub fn move_to(&self, next: &Self) -> Option<(Token, Token)> {
        let bounds = self.0.iter().chain(&next.0);
        let mut changes = bounds
            .map(|it| (self.group_of(it.token), next.group_of(it.token)))
            .filter(|(from, to)| from != to);
        let first = changes.next()?;
        changes.all(|it| it == first).then_some(first)
    }
}

/// The owners after a number of moves.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase"))]
pub struct RingMap {
    /// How many moves have ended, completed or abandoned.
    pub epoch: u64,
    /// The epoch in which the owners last changed.
    pub changed_at: u64,
    pub owners: Owners,
}

impl RingMap {
    /// The map before the first move.
    pub fn first(owners: Owners) -> Self {
        Self {
            epoch: 0,
            changed_at: 0,
            owners,
        }
    }

    /// The map after a move that has led to these owners.
    #[must_use]
    pub fn completed(&self, owners: Owners) -> Self {
        let epoch = self.epoch.saturating_add(1);
        Self {
            epoch,
            changed_at: epoch,
            owners,
        }
    }

    /// The map after an abandoned move: a new epoch with the same owners.
    #[must_use]
    pub fn abandoned(&self) -> Self {
        Self {
            epoch: self.epoch.saturating_add(1),
            ..self.clone()
        }
    }

    /// Orders maps by age. A node that sees two maps keeps the one with the higher rank.
    pub fn rank(&self) -> (u64, u64) {
        (self.epoch, self.changed_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owners(pairs: &[(u32, u32)]) -> Result<Owners, InvalidOwners> {
        let owner = |&(token, group)| Owner {
            token: Token(token),
            group: Token(group),
        };
        pairs.iter().map(owner).collect::<Vec<_>>().try_into()
    }

    #[test]
    fn a_damaged_list_of_owners_is_refused() {
        for pairs in [&[][..], &[(1, 1), (1, 2)], &[(1, 1), (2, 2), (3, 1)]] {
            assert_eq!(owners(pairs), Err(InvalidOwners), "{pairs:?}");
        }
    }

    #[test]
    fn a_move_has_one_source_and_one_target() {
        let before = owners(&[(100, 1), (200, 2)]).unwrap();
        for (after, expected) in [
            (&[(100, 1), (150, 3), (200, 2)][..], Some((2, 3))),
            (&[(100, 1), (200, 2), (900, 3)], Some((1, 3))),
            (&[(50, 1), (200, 2)], Some((1, 2))),
            (&[(100, 1)], Some((2, 1))),
            (&[(100, 1), (200, 2)], None),
            (&[(50, 1), (150, 3), (200, 2)], None),
        ] {
            let found = before.move_to(&owners(after).unwrap());
            assert_eq!(
                found.map(|(from, to)| (from.0, to.0)),
                expected,
                "{after:?}"
            );
        }
    }
}
