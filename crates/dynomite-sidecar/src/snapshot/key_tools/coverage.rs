//! The chains of a ring's archive, and the times for which they have the writes of all groups.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use dynomite_api::contract::{ArchiveGap, MAX_LISTED, MAX_SMALL_OBJECT};
use dynomite_protocol::token::Token;
use dynomite_snapshot::log::{Chain, Head};
use jiff::Timestamp;
use tokio::time::{Instant, sleep};

use super::job::KeyJob;

pub(super) const MILLISECOND: Duration = Duration::from_millis(1);
const CHAINS_MAX: usize = 10_000;
const POLL: Duration = Duration::from_secs(1);
/// An idle leader's next stamp, and an upload.
const UPLOAD_DELAY: Duration = Duration::from_secs(3);
const WAIT_MAX: Duration = Duration::from_secs(30);

pub(super) struct Coverage {
    pub(super) chains: Vec<(Chain, Head)>,
    /// A group of the ring that has no readable head.
    unarchived: Option<Token>,
}

impl Coverage {
    /// Waits for the next uploads if the archive ends before `time`. Groups upload at different
    /// moments, so a person would otherwise see only a part of a fresh mistake.
    pub(super) async fn reaching(job: &KeyJob, time: Timestamp) -> Result<Self> {
        let deadline = Instant::now() + WAIT_MAX.min(job.upload_interval + UPLOAD_DELAY);
        loop {
            let coverage = Self::read(job).await?;
            if coverage.end() >= Some(time) || Instant::now() >= deadline {
                return Ok(coverage);
            }
            sleep(POLL).await;
        }
    }

    async fn read(job: &KeyJob) -> Result<Self> {
        let (bucket, under) = (job.bucket()?, format!("{}heads/", job.ring.log()));
        let (mut chains, mut after) = (Vec::new(), None::<String>);
        loop {
            let (mut objects, more) = bucket.list(&under, after.as_deref(), MAX_LISTED).await?;
            for chain in objects
                .iter()
                .filter_map(|it| Chain::of_head(job.ring.prefix(), &it.key))
            {
                let text = bucket.get(&chain.head_key(), MAX_SMALL_OBJECT).await?;
                // A damaged head shows as a gap.
                let head = text.and_then(|it| Head::read(&chain, &it).ok());
                chains.extend(head.map(|head| (chain, head)));
            }
            ensure!(
                chains.len() <= CHAINS_MAX,
                "the archive has too many chains: shorten spec.backup.log.retention"
            );
            after = objects.pop().map(|it| it.key);
            if !more || after.is_none() {
                break;
            }
        }
        let node = &job.desired.node;
        let peers = job
            .desired
            .peers
            .iter()
            .filter(|it| it.datacenter == node.datacenter);
        let mut groups = peers
            .map(|it| it.token)
            .chain([node.token])
            .map(|it| Token(it.0));
        let unarchived = groups.find(|group| chains.iter().all(|it| it.0.group != *group));
        Ok(Self { chains, unarchived })
    }

    /// Whether, in some layout, every group has a chain at this time.
    fn covers(&self, time: Timestamp) -> bool {
        let mut groups = BTreeMap::<u64, BTreeMap<Token, bool>>::new();
        for (chain, head) in &self.chains {
            *groups
                .entry(head.layout)
                .or_default()
                .entry(chain.group)
                .or_default() |= (head.from..=head.until).contains(&time);
        }
        groups.values().any(|layout| layout.values().all(|it| *it))
    }

    pub(super) fn end(&self) -> Option<Timestamp> {
        let mut ends: Vec<_> = self.chains.iter().map(|it| it.1.until).collect();
        ends.sort_unstable();
        ends.into_iter().rfind(|it| self.covers(*it))
    }

    pub(super) fn gaps(&self, since: Timestamp, until: Timestamp) -> Vec<ArchiveGap> {
        if let Some(group) = self.unarchived {
            return vec![ArchiveGap {
                from: since,
                until,
                why: format!("token {group} has no archive"),
            }];
        }
        let changes = self
            .chains
            .iter()
            .flat_map(|(_, it)| [it.from, it.until.min(until) + MILLISECOND]);
        let mut changes: Vec<_> = changes
            .chain([since])
            .filter(|it| (since..=until).contains(it))
            .map(|it| (it, self.covers(it)))
            .collect();
        changes.sort_unstable();
        changes.dedup_by_key(|it| it.1);
        let ends = changes
            .iter()
            .skip(1)
            .map(|it| it.0 - MILLISECOND)
            .chain([until]);
        let uncovered = changes
            .iter()
            .zip(ends)
            .filter(|((_, is_covered), _)| !is_covered);
        let why = "the archive does not cover that time";
        uncovered
            .map(|(&(from, _), until)| ArchiveGap {
                from,
                until,
                why: why.to_owned(),
            })
            .collect()
    }
}
