//! Defines *bucket tasks*: procedures of several requests that find, inspect or delete backups in a
//! bucket.
//!
//! The operator's planner requests a task, and the operator runs it through a node's sidecar. A
//! later reconciliation sees the result. A task keeps no progress outside the bucket, so an
//! interrupted task starts again from the beginning. Only the listing of the archived log is
//! cached.

mod search;

use dynomite_api::contract::{BucketAction, BucketAnswer, FAILURE_NO_SUCH_OBJECT};
use dynomite_protocol::token::Token;
use jiff::Timestamp;

use crate::bucket::{KEYS_PER_DELETE, PAGES, backups, list, request};
use crate::layout::{BackupObject, Directory};
use crate::log::{Moment, SegmentIndexes, TimeRefusal, TimeSearch, Window, WindowsOrder};
use crate::manager_files::{Wanted, choose};
use crate::retention::{RetentionOrder, RetentionReport, retain};

pub use crate::bucket::{FailureOrigin, NoAnswer, TaskBucket, TaskError};
pub use search::{BackupChoice, BackupSearch, Choice};

/// A procedure that the operator runs against a backup bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BucketTask {
    /// Send one request. Returns [`TaskOutput::Answer`].
    Request(BucketAction),
    /// Delete a backup's objects except those in `keep`, beginning with its manifest. Returns
    /// [`TaskOutput::Removed`].
    Remove {
        directory: String,
        keep: Vec<String>,
    },
    /// List the backups that have a manifest. Only the path `under` is listed, which lies within
    /// the backup store's `prefix`. Returns [`TaskOutput::Backups`].
    ListBackups { prefix: String, under: String },
    /// Find the backup for a restore. Returns [`TaskOutput::Chosen`].
    Search(BackupSearch),
    /// Find the backup and the log for a point-in-time restore. Returns [`TaskOutput::Moment`].
    SearchTime(TimeSearch),
    /// List the periods that can be restored. Returns [`TaskOutput::Windows`].
    Windows(WindowsOrder),
    /// Read the headers of the RDB files with these object keys. Returns [`TaskOutput::Files`].
    InspectFiles(Vec<String>),
    /// Choose among the backup files of Netflix's sidecar Dynomite-manager, and read their headers.
    /// Returns [`TaskOutput::Files`].
    FindManagerFiles { base: String, wanted: Wanted },
    /// Delete expired backups and leftovers of failed uploads. Returns [`TaskOutput::Retained`].
    Retain(Box<RetentionOrder>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskOutput {
    /// The answer to a single request; never [`BucketAnswer::Failed`].
    Answer(BucketAnswer),
    Removed,
    /// The directories of the backups that have a manifest, newest first.
    Backups(Vec<Directory>),
    Chosen(Box<Choice>),
    Moment(Box<Result<Moment, TimeRefusal>>),
    /// The restorable periods, oldest first.
    Windows(Vec<Window>),
    Files(Vec<FileHead>),
    Retained(RetentionReport),
}

/// What the header of a plain RDB file says about it. Such a file has no backup manifest that
/// describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileHead {
    pub key: String,
    /// The token of the node that wrote the file, if it is a backup from Netflix's
    /// Dynomite-manager.
    pub token: Option<Token>,
    pub bytes: u64,
    /// The RDB version, such as `REDIS0009`.
    pub rdb: String,
    /// When the store began to save the file.
    pub saved_at: Option<Timestamp>,
    /// How much memory the store used when it saved the file.
    pub memory_bytes: Option<u64>,
}

impl BucketTask {
    /// Runs the task, and stops at the first request that fails.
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

/// Deletes a backup. The manifest is deleted first, so that a half-deleted backup never looks
/// complete.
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
                    "the store has no object {key}: give the full key in spec.from, without \
                     the bucket; the store's prefix is not added to it"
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
