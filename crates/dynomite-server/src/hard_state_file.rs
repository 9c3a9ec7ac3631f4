//! Saves and loads the replica's Raft hard state, which includes its term and vote.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use dynomite_protocol::store::volume::STORE_FOLDER;

use crate::volume_watch::WriteFailure;

/// The file's name. It must not change, because existing volumes have the file under this name.
const NAME: &str = "ballot";
/// The file's size, one disk sector. The file is overwritten in place, because rewriting one sector
/// needs no free space, and no commit of the file system's journal.
const SECTOR: usize = 512;
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

pub(crate) struct HardStateFile {
    dir: PathBuf,
    failure: WriteFailure,
    /// The modification time of the store's folder when that folder was last synced.
    store_synced: Option<SystemTime>,
}

impl HardStateFile {
    /// Opens the hard state file in `dir`. Also returns the saved hard state, which is empty if
    /// there is none.
    pub(crate) fn open(dir: &Path, failure: WriteFailure) -> (Self, Bytes) {
        let mut saved = Vec::new();
        let read = File::open(dir.join(NAME))
            .and_then(|it| it.take(SECTOR as u64).read_to_end(&mut saved));
        if let Some(error) = read.err().filter(|it| it.kind() != ErrorKind::NotFound) {
            tracing::warn!(dir = %dir.display(), %error, "cannot read the saved votes");
        }
        let file = Self {
            dir: dir.to_owned(),
            failure,
            store_synced: None,
        };
        (file, saved.into())
    }

    /// Saves the hard state. If that fails, deletes the file instead, and retries until the old
    /// state is gone from the disk.
    ///
    /// Deleting is safe, because a replica that starts without the file does not count towards a quorum
    /// until it is admitted again as a voter. So a full volume blocks no election.
    ///
    /// While this call blocks, the replica does not count towards a quorum, and its clients' requests go
    /// to other replicas.
    pub(crate) fn replace(&mut self, hard_state: &[u8]) {
        let mut is_first = true;
        while let Err(error) = self
            .sync_store_folder()
            .and_then(|()| self.write(hard_state))
        {
            if std::mem::take(&mut is_first) {
                tracing::warn!(dir = %self.dir.display(), %error, "cannot save the votes: check the data volume");
            }
            self.failure.note(&error);
            if self.remove() {
                return;
            }
            std::thread::sleep(RETRY_BACKOFF);
        }
    }

    /// Syncs the store's folder if its entries have changed. A store does not sync the directory
    /// entry of a new `appendonlydir`, and Redis 6 does not sync that of a rewritten file.
    ///
    /// Those entries must reach the disk before the hard state does. Once the hard state is saved, the
    /// replica counts towards the quorum for writes that must survive a power cut.
    fn sync_store_folder(&mut self) -> io::Result<()> {
        let folder = self.dir.with_file_name(STORE_FOLDER);
        let changed = fs::metadata(&folder).and_then(|it| it.modified()).ok();
        if changed.is_some() && changed != self.store_synced {
            File::open(folder)?.sync_all()?;
            self.store_synced = changed;
        }
        Ok(())
    }

    fn write(&self, hard_state: &[u8]) -> io::Result<()> {
        fs::create_dir_all(&self.dir)?;
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(self.dir.join(NAME))?;
        if file.metadata()?.len() == 0 {
            // Sync the file's folder and that folder's parent, because otherwise a new file may not
            // survive a power cut.
            for folder in std::path::absolute(&self.dir)?.ancestors().take(2) {
                File::open(folder)?.sync_all()?;
            }
        }
        let mut sector = hard_state.to_vec();
        sector.resize(SECTOR, 0);
        file.write_all_at(&sector, 0)?;
        file.sync_data()
    }

    /// Deletes the file, and returns whether it is gone from the disk. The directory is synced even
    /// if the file is already missing, because an earlier attempt may have deleted it without a
    /// successful sync.
    fn remove(&self) -> bool {
        let is_absent = |it: io::Error| {
            matches!(
                it.kind(),
                ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::IsADirectory
            )
        };
        let succeeds = |outcome: io::Result<()>| outcome.err().is_none_or(is_absent);
        succeeds(fs::remove_file(self.dir.join(NAME)))
            && succeeds(File::open(&self.dir).and_then(|it| it.sync_all()))
    }
}
