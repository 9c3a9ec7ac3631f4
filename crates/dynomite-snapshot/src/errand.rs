//! Errands: the procedures that list, read, decide and delete in a bucket.
//!
//! The planner orders an errand, the operator runs it through a node, and a later pass sees the
//! result. An errand keeps no state outside of the bucket: after it was cut off, it begins again.

mod choose_latest_or_as_of;

use dynomite_api::contract::{
    BUCKET_REFUSALS, BucketAction, BucketAnswer, FAILURE_NO_SUCH_OBJECT, ObjectFacts,
};
use dynomite_protocol::token::Token;
use jiff::Timestamp;

use crate::future_times::is_ahead;
use crate::layout::{BackupObject, Directory, Found, find};
use crate::manager_files::{Wanted, choose};
use crate::retention::{RetentionOrder, RetentionReport, retain};

pub use choose_latest_or_as_of::{BackupChoice, BackupSearch, Choice};

/// The most pages of a listing, of a thousand objects each.
const PAGES: usize = 100;
pub(crate) const KEYS_PER_DELETE: usize = 500;

/// Why a request to a bucket got no answer, for people.
#[derive(Debug)]
pub struct NoAnswer(pub String);

/// A bucket, as the route of a node offers it.
pub trait ErrandBucket: Send {
    fn call(
        &mut self,
        action: BucketAction,
    ) -> impl Future<Output = Result<BucketAnswer, NoAnswer>> + Send;
}

/// A job in a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Errand {
    /// Send one request. Gives [`ErrandOutput::Answer`].
    Request(BucketAction),
    /// Delete the objects of a backup, its manifest first. Gives [`ErrandOutput::Removed`].
    Remove {
        directory: String,
        keep: Vec<String>,
    },
    /// List the backups with a manifest `under` a part of the store's `prefix`. Gives
    /// [`ErrandOutput::Backups`].
    ListBackups { prefix: String, under: String },
    /// Find the backup for a restore. Gives [`ErrandOutput::Chosen`].
    Search(BackupSearch),
    /// Read the heads of the RDB files with these keys. Gives [`ErrandOutput::Files`].
    InspectFiles(Vec<String>),
    /// Choose files of Dynomite-manager, and read their heads. Gives [`ErrandOutput::Files`].
    FindManagerFiles { base: String, wanted: Wanted },
    /// Delete expired backups and orphaned objects. Gives [`ErrandOutput::Retained`].
    Retain(Box<RetentionOrder>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ErrandOutput {
    /// The answer to a single request; never [`BucketAnswer::Failed`].
    Answer(BucketAnswer),
    Removed,
    /// Directories with a manifest, newest first.
    Backups(Vec<Directory>),
    Chosen(Box<Choice>),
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
pub struct ErrandError {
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
    /// The bucket does not hold what the errand needs.
    Content,
}

impl ErrandError {
    pub fn no_answer(message: impl Into<String>) -> Self {
        Self {
            origin: FailureOrigin::NoAnswer,
            reason: "Unavailable".to_owned(),
            message: message.into(),
        }
    }

    fn content(reason: &str, message: impl Into<String>) -> Self {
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

impl Errand {
    /// Runs the errand up to its first failure.
    pub async fn run(&self, bucket: &mut impl ErrandBucket) -> Result<ErrandOutput, ErrandError> {
        Ok(match self {
            Self::Request(action) => ErrandOutput::Answer(request(bucket, action.clone()).await?),
            Self::Remove { directory, keep } => {
                remove(bucket, directory, keep).await?;
                ErrandOutput::Removed
            }
            Self::ListBackups { prefix, under } => {
                let objects = list(bucket, under, None, PAGES).await?;
                ErrandOutput::Backups(backups(prefix, &objects))
            }
            Self::Search(search) => ErrandOutput::Chosen(Box::new(search.run(bucket).await?)),
            Self::InspectFiles(keys) => {
                let files = keys.iter().map(|key| (key.clone(), None)).collect();
                ErrandOutput::Files(inspect(bucket, files).await?)
            }
            Self::FindManagerFiles { base, wanted } => {
                let files = manager_files(bucket, base, wanted).await?;
                ErrandOutput::Files(inspect(bucket, files).await?)
            }
            Self::Retain(order) => ErrandOutput::Retained(retain(bucket, order).await?),
        })
    }
}

/// Sends one request, and turns every failure into an error.
pub(crate) async fn request(
    bucket: &mut impl ErrandBucket,
    action: BucketAction,
) -> Result<BucketAnswer, ErrandError> {
    let answer = bucket.call(action).await;
    match answer.map_err(|NoAnswer(why)| ErrandError::no_answer(why))? {
        BucketAnswer::Failed {
            reason,
            message,
            retry,
        } => Err(ErrandError {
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

/// All objects under a prefix and after a key.
pub(crate) async fn list(
    bucket: &mut impl ErrandBucket,
    under: &str,
    start: Option<String>,
    pages: usize,
) -> Result<Vec<ObjectFacts>, ErrandError> {
    let mut all: Vec<ObjectFacts> = Vec::new();
    for _ in 0..pages {
        let page = BucketAction::List {
            under: under.to_owned(),
            after: all.last().map(|last| &last.key).or(start.as_ref()).cloned(),
        };
        match request(bucket, page).await? {
            BucketAnswer::Listed { objects, more } => {
                let is_last = !more || objects.is_empty();
                all.extend(objects);
                if is_last {
                    return Ok(all);
                }
            }
            BucketAnswer::Missing => return Ok(all),
            other => return Err(ErrandError::unexpected(&other)),
        }
    }
    let why = format!(
        "more than {} objects lie under {under}: name fewer of them",
        all.len()
    );
    Err(ErrandError::content("TooMany", why))
}

/// The text of the manifest in a directory, if there is a manifest.
pub(crate) async fn manifest_text(
    bucket: &mut impl ErrandBucket,
    directory: &Directory,
) -> Result<Option<String>, ErrandError> {
    let key = directory.key(BackupObject::Manifest);
    match request(bucket, BucketAction::Get { key }).await? {
        BucketAnswer::Text { text } => Ok(Some(text)),
        BucketAnswer::Missing => Ok(None),
        other => Err(ErrandError::unexpected(&other)),
    }
}

/// The directories with a manifest in a listing, newest first.
fn backups(prefix: &str, objects: &[ObjectFacts]) -> Vec<Directory> {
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
    bucket: &mut impl ErrandBucket,
    directory: &str,
    keep: &[String],
) -> Result<(), ErrandError> {
    let manifest = format!("{directory}{}", BackupObject::Manifest);
    if !keep.contains(&manifest) {
        delete(bucket, &[manifest]).await?;
    }
    let objects = list(bucket, directory, None, PAGES).await?;
    let mut keys: Vec<String> = objects.into_iter().map(|object| object.key).collect();
    keys.retain(|key| !keep.contains(key));
    delete(bucket, &keys).await
}

async fn delete(bucket: &mut impl ErrandBucket, keys: &[String]) -> Result<(), ErrandError> {
    for chunk in keys.chunks(KEYS_PER_DELETE) {
        let keys = chunk.to_vec();
        match request(bucket, BucketAction::Delete { keys }).await? {
            BucketAnswer::Done | BucketAnswer::Missing => {}
            other => return Err(ErrandError::unexpected(&other)),
        }
    }
    Ok(())
}

async fn manager_files(
    bucket: &mut impl ErrandBucket,
    base: &str,
    wanted: &Wanted,
) -> Result<Vec<(String, Option<Token>)>, ErrandError> {
    let objects = list(bucket, &wanted.under(base), None, PAGES).await?;
    let keys = objects.iter().map(|object| object.key.as_str());
    let chosen = choose(base, keys, wanted)
        .map_err(|why| ErrandError::content("NoSuchBackup", why.to_string()))?;
    let files = chosen.into_iter();
    Ok(files
        .map(|chosen| (chosen.key, Some(chosen.file.token)))
        .collect())
}

async fn inspect(
    bucket: &mut impl ErrandBucket,
    files: Vec<(String, Option<Token>)>,
) -> Result<Vec<FileHead>, ErrandError> {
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
                return Err(ErrandError::content(FAILURE_NO_SUCH_OBJECT, why));
            }
            Ok(other) => return Err(ErrandError::unexpected(&other)),
            Err(error) if error.is_transient() || error.is_denial() => return Err(error),
            Err(error) => return Err(ErrandError::content("FileUnreadable", error.message)),
        }
    }
    Ok(heads)
}

#[cfg(test)]
mod tests;
