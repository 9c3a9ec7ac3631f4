//! Finds the periods for which a ring's archive has the writes of all tokens. The archive consists
//! of *chains*: each chain is a gapless run of one token's writes.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use dynomite_api::contract::{ArchiveGap, MAX_SMALL_OBJECT, PAGE_OBJECTS};
use dynomite_protocol::token::Token;
use dynomite_snapshot::log::{Chain, Head};
use jiff::Timestamp;
use tokio::time::{Instant, sleep};

use super::job::KeyJob;
use dynomite_sidecar::snapshot::other_archivers::{OtherArchivers, groups};

pub(super) const MILLISECOND: Duration = Duration::from_millis(1);
const CHAINS_MAX: usize = 10_000;
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How much later than the upload interval a write may appear in the archive. An idle leader needs
/// this time to log its next timestamp and to upload the log.
const UPLOAD_DELAY: Duration = Duration::from_secs(3);
/// How long a search waits for the latest writes to be uploaded to the archive.
pub(super) const UPLOAD_WAIT_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Coverage {
    /// Each chain (a gapless run of one token's archived writes), its head (the object that
    /// describes the chain), and the time up to which the chain has all writes. In an idle ring,
    /// that time is later than the end time in the head.
    pub(super) chains: Vec<(Chain, Head, Timestamp)>,
    /// A token of the ring for which the archive has no readable chain, if there is such a token.
    unarchived: Option<Token>,
}

impl Coverage {
    /// Reads which periods the archive covers. If the archive ends before `time`, waits for the
    /// next uploads. Each token uploads at a different moment, so without waiting a search would
    /// find only some of the recent writes.
    pub(super) async fn reaching(
        job: &KeyJob,
        time: Timestamp,
        max_wait: Duration,
    ) -> Result<Self> {
        // Wait only until the upload that covers `time` is due. If that upload is already overdue,
        // waiting would not help.
        let age = Timestamp::now().duration_since(time).unsigned_abs();
        let due = (job.upload_interval + UPLOAD_DELAY).saturating_sub(age);
        let (deadline, mut others) = (
            Instant::now() + max_wait.min(due),
            OtherArchivers::new(&job.service),
        );
        loop {
            // Fetch the sidecars' archive reports before reading the bucket, so that the bucket
            // already has every upload that the reports mention.
            let mut reports = others.reports(&job.desired, groups(&job.desired)).await;
            if let Some(own) = job.service.archive_report() {
                reports.entry(job.desired.node.token).or_insert(own);
            }
            let mut coverage = Self::read(job).await?;
            for (chain, head, reach) in &mut coverage.chains {
                let end = reports
                    .get(&dynomite_api::Token(chain.group.0))
                    .and_then(|it| it.chain.as_ref());
                let end =
                    end.filter(|it| it.name == chain.name.to_string() && it.until <= head.until);
                *reach = end.map_or(*reach, |it| it.reach().max(*reach));
            }
            if coverage.end() >= Some(time) || Instant::now() >= deadline {
                return Ok(coverage);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn read(job: &KeyJob) -> Result<Self> {
        let (bucket, under) = (job.bucket()?, format!("{}heads/", job.ring.log()));
        let (mut chains, mut after) = (Vec::new(), None::<String>);
        loop {
            let (mut objects, more) = bucket.list(&under, after.as_deref(), PAGE_OBJECTS).await?;
            for chain in objects
                .iter()
                .filter_map(|it| Chain::of_head(job.ring.prefix(), &it.key))
            {
                let text = bucket.get(&chain.head_key(), MAX_SMALL_OBJECT).await?;
                // Skip a chain whose head object is damaged. The chain's period is then reported as
                // a gap.
                let head = text.and_then(|it| Head::read(&chain, &it).ok());
                chains.extend(head.map(|head| (chain, head, head.until)));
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
        let mut groups = groups(&job.desired).into_iter().map(|it| Token(it.0));
        let unarchived = groups.find(|group| chains.iter().all(|it| it.0.group != *group));
        Ok(Self { chains, unarchived })
    }

    /// Whether the archive has the writes of all tokens at `time`. A rescale changes the set of
    /// tokens (the *layout*), so it is enough that all tokens of one layout are covered.
    fn covers(&self, time: Timestamp) -> bool {
        let mut groups = BTreeMap::<u64, BTreeMap<Token, bool>>::new();
        for (chain, head, reach) in &self.chains {
            *groups
                .entry(head.layout)
                .or_default()
                .entry(chain.group)
                .or_default() |= (head.from..=*reach).contains(&time);
        }
        groups.values().any(|layout| layout.values().all(|it| *it))
    }

    pub(super) fn end(&self) -> Option<Timestamp> {
        let mut ends: Vec<_> = self.chains.iter().map(|it| it.2).collect();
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
            .flat_map(|(_, it, reach)| [it.from, until.min(*reach) + MILLISECOND]);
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
