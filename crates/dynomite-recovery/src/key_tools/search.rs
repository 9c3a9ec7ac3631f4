//! Searches the archive for the writes of a period that match a request. It lists the oldest
//! matches, up to a limit, and counts the rest.

use anyhow::Result;
use dynomite_api::contract::{LoggedWrite, WriteList, WriteSearch};
use dynomite_protocol::database::Database;

use super::coverage::UPLOAD_WAIT_TIMEOUT;
use super::damage::Damage;
use super::job::{KeyJob, shown};
use super::log_scan::scan;

const KEYS_NAMED: usize = 3;

pub(super) async fn list(job: &KeyJob, asked: &WriteSearch) -> Result<WriteList> {
    let limit = usize::from(asked.limit.min(WriteSearch::LIMIT_MAX));
    let mut list = WriteList::default();
    let mut damage = Damage::of(&asked.commands);
    let scanned = scan(
        job,
        asked.since,
        asked.until,
        UPLOAD_WAIT_TIMEOUT,
        |group, time, write| {
            let Some(write) = job.narrow(write).filter(|it| damage.is_mistake(it)) else {
                return;
            };
            // Track keys only if the user filters by command. Without that filter, the user wants
            // to undo every write to the matching keys, so there are no other writes to preserve.
            if !asked.commands.is_empty() {
                damage.add(group, time, &write);
            }
            list.total += 1;
            list.keys += write.keys.len() as u64;
            list.last = list.last.max(Some(time));
            let at = list.writes.partition_point(|it| it.time <= time);
            if at < limit {
                list.writes.truncate(limit - 1);
                let listed = LoggedWrite {
                    time,
                    database: write.database.map(Database::number),
                    command: write.command,
                    keys: write
                        .keys
                        .iter()
                        .take(KEYS_NAMED)
                        .map(|it| shown(it))
                        .collect(),
                    key_count: write.keys.len() as u64,
                };
                list.writes.insert(at, listed);
            }
        },
    )
    .await?;
    if let Some((first, last)) = list.writes.first().map(|it| it.time).zip(list.last) {
        if asked.commands.is_empty() {
            list.undo_times = Some(vec![first.checked_sub(super::coverage::MILLISECOND)?]);
        } else {
            damage.trace(job, first..=last, Some(last)).await?;
            (list.undo_times, list.inseparable) = damage.undo_times();
        }
    }
    Ok(WriteList {
        archived_until: scanned.archived_until,
        gaps: scanned.gaps,
        ..list
    })
}
