//! Scans a ring's log archive; such a scan is called a *survey*. It finds the *chains* (unbroken
//! series of log segments), and the backups onto which they can be replayed. It downloads no
//! segment.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::contract::FAILURE_OBJECT_ARCHIVED;
use dynomite_protocol::cursor::Cursor;
use dynomite_protocol::token::Token;
use jiff::Timestamp;

use super::segment_index::SegmentIndex;
use super::{Chain, ChainName, Head, HeadError, SegmentIndexes, SegmentName, Step, Walk};
use crate::bucket::{
    PAGES, TaskBucket, TaskError, backups, list, page, readable_manifest, readable_text,
};
use crate::catalog::lacks;
use crate::layout::{Directory, Place};
use crate::manifest::{LogPosition, Manifest};

/// The survey stops reading backups after this many in a row that are older than the archived log
/// and are not usable as base backups.
const MISSES_MAX: usize = 50;

/// A base backup: a backup onto which the archived log of every token can be replayed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Base {
    pub directory: Directory,
    /// The first and the last time that can be restored from this backup and the log after it.
    pub from: Timestamp,
    pub until: Timestamp,
    /// For each replica group, the chain of segments that is replayed onto the backup.
    pub chains: BTreeMap<Token, ChainName>,
    /// The id of the key with which the backup is encrypted.
    pub key_id: Option<String>,
    pub stored_bytes: u64,
    /// The size in the bucket of the log segments after the backup.
    pub log_bytes: u64,
    /// Whether a chain of segments is incomplete, because a segment or the chain's head object is
    /// missing. `until` may then be earlier than the chain's real end.
    pub is_cut: bool,
}

#[derive(Default)]
pub(crate) struct Survey {
    pub(crate) chains: BTreeMap<Chain, ChainFacts>,
    /// The base backups, sorted by the first time that each can restore.
    pub(super) bases: Vec<Base>,
    /// All backup manifests that were read.
    pub(crate) manifests: BTreeMap<Directory, Manifest>,
    /// The newest intact backup that was taken from the live ring, and not rebuilt from the
    /// archived log. It need not be a base backup.
    pub(crate) newest: Option<Directory>,
}

#[derive(Default)]
pub(crate) struct ChainFacts {
    pub(crate) head: Option<Head>,
    pub(crate) oldest: Option<SegmentName>,
    /// When the chain's head object, which records how far the chain reaches, was last written. The
    /// time is by the bucket's clock.
    written_at: Timestamp,
    index: SegmentIndex,
    /// The last object key on the first page of the chain's segments. It is set only while later
    /// segments may be missing from `index`.
    listed_until: Option<String>,
}

/// How many of the archive's segments a scan lists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Everything that is not cached yet.
    Whole,
    /// Only a few pages, because a user is waiting for the result.
    Sample,
}

#[derive(Clone, Copy)]
struct Reach {
    until: Timestamp,
    bytes: u64,
    is_cut: bool,
}

impl Survey {
    pub(crate) async fn read(
        bucket: &mut impl TaskBucket,
        ring: &Place,
        damaged: &BTreeSet<String>,
        (known, depth): (&SegmentIndexes, Depth),
    ) -> Result<Self, TaskError> {
        let mut survey = Self::default();
        survey.read_heads(bucket, ring).await?;
        survey.find_segments(bucket, ring, known).await?;
        if depth == Depth::Whole {
            for (chain, facts) in &mut survey.chains {
                let (head, oldest) = (facts.head, facts.listed_until.take());
                let index = &mut facts.index;
                index
                    .renew(bucket, (chain, head), oldest.as_ref(), known)
                    .await?;
            }
        }
        let Some(log_start) = survey.chains.values().filter_map(ChainFacts::start).min() else {
            return Ok(survey);
        };
        let objects = list(bucket, &ring.to_string(), None, PAGES).await?;
        let sizes: BTreeMap<&str, u64> = objects.iter().map(|it| (&*it.key, it.bytes)).collect();
        let mut misses = 0;
        for directory in backups(ring.prefix(), &objects) {
            misses += usize::from(directory.id.started() < log_start);
            if misses > MISSES_MAX {
                break;
            }
            let manifest = match readable_manifest(bucket, &directory).await {
                Ok(Some(manifest)) => manifest,
                Ok(None) => continue,
                Err(error) if error.reason == FAILURE_OBJECT_ARCHIVED => continue,
                // Skip an unreadable backup that is not needed. It may be in cold storage, which
                // not every bucket reports as such.
                Err(error) if !error.is_transient() && survey.can_spare(&directory, log_start) => {
                    continue;
                }
                Err(error) => return Err(error),
            };
            if !manifest.is_derived()
                && manifest.belongs_in(&directory)
                && !damaged.contains(&directory.to_string())
                && lacks(&directory, &manifest, |key| sizes.get(key).copied()).is_none()
            {
                survey.newest.get_or_insert_with(|| directory.clone());
                if let Some(base) = survey.base(bucket, &directory, &manifest).await?
                    && !is_cold(bucket, &directory, &manifest).await?
                {
                    survey.bases.push(base);
                    misses = 0;
                }
            }
            survey.manifests.insert(directory, manifest);
        }
        survey
            .bases
            .sort_by_key(|it| (it.from, it.directory.id.started()));
        Ok(survey)
    }

    /// Whether point-in-time restores can do without this backup. That is so if the backup is older
    /// than the whole archived log, or if a newer base backup already covers the start of the
    /// retained log.
    fn can_spare(&self, directory: &Directory, log_start: Timestamp) -> bool {
        let is_later = |head: Head| head.from > directory.id.started();
        self.bases.iter().any(|it| it.from <= log_start)
            || self.chains.values().all(|it| it.head.is_some_and(is_later))
    }

    async fn read_heads(
        &mut self,
        bucket: &mut impl TaskBucket,
        ring: &Place,
    ) -> Result<(), TaskError> {
        for object in list(bucket, &format!("{}heads/", ring.log()), None, PAGES).await? {
            let Some(chain) = Chain::of_head(ring.prefix(), &object.key) else {
                continue;
            };
            let text = readable_text(bucket, object.key.clone()).await?;
            let head = Head::read(&chain, text.unwrap_or_default().as_bytes());
            if let Err(why @ HeadError::Newer(_)) = head {
                return Err(TaskError::content(
                    "NewerFormat",
                    format!("{}: {why}", object.key),
                ));
            }
            let facts = self.chains.entry(chain).or_default();
            (facts.head, facts.written_at) = (head.ok(), object.modified);
        }
        Ok(())
    }

    /// Lists the first page of each chain of archive segments. Also finds chains whose head object
    /// (the record of their extent) is missing.
    async fn find_segments(
        &mut self,
        bucket: &mut impl TaskBucket,
        ring: &Place,
        known: &SegmentIndexes,
    ) -> Result<(), TaskError> {
        let (under, mut after) = (format!("{}segments/", ring.log()), None);
        loop {
            let (objects, more) = page(bucket, &under, after.take()).await?;
            let end = objects.last().filter(|_| more).map(|it| &it.key);
            let folder = |key: &str| key.rsplit_once('/').map(|it| it.0.to_owned());
            for group in objects.chunk_by(|a, b| folder(&a.key) == folder(&b.key)) {
                let mut names = group.iter();
                let Some((chain, name)) =
                    names.find_map(|it| Chain::of_segment(ring.prefix(), &it.key))
                else {
                    after = group.last().map(|it| it.key.clone());
                    continue;
                };
                // Continue after the name `g`, to skip the rest of this chain's segments. Their
                // names begin with a hexadecimal digit, and so sort before `g`.
                after = Some(format!("{}g", chain.segments()));
                let facts = self.chains.entry(chain.clone()).or_default();
                if facts.oldest.is_none() {
                    (facts.oldest, facts.index) = (Some(name), known.of(&chain));
                    facts.listed_until =
                        end.filter(|it| it.starts_with(&chain.segments())).cloned();
                    let more = facts.listed_until.is_some();
                    facts.index.note_page(&chain, None, group, more);
                }
            }
            if !more {
                let has_segments =
                    |chain: &Chain| self.chains.get(chain).is_some_and(|it| it.oldest.is_some());
                known.retain(ring, has_segments);
                return Ok(());
            }
        }
    }

    /// An upper bound on when a chain of archive segments ended, if its replica group has begun a
    /// newer chain. A leader whose clock ran ahead may have left later timestamps in the old chain.
    /// A replay up to those times would miss the newer chain's writes.
    fn latest_end(&self, group: Token, name: ChainName) -> Option<Timestamp> {
        let mut chains = self
            .chains
            .iter()
            .filter(|(it, _)| it.group == group && it.name >= name);
        let written_at = chains.next()?.1.written_at;
        Some(chains.find_map(|(_, it)| it.head)?.from.max(written_at))
    }

    async fn base(
        &mut self,
        bucket: &mut impl TaskBucket,
        directory: &Directory,
        manifest: &Manifest,
    ) -> Result<Option<Base>, TaskError> {
        let mut base = Base {
            directory: directory.clone(),
            from: Timestamp::MIN,
            until: Timestamp::MAX,
            chains: BTreeMap::new(),
            key_id: manifest
                .snapshots
                .iter()
                .find_map(|it| Some(it.encryption.as_ref()?.key_id.clone())),
            stored_bytes: manifest.stored_bytes(),
            log_bytes: 0,
            is_cut: false,
        };
        let mut layouts = BTreeSet::new();
        for snapshot in &manifest.snapshots {
            let Some(start) = &snapshot.log else {
                return Ok(None);
            };
            // Collect all chains of segments that may continue this snapshot, and pick the one that
            // reaches furthest. There can be several, because two nodes may each have begun to
            // upload the same log entries.
            let mut found = Vec::new();
            for (chain, facts) in &mut self.chains {
                if chain.group == start.group && facts.may_contain(start.cursor) {
                    let reach = facts.walk(bucket, chain, start).await?;
                    found.push((reach, chain.name, facts.head));
                }
            }
            let Some((reach, name, head)) = found.into_iter().max_by_key(|(it, ..)| it.until)
            else {
                return Ok(None);
            };
            layouts.extend(head.map(|it| it.layout));
            base.chains.insert(start.group, name);
            base.from = base.from.max(start.time);
            let end = self.latest_end(start.group, name).unwrap_or(Timestamp::MAX);
            base.until = base.until.min(reach.until).min(end);
            base.log_bytes += reach.bytes;
            base.is_cut |= reach.is_cut;
        }
        Ok((base.from <= base.until && layouts.len() <= 1).then_some(base))
    }
}

impl ChainFacts {
    /// The approximate time of the oldest log entries that this chain of archive segments still
    /// has.
    fn start(&self) -> Option<Timestamp> {
        self.oldest
            .map(|it| it.until)
            .or(self.head.map(|it| it.from))
    }

    fn may_contain(&self, cursor: Cursor) -> bool {
        match self.head {
            Some(head) => head.contains(cursor),
            None => self
                .oldest
                .is_some_and(|it| it.last.history == cursor.history),
        }
    }

    async fn walk(
        &mut self,
        bucket: &mut impl TaskBucket,
        chain: &Chain,
        start: &LogPosition,
    ) -> Result<Reach, TaskError> {
        if self.listed_until.take().is_some() {
            self.index.sample(bucket, (chain, self.head), start).await?;
        }
        let (mut walk, mut total) = (Walk::new(chain.clone(), self.head, start, None), 0);
        loop {
            match walk.step() {
                Ok(Step::List { .. }) => {
                    walk.listed(&self.index.listing(chain, start.cursor), false);
                }
                Ok(Step::Read { bytes, .. }) => {
                    total += bytes;
                    walk.skip_segment();
                }
                end => {
                    return Ok(Reach {
                        until: walk.until(),
                        bytes: total,
                        is_cut: end.is_err() || self.head.is_none(),
                    });
                }
            }
        }
    }
}

/// Whether a backup is in cold storage, which a listing does not show. Finds out by trying to read
/// the backup's largest object, because lifecycle rules often exempt small objects. The node aborts
/// the download at once.
async fn is_cold(
    bucket: &mut impl TaskBucket,
    directory: &Directory,
    manifest: &Manifest,
) -> Result<bool, TaskError> {
    let Some(largest) = manifest.snapshots.iter().max_by_key(|it| it.stored.bytes) else {
        return Ok(false);
    };
    match readable_text(bucket, format!("{directory}{}", largest.object)).await {
        Err(error) if error.is_transient() => Err(error),
        read => Ok(read.is_err_and(|it| it.reason == FAILURE_OBJECT_ARCHIVED)),
    }
}
