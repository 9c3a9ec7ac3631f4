//! The file `hard_state`, which has the replica's hard state.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use dynomite_protocol::store::volume::STORE_FOLDER;

use crate::volume_watch::WriteFailure;

/// Volumes of earlier releases have the file under this name.
const NAME: &str = "ballot";
/// The hard state is overwritten in place: one sector needs no new room, and no commit of the file system.
const SECTOR: usize = 512;
const RETRY: Duration = Duration::from_secs(1);

pub(crate) struct HardStateFile {
    dir: PathBuf,
    failure: WriteFailure,
    /// The last change of the store's folder that is known to be on disk.
    store_synced: Option<SystemTime>,
}

impl HardStateFile {
    /// Returns the saved hard state too, which is empty if there is none.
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

    /// Returns once no earlier hard state is left. A missing hard state only costs the next start an admission, so a
    /// full volume stops no election. Until then the replica does not count, and sends its clients elsewhere.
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
            std::thread::sleep(RETRY);
        }
    }

    /// A store does not sync the name of a new `appendonlydir`, and Redis 6 not that of a rewritten file. A
    /// durable replica saves a hard state before it counts, so those names go first.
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
            // A new file and its new folder are on disk only once their parents are.
            for folder in std::path::absolute(&self.dir)?.ancestors().take(2) {
                File::open(folder)?.sync_all()?;
            }
        }
        let mut sector = hard_state.to_vec();
        sector.resize(SECTOR, 0);
        file.write_all_at(&sector, 0)?;
        file.sync_data()
    }

    /// Returns whether no hard state is on the disk. An earlier try may have removed the file only from the cache.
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
