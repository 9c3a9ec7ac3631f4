//! Finds a ring's chains in a bucket, and the backups that they continue. It reads no segment.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_protocol::cursor::Cursor;
use dynomite_protocol::token::Token;
use jiff::Timestamp;

use super::{Chain, ChainName, Head, HeadError, SegmentName, Step, Walk};
use crate::catalog::lacks;
use crate::layout::{Directory, Place};
use crate::manifest::{LogPosition, Manifest};
use crate::task::{
    PAGES, TaskBucket, TaskError, backups, list, page, readable_manifest, readable_text,
};

/// The survey ends after so many backups in a row that are older than the log, and are no bases.
const MISSES_MAX: usize = 50;

/// A backup that the log continues for all tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Base {
    pub directory: Directory,
    /// The first and the last time that can be restored from it.
    pub from: Timestamp,
    pub until: Timestamp,
    /// The chain of each group.
    pub chains: BTreeMap<Token, ChainName>,
    /// The key with which it is encrypted.
    pub key_id: Option<String>,
    pub stored_bytes: u64,
    /// Stored bytes of the segments after it.
    pub log_bytes: u64,
    /// Whether a chain has lost a segment or its head, so that `until` is not the chain's end.
    pub is_cut: bool,
}

#[derive(Default)]
pub(crate) struct Survey {
    pub(super) chains: BTreeMap<Chain, ChainFacts>,
    /// Oldest first, by `from`.
    pub(super) bases: Vec<Base>,
    /// All manifests that were read.
    pub(crate) manifests: BTreeMap<Directory, Manifest>,
    /// The newest sound backup that is not derived. It need not be a base.
    pub(super) newest: Option<Directory>,
}

#[derive(Default)]
pub(super) struct ChainFacts {
    pub(super) head: Option<Head>,
    pub(super) oldest: Option<SegmentName>,
    /// When the head was written, by the bucket's clock.
    written_at: Timestamp,
    /// The start and the result of the last walk. The walk from an older backup ends at that start.
    walked: Option<(Cursor, Reach)>,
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
    ) -> Result<Self, TaskError> {
        let mut survey = Self::default();
        survey.read_heads(bucket, ring).await?;
        survey.find_segments(bucket, ring).await?;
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
                // A bucket refuses to read old backups that it has moved to cold storage.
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
                if let Some(base) = survey.base(bucket, &directory, &manifest).await? {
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

    /// Whether a backup is older than all chains, or than a base at the start of the retained log.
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

    /// Finds the oldest segment of each chain, also of a chain that has lost its head.
    async fn find_segments(
        &mut self,
        bucket: &mut impl TaskBucket,
        ring: &Place,
    ) -> Result<(), TaskError> {
        let (under, mut after) = (format!("{}segments/", ring.log()), None);
        loop {
            let (objects, more) = page(bucket, &under, after.take()).await?;
            for object in objects {
                let Some((chain, name)) = Chain::of_segment(ring.prefix(), &object.key) else {
                    after = Some(object.key);
                    continue;
                };
                // Names begin with a hexadecimal digit, so this key skips the rest of the chain.
                after = Some(format!("{}g", chain.segments()));
                let facts = self.chains.entry(chain).or_default();
                facts.oldest.get_or_insert(name);
            }
            if !more {
                return Ok(());
            }
        }
    }

    /// The time by which a chain with a successor had ended. A leader whose clock ran ahead has left later
    /// times in it, and a replay up to those times would lack the successor's writes.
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
            // Two uploaders may each have begun a chain with the same entries.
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
    /// About when the retained part of the chain begins.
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
        let (mut walk, mut total) = (Walk::new(chain.clone(), self.head, start, None), 0);
        let mut reach = loop {
            match walk.step() {
                Ok(Step::List { under, after }) => {
                    let (objects, more) = page(bucket, &under, Some(after)).await?;
                    walk.listed(&objects, more);
                }
                Ok(Step::Read { name, bytes }) => {
                    if let Some((_, rest)) = self.walked.filter(|(at, _)| name.continues(*at)) {
                        break rest;
                    }
                    total += bytes;
                    walk.skip_segment();
                }
                end => {
                    break Reach {
                        until: walk.until(),
                        bytes: 0,
                        is_cut: end.is_err() || self.head.is_none(),
                    };
                }
            }
        };
        reach.bytes += total;
        self.walked = Some((start.cursor, reach));
        Ok(reach)
    }
}
