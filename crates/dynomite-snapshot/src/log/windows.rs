//! Lists the periods to which a ring can be restored (its *windows*). Also finds the base backup
//! and the archived log segments for one restore time.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_protocol::token::Token;
use jiff::{SignedDuration, Timestamp};

use super::survey::{Depth, Survey};
use super::{Base, Chain, SegmentIndexes, TICK};
use crate::bucket::{
    PAGES, TaskBucket, TaskError, backups, drop_derived_rings, keep_one_ring, list,
};
use crate::layout::Place;
use crate::manifest::{Manifest, Snapshot};

/// In a healthy archive, no backup and no token's log is further than this ahead of the newest
/// restorable time. It is a little more than the longest interval at which a node records its
/// upload progress in the bucket.
const ARCHIVE_LAG_THRESHOLD: SignedDuration = SignedDuration::from_mins(6);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WindowsOrder {
    pub ring: Place,
    /// The directories of backups that are known to be damaged.
    pub damaged: BTreeSet<String>,
    /// A counter that the caller changes to make the task run again.
    pub round: i64,
}

/// A period in which every moment can be restored, both ends included.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Window {
    pub from: Timestamp,
    pub until: Timestamp,
    /// The newest base backup from which the window's end can be restored.
    pub base: Base,
}

/// A search for the base backup and the archived log that restore one point in time. If several
/// rings had the same name, it chooses among them like [`BackupSearch`](crate::task::BackupSearch),
/// which also explains the common fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimeSearch {
    pub prefix: String,
    pub under: String,
    pub own_uid: String,
    pub damaged: BTreeSet<String>,
    /// The time to restore; `None` for the last archived moment.
    pub time: Option<Timestamp>,
}

/// The base backup and the archived log that are needed to restore the data as of `time`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moment {
    pub time: Timestamp,
    /// The directory and the manifest of the base backup.
    pub directory: String,
    pub manifest: Manifest,
    /// For each snapshot's token, the object key of the *head* that describes the chain of log
    /// segments to replay.
    pub heads: BTreeMap<Token, String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimeRefusal {
    #[error(
        "the store has no backup of that ring which an archived log continues: check the store, \
         sourceCluster and spec.backup.log, or restore a whole backup"
    )]
    NoWindow,
    /// The time is after the archive's end, but the archive may still reach it.
    #[error("the archive does not reach that time: the nearest possible time is {until}")]
    Later { until: Timestamp },
    #[error("the archive does not have that time, because it was not archived, or a part of the log is gone: {}", nearest([*before, *after]))]
    Outside {
        before: Option<Timestamp>,
        after: Option<Timestamp>,
    },
    #[error(
        "the ring kept running after {until}, but the archive cannot restore a later time, because a part of \
         the log or a backup is missing. To accept the loss of the later writes, restore the time \
         {until}; or restore a newer backup, if there is any"
    )]
    Cut { until: Timestamp },
}

fn nearest(times: [Option<Timestamp>; 2]) -> String {
    match times {
        [Some(before), Some(after)] => {
            format!("the nearest possible times are {before} and {after}")
        }
        [Some(time), None] | [None, Some(time)] => format!("the nearest possible time is {time}"),
        [None, None] => "restore a whole backup".to_owned(),
    }
}

impl WindowsOrder {
    pub(crate) async fn run(
        &self,
        bucket: &mut impl TaskBucket,
        known: &SegmentIndexes,
    ) -> Result<Vec<Window>, TaskError> {
        let mut windows: Vec<Window> = Vec::new();
        let survey = Survey::read(bucket, &self.ring, &self.damaged, (known, Depth::Whole));
        for base in survey.await?.bases {
            let (from, until) = (base.from, base.until);
            match windows.last_mut() {
                Some(last) if until < last.until => {}
                Some(last) if from.duration_since(last.until) <= TICK => {
                    (last.until, last.base) = (until, base);
                }
                _ => windows.push(Window { from, until, base }),
            }
        }
        Ok(windows)
    }
}

impl TimeSearch {
    pub(crate) async fn run(
        &self,
        bucket: &mut impl TaskBucket,
        known: &SegmentIndexes,
    ) -> Result<Result<Moment, TimeRefusal>, TaskError> {
        let mut directories = backups(&self.prefix, &list(bucket, &self.under, None, PAGES).await?);
        drop_derived_rings(bucket, &mut directories).await?;
        keep_one_ring(&mut directories, &self.own_uid, self.time.is_none())?;
        let Some(newest) = directories.first() else {
            return Ok(Err(TimeRefusal::NoWindow));
        };
        let survey =
            Survey::read(bucket, &newest.place, &self.damaged, (known, Depth::Sample)).await?;
        Ok(survey.moment(self.time))
    }
}

impl Survey {
    /// The base backup that was taken last. If a clock was set back, it need not have the latest
    /// log timestamps.
    pub(super) fn newest_base(&self) -> Option<&Base> {
        self.bases.iter().max_by_key(|it| it.directory.id.started())
    }

    fn moment(&self, time: Option<Timestamp>) -> Result<Moment, TimeRefusal> {
        let newest = self.newest_base().ok_or(TimeRefusal::NoWindow)?;
        let until = newest.until;
        if time.is_none() && (newest.is_cut || self.goes_on_after(newest)) {
            return Err(TimeRefusal::Cut { until });
        }
        let time = time.unwrap_or(until);
        let bases = || self.bases.iter();
        let covering = bases().filter(|it| (it.from..=it.until).contains(&time));
        let Some(base) = covering.max_by_key(|it| it.directory.id.started()) else {
            let before = bases().map(|it| it.until).filter(|it| *it < time).max();
            let after = bases().map(|it| it.from).find(|it| *it > time);
            return Err(if time > until && !newest.is_cut {
                TimeRefusal::Later { until }
            } else {
                TimeRefusal::Outside { before, after }
            });
        };
        let manifest = self.manifests[&base.directory].clone();
        let head = |snapshot: &Snapshot| {
            let (place, group) = (base.directory.place.clone(), snapshot.log?.group);
            let name = *base.chains.get(&group)?;
            Some((snapshot.token, Chain { place, group, name }.head_key()))
        };
        Ok(Moment {
            time,
            directory: base.directory.to_string(),
            heads: manifest.snapshots.iter().filter_map(head).collect(),
            manifest,
        })
    }

    /// Whether the ring kept running after the last time that can be restored from this base
    /// backup. The ring may have begun a new chain of archive segments, or its archiving may have
    /// stopped working.
    fn goes_on_after(&self, base: &Base) -> bool {
        let is_far = |time: Timestamp| time.duration_since(base.until) > ARCHIVE_LAG_THRESHOLD;
        if matches!(&self.newest, Some(it) if is_far(it.id.started())) {
            return true;
        }
        let snapshots = &self.manifests[&base.directory].snapshots;
        self.chains.iter().any(|(chain, facts)| {
            let (Some(own), Some(head)) = (base.chains.get(&chain.group), facts.head) else {
                return false;
            };
            // Also count a newer chain without segments as new writes, if it belongs to another log
            // (another `history`). A restore begins such a log, and changes the data without any
            // write.
            let mut positions = snapshots.iter().filter_map(|it| it.log);
            let is_same_log = positions.any(|it| it.cursor.history == head.first.history);
            let has_new_writes = chain.name > *own && (head.sealed != head.first || !is_same_log);
            (has_new_writes && head.until > base.until)
                || (chain.name >= *own && is_far(head.until))
        })
    }
}
