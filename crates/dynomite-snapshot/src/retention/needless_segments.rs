//! Deletes the segments of the archived log that no restore within the retention period needs. They
//! are older than all base backups that are kept for that period.

use dynomite_protocol::order::LogIndex;
use jiff::{SignedDuration, Timestamp};

use super::{RetentionOrder, RetentionReport, expire};
use crate::bucket::{TaskBucket, TaskError, page};
use crate::log::survey::Survey;
use crate::log::{Base, Chain, LogRetention, SegmentName, earlier};

/// How much log is kept before the start of a backup whose log position is unknown. A snapshot's
/// last log entry may be older than the start of its backup.
const POSITION_LAG_MARGIN: SignedDuration = SignedDuration::from_mins(15);

impl LogRetention {
    /// Deletes the archived log that is older than the retention period, unless a needed base
    /// backup uses it. The log consists of *chains* of segments, each with a *head* object that
    /// records its extent.
    pub(super) async fn trim(
        &self,
        bucket: &mut impl TaskBucket,
        survey: &Survey,
        order: &RetentionOrder,
        report: &mut RetentionReport,
    ) -> Result<(), TaskError> {
        let needed = self.needed(survey, order.now);
        // Keep the log since the start of running backups, of backups being replayed, and of the
        // newest backup. Their log positions are unknown, or the archive has not reached those
        // positions yet.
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
            // Delete the head object of an empty chain only if a newer chain exists. Uploading
            // nodes need the newest head, to continue its chain or to derive the next chain's name.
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

/// The earliest log entry in this chain of segments at which a snapshot of these base backups was
/// taken.
fn first_position(survey: &Survey, bases: &[&Base], chain: &Chain) -> Option<LogIndex> {
    bases
        .iter()
        .filter(|base| base.chains.get(&chain.group) == Some(&chain.name))
        .flat_map(|base| &survey.manifests[&base.directory].snapshots)
        .filter_map(|snapshot| snapshot.log.filter(|it| it.group == chain.group))
        .map(|position| position.cursor.entry.number)
        .min()
}

/// Deletes the oldest segments of a chain while `is_needless` holds for them. Returns whether no
/// segment is left.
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
        // Stop at a segment that the bucket has locked against deletion. The later segments are
        // younger, so they are locked too.
        let some_stay =
            keys.len() < names.len() || keys.iter().any(|it| report.locked.contains(it));
        if some_stay || !more {
            return Ok(!some_stay);
        }
    }
}
