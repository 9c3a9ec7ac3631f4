//! Decides which keys of an input snapshot (a *source*) are copied when snapshots are re-sharded.

use dynomite_protocol::hash::Placement;
use dynomite_protocol::rescale::MOVE_KEY_PREFIX;

use super::Duplicates;
use crate::databases::{DatabaseShare, mark};
use crate::rdb::RdbKey;
use crate::token_ranges::Ownership;

/// Whether a key is copied. A `Stray` key is in the target's token range, but is not copied,
/// because the node that wrote the snapshot did not own it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyFate {
    Yes,
    No,
    Stray,
}

pub(super) struct KeyChoice {
    pub(super) placement: Placement,
    /// Whether the input snapshots may come from a ring that had no hash tag.
    pub(super) untagged: bool,
    pub(super) target: Ownership,
    pub(super) share: DatabaseShare,
    pub(super) source: Option<Ownership>,
    pub(super) source_was_first_group: bool,
    /// For each key that is in several input snapshots, how many occurrences are yet to come; 0
    /// once the key is copied.
    pub(super) duplicates: Duplicates,
}

impl KeyChoice {
    /// Whether the full name of each key in `database` is needed to decide if the key is copied. It
    /// is not needed if the filter only renumbers databases.
    pub(super) fn needs_names(&self, database: u32) -> bool {
        let keeps_all = || self.source.is_none() && self.target == Ownership::everything();
        self.share == DatabaseShare::ByToken || self.share.holds(database).is_none() && !keeps_all()
    }

    pub(super) fn judge(&mut self, key: &RdbKey) -> KeyFate {
        match self.share.holds(key.database) {
            Some(true) if self.wins(key) => KeyFate::Yes,
            Some(_) => KeyFate::No,
            None => self.by_token(key),
        }
    }

    /// Whether to copy this occurrence of a key that several snapshots may have. The snapshot of
    /// the node that held databases 1 to 15 wins, or else the last snapshot.
    fn wins(&mut self, key: &RdbKey) -> bool {
        if self.duplicates.is_empty() {
            return true;
        }
        let Some(left) = self.duplicates.get_mut(&mark(key.database, &key.name)) else {
            return true;
        };
        let wins = *left == 1 || *left > 1 && self.source_was_first_group;
        *left = if wins { 0 } else { left.saturating_sub(1) };
        wins
    }

    fn by_token(&self, key: &RdbKey) -> KeyFate {
        let token = self.placement.token(&key.name);
        // Never copy the engine's internal keys for key migrations. A file from a node's volume may
        // contain them.
        if key.name.starts_with(MOVE_KEY_PREFIX) || !self.target.owns(token) {
            return KeyFate::No;
        }
        let Some(source) = &self.source else {
            return KeyFate::Yes;
        };
        if source.owns(token) || self.untagged && source.owns(self.placement.hash.token(&key.name))
        {
            KeyFate::Yes
        } else if self.untagged || source.shared(&self.target) > 0 {
            KeyFate::Stray
        } else {
            // Do not count the key as a stray. This snapshot's token range does not overlap the
            // target's, and the snapshot is read only for its databases other than 0.
            KeyFate::No
        }
    }
}
