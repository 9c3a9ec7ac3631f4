//! Deletes the log segments that precede all base backups which the retention period needs.

use dynomite_protocol::order::LogIndex;
use jiff::{SignedDuration, Timestamp};

use super::{RetentionOrder, RetentionReport, expire};
use crate::bucket::{TaskBucket, TaskError, page};
use crate::log::survey::Survey;
use crate::log::{Base, Chain, LogRetention, SegmentName, earlier};

/// How much older than the start of its backup a snapshot's log position may be.
const POSITION_LAG_MARGIN: SignedDuration = SignedDuration::from_mins(15);

impl LogRetention {
    /// Deletes the segments and heads that are older than the period, and that no needed base uses.
    pub(super) async fn trim(
        &self,
        bucket: &mut impl TaskBucket,
        survey: &Survey,
        order: &RetentionOrder,
        report: &mut RetentionReport,
    ) -> Result<(), TaskError> {
        let needed = self.needed(survey, order.now);
        // Keep the log since the start of these backups. Their log positions are unknown, or the
        // chains have not reached them yet.
        let unplaced = order.running.union(&self.replayed).chain(&survey.newest);
        let limit = unplaced
            .filter(|directory| needed.iter().all(|it| it.directory != **directory))
            .map(|directory| earlier(directory.id.started(), POSITION_LAG_MARGIN))
            .fold(earlier(order.now, self.period), Timestamp::min);
        let mut chains = survey.chains.iter().peekable();
        while let Some((chain, facts)) = chains.next() {
            let floor = first_position(survey, &needed, chain);
            let is_needless = |name: &SegmentName| {
                name.until < limit && floor.is_none_or(|it| name.last.entry.number <= it)
            };
            let is_empty = match &facts.oldest {
                Some(oldest) => {
                    is_needless(oldest)
                        && delete_while(bucket, chain, is_needless, order, report).await?
                }
                None => true,
            };
            // The newest head is kept, because uploaders continue its chain, or derive the next
            // chain's name from it.
            let has_successor = chains.peek().is_some_and(|(it, _)| it.group == chain.group);
            if is_empty
                && has_successor
                && floor.is_none()
                && facts.head.is_none_or(|it| it.until < limit)
            {
                expire(bucket, order, &[chain.head_key()], report).await?;
            }
        }
        Ok(())
    }
}

/// The lowest position in the chain among the snapshots of these bases.
fn first_position(survey: &Survey, bases: &[&Base], chain: &Chain) -> Option<LogIndex> {
    bases
        .iter()
        .filter(|base| base.chains.get(&chain.group) == Some(&chain.name))
        .flat_map(|base| &survey.manifests[&base.directory].snapshots)
        .filter_map(|snapshot| snapshot.log.filter(|it| it.group == chain.group))
        .map(|position| position.cursor.entry.number)
        .min()
}

/// Deletes a chain's oldest segments, and returns whether no segment is left.
async fn delete_while(
    bucket: &mut impl TaskBucket,
    chain: &Chain,
    is_needless: impl Fn(&SegmentName) -> bool,
    order: &RetentionOrder,
    report: &mut RetentionReport,
) -> Result<bool, TaskError> {
    let (under, mut after) = (chain.segments(), None);
    loop {
        let (objects, more) = page(bucket, &under, after).await?;
        after = objects.last().map(|it| it.key.clone());
        let names: Vec<SegmentName> = objects
            .iter()
            .filter_map(|it| SegmentName::parse(it.key.strip_prefix(&under)?))
            .collect();
        let keys: Vec<String> = names
            .iter()
            .take_while(|it| is_needless(it))
            .map(|it| chain.segment_key(it))
            .collect();
        expire(bucket, order, &keys, report).await?;
        // The segments after a locked segment are younger, so they are locked too.
        let some_stay =
            keys.len() < names.len() || keys.iter().any(|it| report.locked.contains(it));
        if some_stay || !more {
            return Ok(!some_stay);
        }
    }
}
