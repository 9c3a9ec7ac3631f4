//! Defines the ring map, which says which replica group owns which keys in a ring that has been
//! rescaled.
//!
//! A *group* is the replicas with the same pod ordinal, one in each rack. Its *id* is the token
//! that its nodes have in `dynomite.yml` and in the list of peers. The id never changes. Without a
//! ring map, each group owns the hash range that ends at its id.

use crate::token::Token;

/// One hash range and the replica group that owns it. The range begins after the previous entry's
/// `token`, and ends at this `token`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Owner {
    pub token: Token,
    pub group: Token,
}

/// The assignment of all hash ranges to replica groups. A group that is not listed owns no keys.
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
    /// The default assignment, for a ring that has never been rescaled. Each replica group owns the
    /// hash range that ends at its own token (its id).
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

    /// The id of the replica group that owns a key with this hash.
    pub fn group_of(&self, key: Token) -> Token {
        let at = self.0.partition_point(|it| it.token < key);
        self.0.get(at).unwrap_or(&self.0[0]).group
    }

    /// The end of a replica group's hash range; `None` if the group has no range.
    pub fn token_of(&self, group: Token) -> Option<Token> {
        Some(self.0.iter().find(|it| it.group == group)?.token)
    }

    /// The source and the target replica group of the key migration that turns this assignment into
    /// `next`. `None` unless exactly one migration does that.
    pub fn move_to(&self, next: &Self) -> Option<(Token, Token)> {
        let bounds = self.0.iter().chain(&next.0);
        let mut changes = bounds
            .map(|it| (self.group_of(it.token), next.group_of(it.token)))
            .filter(|(from, to)| from != to);
        let first = changes.next()?;
        changes.all(|it| it == first).then_some(first)
    }
}

/// A versioned assignment of hash ranges to replica groups.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "camelCase"))]
pub struct RingMap {
    /// The map's version number. It counts the key migrations that have ended, whether completed or
    /// abandoned.
    pub epoch: u64,
    /// The version (`epoch`) in which `owners` last changed.
    pub changed_at: u64,
    pub owners: Owners,
}

impl RingMap {
    /// The first version of the map, before any key migration.
    pub fn first(owners: Owners) -> Self {
        Self {
            epoch: 0,
            changed_at: 0,
            owners,
        }
    }

    /// The next version of the map, after a key migration that has led to these owners.
    #[must_use]
    pub fn completed(&self, owners: Owners) -> Self {
        let epoch = self.epoch.saturating_add(1);
        Self {
            epoch,
            changed_at: epoch,
            owners,
        }
    }

    /// The next version of the map after an abandoned key migration. The owners stay the same.
    #[must_use]
    pub fn abandoned(&self) -> Self {
        Self {
            epoch: self.epoch.saturating_add(1),
            ..self.clone()
        }
    }

    /// A sort key that is higher for a newer map. A node that sees two maps keeps the newer one.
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
