//! Reads the writes of a period from the archive. It reads one *chain*, a gapless run of one
//! token's writes, after the other.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use dynomite_api::contract::ArchiveGap;
use dynomite_engine::archive::{Write, writes};
use dynomite_protocol::token::Token;
use dynomite_snapshot::log::Chain;
use jiff::Timestamp;

use super::coverage::Coverage;
use super::job::KeyJob;
use crate::chain_reader::{ChainReader, Start};
use dynomite_sidecar::job_failure::JobFailure;

/// Size limit for a log entry. A larger entry is not loaded into memory, and is reported as a gap
/// in the archive.
const ENTRY_MAX: usize = 8 << 20;

pub(super) struct Scanned {
    pub(super) archived_until: Option<Timestamp>,
    pub(super) gaps: Vec<ArchiveGap>,
}

/// Calls `visit` for each write from `since` to `until`, both inclusive. The writes of each token
/// come in log order. If the archive does not reach `until` yet, the scan waits at most `max_wait`
/// for the next uploads.
pub(super) async fn scan(
    job: &KeyJob,
    since: Timestamp,
    until: Option<Timestamp>,
    max_wait: Duration,
    mut visit: impl FnMut(Token, Timestamp, Write),
) -> Result<Scanned> {
    let now = Timestamp::from_millisecond(Timestamp::now().as_millisecond())?;
    let until = until.map_or(now, |it| it.min(now));
    let coverage = Coverage::reaching(job, until, max_wait).await?;
    let mut gaps = coverage.gaps(since, until);
    let parts = coverage.chains.iter().map(|(chain, head, _)| Part {
        chain,
        from: head.from.max(since),
        until: head.until.min(until),
    });
    let parts: Vec<_> = parts.filter(|it| it.from <= it.until).collect();
    let (mut done, all) = (0, parts.iter().map(|it| it.millis_to(it.until)).sum());
    for part in &parts {
        let mut reached = part.from;
        let read = part.read(job, &mut gaps, |time, write| {
            reached = time;
            job.report(done + part.millis_to(time), all);
            visit(part.chain.group, time, write);
        });
        match read.await {
            // Report a permanent failure, such as a damaged object, as a gap and continue, so that
            // the rest of the archive is still searched.
            Err(failure) if !failure.retry => gaps.push(ArchiveGap {
                from: reached,
                until: part.until,
                why: format!(
                    "{}. A search from a later time reads the later segments",
                    failure.message
                ),
            }),
            result => result?,
        }
        done += part.millis_to(part.until);
    }
    gaps.sort_by_key(|it| it.from);
    Ok(Scanned {
        archived_until: coverage.end(),
        gaps,
    })
}

/// The part of a chain (a gapless run of one token's archived writes) that lies in the scanned
/// period.
struct Part<'a> {
    chain: &'a Chain,
    from: Timestamp,
    until: Timestamp,
}

impl Part<'_> {
    fn millis_to(&self, time: Timestamp) -> u64 {
        time.as_millisecond().abs_diff(self.from.as_millisecond())
    }

    async fn read(
        &self,
        job: &KeyJob,
        gaps: &mut Vec<ArchiveGap>,
        mut visit: impl FnMut(Timestamp, Write),
    ) -> Result<(), JobFailure> {
        let service = Arc::clone(&job.service);
        let keys = Box::new(move |id: &str| service.key(id));
        let (head, start) = (self.chain.head_key(), Start::At(self.from));
        let mut reader =
            ChainReader::open(job.bucket()?, &head, start, Some(self.until), keys, None).await?;
        let (mut effects, mut first, mut time) = (Vec::new(), None, None);
        let mut too_large = None::<(Timestamp, Timestamp)>;
        while let Some(piece) = reader.next_piece().await? {
            // Never let the time go backwards, so that the search agrees with a point-in-time
            // restore. A restore stops at the first timestamp that is later than its target time.
            time = time.max(piece.time);
            first = first.or(time);
            tokio::task::coop::consume_budget().await;
            // Skip the entries that repair a follower's keys, because they only repeat values that
            // earlier entries have written.
            let Some(time) = time.filter(|it| *it >= self.from && piece.repairs.unwrap_or(0) == 0)
            else {
                continue;
            };
            if effects.len() <= ENTRY_MAX {
                effects.extend_from_slice(&piece.effects);
            }
            if piece.more {
                continue;
            }
            if effects.len() <= ENTRY_MAX {
                writes(&effects).for_each(|write| visit(time, write));
            } else {
                too_large.get_or_insert((time, time)).1 = time;
            }
            effects.clear();
        }
        let why = format!("writes above {} MiB are not searched", ENTRY_MAX >> 20);
        gaps.extend(too_large.map(|(from, until)| ArchiveGap { from, until, why }));
        let first = first.unwrap_or(self.until);
        if reader.lacks_start && first >= self.from {
            gaps.push(ArchiveGap {
                from: self.from,
                until: first,
                why: "the log before that time was deleted".to_owned(),
            });
        }
        Ok(())
    }
}
