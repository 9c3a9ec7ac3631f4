//! Keeps a store's old files for a while after a copy from a donor has replaced them. The old files
//! may contain writes that the donor does not have.
//!
//! Each set of files is stored in `kept-aside/<time>` on the data volume. To read a set, start a
//! store in a copy of that directory.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use dynomite_api::contract::{NodeReport, SnapshotState};
use jiff::{SignedDuration, Timestamp};

use super::disk::DiskError;
use crate::site::Site;
use crate::volume::{bytes_below, make_room};

/// How long the files are kept.
const FILE_RETENTION: SignedDuration = SignedDuration::from_hours(7 * 24);
const NAME: &str = "%Y%m%dT%H%M%SZ";

fn directory(site: &Site) -> PathBuf {
    site.data_dir.join("kept-aside")
}

pub(super) fn set_path(site: &Site, now: Timestamp) -> PathBuf {
    directory(site).join(now.strftime(NAME).to_string())
}

/// Moves the store's files into `kept-aside`, where they replace any files kept earlier. Fails if
/// the volume does not have enough free space for a new copy of the data beside them.
pub(super) fn keep(site: &Site, now: Timestamp) -> Result<(), DiskError> {
    let (aside, store) = (directory(site), site.store_dir());
    let failed = |source| DiskError::Move {
        path: aside.clone(),
        source,
    };

    let (own, older) = (bytes_below(&store), bytes_below(&aside));
    // Require twice the size of the files, because an AOF rewrite needs space for two append-only
    // files.
    let needed = own.saturating_mul(2);
    let free = make_room(site, needed.saturating_sub(older)).map_err(failed)?;
    if free.saturating_add(older) < needed {
        return Err(DiskError::NoRoom { needed, free });
    }
    let set = set_path(site, now);
    let move_files = || fs::create_dir_all(&aside).and_then(|()| fs::rename(&store, &set));
    let is_full =
        |moved: &io::Result<()>| matches!(moved, Err(it) if it.kind() == ErrorKind::StorageFull);
    let mut moved = move_files();
    if is_full(&moved) && older > 0 {
        moved = remove(&aside).and_then(|()| move_files());
    }
    if is_full(&moved) {
        return Err(DiskError::NoRoom { needed, free });
    }
    moved.map_err(failed)?;
    // Delete the files kept earlier only after the move, because a failed move would otherwise lose
    // both generations of files.
    let sets = fs::read_dir(&aside).into_iter().flatten().flatten();
    for older in sets.map(|it| it.path()).filter(|it| *it != set) {
        if let Err(error) = remove(&older) {
            tracing::error!(path = %older.display(), %error, "cannot remove kept files");
        }
    }
    // Only log an error here. A reported failure would cause a retry, which would replace the kept
    // files with an empty directory.
    if let Err(error) = fs::create_dir_all(&store) {
        tracing::error!(path = %store.display(), %error, "cannot create the store's directory");
    }
    Ok(())
}

/// Deletes the store's old files that were kept aside. That happens after a newer backup of this
/// node, when the files are too old, or when the store's disk is full.
pub(super) fn release(site: &Site, report: &NodeReport) {
    let aside = directory(site);
    let Some(since) = kept_since(&aside) else {
        return;
    };
    let snapshot = report.snapshot.as_ref();
    let saved = snapshot.is_some_and(|snapshot| {
        matches!(snapshot.state, SnapshotState::Done { .. }) && snapshot.started_at > since
    });
    let complaint = report
        .store
        .as_ref()
        .and_then(|store| store.complaint.as_ref());
    let is_full = complaint.is_some_and(|complaint| complaint.contains("No space left"));
    let is_old = report.at.duration_since(since) > FILE_RETENTION;
    if !(saved || is_full || is_old) {
        return;
    }
    match remove(&aside) {
        Ok(()) => {
            tracing::info!(path = %aside.display(), saved, is_full, is_old, "removed kept files");
        }
        Err(error) => tracing::error!(path = %aside.display(), %error, "cannot remove kept files"),
    }
}

/// When the store's files were last moved aside.
fn kept_since(aside: &Path) -> Option<Timestamp> {
    let times = fs::read_dir(aside).ok()?.flatten().filter_map(|set| {
        let text = set.file_name().to_str()?.replace('Z', "+0000");
        Timestamp::strptime("%Y%m%dT%H%M%S%z", text).ok()
    });
    times.max()
}

fn remove(aside: &Path) -> io::Result<()> {
    match fs::remove_dir_all(aside) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::{SnapshotReport, StoreFacts};

    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).expect("in range")
    }

    #[test]
    fn a_failed_move_leaves_the_older_set() {
        let directory = tempfile::tempdir().expect("a directory");
        let site = crate::fixture::site_in(directory.path());
        fs::write(site.store_dir().join("dump.rdb"), "older").expect("can be written");
        keep(&site, at(1000)).expect("there is room");
        fs::remove_dir(site.store_dir()).expect("is empty");
        let failed = keep(&site, at(2000));
        assert!(matches!(failed, Err(DiskError::Move { .. })), "{failed:?}");
        let older = site.data_dir.join("kept-aside/19700101T001640Z/dump.rdb");
        assert!(older.exists());
    }

    #[test]
    fn one_set_is_kept_until_a_backup_has_succeeded_it_or_there_is_no_room() {
        let directory = tempfile::tempdir().expect("a directory");
        let site = crate::fixture::site_in(directory.path());
        let log = site.data_dir.join("store/appendonly.aof");
        for (round, second) in [("first", 1000), ("second", 2000)] {
            fs::write(&log, round).expect("can be written");
            keep(&site, at(second)).expect("there is room");
            assert!(!log.exists() && site.store_dir().is_dir());
        }
        let kept = site
            .data_dir
            .join("kept-aside/19700101T003320Z/appendonly.aof");
        assert_eq!(fs::read_to_string(&kept).expect("is kept"), "second");
        let quiet = |second| NodeReport::new("ring-a-0", "uid", "1", at(second));
        let saved = |began| NodeReport {
            snapshot: Some(SnapshotReport {
                backup: "b".to_owned(),
                attempt: 0,
                started_at: at(began),
                bytes: 1,
                stored_bytes: 1,
                state: SnapshotState::Done {
                    entry: serde_json::Value::Null,
                },
            }),
            ..quiet(4000)
        };
        let full = NodeReport {
            store: Some(StoreFacts {
                complaint: Some(
                    "MISCONF Errors writing to the AOF file: No space left on device".to_owned(),
                ),
                ..StoreFacts::default()
            }),
            ..quiet(4000)
        };
        let week = 7 * 86_400;
        for (report, stays) in [
            (&quiet(4000), true),
            (&saved(1500), true),
            (&quiet(2000 + week), true),
            (&saved(3000), false),
            (&full, false),
            (&quiet(2001 + week), false),
        ] {
            release(&site, report);
            assert_eq!(kept.exists(), stays, "{report:?}");
            if !stays {
                fs::write(&log, "again").expect("can be written");
                keep(&site, at(2000)).expect("there is room");
            }
        }
    }
}
