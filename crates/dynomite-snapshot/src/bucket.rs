//! Sends the requests that backup tasks make to a bucket. Lists objects, finds backups among them,
//! and classifies failures.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::contract::{BUCKET_REFUSALS, BucketAction, BucketAnswer, ObjectFacts};
use jiff::Timestamp;

use crate::future_times::is_ahead;
use crate::layout::{BackupObject, Directory, Found, find};
use crate::manifest::Manifest;

/// The most pages that a listing reads. A page has a thousand objects.
pub(crate) const PAGES: usize = 100;
pub(crate) const KEYS_PER_DELETE: usize = 500;

/// A human-readable explanation of why a request to a bucket got no answer.
#[derive(Debug)]
pub struct NoAnswer(pub String);

/// A bucket that is accessed through the HTTP API of a node's sidecar.
pub trait TaskBucket: Send {
    fn call(
        &mut self,
        action: BucketAction,
    ) -> impl Future<Output = Result<BucketAnswer, NoAnswer>> + Send;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskError {
    pub origin: FailureOrigin,
    /// The reason in `CamelCase`, as it appears in a resource's status.
    pub reason: String,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureOrigin {
    NoAnswer,
    /// The bucket has a fault that may be transient.
    Outage,
    /// The bucket refuses the request. Retries fail until the credentials change or an
    /// administrator acts.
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

    /// Whether the bucket rejects the credentials. That can be temporary, while they are being
    /// replaced.
    pub fn is_denial(&self) -> bool {
        BUCKET_REFUSALS.contains(&self.reason.as_str())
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

/// Lists one page of objects. Also returns whether more pages follow.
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

/// Lists all objects whose keys begin with `under` and sort after `start`. Fails if they fill more
/// than `pages` pages.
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
        "there are more than {} objects under {under}: choose a narrower prefix",
        all.len()
    );
    Err(TaskError::content("TooMany", why))
}

/// Downloads the text of the backup manifest in `directory`; `None` if there is no manifest.
pub(crate) async fn manifest_text(
    bucket: &mut impl TaskBucket,
    directory: &Directory,
) -> Result<Option<String>, TaskError> {
    text(bucket, directory.key(BackupObject::Manifest)).await
}

/// Downloads and parses the backup manifest in `directory`; `None` if it is missing or damaged.
pub(crate) async fn readable_manifest(
    bucket: &mut impl TaskBucket,
    directory: &Directory,
) -> Result<Option<Manifest>, TaskError> {
    let text = readable_text(bucket, directory.key(BackupObject::Manifest)).await?;
    Ok(text.and_then(|text| Manifest::read(text.as_bytes()).ok()))
}

/// The text of an object. `None` if it is missing, or so damaged that it is too large or not text.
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

/// The backup directories among `objects`, newest first. Leaves out directories without a backup
/// manifest.
pub(crate) fn backups(prefix: &str, objects: &[ObjectFacts]) -> Vec<Directory> {
    let with_manifest = |object: &ObjectFacts| match find(prefix, &object.key) {
        Found::Ours(directory, BackupObject::Manifest) => Some((directory, object.modified)),
        _ => None,
    };
    let mut found: Vec<_> = objects.iter().filter_map(with_manifest).collect();
    found.sort_by_key(|(directory, stored)| {
        let started = directory.id.started();
        // Sort by the bucket's timestamp if a backup claims to have begun after its manifest was
        // stored. Such a start time came from a clock that was ahead.
        let at = if is_ahead(started, *stored) {
            *stored
        } else {
            started
        };
        std::cmp::Reverse((at, started))
    });
    found.into_iter().map(|(directory, _)| directory).collect()
}

/// The first of these backups that was taken from a live ring, and not rebuilt from the archived
/// log. A backup whose manifest is unreadable counts as taken from a live ring.
pub(crate) async fn first_taken<'a>(
    bucket: &mut impl TaskBucket,
    directories: Vec<&'a Directory>,
) -> Result<Option<&'a Directory>, TaskError> {
    for directory in directories {
        match readable_manifest(bucket, directory).await {
            Ok(Some(manifest)) if manifest.is_derived() => {}
            Err(error) if error.is_transient() => return Err(error),
            _ => return Ok(Some(directory)),
        }
    }
    Ok(None)
}

/// If `directories` has backups of several rings, drops each ring that has only *derived* backups,
/// which were rebuilt from an archived log. Such a ring is new, and has created these backups
/// before it had any data of its own.
pub(crate) async fn drop_derived_rings(
    bucket: &mut impl TaskBucket,
    directories: &mut Vec<Directory>,
) -> Result<(), TaskError> {
    let rings: BTreeSet<_> = directories.iter().map(|it| it.place.clone()).collect();
    if rings.len() > 1 {
        for ring in rings {
            let of_ring = directories.iter().filter(|it| it.place == ring).collect();
            if first_taken(bucket, of_ring).await?.is_none() {
                directories.retain(|it| it.place != ring);
            }
        }
    }
    Ok(())
}

/// Keeps the backups of only one ring in `newest_first`, because several rings may have had the
/// same name. Prefers the ring with the UID `own`. Fails if it would have to choose among other
/// rings, because an administrator must do that.
///
/// With `wants_latest`, the ring `own` is not preferred if it has only the backups that the
/// operator takes automatically for the log archive. A ring that was recreated without its data
/// takes such a backup at once.
pub(crate) fn keep_one_ring(
    newest_first: &mut Vec<Directory>,
    own: &str,
    wants_latest: bool,
) -> Result<(), TaskError> {
    let mut newest: BTreeMap<String, Timestamp> = BTreeMap::new();
    for directory in newest_first.iter() {
        let uid = directory.place.uid().to_owned();
        newest.entry(uid).or_insert(directory.id.started());
    }
    let decides = |it: &Directory| it.place.uid() == own && !(wants_latest && it.is_automatic());
    if newest_first.iter().any(decides) {
        newest_first.retain(|directory| directory.place.uid() == own);
    } else if newest.len() > 1 {
        let rings = newest
            .iter()
            .map(|(uid, at)| format!("{uid} (newest backup: {at})"));
        let why = format!(
            "the store has backups of {} rings with that name: choose a ring in sourceCluster.uid: {}",
            newest.len(),
            rings.collect::<Vec<_>>().join(", ")
        );
        return Err(TaskError::content("AmbiguousSource", why));
    }
    Ok(())
}
