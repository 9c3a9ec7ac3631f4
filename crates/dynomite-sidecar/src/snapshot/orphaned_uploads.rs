//! Finds and aborts orphaned multipart uploads. An upload is orphaned if its sidecar was killed, or
//! if the operator has abandoned its snapshot attempt.

use std::time::Duration;

use dynomite_bucket::Bucket;
use dynomite_protocol::token::Token;
use dynomite_snapshot::layout::{BackupObject, Directory, Found, find};
use jiff::Timestamp;

/// The age at which another backup's unfinished upload counts as orphaned.
const MAX_UPLOAD_AGE: Duration = Duration::from_hours(24);

/// How long the cleanup of orphaned uploads may delay a snapshot.
const SWEEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether the upload to `key` is orphaned, as seen by a node that starts `attempt` in the backup
/// `directory`. An earlier attempt for the same token is orphaned, because the operator has
/// abandoned it. An upload of another backup of this ring is orphaned once it is over a day old. If
/// the storage does not report when an upload began, the start time of its backup is used.
fn is_orphaned(
    directory: &Directory,
    attempt: (Token, u32),
    key: &str,
    begun: Option<Timestamp>,
    now: Timestamp,
) -> bool {
    let Found::Ours(found, object) = find(directory.place.prefix(), key) else {
        return false;
    };
    if found.place != directory.place {
        return false;
    }
    if found.id != directory.id {
        let begun = begun.unwrap_or(found.id.started());
        let age = Duration::try_from(now.duration_since(begun));
        return age.is_ok_and(|age| age > MAX_UPLOAD_AGE);
    }
    let (own, this) = attempt;
    matches!(object, BackupObject::Snapshot { token, attempt, .. } if token == own && attempt < this)
}

/// Aborts the multipart uploads that killed sidecars have left behind. They use space, but do not
/// appear in a listing of objects. A failure here does not stop the snapshot.
pub(super) async fn sweep(bucket: &Bucket, directory: &Directory, attempt: (Token, u32)) {
    let now = Timestamp::now();
    let place = directory.place.to_string();
    let left = |key: &str, begun| is_orphaned(directory, attempt, key, begun, now);
    let swept = bucket.end_uploads(&place, left);
    match tokio::time::timeout(SWEEP_TIMEOUT, swept).await {
        Ok(Ok(0)) => {}
        Ok(Ok(uploads)) => tracing::info!(uploads, place, "aborted orphaned uploads"),
        Ok(Err(error)) => tracing::info!(%error, "cannot abort orphaned uploads"),
        Err(_) => tracing::info!(place, "the search for orphaned uploads timed out"),
    }
}

#[cfg(test)]
mod tests {
    use dynomite_snapshot::layout::{BackupId, Place};
    use jiff::SignedDuration;

    use super::*;

    #[test]
    fn only_abandoned_uploads_are_orphaned() {
        let now: Timestamp = "2026-11-20T12:00:00Z".parse().expect("a time");
        let directory = |prefix: &str, cluster: &str, uid: &str, day: &str| {
            let started = format!("{day}T02:30:00Z").parse().expect("a time");
            Directory {
                place: Place::new(prefix, "shop", cluster, uid).expect("fine"),
                id: BackupId::new(started, 7, "nightly").expect("fine"),
            }
        };
        let (today, yesterday) = ("2026-11-20", "2026-11-19");
        let own = directory("team", "ring", "u", today);
        let before = directory("team", "ring", "u", yesterday);
        let an_hour = SignedDuration::from_hours(1);
        let a_day = SignedDuration::from_hours(24);
        let more = a_day + SignedDuration::from_secs(1);
        let table = [
            // This node starts its third attempt (number 2), so its earlier attempts in this backup
            // are orphaned at once.
            (&own, "5-0.rdb", SignedDuration::ZERO, true),
            (&own, "5-1.rdb.zst.enc", SignedDuration::ZERO, true),
            (&own, "5-2.rdb", more, false),
            (&own, "5-3.rdb", more, false),
            // Uploads for other tokens are kept, because other nodes clean up their own uploads.
            (&own, "7-0.rdb", more, false),
            (&own, "manifest.json", more, false),
            // Another backup's upload is kept for a day, because another operator may still be
            // taking that backup.
            (&before, "5-0.rdb", an_hour, false),
            (&before, "5-0.rdb", a_day, false),
            (&before, "5-0.rdb", more, true),
            (&before, "7-9.rdb.zst", more, true),
            // An upload from the future is kept, as after the clock was set back.
            (&before, "5-0.rdb", -more, false),
            // Uploads of other rings are kept, including those of a deleted ring of the same name.
            // So are objects that belong to no backup.
            (
                &directory("team", "other", "u", yesterday),
                "5-0.rdb",
                more,
                false,
            ),
            (
                &directory("team", "ring", "v", yesterday),
                "5-0.rdb",
                more,
                false,
            ),
            (
                &directory("mates", "ring", "u", yesterday),
                "5-0.rdb",
                more,
                false,
            ),
            (&own, "video.mp4", more, false),
        ];
        for (directory, object, age, left) in table {
            let key = format!("{directory}{object}");
            let found = is_orphaned(&own, (Token(5), 2), &key, Some(now - age), now);
            assert_eq!(found, left, "{key}, begun {age} ago");
        }
        for (directory, now, left) in [
            (&own, now, true),
            (&before, now, true),
            (&before, now - a_day, false),
        ] {
            let key = format!("{directory}5-0.rdb");
            let found = is_orphaned(&own, (Token(5), 2), &key, None, now);
            assert_eq!(found, left, "{key} without a time, at {now}");
        }
    }
}
