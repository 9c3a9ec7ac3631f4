//! Takes a snapshot through `BGSAVE` and a file, so that a slow upload does not hold up the store.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use dynomite_api::contract::Persistence;
use dynomite_protocol::store::Info;
use redis::{Client, ConnectionAddr, IntoConnectionInfo as _, Value};
use tokio::fs::File;
use tokio::io::AsyncReadExt as _;

use crate::job_failure::JobFailure;
use crate::site::Site;
use crate::store::SnapshotBytes;

/// How often to ask the store whether `BGSAVE` has finished.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The size of each read from the saved file, in bytes.
const PIECE: usize = 256 << 10;

/// The saved RDB file, opened for reading. It stays readable if the store replaces or removes it.
pub(super) struct SavedFile {
    file: File,
}

#[async_trait]
impl SnapshotBytes for SavedFile {
    async fn next(&mut self) -> Result<Option<Bytes>, JobFailure> {
        let mut piece = BytesMut::with_capacity(PIECE);
        let read = self.file.read_buf(&mut piece).await;
        let length = read.map_err(|error| {
            JobFailure::retryable("FileUnreadable", format!("the saved file: {error}"))
        })?;
        Ok((length > 0).then(|| piece.freeze()))
    }
}

/// Runs `BGSAVE` and opens the finished RDB file. If the store does not need the file for its own
/// persistence, the file is unlinked, so that its space is freed after reading.
///
/// The store must report success and the file must be new, so that an old file is never taken for
/// the snapshot.
pub(super) async fn save(
    site: &Site,
    socket: &Path,
    persistence: Persistence,
) -> Result<SavedFile, JobFailure> {
    let named = ask(socket, &["CONFIG", "GET", "dbfilename"]).await?;
    let name = named.lines().nth(1).unwrap_or("dump.rdb");
    let path = site.store_dir().join(name);
    let before = identity(&path).await;
    ask(socket, &["BGSAVE"]).await?;
    let writes_log = loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let text = ask(socket, &["INFO", "persistence"]).await?;
        let info = Info::parse(&text);
        if info.flag("rdb_bgsave_in_progress") {
            continue;
        }
        if info.text("rdb_last_bgsave_status") != "ok" {
            let message = "the store could not save: its disk may be full, or it could not fork; \
                           its log says why";
            return Err(JobFailure::retryable("SaveFailed", message));
        }
        break info.flag("aof_enabled");
    };
    let unreadable = |error: std::io::Error| {
        let message = format!("the saved file {}: {error}", path.display());
        JobFailure::retryable("FileUnreadable", message)
    };
    let file = File::open(&path).await.map_err(unreadable)?;
    if identity(&path).await == before {
        let message = "the store reports a successful save, but its RDB file is unchanged";
        return Err(JobFailure::retryable("SaveFailed", message));
    }
    let is_unneeded = match persistence {
        // Delete the file, because a store without persistence must not find a file to load when it
        // starts.
        Persistence::None => true,
        // Keep the RDB file if the store does not write an append-only file yet, because the RDB
        // file is then the store's only file.
        Persistence::Aof => writes_log,
        Persistence::Rdb => false,
    };
    if is_unneeded {
        tokio::fs::remove_file(&path).await.map_err(unreadable)?;
    }
    Ok(SavedFile { file })
}

async fn identity(path: &PathBuf) -> Option<(u64, i64, i64)> {
    let facts = tokio::fs::metadata(path).await.ok()?;
    Some((facts.ino(), facts.mtime(), facts.mtime_nsec()))
}

/// Runs a command. A reply with several values has one value per line.
pub(super) async fn ask(socket: &Path, command: &[&str]) -> Result<String, JobFailure> {
    let address = ConnectionAddr::Unix(socket.to_owned()).into_connection_info();
    let client = Client::open(address?)?;
    let connected = client.get_multiplexed_async_connection().await;
    let mut connection = connected?;
    let (name, arguments) = command.split_first().unwrap_or((&"PING", &[]));
    let mut command = redis::cmd(name);
    command.arg(arguments);
    let answer: Value = command.query_async(&mut connection).await?;
    Ok(words(answer))
}

fn words(value: Value) -> String {
    match value {
        Value::BulkString(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Value::SimpleString(text) => text,
        Value::Array(values) => {
            let words: Vec<String> = values.into_iter().map(words).collect();
            words.join("\n")
        }
        Value::Map(pairs) => {
            let pairs = pairs
                .into_iter()
                .flat_map(|(key, value)| [words(key), words(value)]);
            pairs.collect::<Vec<String>>().join("\n")
        }
        _ => String::new(),
    }
}
