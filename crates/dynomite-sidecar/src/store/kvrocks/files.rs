//! Maintains Kvrocks' files: syncs them to disk, and keeps its logs from filling the volume.
//!
//! The sidecar must do the syncing. Kvrocks syncs its write-ahead log either with every write or
//! never, and it never syncs the files that it has copied from a primary.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use dynomite_protocol::store::volume::reserve;

use crate::site::Site;
use crate::volume::{bytes_below, make_room, measure};

pub(super) const DATABASE: &str = "db";
/// The directory in which a replica collects its donor's files.
pub(super) const PARTIAL_COPY: &str = "sync_checkpoint";
/// The directory of the checkpoint that peers copy. It exists while peers fetch this store's files,
/// and for half a minute afterwards.
const CHECKPOINT: &str = "checkpoint";

/// The store does not delete a checkpoint that is younger than this.
const CHECKPOINT_RETENTION: Duration = Duration::from_secs(25);
/// An old (archived) write-ahead log of `RocksDB` is kept for this long, so that the engine can
/// still read it.
const ARCHIVE_RETENTION: Duration = Duration::from_mins(1);
/// How long the old write-ahead logs are kept after a peer has fetched this store's files. The peer
/// needs the logs to catch up.
const CATCH_UP_WINDOW: Duration = Duration::from_hours(1);
/// Size limit for the `LOG` file, the text log of `RocksDB`. `RocksDB` itself would let the file
/// grow to 3 GiB.
const TEXT_LOG_BYTES: u64 = 16 << 20;

/// Identifies the database directory whose files were last synced in full, by its inode and
/// creation time. A copy from a donor replaces the directory, and so changes these values. The
/// periodic file maintenance and the store's client share this state, because syncing a large
/// database takes longer than a command's timeout.
static SYNCED: Mutex<Option<(u64, Option<SystemTime>)>> = Mutex::new(None);

pub(super) struct Files {
    directory: PathBuf,
    copied_at: Option<Instant>,
}

impl Files {
    pub(super) fn new(directory: PathBuf) -> Self {
        Self {
            directory,
            copied_at: None,
        }
    }

    pub(super) fn tend(&mut self) -> io::Result<()> {
        // Trim and sync even if one of the two fails. On a full volume either step may fail, and
        // the other is still needed.
        let trimmed = unless_gone(self.trim());
        unless_gone(self.sync()).and(trimmed)
    }

    fn sync(&self) -> io::Result<()> {
        sync_new_database(&self.directory)?;
        let is_log = |path: &Path| path.extension().is_some_and(|it| it == "log");
        sync_folder(&self.directory.join(DATABASE), is_log)
    }

    fn trim(&mut self) -> io::Result<()> {
        for (path, facts) in list(&self.directory.join(DATABASE), "LOG")? {
            if !path.ends_with("LOG") {
                fs::remove_file(path)?;
            } else if facts.blocks() * 512 > TEXT_LOG_BYTES {
                File::options().write(true).open(path)?.set_len(0)?;
            }
        }
        let volume = measure(&self.directory)?;
        self.trim_archive(volume.free_bytes, reserve(volume.capacity_bytes))
    }

    /// Trims the old (archived) write-ahead logs of `RocksDB`. They are kept longer while a peer
    /// copies this store, because the peer needs the logs since its checkpoint. Even then, the logs
    /// may use only half of the available space.
    fn trim_archive(&mut self, free: u64, reserve: u64) -> io::Result<()> {
        if self.directory.join(CHECKPOINT).exists() {
            self.copied_at = Some(Instant::now());
        }
        let is_copied = self
            .copied_at
            .is_some_and(|at| at.elapsed() < CATCH_UP_WINDOW);
        let mut logs = list(&self.directory.join(DATABASE).join("archive"), "")?;
        logs.retain(|(_, facts)| facts.len() > 0);
        // Sort by the name's length first, because the names are numbers with six or more digits.
        logs.sort_by_cached_key(|(path, _)| (path.as_os_str().len(), path.clone()));
        let mut bytes: u64 = logs.iter().map(|(_, facts)| facts.len()).sum();
        let limit = (free + bytes).saturating_sub(reserve) / 2;
        // Keep the newest file, because the engine may be about to open it.
        logs.pop();
        for (path, facts) in logs {
            let is_old = facts
                .modified()?
                .elapsed()
                .is_ok_and(|age| age > ARCHIVE_RETENTION);
            if bytes <= limit && (is_copied || !is_old) {
                break;
            }
            // Replace the file with an empty file instead of deleting it. `RocksDB` keeps track of
            // a file until it deletes the file itself, and it deletes empty files. Do not truncate
            // in place, because that would also empty a checkpoint's hard link to the file.
            let empty = self.directory.join("empty");
            let replaced = File::create(&empty).and_then(|_| fs::rename(&empty, &path));
            replaced.or_else(|_| fs::remove_file(&path))?;
            bytes -= facts.len();
        }
        Ok(())
    }
}

/// Syncs a copied or restored database to disk, unless the periodic file maintenance has already
/// done so.
pub(super) async fn sync_copy(directory: PathBuf) -> io::Result<()> {
    unless_gone(tokio::task::spawn_blocking(move || sync_new_database(&directory)).await?)
}

fn sync_new_database(directory: &Path) -> io::Result<()> {
    let synced = || SYNCED.lock().unwrap_or_else(PoisonError::into_inner);
    let database = directory.join(DATABASE);
    let facts = fs::metadata(&database)?;
    let folder = Some((facts.ino(), facts.created().ok()));
    if *synced() != folder {
        sync_folder(&database, |_| true)?;
        File::open(directory)?.sync_all()?;
        *synced() = folder;
    }
    Ok(())
}

fn sync_folder(folder: &Path, is_due: impl Fn(&Path) -> bool) -> io::Result<()> {
    for file in fs::read_dir(folder)? {
        let path = file?.path();
        if is_due(&path) {
            unless_gone(File::open(path).and_then(|file| file.sync_data()))?;
        }
    }
    File::open(folder)?.sync_all()
}

/// The comma-separated names of the files in the checkpoint that peers copy. Returns `None` if the
/// checkpoint contains any data, or is about to be deleted.
pub(super) fn empty_checkpoint(directory: &Path) -> Option<String> {
    let folder = directory.join(CHECKPOINT);
    let age = fs::metadata(&folder)
        .ok()?
        .modified()
        .ok()?
        .elapsed()
        .ok()?;
    let mut names = Vec::new();
    for (path, facts) in list(&folder, "").ok()? {
        // A non-empty file with an extension means data, because only tables, blobs and logs have
        // an extension.
        if path.extension().is_some() && facts.len() > 0 {
            return None;
        }
        names.push(path.file_name()?.to_str()?.to_owned());
    }
    (age < CHECKPOINT_RETENTION && names.iter().any(|it| it == "CURRENT")).then(|| names.join(","))
}

fn list(folder: &Path, prefix: &str) -> io::Result<Vec<(PathBuf, Metadata)>> {
    let files = fs::read_dir(folder)?.flatten();
    let named = files.filter(|file| file.file_name().to_string_lossy().starts_with(prefix));
    Ok(named
        .filter_map(|file| Some((file.path(), file.metadata().ok()?)))
        .collect())
}

/// Ignores a "not found" error, because the store creates, moves and deletes its files at any time.
fn unless_gone(outcome: io::Result<()>) -> io::Result<()> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}

/// Deletes the files of an unfinished copy from a donor. Otherwise the store would mistake a file
/// of an earlier checkpoint for the file of the same name in a later checkpoint.
pub(super) async fn discard_partial_copy(site: &Site) -> io::Result<()> {
    let folder = site.store_dir().join(PARTIAL_COPY);
    unless_gone(tokio::task::spawn_blocking(|| fs::remove_dir_all(folder)).await?)
}

/// Whether a copy of the donor's data fits on the volume beside the old data, or only after the old
/// data is deleted.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Room {
    BesideOldData,
    InPlaceOfOldData,
}

impl Room {
    /// Checks the free space for a copy of `bytes`. The check must come before the copy, because
    /// the store ignores write errors while it copies.
    pub(super) async fn for_copy(site: &Site, bytes: u64) -> io::Result<Self> {
        let site = site.clone();
        // Add a margin, because the donor keeps accepting writes.
        let needed = bytes.saturating_add(reserve(bytes) / 2);
        let measure = move || {
            let old = bytes_below(&site.store_dir().join(DATABASE));
            let mut free = make_room(&site, needed)?;
            if free < needed {
                free = make_room(&site, needed.saturating_sub(old))?;
            }
            Self::of(needed, free, old)
        };
        tokio::task::spawn_blocking(measure).await?
    }

    fn of(needed: u64, free: u64, old: u64) -> io::Result<Self> {
        let room = free.saturating_add(old);
        if needed <= free {
            Ok(Self::BesideOldData)
        } else if needed <= room {
            Ok(Self::InPlaceOfOldData)
        } else {
            let why = format!(
                "a copy needs {needed} bytes, and this node's volume has space for {room}: raise spec.storage.size"
            );
            Err(io::Error::new(ErrorKind::StorageFull, why))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_archive_keeps_what_a_reader_needs_and_the_volume_allows() {
        for (is_copied, free, expected) in [
            (false, 9000, [0, 0, 100, 100]),
            (true, 9000, [100; 4]),
            (true, 1200, [0, 100, 100, 100]),
            (true, 0, [0, 0, 0, 100]),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let at = |name: &str| directory.path().join(name);
            fs::create_dir_all(at("db/archive")).unwrap();
            let logs = [(999_998, 3), (999_999, 2), (1_000_000, 0), (1_000_001, 0)].map(
                |(number, age)| {
                    let path = at(&format!("db/archive/{number}.log"));
                    let file = File::create(&path).unwrap();
                    file.set_len(100).unwrap();
                    file.set_modified(SystemTime::now() - ARCHIVE_RETENTION * age)
                        .unwrap();
                    path
                },
            );
            fs::hard_link(&logs[0], at("link")).unwrap();
            if is_copied {
                fs::create_dir(at(CHECKPOINT)).unwrap();
            }
            Files::new(at("")).trim_archive(free, 1000).unwrap();
            let length = |path| fs::metadata(path).unwrap().len();
            assert_eq!(logs.map(length), expected, "{is_copied} {free}");
            assert_eq!(length(at("link")), 100);
        }
    }

    #[test]
    fn only_a_young_checkpoint_without_records_is_shared() {
        for (name, length, age, is_shared) in [
            ("000004.log", 0, 0, true),
            ("000004.log", 0, 1, false),
            ("000004.log", 9, 0, false),
            ("000007.sst", 9, 0, false),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let folder = directory.path().join(CHECKPOINT);
            fs::create_dir(&folder).unwrap();
            fs::write(folder.join("CURRENT"), "MANIFEST-000005").unwrap();
            fs::write(folder.join(name), vec![1; length]).unwrap();
            let made = SystemTime::now() - CHECKPOINT_RETENTION * age;
            File::open(folder).unwrap().set_modified(made).unwrap();
            assert_eq!(empty_checkpoint(directory.path()).is_some(), is_shared);
        }
    }

    #[test]
    fn text_logs_are_trimmed_and_data_stays() {
        let directory = tempfile::tempdir().unwrap();
        let mut files = Files::new(directory.path().to_owned());
        files.tend().expect("a store may have no files yet");
        let database = directory.path().join(DATABASE);
        fs::create_dir(&database).unwrap();
        for (name, length) in [("LOG", 17 << 20), ("LOG.old.1", 5), ("000004.log", 7)] {
            fs::write(database.join(name), vec![1; length]).unwrap();
        }
        files.tend().unwrap();
        assert_eq!(bytes_below(&database), 7);
    }

    #[tokio::test]
    async fn the_tables_of_a_copy_are_synced() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name| directory.path().join(name);
        for folder in [DATABASE, PARTIAL_COPY] {
            fs::create_dir(at(folder)).unwrap();
        }
        sync_copy(at("")).await.unwrap();
        // Add a link to `/dev/null`, which cannot be synced. An error then shows that a sync was
        // attempted.
        std::os::unix::fs::symlink("/dev/null", at(PARTIAL_COPY).join("000007.sst")).unwrap();
        fs::rename(at(PARTIAL_COPY), at(DATABASE)).unwrap();
        assert!(sync_copy(at("")).await.is_err());
    }

    #[test]
    fn old_data_goes_only_if_that_makes_room_for_the_copy() {
        assert_eq!(Room::of(60, 60, 40).unwrap(), Room::BesideOldData);
        assert_eq!(Room::of(60, 40, 60).unwrap(), Room::InPlaceOfOldData);
        assert_eq!(
            Room::of(60, 40, 10).unwrap_err().kind(),
            ErrorKind::StorageFull
        );
    }
}
