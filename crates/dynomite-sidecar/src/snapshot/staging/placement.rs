//! Filters a backup down to the keys that belong to this node. Also checks that the backup's ring
//! mapped keys to tokens in the same way as this ring.

use dynomite_api::contract::{
    FAILURE_NOT_WHOLE, RestorePart, RestoredDatabases, SettingsByName, TokenRange,
};
use dynomite_protocol::database::StoreDatabase;
use dynomite_protocol::hash::{HashTag, Placement};
use dynomite_protocol::token::Token;
use dynomite_snapshot::databases::DatabaseShare;
use dynomite_snapshot::filter::{Duplicates, Filter};
use dynomite_snapshot::token_ranges::Ownership;
use jiff::Timestamp;

use super::{Part, Staging, read_entry};
use crate::job_failure::JobFailure;

/// An imported file is rejected if more than one in this many keys is outside the file's token
/// range. So many keys cannot be mere leftovers from earlier token ranges. The old ring must have
/// mapped keys to tokens differently.
const STRAYS_PART: u64 = 4;

pub(super) struct Keep {
    pub(super) placement: Placement,
    /// The hash range of the keys to keep. `None` keeps every key.
    pub(super) target: Option<Ownership>,
    pub(super) share: DatabaseShare,
    pub(super) duplicates: Duplicates,
    pub(super) remove_expiry: bool,
    pub(super) filter: Option<Filter>,
}

impl Keep {
    /// Two counts so far. The first counts the keys that were kept because they are in this node's
    /// token range. The second counts the *strays*, which are keys outside the token range of the
    /// node that they came from.
    pub(super) fn so_far(&self) -> Option<(u64, u64)> {
        let filtered = self.filter.as_ref()?.so_far();
        Some((filtered.placed, filtered.strays))
    }

    pub(super) fn begin(
        &mut self,
        part: &Part<'_>,
        now: Timestamp,
        marked: bool,
        out: &mut Vec<u8>,
    ) -> Result<(), JobFailure> {
        let source = part.ordered.owned.as_ref().map(ownership);
        let source = source.filter(|_| self.target.is_some());
        if let Some(filter) = &mut self.filter {
            return filter.next(source, out).map_err(unfiltered);
        }
        let target = self.target.clone().unwrap_or_else(Ownership::everything);
        let mut filter = Filter::new(self.placement, target, source, now);
        filter.take_databases(self.share);
        filter.resolve(std::mem::take(&mut self.duplicates));
        if part.ordered.untagged {
            filter.sources_are_untagged();
        }
        if self.remove_expiry {
            filter.remove_expiry();
        }
        if marked {
            filter.mark_keys();
        }
        self.filter = Some(filter);
        Ok(())
    }
}

/// Checks that the keys of an imported RDB file, which has no backup manifest, belong to the file's
/// token. If they do not, the old ring mapped keys to tokens differently from this ring. A few keys
/// outside the range are allowed, because they may be left over from earlier token ranges of the
/// old ring.
pub(super) fn check_placement(
    part: &Part<'_>,
    before: Option<(u64, u64)>,
    after: Option<(u64, u64)>,
) -> Result<(), JobFailure> {
    let (Some((kept, strays)), Some((kept_now, strays_now))) = (before, after) else {
        return Ok(());
    };
    let (kept, strays) = (kept_now - kept, strays_now - strays);
    if part.entry.is_some() || strays <= (kept + strays) / STRAYS_PART {
        return Ok(());
    }
    let message = format!(
        "{strays} keys of {}, against {kept}, belong to another token: the old ring had another \
         hash or hash_tag (set them in spec.dynomite.settings of a new ring), or other tokens \
         (name them in from.manager.tokens)",
        if part.ordered.untagged {
            "the files"
        } else {
            &part.ordered.key
        }
    );
    Err(JobFailure::permanent("PlacedOtherwise", message))
}

pub(crate) fn ownership(range: &TokenRange) -> Ownership {
    let tokens: Vec<Token> = range.tokens.iter().map(|token| Token(token.0)).collect();
    Ownership::new(&tokens, Token(range.own.0))
}

#[expect(
    clippy::needless_pass_by_value,
    reason = "map_err passes the error by value"
)]
pub(super) fn unfiltered(error: dynomite_snapshot::filter::FilterError) -> JobFailure {
    JobFailure::permanent(FAILURE_NOT_WHOLE, error.to_string())
}

impl Staging {
    pub(super) fn share(&self) -> DatabaseShare {
        match self.order.databases {
            None => DatabaseShare::ByToken,
            Some(RestoredDatabases::Zero) => DatabaseShare::Zero,
            Some(RestoredDatabases::All) => DatabaseShare::All,
            Some(RestoredDatabases::Others) => DatabaseShare::Others,
        }
    }

    /// Whether a backup object may contain a database that this node leaves out or renumbers.
    fn changes_databases(&self, part: &RestorePart) -> bool {
        let changes = |number| {
            self.share()
                .holds(number)
                .is_some_and(|holds| !holds || StoreDatabase::of_backup(number).0 != number)
        };
        match part.entry.as_ref().and_then(|it| read_entry(it).ok()) {
            Some(entry) => entry.keys.into_keys().any(changes),
            None => self.order.databases.is_some(),
        }
    }

    /// The filter that selects and changes the restored keys. `None` if the backup is loaded as it
    /// is.
    pub(super) fn keep(&self) -> Option<Keep> {
        let order = &self.order;
        let changes_databases = || order.parts.iter().any(|it| self.changes_databases(it));
        (order.keep.is_some() || order.remove_expiry || changes_databases()).then(|| Keep {
            share: self.share(),
            duplicates: Duplicates::new(),
            placement: self.placement,
            target: order.keep.as_ref().map(ownership),
            remove_expiry: order.remove_expiry,
            filter: None,
        })
    }
}

/// How the ring maps keys to tokens, according to its engine's settings.
pub(crate) fn placement(settings: &SettingsByName) -> Placement {
    let mut placement = Placement::default();
    if let Some(hash) = settings.get("hash").and_then(|text| text.parse().ok()) {
        placement.hash = hash;
    }
    if let Some(&[open, close]) = settings.get("hash_tag").map(String::as_bytes) {
        placement.hash_tag = Some(HashTag { open, close });
    }
    placement
}
