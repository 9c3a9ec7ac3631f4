//! Decides which base backups are needed to restore any moment of the retention period. A base
//! backup is a full backup onto which the archived log is replayed.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};

use super::survey::Survey;
use super::{Base, earlier};
use crate::layout::Directory;

/// Up to this many base backups are kept within the retention period, whatever the retention policy
/// for backups says. The log can be trimmed only when a base backup becomes older than the period.
/// That would never happen if the policy deleted all base backups sooner.
const BASES_PER_PERIOD: i32 = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogRetention {
    /// How far back a restore can go.
    pub period: SignedDuration,
    /// The base backups that running point-in-time restores use. They are kept, together with the
    /// archived log after them.
    pub replayed: BTreeSet<Directory>,
}

impl LogRetention {
    /// The base backups that are kept, together with the log after them.
    pub(crate) fn needed<'a>(&self, survey: &'a Survey, now: Timestamp) -> Vec<&'a Base> {
        let start = earlier(now, self.period);
        let mut needed: Vec<&Base> = Vec::new();
        for base in survey.bases.iter().filter(|it| it.until >= start) {
            if base.from <= start {
                needed.retain(|older| older.until > base.until);
            }
            if needed.last().is_none_or(|older| {
                base.until > older.until
                    || base.chains != older.chains
                    || base.from.duration_since(older.from) >= self.period / BASES_PER_PERIOD
            }) {
                needed.push(base);
            }
        }
        needed.extend(survey.newest_base());
        let is_replayed = |it: &&Base| self.replayed.contains(&it.directory);
        needed.extend(survey.bases.iter().filter(is_replayed));
        needed
    }
}
