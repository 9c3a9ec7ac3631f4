//! The append-only files of a store, and the markers that record their flaws, such as a failed
//! write.
//!
//! A *mark* is an empty file in the store's directory, so it fits on a full volume, and moves with
//! the store's files. Its name consists of the flaw and the flawed file, as in
//! `failed.appendonly.aof.3.incr.aof`. An AOF rewrite removes the flawed file, which clears the
//! flaw. Until the mark can be written to the volume, a *note* records the flaw: a file beside the
//! launcher's socket.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use dynomite_lifecycle::FileFlaw;

use crate::site::Site;

const FOLDER: &str = "appendonlydir";
/// Redis 6 has only this file, and a rewrite gives the new file the same name.
const SINGLE: &str = "appendonly.aof";
/// After a copy, a store appends to this file until its rewrite has ended.
const UNLISTED: &str = "temp-appendonly.aof.incr";
const MARKS: [(&str, FileFlaw); 2] = [
    ("failed.", FileFlaw::FailedWrite),
    ("loaded.", FileFlaw::Loaded),
];

/// Serialises access to the marks. When a file is replaced, its mark is created before the new file
/// gets its name, and another thread must not delete that mark as stale meanwhile.
static IN_USE: Mutex<()> = Mutex::new(());

pub(super) struct AppendFiles {
    store: PathBuf,
    note: PathBuf,
    _turn: MutexGuard<'static, ()>,
}

/// Records a failed write in the note. Does not touch the data volume, which may hang.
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

    /// Returns the flaw of the files, if any. Also converts a note into a mark, and removes the
    /// marks of files that have been deleted.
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

    /// Converts the note into a mark. The note is deleted first, so that a new note that the
    /// launcher writes meanwhile is not lost.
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
