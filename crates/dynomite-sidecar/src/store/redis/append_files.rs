//! Finds the append-only files (AOF) of a store, and records which of them are flawed, for example
//! by a failed write.
//!
//! A flaw is recorded by a *mark*: an empty file in the store's directory. An empty file fits on a
//! full volume, and moves with the store's files. The mark's name consists of the flaw and the
//! flawed file, as in `failed.appendonly.aof.3.incr.aof`. An AOF rewrite removes the flawed file,
//! which clears the flaw.
//!
//! Until the mark can be written to the volume, a *note* records the flaw. The note is a file in
//! the pod's directory for sockets, outside the data volume.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use dynomite_lifecycle::FileFlaw;

use crate::site::Site;

const FOLDER: &str = "appendonlydir";
/// The only append-only file of Redis 6. A rewrite gives the new file the same name.
const SINGLE: &str = "appendonly.aof";
/// The file that a store appends to after a full sync, until its AOF rewrite has ended. The AOF
/// manifest does not list this file.
const UNLISTED: &str = "temp-appendonly.aof.incr";
const MARKS: [(&str, FileFlaw); 2] = [
    ("failed.", FileFlaw::FailedWrite),
    ("loaded.", FileFlaw::Loaded),
];

/// Serialises access to the marker files that record flaws. When an append-only file is replaced,
/// its marker is created before the new file is renamed. Another thread must not delete that marker
/// as stale meanwhile.
static IN_USE: Mutex<()> = Mutex::new(());

pub(super) struct AppendFiles {
    store: PathBuf,
    note: PathBuf,
    _turn: MutexGuard<'static, ()>,
}

/// Records a failed AOF write in the *note*, a marker file outside the data volume. Does not touch
/// the data volume, which may hang.
pub(super) fn note_failed_write(site: &Site) {
    if let Err(error) = File::create(site.failed_write_note()) {
        tracing::error!(%error, "cannot note the store's failed write");
    }
}

impl AppendFiles {
    pub(super) fn of(site: &Site) -> Self {
        Self {
            store: site.store_dir(),
            note: site.failed_write_note(),
            _turn: IN_USE.lock().unwrap_or_else(PoisonError::into_inner),
        }
    }

    /// The files with commands, in the order in which the store loads them. The store appends to
    /// the last file.
    pub(super) fn list(&self) -> io::Result<Vec<PathBuf>> {
        let folder = self.store.join(FOLDER);
        let mut files = match fs::read_to_string(folder.join("appendonly.aof.manifest")) {
            Ok(manifest) => {
                let lines = manifest.lines().filter(|it| it.contains(" type i"));
                lines
                    .filter_map(|it| Some(folder.join(it.split(' ').nth(1)?)))
                    .collect()
            }
            Err(error) if error.kind() == ErrorKind::NotFound => vec![self.store.join(SINGLE)],
            Err(error) => return Err(error),
        };
        files.retain(|it: &PathBuf| it.is_file());
        Ok(files)
    }

    /// The size of all files that the store loads.
    pub(super) fn bytes(&self) -> u64 {
        let single = fs::metadata(self.store.join(SINGLE)).map_or(0, |it| it.len());
        single + crate::volume::bytes_below(&self.store.join(FOLDER))
    }

    /// Returns the flaw of the append-only files, if any. Flaws are recorded in marker files. This
    /// also moves a temporary marker (the note) onto the data volume, and removes the markers of
    /// deleted files.
    pub(super) fn flaw(&self) -> io::Result<Option<FileFlaw>> {
        let mut flaw = None;
        if self.note.exists() {
            let is_listed = !self.store.join(FOLDER).join(UNLISTED).exists();
            if !is_listed || self.keep_note().is_err() {
                flaw = Some(FileFlaw::FailedWrite);
            }
        }
        for entry in fs::read_dir(&self.store)? {
            let name = entry?.file_name();
            let name = name.to_str().unwrap_or_default();
            let read = |(prefix, flaw): (&str, FileFlaw)| Some((name.strip_prefix(prefix)?, flaw));
            let Some((marked, found)) = MARKS.into_iter().find_map(read) else {
                continue;
            };
            if self
                .list()?
                .iter()
                .any(|it| id(it, it).is_ok_and(|it| it == marked))
            {
                flaw = flaw.max(Some(found));
            } else {
                fs::remove_file(self.store.join(name))?;
            }
        }
        Ok(flaw)
    }

    /// Replaces the note (the temporary marker of a failed write) with a marker on the data volume.
    /// Deletes the note first, so that a new note is not lost if another write fails meanwhile.
    fn keep_note(&self) -> io::Result<()> {
        fs::remove_file(&self.note)?;
        self.mark_last(FileFlaw::FailedWrite)
            .or_else(|error| File::create(&self.note).and(Err(error)))
    }

    pub(super) fn mark_last(&self, flaw: FileFlaw) -> io::Result<()> {
        self.list()?
            .last()
            .map_or(Ok(()), |it| self.mark(it, it, flaw))
    }

    /// Marks the file at `path` as flawed. `content` is the file that has that path now, or is
    /// about to be renamed to it.
    pub(super) fn mark(&self, path: &Path, content: &Path, flaw: FileFlaw) -> io::Result<()> {
        for (prefix, _) in MARKS.into_iter().filter(|(_, it)| *it == flaw) {
            File::create(self.store.join(format!("{prefix}{}", id(path, content)?)))?;
        }
        File::open(&self.store)?.sync_all()
    }

    /// Removes the temporary files of rewrites and saves that a crash has interrupted. The store
    /// never removes them itself.
    pub(super) fn remove_leftovers(&self) -> io::Result<()> {
        let folders = [self.store.clone(), self.store.join(FOLDER)];
        let entries = folders.iter().flat_map(fs::read_dir).flatten().flatten();
        entries
            .filter(|it| it.file_name().to_string_lossy().starts_with("temp-"))
            .try_for_each(|it| fs::remove_file(it.path()))
    }
}

fn id(path: &Path, content: &Path) -> io::Result<String> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    Ok(match &*name {
        SINGLE => format!("{name}.{}", fs::metadata(content)?.ino()),
        _ => name.into_owned(),
    })
}
