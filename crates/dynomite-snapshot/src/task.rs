//! Bucket tasks: the procedures that list, read, decide and delete in a bucket.
//!
//! The planner orders a task, the operator runs it through a node, and a later pass sees the
//! result. A task keeps no progress outside of the bucket: after it was cut off, it begins again. Only the names
//! of an archive's segments are cached.

mod search;

use dynomite_api::contract::{
    BUCKET_REFUSALS, BucketAction, BucketAnswer, FAILURE_NO_SUCH_OBJECT, ObjectFacts,
};
use dynomite_protocol::token::Token;
use jiff::Timestamp;

use crate::future_times::is_ahead;
use crate::layout::{BackupObject, Directory, Found, find};
use crate::log::{Moment, SegmentIndexes, TimeRefusal, TimeSearch, Window, WindowsOrder};
use crate::manager_files::{Wanted, choose};
use crate::manifest::Manifest;
use crate::retention::{RetentionOrder, RetentionReport, retain};

pub use search::{BackupChoice, BackupSearch, Choice};
pub(crate) use search::{drop_derived_rings, keep_one_ring};

/// The most pages of a listing, of a thousand objects each.
pub(crate) const PAGES: usize = 100;
pub(crate) const KEYS_PER_DELETE: usize = 500;

/// Why a request to a bucket got no answer, for people.
#[derive(Debug)]
pub struct NoAnswer(pub String);

/// A bucket, as the route of a node offers it.
pub trait TaskBucket: Send {
    fn call(
        &mut self,
        action: BucketAction,
    ) -> impl Future<Output = Result<BucketAnswer, NoAnswer>> + Send;
}

/// A job in a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BucketTask {
    /// Send one request. Gives [`TaskOutput::Answer`].
    Request(BucketAction),
    /// Delete the objects of a backup, its manifest first. Gives [`TaskOutput::Removed`].
    Remove {
        directory: String,
        keep: Vec<String>,
    },
    /// List the backups with a manifest `under` a part of the store's `prefix`. Gives
    /// [`TaskOutput::Backups`].
    ListBackups { prefix: String, under: String },
    /// Find the backup for a restore. Gives [`TaskOutput::Chosen`].
    Search(BackupSearch),
    /// Find the backup and the log for a time. Gives [`TaskOutput::Moment`].
    SearchTime(TimeSearch),
    /// List the times that can be restored. Gives [`TaskOutput::Windows`].
    Windows(WindowsOrder),
    /// Read the heads of the RDB files with these keys. Gives [`TaskOutput::Files`].
    InspectFiles(Vec<String>),
    /// Choose files of Dynomite-manager, and read their heads. Gives [`TaskOutput::Files`].
    FindManagerFiles { base: String, wanted: Wanted },
    /// Delete expired backups and orphaned objects. Gives [`TaskOutput::Retained`].
    Retain(Box<RetentionOrder>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskOutput {
    /// The answer to a single request; never [`BucketAnswer::Failed`].
    Answer(BucketAnswer),
    Removed,
    /// Directories with a manifest, newest first.
    Backups(Vec<Directory>),
    Chosen(Box<Choice>),
    Moment(Box<Result<Moment, TimeRefusal>>),
    /// Oldest first.
    Windows(Vec<Window>),
    Files(Vec<FileHead>),
    Retained(RetentionReport),
}

/// An RDB file without a manifest, as its head describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileHead {
    pub key: String,
    /// The token, for a file of Dynomite-manager.
    pub token: Option<Token>,
    pub bytes: u64,
    /// The format, such as `REDIS0009`.
    pub rdb: String,
    /// When the store began to save the file.
    pub saved_at: Option<Timestamp>,
    /// The memory that the store used.
    pub memory_bytes: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskError {
    pub origin: FailureOrigin,
    /// One word, for a status.
    pub reason: String,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureOrigin {
    NoAnswer,
    /// The bucket has a fault that may pass.
    Outage,
    /// The bucket refuses the request. Only other credentials or a person can help.
    Refusal,
    /// The bucket does not hold what the task needs.
    Content,
}

impl TaskError {
    pub fn no_answer(message: impl Into<String>) -> Self {
        Self {
            origin: FailureOrigin::NoAnswer,
            reason: "Unavailable".to_owned(),
            message: message.into(),
        }
    }

    pub(crate) fn content(reason: &str, message: impl Into<String>) -> Self {
        Self {
            origin: FailureOrigin::Content,
            reason: reason.to_owned(),
            message: message.into(),
        }
    }

    pub fn unexpected(answer: &BucketAnswer) -> Self {
        Self::content(
            "UnexpectedAnswer",
            format!("the node answered something else: {answer:?}"),
        )
    }

    /// Whether a retry may succeed without any help.
    pub fn is_transient(&self) -> bool {
        matches!(self.origin, FailureOrigin::NoAnswer | FailureOrigin::Outage)
    }

    /// Whether the bucket rejects the credentials, which may be about to be replaced.
    pub fn is_denial(&self) -> bool {
        BUCKET_REFUSALS.contains(&self.reason.as_str())
    }
}

impl BucketTask {
    /// Runs the task up to its first failure.
    pub async fn run(
        &self,
        bucket: &mut impl TaskBucket,
        known: &SegmentIndexes,
    ) -> Result<TaskOutput, TaskError> {
        Ok(match self {
            Self::Request(action) => TaskOutput::Answer(request(bucket, action.clone()).await?),
            Self::Remove { directory, keep } => {
                remove(bucket, directory, keep).await?;
                TaskOutput::Removed
            }
            Self::ListBackups { prefix, under } => {
                let objects = list(bucket, under, None, PAGES).await?;
                TaskOutput::Backups(backups(prefix, &objects))
            }
            Self::Search(search) => TaskOutput::Chosen(Box::new(search.run(bucket).await?)),
            Self::SearchTime(search) => {
                TaskOutput::Moment(Box::new(search.run(bucket, known).await?))
            }
            Self::Windows(order) => TaskOutput::Windows(order.run(bucket, known).await?),
            Self::InspectFiles(keys) => {
                let files = keys.iter().map(|key| (key.clone(), None)).collect();
                TaskOutput::Files(inspect(bucket, files).await?)
            }
            Self::FindManagerFiles { base, wanted } => {
                let files = manager_files(bucket, base, wanted).await?;
                TaskOutput::Files(inspect(bucket, files).await?)
            }
            Self::Retain(order) => TaskOutput::Retained(retain(bucket, order, known).await?),
        })
    }
}

/// Sends one request, and turns every failure into an error.
pub(crate) async fn request(
    bucket: &mut impl TaskBucket,
    action: BucketAction,
) -> Result<BucketAnswer, TaskError> {
    let answer = bucket.call(action).await;
    match answer.map_err(|NoAnswer(why)| TaskError::no_answer(why))? {
        BucketAnswer::Failed {
            reason,
            message,
            retry,
        } => Err(TaskError {
            origin: if retry {
                FailureOrigin::Outage
            } else {
                FailureOrigin::Refusal
            },
            reason,
            message,
        }),
        answer => Ok(answer),
    }
}

/// One page of a listing, and whether more pages follow.
pub(crate) async fn page(
    bucket: &mut impl TaskBucket,
    under: &str,
    after: Option<String>,
) -> Result<(Vec<ObjectFacts>, bool), TaskError> {
    let under = under.to_owned();
    match request(bucket, BucketAction::List { under, after }).await? {
        BucketAnswer::Listed { objects, more } if !objects.is_empty() => Ok((objects, more)),
        BucketAnswer::Listed { .. } | BucketAnswer::Missing => Ok((Vec::new(), false)),
        other => Err(TaskError::unexpected(&other)),
    }
}

/// All objects under a prefix and after a key.
pub(crate) async fn list(
    bucket: &mut impl TaskBucket,
    under: &str,
    start: Option<String>,
    pages: usize,
) -> Result<Vec<ObjectFacts>, TaskError> {
    let mut all: Vec<ObjectFacts> = Vec::new();
    for _ in 0..pages {
        let after = all.last().map(|last| &last.key).or(start.as_ref()).cloned();
        let (objects, more) = page(bucket, under, after).await?;
        all.extend(objects);
        if !more {
            return Ok(all);
        }
    }
    let why = format!(
        "more than {} objects lie under {under}: name fewer of them",
        all.len()
    );
    Err(TaskError::content("TooMany", why))
}

/// The text of the manifest in a directory, if there is a manifest.
pub(crate) async fn manifest_text(
    bucket: &mut impl TaskBucket,
    directory: &Directory,
) -> Result<Option<String>, TaskError> {
    text(bucket, directory.key(BackupObject::Manifest)).await
}

/// The manifest in a directory, unless it is missing or damaged.
pub(crate) async fn readable_manifest(
    bucket: &mut impl TaskBucket,
    directory: &Directory,
) -> Result<Option<Manifest>, TaskError> {
    let text = readable_text(bucket, directory.key(BackupObject::Manifest)).await?;
    Ok(text.and_then(|text| Manifest::read(text.as_bytes()).ok()))
}

/// The text of an object, unless it is missing, or so damaged that the node cannot give it as a small text.
pub(crate) async fn readable_text(
    bucket: &mut impl TaskBucket,
    key: String,
) -> Result<Option<String>, TaskError> {
    match text(bucket, key).await {
        Err(error) if ["NotText", "TooLarge"].contains(&&*error.reason) => Ok(None),
        result => result,
    }
}

async fn text(bucket: &mut impl TaskBucket, key: String) -> Result<Option<String>, TaskError> {
    match request(bucket, BucketAction::Get { key }).await? {
        BucketAnswer::Text { text } => Ok(Some(text)),
        BucketAnswer::Missing => Ok(None),
        other => Err(TaskError::unexpected(&other)),
    }
}

/// The directories with a manifest in a listing, newest first.
pub(crate) fn backups(prefix: &str, objects: &[ObjectFacts]) -> Vec<Directory> {
    let with_manifest = |object: &ObjectFacts| match find(prefix, &object.key) {
        Found::Ours(directory, BackupObject::Manifest) => Some((directory, object.modified)),
        _ => None,
    };
    let mut found: Vec<_> = objects.iter().filter_map(with_manifest).collect();
    found.sort_by_key(|(directory, stored)| {
        let started = directory.id.started();
        // A backup cannot begin after its manifest was stored, so the bucket's clock counts then.
        let at = if is_ahead(started, *stored) {
            *stored
        } else {
            started
        };
        std::cmp::Reverse((at, started))
    });
    found.into_iter().map(|(directory, _)| directory).collect()
}

/// The manifest goes first, so that a half-deleted backup is never taken for whole.
async fn remove(
    bucket: &mut impl TaskBucket,
    directory: &str,
    keep: &[String],
) -> Result<(), TaskError> {
    let manifest = format!("{directory}{}", BackupObject::Manifest);
    if !keep.contains(&manifest) {
        delete(bucket, &[manifest]).await?;
    }
    let objects = list(bucket, directory, None, PAGES).await?;
    let mut keys: Vec<String> = objects.into_iter().map(|object| object.key).collect();
    keys.retain(|key| !keep.contains(key));
    delete(bucket, &keys).await
}

async fn delete(bucket: &mut impl TaskBucket, keys: &[String]) -> Result<(), TaskError> {
    for chunk in keys.chunks(KEYS_PER_DELETE) {
        let keys = chunk.to_vec();
        match request(bucket, BucketAction::Delete { keys }).await? {
            BucketAnswer::Done | BucketAnswer::Missing => {}
            other => return Err(TaskError::unexpected(&other)),
        }
    }
    Ok(())
}

async fn manager_files(
    bucket: &mut impl TaskBucket,
    base: &str,
    wanted: &Wanted,
) -> Result<Vec<(String, Option<Token>)>, TaskError> {
    let objects = list(bucket, &wanted.under(base), None, PAGES).await?;
    let keys = objects.iter().map(|object| object.key.as_str());
    let chosen = choose(base, keys, wanted)
        .map_err(|why| TaskError::content("NoSuchBackup", why.to_string()))?;
    let files = chosen.into_iter();
    Ok(files
        .map(|chosen| (chosen.key, Some(chosen.file.token)))
        .collect())
}

async fn inspect(
    bucket: &mut impl TaskBucket,
    files: Vec<(String, Option<Token>)>,
) -> Result<Vec<FileHead>, TaskError> {
    let mut heads = Vec::new();
    for (key, token) in files {
        match request(bucket, BucketAction::Inspect { key: key.clone() }).await {
            Ok(BucketAnswer::Inspected {
                bytes,
                rdb,
                saved_at,
                memory_bytes,
            }) => {
                heads.push(FileHead {
                    key,
                    token,
                    bytes,
                    rdb,
                    saved_at,
                    memory_bytes,
                });
            }
            Ok(BucketAnswer::Missing) => {
                let why = format!(
                    "the store has no object {key}: name the whole key in spec.from, without \
                     the bucket; the store's prefix does not go before it"
                );
                return Err(TaskError::content(FAILURE_NO_SUCH_OBJECT, why));
            }
            Ok(other) => return Err(TaskError::unexpected(&other)),
            Err(error) if error.is_transient() || error.is_denial() => return Err(error),
            Err(error) => return Err(TaskError::content("FileUnreadable", error.message)),
        }
    }
    Ok(heads)
}

#[cfg(test)]
pub(crate) mod tests;
