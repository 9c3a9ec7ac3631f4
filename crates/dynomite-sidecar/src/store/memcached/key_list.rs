//! Writes the keys of a donor's memcached to a temporary file, and reads them back in batches.
//!
//! memcached's LRU crawler, which lists the keys, holds locks while it waits for its reader. The
//! store's clients wait for those locks. So a slow peer must never slow down the listing. The list
//! goes to a file because it may be too large for memory.

use std::io;
use std::path::Path;
use std::time::Duration;

use percent_encoding::percent_decode;
use tokio::fs::File;
use tokio::io::{AsyncRead, AsyncSeekExt, AsyncWrite, AsyncWriteExt, BufReader, BufWriter};
use tokio::time::{Instant, sleep, timeout};

use super::connection::{Connection, Line, TIMEOUT};

/// The maximum number of keys in a batch. The sidecars of the donor and of the receiving node both
/// hold a batch in memory.
pub(super) const BATCH_KEYS: usize = 8192;

/// A batch ends once the sizes of its items add up to this many bytes, so that a slow copy still
/// shows progress.
const BATCH_BYTES: u64 = 16 << 20;

/// How long to retry while memcached's LRU crawler is busy with expired items, another listing, or
/// a growing hash table.
const BUSY_TIMEOUT: Duration = Duration::from_mins(5);
const BUSY_BACKOFF: Duration = Duration::from_millis(200);

/// How long the crawler may send nothing. It sends no output while it skips expired items.
const IDLE_TIMEOUT: Duration = Duration::from_mins(2);

const FILE_BUFFER: usize = 64 * 1024;

pub(super) struct KeyList {
    /// Has one line for each item, with its key and size.
    file: BufReader<File>,
    keys_left: u64,
    bytes: u64,
}

impl KeyList {
    /// Lists the store's keys. Includes at least every key that exists throughout the listing.
    pub(super) async fn of(
        store: &mut Connection<impl AsyncRead + AsyncWrite>,
        scratch: &Path,
    ) -> io::Result<Self> {
        let scratch = scratch.to_owned();
        let create =
            async { tokio::task::spawn_blocking(|| tempfile::tempfile_in(scratch)).await? };
        let mut file =
            BufWriter::with_capacity(FILE_BUFFER, File::from_std(on_disk(create).await?));
        let (mut keys_left, mut bytes) = (0, 0);
        let mut line = begin(store).await?;
        while !line.is("END") {
            let mut entry: Vec<u8> = percent_decode(line.field("key=")?).collect();
            let size: u64 = line.number("size=")?;
            // Skip keys with a space, newline or NUL. No client of the text protocol can use such a
            // key, and it would break a command.
            if !entry.iter().any(|byte| b" \n\0".contains(byte)) {
                entry.extend(format!(" {size}\n").bytes());
                on_disk(file.write_all(&entry)).await?;
                keys_left += 1;
                bytes += size;
            }
            line = next_line(store).await?;
        }
        on_disk(file.flush()).await?;
        let mut file = file.into_inner();
        on_disk(file.rewind()).await?;
        Ok(Self {
            file: BufReader::with_capacity(FILE_BUFFER, file),
            keys_left,
            bytes,
        })
    }

    pub(super) fn keys_left(&self) -> u64 {
        self.keys_left
    }

    /// The size of all listed items in the store.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) async fn next_batch(&mut self) -> io::Result<Vec<Vec<u8>>> {
        let (mut keys, mut bytes) = (Vec::new(), 0);
        while self.keys_left > 0 && keys.len() < BATCH_KEYS && bytes < BATCH_BYTES {
            let line = Line::read(&mut self.file).await?;
            keys.push(line.word(0).to_vec());
            bytes += line.number_at::<u64>(1)?;
            self.keys_left -= 1;
        }
        Ok(keys)
    }
}

/// Starts the listing, and returns its first line.
async fn begin(store: &mut Connection<impl AsyncRead + AsyncWrite>) -> io::Result<Line> {
    let began = Instant::now();
    while began.elapsed() < BUSY_TIMEOUT {
        // Walk the hash table, because a walk of the LRU lists would miss the items that clients
        // access meanwhile.
        store.say("lru_crawler metadump hash").await?;
        let mut line = next_line(store).await?;
        // Skip the `OK` line, which only newer releases of memcached send.
        if line.is("OK") {
            line = next_line(store).await?;
        }
        if !line.is("BUSY") && line.word(1) != b"locked" {
            return Ok(line);
        }
        sleep(BUSY_BACKOFF).await;
    }
    Err(io::Error::other(format!(
        "its crawler was busy for {} s",
        BUSY_TIMEOUT.as_secs()
    )))
}

async fn next_line(store: &mut Connection<impl AsyncRead + AsyncWrite>) -> io::Result<Line> {
    timeout(IDLE_TIMEOUT, store.line()).await?
}

/// Runs a file operation with a timeout. A stalled disk aborts the listing, so that the crawler
/// releases its locks.
async fn on_disk<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let done = timeout(TIMEOUT, work)
        .await
        .unwrap_or_else(|late| Err(late.into()));
    done.map_err(|error| {
        io::Error::other(format!(
            "a temporary file cannot be written ({error}): check its machine's disk"
        ))
    })
}
