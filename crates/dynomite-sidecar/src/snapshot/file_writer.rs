//! Writes and syncs a file on background threads while its content is still being produced.
//!
//! ```text
//! unpack, verify ──full buffers──▶ thread: write ──every 32 MiB──▶ thread: sync ──▶ disk
//!                ◀─empty buffers──
//! ```
//!
//! Syncing early leaves little to sync at the end. And if the volume is slower than the network,
//! the caller waits less, because writing and syncing overlap.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::mpsc::sync_channel;
use std::thread;

use tokio::sync::mpsc;
use tokio::task::{JoinHandle, spawn_blocking};

use crate::job_failure::{JobFailure, unwritable};

/// How many full buffers may queue for the disk.
const WAITING: usize = 8;
/// Bytes between two syncs. Writing continues during a sync, but at most three times this amount is
/// unsynced.
const SYNC: usize = 32 << 20;

/// A buffer is handed over to the writer when it has at least this many bytes.
pub(super) const BUFFER: usize = 256 << 10;

pub(super) trait Out: Send {
    /// Append data to this buffer, then call [`pass`](Self::pass).
    fn buffer(&mut self) -> &mut Vec<u8>;

    /// Hands the buffer over to the writer, and starts a new buffer.
    fn hand_over(&mut self) -> impl Future<Output = Result<(), JobFailure>> + Send;

    /// Hands the buffer over once it is full.
    fn pass(&mut self) -> impl Future<Output = Result<(), JobFailure>> + Send {
        async {
            if self.buffer().len() < BUFFER {
                return Ok(());
            }
            self.hand_over().await
        }
    }
}

/// A file that background threads are writing. Dropping this value before `close` leaves a partial
/// file.
pub(super) struct FileWriter {
    filling: Vec<u8>,
    full: mpsc::Sender<Vec<u8>>,
    empty: mpsc::Receiver<Vec<u8>>,
    writer: JoinHandle<io::Result<u64>>,
}

impl FileWriter {
    /// Creates the file. An existing file is unlinked first, so that an earlier, cancelled writer
    /// that still has it open cannot damage the new file.
    pub(super) async fn create(path: &Path) -> io::Result<Self> {
        let before = tokio::fs::symlink_metadata(path).await;
        if before.is_ok_and(|before| before.is_file()) {
            tokio::fs::remove_file(path).await?;
        }
        let file = tokio::fs::File::create(path).await?.into_std().await;
        let (full, to_write) = mpsc::channel(WAITING);
        let (written, empty) = mpsc::channel(WAITING);
        Ok(Self {
            filling: Vec::new(),
            full,
            empty,
            writer: spawn_blocking(move || write(&file, to_write, &written)),
        })
    }

    async fn write(&mut self) -> io::Result<()> {
        let next = self.empty.try_recv().unwrap_or_default();
        let full = std::mem::replace(&mut self.filling, next);
        if self.full.send(full).await.is_ok() {
            return Ok(());
        }
        // Fetch the writer thread's error. The send failed, so that thread has exited early.
        (&mut self.writer).await??;
        Err(io::Error::other("the writer of the file has ended"))
    }

    /// Writes the rest, syncs, and returns the size of the file.
    pub(super) async fn close(mut self) -> io::Result<u64> {
        if !self.filling.is_empty() {
            self.write().await?;
        }
        drop(self.full);
        self.writer.await?
    }
}

impl Out for FileWriter {
    fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.filling
    }

    async fn hand_over(&mut self) -> Result<(), JobFailure> {
        self.write().await.map_err(unwritable)
    }
}

fn write(
    file: &File,
    mut full: mpsc::Receiver<Vec<u8>>,
    empty: &mpsc::Sender<Vec<u8>>,
) -> io::Result<u64> {
    thread::scope(|scope| {
        let (written, to_sync) = sync_channel::<()>(1);
        let sync = move || to_sync.iter().try_for_each(|()| file.sync_data());
        let syncs = thread::Builder::new().name("sync".to_owned());
        let syncs = syncs.spawn_scoped(scope, sync)?;
        let (mut to, mut bytes, mut unsynced) = (file, 0, 0);
        while let Some(mut buffer) = full.blocking_recv() {
            to.write_all(&buffer)?;
            bytes += buffer.len() as u64;
            unsynced += buffer.len();
            if unsynced >= SYNC {
                unsynced = 0;
                // Stop if the sync thread has failed. `join` returns its error below.
                if written.send(()).is_err() {
                    break;
                }
            }
            buffer.clear();
            // Return the buffer for reuse, unless enough buffers are queued.
            let _ = empty.try_send(buffer);
        }
        drop(written);
        syncs
            .join()
            .map_err(|_| io::Error::other("the thread panicked"))??;
        file.sync_all()?;
        Ok(bytes)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn pushed_bytes_are_in_the_file() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("part");
        std::fs::write(&path, "of another attempt").expect("is written");
        let mut sink = FileWriter::create(&path).await.expect("is created");
        let mut expected = Vec::new();
        for length in [0, 1, BUFFER / 2, 3 * BUFFER, 7, BUFFER - 1, 2] {
            let piece: Vec<u8> = (0..length).map(|at| at.to_le_bytes()[0]).collect();
            expected.extend_from_slice(&piece);
            sink.buffer().extend_from_slice(&piece);
            sink.pass().await.expect("is taken");
        }
        let bytes = sink.close().await.expect("is on the disk");
        assert_eq!(bytes, expected.len() as u64);
        assert!(std::fs::read(&path).expect("is there") == expected);
    }

    #[tokio::test]
    async fn a_full_disk_is_reported() {
        let file = File::options().write(true).open("/dev/full");
        let (full, to_write) = mpsc::channel(WAITING);
        let (written, empty) = mpsc::channel(WAITING);
        let file = file.expect("Linux has it");
        let mut sink = FileWriter {
            filling: Vec::new(),
            full,
            empty,
            writer: spawn_blocking(move || write(&file, to_write, &written)),
        };
        let told = loop {
            sink.buffer().resize(BUFFER, 0);
            if let Err(error) = sink.pass().await {
                break error;
            }
        };
        assert_eq!(told.reason, "DiskFull");
    }
}
