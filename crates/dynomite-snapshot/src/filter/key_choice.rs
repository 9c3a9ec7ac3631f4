//! Decides which keys of a source are copied.

use dynomite_protocol::hash::Placement;
use dynomite_protocol::rescale::MOVE_KEY_PREFIX;

use super::Duplicates;
use crate::databases::{DatabaseShare, mark};
use crate::rdb::RdbKey;
use crate::token_ranges::Ownership;

/// Whether a key is copied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyFate {
    Yes,
    No,
    Stray,
}

pub(super) struct KeyChoice {
    pub(super) placement: Placement,
    /// Whether the ring of the sources may have had no hash tag.
    pub(super) untagged: bool,
    pub(super) target: Ownership,
    pub(super) share: DatabaseShare,
    pub(super) source: Option<Ownership>,
    pub(super) source_was_first_group: bool,
    /// For each duplicate key, how many occurrences are yet to come; 0 once the key is copied.
    pub(super) duplicates: Duplicates,
}

impl KeyChoice {
    /// Whether the choice needs the full name of each key. A copy that only renumbers databases
    /// does not.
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

    /// Whether the key is taken from this source, if several sources have it.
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
        // A file from a node's volume may have the engine's internal keys of a rescale. They are
        // never copied.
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
            // This source is read only for its databases other than 0, so its keys here do not
            // count as strays.
            KeyFate::No
        }
    }
}
