//! Caches the bucket listing of each *chain*, an unbroken series of archived log segments. The next
//! *survey* (a scan of the archive) then lists only the new segments.
//!
//! ```text
//!  ├─ oldest page ─┼─── known ───┼─ checked again ─┼─── known ───┼─ new ─┤ head
//! ```
//!
//! A segment can vanish after it was listed. So each survey also lists the oldest page, where a
//! bucket's lifecycle rules delete first, and a few other pages in rotation.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use dynomite_api::contract::ObjectFacts;
use dynomite_protocol::cursor::Cursor;
use jiff::Timestamp;

use super::{Chain, Head, SegmentName};
use crate::bucket::{TaskBucket, TaskError, page};
use crate::layout::Place;
use crate::manifest::LogPosition;

/// How many cached pages of a chain's listing each survey fetches again, to detect missing
/// segments.
const CHECKED_PAGES: usize = 2;
/// How many pages of segments after the newest base backup are listed when a restore searches for
/// its target time. If a later segment is missing, the replay detects that.
const SEARCHED_PAGES: usize = 4;

/// The cached listings of all archive segments in one bucket. Clones share the cache. If it is
/// lost, the bucket is listed in full once more.
#[derive(Clone, Debug, Default)]
pub struct SegmentIndexes(Arc<Mutex<BTreeMap<Chain, SegmentIndex>>>);

impl SegmentIndexes {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Chain, SegmentIndex>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn of(&self, chain: &Chain) -> SegmentIndex {
        self.lock().get(chain).cloned().unwrap_or_default()
    }

    /// Drops the cached listing of each of the ring's segment chains that has no segments left.
    pub(super) fn retain(&self, ring: &Place, has_segments: impl Fn(&Chain) -> bool) {
        self.lock()
            .retain(|chain, _| chain.place != *ring || has_segments(chain));
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct SegmentIndex {
    /// The known runs of consecutive archive segments, sorted by object key.
    runs: Vec<Run>,
    /// The object key after which the next check for missing segments begins.
    checked: Option<String>,
}

/// Consecutive archive segments with none missing, described as if they were one segment.
#[derive(Clone, Debug)]
struct Run {
    name: SegmentName,
    bytes: u64,
    /// The object key of the run's last segment.
    key: String,
}

impl Run {
    /// Trims this run of segments to the part after the log entry `cursor`. The new size is
    /// estimated as if all entries were equally large.
    fn begin_after(&mut self, cursor: Cursor) {
        let length = |from: Cursor| u128::from(self.name.last.entry.number.0 - from.entry.number.0);
        let bytes = u128::from(self.bytes) * length(cursor) / length(self.name.after).max(1);
        (self.bytes, self.name.after) = (bytes.try_into().unwrap_or(self.bytes), cursor);
    }

    fn continues(&self, cursor: Cursor) -> bool {
        let numbers = self.name.after.entry.number..self.name.last.entry.number;
        numbers.contains(&cursor.entry.number) && self.name.continues(cursor)
    }
}

impl SegmentIndex {
    /// Updates the cache from one page of a bucket listing, which began after the object key
    /// `after`. The page replaces all cached runs of segments in its range of keys. No cached run
    /// may span `after`.
    pub(super) fn note_page(
        &mut self,
        chain: &Chain,
        after: Option<&String>,
        objects: &[ObjectFacts],
        more: bool,
    ) {
        let (under, mut listed) = (chain.segments(), Vec::<Run>::new());
        for ObjectFacts { key, bytes, .. } in objects {
            let Some(mut name) = key.strip_prefix(&under).and_then(SegmentName::parse) else {
                continue;
            };
            let mut bytes = *bytes;
            if let Some(run) = listed.pop_if(|it| it.name.last == name.after) {
                (name.after, name.until) = (run.name.after, name.until.max(run.name.until));
                bytes += run.bytes;
            }
            let key = key.clone();
            listed.push(Run { name, bytes, key });
        }
        let from = self.runs.partition_point(|it| Some(&it.key) <= after);
        let end = objects.last().filter(|_| more).map(|it| &it.key);
        let to = self
            .runs
            .partition_point(|it| end.is_none_or(|end| it.key <= *end));
        if let Some((last, next)) = listed.last().zip(self.runs.get_mut(to))
            && next.continues(last.name.last)
        {
            next.begin_after(last.name.last);
        }
        self.runs.splice(from..to, listed);
    }

    /// Lists one page of archive segments and caches it. Returns the object key after which the
    /// next page begins.
    async fn list(
        &mut self,
        bucket: &mut impl TaskBucket,
        chain: &Chain,
        after: Option<String>,
    ) -> Result<Option<String>, TaskError> {
        let (objects, more) = page(bucket, &chain.segments(), after.clone()).await?;
        self.note_page(chain, after.as_ref(), &objects, more);
        Ok(objects.last().filter(|_| more).map(|it| it.key.clone()))
    }

    /// Brings the cache up to date: lists all new archive segments, and a few cached pages again.
    /// The caller has already listed the first page, which ends with the object key `oldest`.
    pub(super) async fn renew(
        &mut self,
        bucket: &mut impl TaskBucket,
        (chain, head): (&Chain, Option<Head>),
        oldest: Option<&String>,
        known: &SegmentIndexes,
    ) -> Result<(), TaskError> {
        let end = self.runs.last().map(|it| &it.key);
        if oldest.is_some() && end > oldest {
            // List the last gap again, because somebody may have put a missing segment back.
            if let Some(key) = self.before_last_hole() {
                self.list(bucket, chain, Some(key)).await?;
            }
            for _ in 0..CHECKED_PAGES {
                let from = self.checked.as_ref().max(oldest);
                let before = self.runs.iter().rfind(|it| Some(&it.key) <= from);
                let after = before.map(|it| it.key.clone());
                self.checked = self.list(bucket, chain, after).await?;
                if self.checked.is_none() {
                    break;
                }
            }
        }
        let end = self.runs.last();
        let is_whole = end.is_some_and(|it| Some(it.name.last) == head.map(|it| it.sealed));
        let mut after = oldest.and(end.map(|it| &it.key).max(oldest)).cloned();
        loop {
            // Save the cache after each page, so that an interrupted scan of the archive continues
            // from here.
            known.lock().insert(chain.clone(), self.clone());
            if is_whole || after.is_none() {
                return Ok(());
            }
            after = self.list(bucket, chain, after).await?;
        }
    }

    fn before_last_hole(&self) -> Option<String> {
        let mut pairs = self.runs.iter().zip(self.runs.iter().skip(1));
        let hole =
            pairs.rfind(|(one, next)| one.name.last.entry.number < next.name.after.entry.number);
        hole.map(|(one, _)| one.key.clone())
    }

    /// Lists only the first few pages of archive segments after `start`, the log position of a base
    /// backup. Assumes that no later segment is missing, up to the end that the chain's `head`
    /// records.
    pub(super) async fn sample(
        &mut self,
        bucket: &mut impl TaskBucket,
        (chain, head): (&Chain, Option<Head>),
        start: &LogPosition,
    ) -> Result<(), TaskError> {
        let key = |cursor: Cursor, end| {
            format!("{}{:016x}{end}", chain.segments(), cursor.entry.number.0)
        };
        let mut add = |end: Cursor, until: Timestamp, key: String| {
            let at = self.runs.partition_point(|it| it.key < key);
            let spanning = self.runs.get(at).filter(|it| it.continues(end));
            let last = self
                .runs
                .last()
                .filter(|it| it.name.last.entry.number < end.entry.number);
            let after = spanning.map(|it| (it.name, it.name.after));
            if let Some((name, after)) = after.or(last.map(|it| (it.name, it.name.last))) {
                let (last, bytes) = (end, 0);
                let name = SegmentName {
                    after,
                    last,
                    until,
                    ..name
                };
                self.runs.insert(at, Run { name, bytes, key });
                if let Some(rest) = self.runs.get_mut(at + 1) {
                    rest.begin_after(end);
                }
            }
        };
        if let Some(head) = head {
            add(head.sealed, head.until, key(head.sealed, "~"));
        }
        add(start.cursor, start.time, key(start.cursor, ""));
        let mut after = Some(key(start.cursor, ""));
        for _ in 0..head.map_or(usize::MAX, |_| SEARCHED_PAGES) {
            if after.is_none() {
                break;
            }
            after = self.list(bucket, chain, after).await?;
        }
        Ok(())
    }

    /// The cached segments after the log entry `start`, in the form of a bucket listing. Each run
    /// of consecutive segments appears as one object.
    pub(super) fn listing(&self, chain: &Chain, start: Cursor) -> Vec<ObjectFacts> {
        let later = self
            .runs
            .iter()
            .filter(|it| it.name.last.entry.number > start.entry.number);
        let object = |mut run: Run| {
            if run.continues(start) {
                run.begin_after(start);
            }
            ObjectFacts {
                key: chain.segment_key(&run.name),
                bytes: run.bytes,
                modified: Timestamp::UNIX_EPOCH,
            }
        };
        later.cloned().map(object).collect()
    }
}
