//! Lists the oldest matching writes of a period, and counts the others.

use anyhow::Result;
use dynomite_api::contract::{LoggedWrite, WriteList, WriteSearch};
use dynomite_protocol::database::Database;

use super::job::{KeyJob, shown};
use super::log_scan::scan;

const KEYS_NAMED: usize = 3;

pub(super) async fn list(job: &KeyJob, asked: &WriteSearch) -> Result<WriteList> {
    let limit = usize::from(asked.limit.min(WriteSearch::LIMIT_MAX));
    let mut list = WriteList::default();
    let scanned = scan(job, asked.since, asked.until, |time, write| {
        let is_named = |name: &String| name.eq_ignore_ascii_case(&write.command);
        // A person who looks for a `DEL` must learn that it was a flush.
        if !(write.is_flush || asked.commands.is_empty() || asked.commands.iter().any(is_named)) {
            return;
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
    })
    .await?;
    Ok(WriteList {
        archived_until: scanned.archived_until,
        gaps: scanned.gaps,
        ..list
    })
}
