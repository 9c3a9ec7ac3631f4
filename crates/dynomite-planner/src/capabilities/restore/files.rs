//! Prepares a restore from plain RDB files, which have no backup manifest. It finds the files, and
//! decides which of them each token loads. The files may come from any Redis, or from Netflix's
//! backup tool, Dynomite-manager.
//!
//! ```text
//!  from.file, from.files ──────────────┐            head of each                  keys by token
//!  from.manager ──listing, one state───┴─▶ keys ──────────────────▶ status.files ─────────────▶ loads
//! ```
//!
//! Nodes verify each file and its checksums while they download it, before any data is changed.

use dynomite_api::Token;
use dynomite_api::contract::{BackupPlace, RestorePart};
use dynomite_api::crd::{DynomiteRestore, ManagerBackup, RestoreFileStatus, RestoreFrom};
use dynomite_protocol::token::Token as FitToken;
use dynomite_snapshot::fit::{File, Part, fits_files};
use dynomite_snapshot::manager_files::Wanted;
use dynomite_snapshot::rdb::Version;
use dynomite_snapshot::task::{BucketTask, FileHead, TaskOutput};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::RestoreView;
use super::scope::target_ring;
use super::source::{NoSource, Source, does_not_fit, range, run, token_load};
use crate::plan::Step;
use crate::reason;

pub(super) enum FileSource<'a> {
    /// The bucket keys of RDB files from any Redis or Valkey.
    Plain(Vec<&'a str>),
    Manager(&'a ManagerBackup),
}

impl<'a> FileSource<'a> {
    /// The RDB files that a restore asks for. `None` if it asks for one of the operator's own
    /// backups.
    pub(super) fn of(from: &'a RestoreFrom) -> Option<Self> {
        if let Some(manager) = &from.manager {
            return Some(Self::Manager(manager));
        }
        let several = from.files.iter().flatten();
        let keys: Vec<&str> = from
            .file
            .iter()
            .chain(several)
            .map(String::as_str)
            .collect();
        (!keys.is_empty()).then_some(Self::Plain(keys))
    }

    /// Whether a URL was given in place of a bucket key. No key that the nodes can read has two
    /// slashes in a row.
    fn has_url(&self) -> bool {
        match self {
            Self::Plain(keys) => keys.iter().any(|key| key.contains("://")),
            Self::Manager(manager) => manager.base.contains("://"),
        }
    }
}

/// Finds the RDB files in the bucket, and decides which of them each token loads.
pub(super) fn source(
    view: &RestoreView<'_>,
    restore: &DynomiteRestore,
    place: BackupPlace,
    named: &FileSource<'_>,
    step: &mut Step,
) -> Result<Source, NoSource> {
    if named.has_url() {
        // Do not quote the value: a URL may contain a password or a signature.
        let why = "spec.from has a URL in place of a key: give the key within the bucket, such as \
                   moved/dump.rdb. The bucket belongs in spec.backup.stores of the cluster, and its \
                   keys in that store's credentialsSecret";
        return Err(NoSource::never(reason::INVALID, why.to_owned()));
    }
    let files: Vec<RestoreFileStatus> = match run(view, &place, task(view, named)?, step)? {
        TaskOutput::Files(heads) => heads.iter().cloned().map(file_status).collect(),
        other => return Err(NoSource::unexpected(other)),
    };
    let given: Result<Vec<File>, NoSource> = files.iter().map(file).collect();
    let target_ring = target_ring(view, restore)?;
    let plan = fits_files(&given?, &target_ring).map_err(|misfits| does_not_fit(view, &misfits))?;
    let tokens: Vec<FitToken> = files
        .iter()
        .filter_map(|file| Some(FitToken(file.token?.0)))
        .collect();
    let part = |part: &Part| {
        let file = files.iter().find(|file| file.key == part.object);
        let token = file.and_then(|file| file.token);
        RestorePart {
            key: part.object.clone(),
            entry: None,
            context: String::new(),
            owned: token.map(|token| range(FitToken(token.0), &tokens)),
            untagged: plan.adds_hash_tag,
        }
    };
    let loads = plan.nodes.iter().map(|load| {
        let mut loads = token_load(load, &target_ring, part);
        // Always filter the keys by token, even if the old ring had the same tokens, because it may
        // have hashed its keys differently.
        loads.keep = Some(range(load.token, &target_ring.tokens));
        loads
    });
    let saved = files
        .iter()
        .map(|file| file.saved_at.as_ref().map(|at| at.0));
    let saved: Option<Vec<Timestamp>> = saved.collect();
    Ok(Source {
        place,
        id: name(named, &files),
        directory: String::new(),
        as_of: saved.and_then(|times| times.into_iter().max()),
        loads: loads.collect(),
        files: files.clone(),
        unreachable: plan.unreachable,
        skipped: Vec::new(),
        older: String::new(),
    })
}

fn name(named: &FileSource<'_>, files: &[RestoreFileStatus]) -> String {
    let first = files.first().map_or("", |file| &file.key);
    match (named, files.len()) {
        (_, 1) => first.to_owned(),
        (FileSource::Plain(_), many) => format!("{first} and {} more", many - 1),
        (FileSource::Manager(manager), many) => format!("{many} files of {}", manager.base),
    }
}

/// The task that finds the files and reads their headers.
fn task(view: &RestoreView<'_>, named: &FileSource<'_>) -> Result<BucketTask, NoSource> {
    let manager = match named {
        FileSource::Plain(keys) => {
            return Ok(BucketTask::InspectFiles(
                keys.iter().copied().map(str::to_owned).collect(),
            ));
        }
        FileSource::Manager(manager) => manager,
    };
    let base = manager.base.trim_matches('/').to_owned();
    let datacenter = manager.datacenter.as_ref();
    let wanted = Wanted {
        datacenter: datacenter.unwrap_or(&view.cluster.spec.datacenter).clone(),
        rack: manager.rack.clone(),
        day: manager.date.as_deref().map(day).transpose()?,
        tokens: manager
            .tokens
            .iter()
            .map(|token| FitToken(token.0))
            .collect(),
    };
    Ok(BucketTask::FindManagerFiles { base, wanted })
}

fn day(text: &str) -> Result<jiff::civil::Date, NoSource> {
    text.parse().map_err(|_| {
        let why = format!("from.manager.date is {text:?}: name a day, as in 2026-11-20");
        NoSource::never(reason::INVALID, why)
    })
}

fn file_status(head: FileHead) -> RestoreFileStatus {
    RestoreFileStatus {
        key: head.key,
        token: head.token.map(|token| Token(token.0)),
        bytes: head.bytes,
        rdb: head.rdb,
        saved_at: head.saved_at.map(Time),
        memory_bytes: head.memory_bytes,
    }
}

fn file(status: &RestoreFileStatus) -> Result<File, NoSource> {
    let rdb = Version::parse(status.rdb.as_bytes());
    let rdb = rdb.ok_or_else(|| {
        let why = format!(
            "{} has the format {}, which this operator does not know",
            status.key, status.rdb
        );
        NoSource::never(reason::FILE_UNREADABLE, why)
    })?;
    Ok(File {
        object: status.key.clone(),
        token: status.token.map(|token| FitToken(token.0)),
        bytes: status.bytes,
        rdb,
        memory_bytes: status.memory_bytes,
    })
}
