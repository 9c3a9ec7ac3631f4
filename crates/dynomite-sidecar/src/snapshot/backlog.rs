//! Reads committed log entries from the replication backlog, the files of recent writes that the
//! engine keeps on the volume.

use std::cell::RefCell;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use dynomite_bucket::BufferPool;
use dynomite_order::{BacklogReader, Continuation};
use dynomite_protocol::archive::{ArchivedEntry, Stamp};
use dynomite_protocol::cursor::Cursor;
use dynomite_protocol::order::{BACKLOG_FOLDER, LOG_FOLDER};

use crate::memory_limit;
use crate::site::Site;

/// The usual size limit of one file of the replication backlog. A file is larger only if it
/// contains one large write.
const USUAL_FILE: u64 = 4 << 20;
/// The memory that the sidecar needs besides large backlog files, including the buffers of two
/// uploads.
const OTHER_MEMORY: u64 = 96 << 20;

/// Why the replication backlog could not supply the requested log entries.
pub(super) enum Missing {
    /// The backlog ends before the requested log position.
    Behind,
    Gap,
    /// Reading the next file needs a memory limit of this many bytes.
    Memory(u64),
    Unreadable(io::Error),
}

impl From<io::Error> for Missing {
    fn from(error: io::Error) -> Self {
        Self::Unreadable(error)
    }
}

/// The log entries that were read from one file of the replication backlog.
pub(super) struct Reading {
    pub(super) entries: Vec<ArchivedEntry>,
    /// The memory that the entries occupy.
    pub(super) bytes: usize,
    /// Whether the backlog had no later entries.
    pub(super) is_last: bool,
}

pub(super) struct Backlog {
    folder: PathBuf,
    buffers: BufferPool,
    /// The name and the length of the file that was read last. The names of later files sort after
    /// it.
    last_read: (String, usize),
}

impl Backlog {
    pub(super) fn of(site: &Site) -> Self {
        Self {
            folder: site.data_dir.join(LOG_FOLDER).join(BACKLOG_FOLDER),
            buffers: BufferPool::default(),
            last_read: Default::default(),
        }
    }

    pub(super) fn release_buffers(&self) {
        self.buffers.release();
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path, &BufferPool) -> Result<T, Missing> + Send + 'static,
    ) -> Result<T, Missing> {
        let (folder, buffers) = (self.folder.clone(), self.buffers.clone());
        tokio::task::spawn_blocking(move || work(&folder, &buffers))
            .await
            .map_err(io::Error::from)?
    }

    pub(super) async fn after(&mut self, cursor: Cursor) -> Result<Reading, Missing> {
        let (reading, file) = self
            .blocking(move |folder, buffers| entries_after(folder, buffers, cursor))
            .await?;
        self.last_read = file;
        Ok(reading)
    }

    /// The newest log entry with a timestamp. A new chain (a gap-free run of archived writes) can
    /// begin at this entry.
    pub(super) async fn newest_stamp(&self) -> Result<Option<(Cursor, Stamp)>, Missing> {
        self.blocking(|folder, buffers| {
            BacklogReader::new(list(folder, "")?, |name: &str| read(folder, name, buffers))
                .newest_stamp()
        })
        .await
    }

    /// Returns once the replication backlog has grown by `bytes` since the last read. Checks once
    /// per `interval`.
    pub(super) async fn grows_by(&self, bytes: u64, interval: Duration) {
        loop {
            tokio::time::sleep(interval).await;
            let (name, read) = self.last_read.clone();
            let files = self
                .blocking(move |folder, _| Ok(list(folder, &name)?))
                .await;
            if files.iter().flatten().map(|it| it.1).sum::<u64>() > bytes + read as u64 {
                return;
            }
        }
    }
}

fn entries_after(
    folder: &Path,
    buffers: &BufferPool,
    cursor: Cursor,
) -> Result<(Reading, (String, usize)), Missing> {
    let files = list(folder, "")?;
    let newest = files.iter().map(|it| &it.0).max().cloned();
    let last_read = RefCell::default();
    let found = BacklogReader::new(files, |name: &str| {
        read(folder, name, buffers)
            .inspect(|it| *last_read.borrow_mut() = (name.to_owned(), it.len()))
    })
    .after(cursor)?;
    let entries = match found {
        Continuation::Entries(entries) => entries,
        Continuation::End => Vec::new(),
        Continuation::Behind => return Err(Missing::Behind),
        Continuation::Broken => return Err(Missing::Gap),
    };
    let (name, length) = last_read.into_inner();
    let reading = Reading {
        bytes: length + size_of_val(&entries[..]),
        is_last: entries.is_empty() || newest.as_ref() == Some(&name),
        entries,
    };
    Ok((reading, (name, length)))
}

/// The names and lengths of the backlog files whose names sort at or after `first`.
fn list(folder: &Path, first: &str) -> io::Result<Vec<(String, u64)>> {
    let files = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        files => files?,
    };
    let is_wanted =
        |name: &String| name.starts_with(|it: char| it.is_ascii_digit()) && name.as_str() >= first;
    let files = files.flatten().filter_map(|file| {
        let name = file.file_name().into_string().ok().filter(is_wanted)?;
        Some((name, file.metadata().ok()?.len()))
    });
    Ok(files.collect())
}

fn read(folder: &Path, name: &str, buffers: &BufferPool) -> Result<Bytes, Missing> {
    let file = match File::open(folder.join(name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Bytes::new()),
        file => file?,
    };
    let length = file.metadata()?.len();
    // Require twice the file's length in memory, because the log archiver and a snapshot may read
    // the file at the same time.
    let needed = 2 * length + OTHER_MEMORY;
    if length > USUAL_FILE && memory_limit::own().is_some_and(|limit| limit < needed) {
        return Err(Missing::Memory(needed));
    }
    let mut content = buffers.take(length.try_into().unwrap_or_default());
    file.take(length).read_to_end(&mut content)?;
    Ok(buffers.share(content))
}
