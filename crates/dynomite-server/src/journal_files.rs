//! Writes and syncs the files of the *journal*. The journal holds the writes that this datacenter
//! has acknowledged itself, until the home has confirmed them. So these files are synced to disk,
//! unlike those of the replication backlog.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

/// How many directories to sync: the journal's folder, the engine's directory, and the volume's
/// root. Each may have a new entry.
const DIRECTORIES: usize = 3;

/// The files with the acknowledged writes that the home has not confirmed yet. One thread appends
/// to them while another thread syncs them.
pub(crate) struct JournalFiles {
    folder: PathBuf,
    /// The files that were written since the last sync began.
    unsynced: Mutex<BTreeMap<String, Arc<File>>>,
    /// The error of the last failed sync. The next append returns this error, so that it appears in
    /// the node's status.
    failure: Mutex<Option<io::ErrorKind>>,
}

impl JournalFiles {
    pub(crate) fn new(folder: PathBuf) -> Self {
        Self {
            folder,
            unsynced: Mutex::default(),
            failure: Mutex::default(),
        }
    }

    fn unsynced(&self) -> MutexGuard<'_, BTreeMap<String, Arc<File>>> {
        self.unsynced.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn failure(&self) -> MutexGuard<'_, Option<io::ErrorKind>> {
        self.failure.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn append(&self, name: &str, pieces: &[Bytes]) -> io::Result<()> {
        let open = self.unsynced().get(name).cloned();
        let file = open.map_or_else(|| self.open(name), Ok)?;
        let mut writer = BufWriter::new(&*file);
        pieces
            .iter()
            .try_for_each(|piece| writer.write_all(piece))?;
        writer.flush()?;
        // Mark the file as unsynced after writing, not before, because a concurrent sync may remove
        // it from the map meanwhile.
        self.unsynced().insert(name.to_owned(), Arc::clone(&file));
        self.failure().take().map_or(Ok(()), |it| Err(it.into()))
    }

    fn open(&self, name: &str) -> io::Result<Arc<File>> {
        fs::create_dir_all(&self.folder)?;
        File::options()
            .append(true)
            .create(true)
            .open(self.folder.join(name))
            .map(Arc::new)
    }

    /// Closes a file that is about to be removed.
    pub(crate) fn forget(&self, name: &str) {
        self.unsynced().remove(name);
    }

    /// Syncs all earlier appends. If there are none, it does not touch the volume.
    pub(crate) fn sync(&self) -> io::Result<()> {
        let files = std::mem::take(&mut *self.unsynced());
        if files.is_empty() {
            return Ok(());
        }
        let mut outcome = Ok(());
        for file in files.values() {
            outcome = outcome.and(file.sync_data());
        }
        if let Err(error) = &outcome {
            *self.failure() = Some(error.kind());
        }
        for directory in std::path::absolute(&self.folder)?
            .ancestors()
            .take(DIRECTORIES)
        {
            File::open(directory)?.sync_all()?;
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_append_is_followed_by_one_sync() {
        let folder = std::env::temp_dir().join(format!("dyn-{}-journal", std::process::id()));
        let files = JournalFiles::new(folder.clone());
        for piece in ["a", "b"] {
            files.append("kept", &[piece.into(), "-".into()]).unwrap();
            files.sync().unwrap();
        }
        assert_eq!(fs::read(folder.join("kept")).unwrap(), b"a-b-");

        // `/dev/null` accepts writes but fails a sync, so the test can see that a sync was
        // attempted.
        std::os::unix::fs::symlink("/dev/null", folder.join("device")).unwrap();
        for follows_failure in [false, true] {
            assert_eq!(
                files.append("device", &["c".into()]).is_err(),
                follows_failure
            );
            assert!(files.sync().is_err());
            files.sync().unwrap();
        }
        fs::remove_dir_all(folder).unwrap();
    }
}
