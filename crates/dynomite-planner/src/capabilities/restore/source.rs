//! Finds the data to restore, and splits it into the parts that each token loads. The crate
//! `dynomite_snapshot` searches the bucket for the backup that matches a time, an id or `latest`.
//! Its module `fit` checks whether that backup fits the ring.

use dynomite_api::Token;
use dynomite_api::contract::{BackupPlace, RestorePart, RestoredDatabases, TokenRange};
use dynomite_api::crd::{DynomiteRestore, RestoreFileStatus};
use dynomite_protocol::token::Token as FitToken;
use dynomite_snapshot::databases::DatabaseShare;
use dynomite_snapshot::fit::{Misfit, Part, PlannedLoad, TargetRing, check_kind, fits};
use dynomite_snapshot::task::{
    BackupChoice, BackupSearch, BucketTask, Choice, FailureOrigin, TaskOutput,
};
use jiff::Timestamp;

use super::bootstrap::take_hash_tag;
use super::checks::named;
use super::limits::ACCESS_DENIED_TIMEOUT;
use super::scope::target_ring;
use super::{RestoreView, derived_backup, files};
use crate::capabilities::backup::damaged_backups::known_damage;
use crate::plan::Step;
use crate::plan::bucket_tasks::{TaskProgress, carriers, order};
use crate::reason;
use crate::ring::backup_store::{NoPlace, Pinned, place, source_prefix, store_of};
use crate::turns::maintenance;

/// The most skipped backups that the status lists.
const SKIPPED: usize = 10;

/// The data to restore, and the parts that each token loads.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Source {
    pub(crate) place: BackupPlace,
    /// The name of the backup's directory. For plain RDB files, a description of those files.
    pub(crate) id: String,
    /// The prefix of the backup's objects in the bucket. It is empty for plain RDB files.
    pub(crate) directory: String,
    pub(crate) files: Vec<RestoreFileStatus>,
    /// The time of the data, if known. The data contains no later writes.
    pub(crate) as_of: Option<Timestamp>,
    pub(crate) loads: Vec<TokenLoad>,
    /// How many keys are in databases that clients cannot select.
    pub(crate) unreachable: u64,
    /// Newer backups that the search has skipped, because they are damaged or incomplete.
    pub(crate) skipped: Vec<String>,
    /// The next older backup with no known damage, to suggest if this one fails. Empty if there is
    /// none.
    pub(crate) older: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TokenLoad {
    /// The token that loads these parts. See [`PlannedLoad::token`].
    pub(crate) token: Token,
    pub(crate) parts: Vec<RestorePart>,
    pub(crate) keep: Option<TokenRange>,
    pub(crate) databases: Option<RestoredDatabases>,
}

impl Source {
    /// Serialises what a token loads, to be saved in the restore's status. Later reconciles then
    /// need not read the bucket again.
    pub(crate) fn pin(&self, load: &TokenLoad) -> String {
        let pinned = Pinned {
            place: self.place.public(),
            parts: load.parts.clone(),
            keep: load.keep.clone(),
            databases: load.databases,
        };
        // Structs and strings always serialise.
        serde_json::to_string(&pinned).unwrap_or_default()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NoSource {
    /// The search is still running. The text is its last error, or empty.
    Pending(String),
    /// The ring is changing to the backup's hash tag, with this message.
    TakesHashTag(String),
    /// Some stores are too old to read the data, and a pending rolling restart will upgrade them.
    AwaitsRoll(String),
    /// The backup for a point-in-time restore is still being computed from the archived writes.
    /// That work has its own timeouts.
    Replays(String),
    /// The search has failed, with this reason and message.
    Never(String, String),
}

impl NoSource {
    pub(super) fn never(reason: &str, message: String) -> Self {
        Self::Never(reason.to_owned(), message)
    }

    pub(super) fn unexpected(output: &TaskOutput) -> Self {
        let message = format!("unexpected answer from the node: {output:?}");
        Self::never(reason::UNEXPECTED_ANSWER, message)
    }
}

impl From<NoPlace> for NoSource {
    fn from(why: NoPlace) -> Self {
        match why {
            NoPlace::Credentials(_) => Self::Pending(why.message()),
            _ => Self::never(why.reason(), why.message()),
        }
    }
}

/// Finds the data of a restore and checks it against the ring.
pub(crate) fn source(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    step: &mut Step,
) -> Result<Source, NoSource> {
    let store = store_of(view.cluster, view.observed, restore)?;
    let backup = match &restore.spec.from.time {
        Some(_) => Some(derived_backup::completed(view, restore, &store, step)?),
        None => restore.spec.from.backup.clone(),
    };
    let place = place(view.cluster, view.observed, &store)?;
    if let Some(named) = files::FileSource::of(&restore.spec.from) {
        return files::source(view, restore, place, &named, step);
    }
    let Choice {
        directory,
        mut manifest,
        mut skipped,
        older,
    } = match &backup {
        Some(name) => named(view, &place, name, step)?,
        None => search(view, restore, &place, step)?,
    };
    skipped.truncate(SKIPPED);
    // Check the kind of store first: a ring must not adopt the hash tag of a backup that it cannot
    // load.
    check_kind(manifest.store_kind(), view.cluster.store.kind)
        .map_err(|misfit| does_not_fit(view, &[misfit]))?;
    take_hash_tag(view, manifest.ring.hash_tag.as_deref(), step)?;
    let target_ring = target_ring(view, restore)?;
    let plan = fits(&manifest, &target_ring).map_err(|misfits| does_not_fit(view, &misfits))?;
    // Omit each snapshot's log position, because sidecars of older releases reject that field.
    for snapshot in &mut manifest.snapshots {
        snapshot.log = None;
    }
    let context = format!("{}/{}", manifest.ring.uid, manifest.backup.id);
    let part = |part: &Part| {
        let of = |snapshot: &&dynomite_snapshot::manifest::Snapshot| snapshot.object == part.object;
        let entry = manifest.snapshots.iter().find(of);
        RestorePart {
            key: format!("{directory}{}", part.object),
            entry: entry.and_then(|entry| serde_json::to_value(entry).ok()),
            context: context.clone(),
            owned: entry.map(|entry| range(entry.token, &manifest.ring.tokens)),
            untagged: plan.adds_hash_tag,
        }
    };
    let loads = plan.nodes.iter();
    Ok(Source {
        place,
        id: manifest.backup.id.clone(),
        as_of: manifest.backup.time.or(Some(manifest.backup.finished_at)),
        loads: loads
            .map(|load| token_load(load, &target_ring, part))
            .collect(),
        directory,
        files: Vec::new(),
        unreachable: plan.unreachable,
        skipped,
        older,
    })
}

pub(super) fn does_not_fit(view: &RestoreView<'_>, misfits: &[Misfit]) -> NoSource {
    let all: Vec<String> = misfits.iter().map(ToString::to_string).collect();
    let all = all.join("; ");
    let needs_other_store = |it| matches!(it, &Misfit::Format { .. } | &Misfit::Release { .. });
    match view.underway.store_upgrade() {
        Some(image) if misfits.iter().all(needs_other_store) => NoSource::AwaitsRoll(format!(
            "waits for the pending roll that gives every store the image {image}: {}. At present, {all}",
            maintenance::advice(view.cluster, view.now)
        )),
        _ => NoSource::never(reason::DOES_NOT_FIT, all),
    }
}

/// The key range that the token `own` has in a ring with these tokens.
pub(super) fn range(own: FitToken, ring: &[FitToken]) -> TokenRange {
    let mut tokens: Vec<Token> = ring.iter().map(|token| Token(token.0)).collect();
    tokens.sort_unstable();
    TokenRange {
        tokens,
        own: Token(own.0),
    }
}

pub(super) fn token_load(
    load: &PlannedLoad,
    target_ring: &TargetRing,
    part: impl Fn(&Part) -> RestorePart,
) -> TokenLoad {
    TokenLoad {
        token: Token(load.token.0),
        parts: load.parts.iter().map(part).collect(),
        keep: load
            .keep
            .is_some()
            .then(|| range(load.token, &target_ring.tokens)),
        databases: match load.databases {
            DatabaseShare::ByToken => None,
            DatabaseShare::Zero => Some(RestoredDatabases::Zero),
            DatabaseShare::All => Some(RestoredDatabases::All),
            DatabaseShare::Others => Some(RestoredDatabases::Others),
        },
    }
}

/// Searches the backup store for the backup that matches an id, a time or `latest`.
fn search(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    place: &BackupPlace,
    step: &mut Step,
) -> Result<Choice, NoSource> {
    let (id, from) = (&view.cluster.id, &restore.spec.from);
    let under = source_prefix(view.cluster, place, restore.spec.source_cluster.as_ref());
    let search = BackupSearch {
        prefix: place.prefix.clone(),
        under,
        own_uid: id.uid.clone(),
        selector: match (&from.id, &from.as_of) {
            (Some(name), _) => BackupChoice::Id(name.clone()),
            (None, Some(at)) => BackupChoice::AsOf(at.0),
            (None, None) => BackupChoice::Latest,
        },
        damaged: known_damage(view.observed),
    };
    match run(view, place, BucketTask::Search(search), step)? {
        TaskOutput::Chosen(choice) => Ok((**choice).clone()),
        other => Err(NoSource::unexpected(other)),
    }
}

/// Has a node run a task against the bucket for a restore. Returns the task's output once it has
/// succeeded.
pub(super) fn run<'a>(
    view: &RestoreView<'a>,
    place: &BackupPlace,
    task: BucketTask,
    step: &mut Step,
) -> Result<&'a TaskOutput, NoSource> {
    let carriers = carriers(view.cluster, view.ring, place);
    match order(view.observed, &carriers, place, task, view.now, step) {
        TaskProgress::Done(output) => Ok(output),
        TaskProgress::Running => Err(NoSource::Pending(String::new())),
        TaskProgress::Failing(error, lasted) => Err(match error.origin {
            FailureOrigin::Content => NoSource::Never(error.reason, error.message),
            FailureOrigin::Refusal if !error.is_denial() || lasted >= ACCESS_DENIED_TIMEOUT => {
                NoSource::never(reason::STORE_REFUSES, error.message)
            }
            _ => NoSource::Pending(error.message),
        }),
    }
}
