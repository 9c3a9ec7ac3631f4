//! Acts as the primary of this node's Kvrocks, so that the store replaces its database with the
//! files of a restore.
//!
//! ```text
//!   store                        primary
//!     PSYNC            ------->  refused, so that a full sync begins
//!     _fetch_meta      ------->  links the files into sync_checkpoint/, and lists them
//!     _fetch_file      ------->  only CURRENT: the store skips the files that it has
//!     renames sync_checkpoint/ to db/, and opens it
//!     PSYNC            ------->  +OK, because db/ is now that directory
//! ```
//!
//! Kvrocks neither syncs fetched files nor notices a failed write. Hard-linking the files avoids
//! both problems, and needs no space for a second copy. A store that cannot open the files keeps
//! its old database.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use bytes::BytesMut;
use dynomite_protocol::limits::Limits;
use dynomite_protocol::resp::{Request, RequestParser};
use dynomite_snapshot::tar_stream::CURRENT;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use super::{HISTORY, file_names};
use crate::copy_stream::{Ended, Gate, Primary};
use crate::site::Site;
use crate::store::kvrocks::files::{DATABASE, PARTIAL_COPY};
use crate::volume::{bytes_below, remove_data};

/// Size limits for the store's requests. They are low because a replica sends only short requests.
const REQUESTS: Limits = Limits {
    max_bytes: 4096,
    max_args: 32,
};

/// The default of `db-name`. A Kvrocks replica follows only a primary with the same `db-name`.
const DATABASE_NAME: &str = "change.me.db";

/// Size limit in bytes for `RocksDB`'s file `CURRENT`, which holds only the name of one other file.
const CURRENT_MAX: u64 = 256;

#[derive(Debug)]
pub(super) struct FilePrimary {
    source: PathBuf,
    names: Vec<String>,
    current: String,
    store_dir: PathBuf,
    /// The directory with the files that were offered to the store. It is kept open so that no
    /// other directory can reuse its inode number. `is_loaded` recognises the directory by that
    /// number.
    offered: Mutex<Option<File>>,
}

impl FilePrimary {
    pub(super) fn new(site: &Site, source: PathBuf) -> io::Result<Self> {
        let current = io::Read::take(File::open(source.join(CURRENT))?, CURRENT_MAX);
        Ok(Self {
            names: file_names(&source)?,
            current: io::read_to_string(current)?,
            source,
            store_dir: site.store_dir(),
            offered: Mutex::default(),
        })
    }

    async fn answer(&self, request: &Request, gate: &Gate) -> io::Result<String> {
        Ok(match &request.arg(0).to_ascii_lowercase()[..] {
            b"_db_name" => format!("{DATABASE_NAME}\r\n"),
            b"replconf" if request.arg_is(1, "ack") => String::new(),
            b"replconf" => "+OK\r\n".to_owned(),
            b"psync" if self.is_loaded().await => {
                // The store does not fsync after it renames the directory, so do that here.
                tokio::fs::File::open(&self.store_dir)
                    .await?
                    .sync_all()
                    .await?;
                "+OK\r\n".to_owned()
            }
            b"_fetch_meta" => {
                self.offer(gate).await?;
                format!("{}\r\n", self.names.join(","))
            }
            b"_fetch_file" if request.arg_is(1, CURRENT) => {
                format!("{}\r\n{}", self.current.len(), self.current)
            }
            _ => "-ERR begin a full sync\r\n".to_owned(),
        })
    }

    async fn offer(&self, gate: &Gate) -> io::Result<()> {
        let mut offered = self.offered.lock().await;
        *offered = None;
        let passage = gate.connect();
        passage.begins(HISTORY, 0).map_err(io::Error::other)?;
        let (source, target) = (self.source.clone(), self.store_dir.join(PARTIAL_COPY));
        let emptied = target.clone();
        let bytes = spawn_blocking(move || {
            // Empty the directory first: a file of an earlier copy may have the same name but other
            // content.
            remove_data(&emptied)?;
            fs::create_dir(emptied).map(|()| bytes_below(&source))
        });
        passage.copy_has(Some(bytes.await??));
        let directory = tokio::fs::File::open(&target).await?;
        for name in &self.names {
            let (from, to) = (self.source.join(name), target.join(name));
            passage.copied(spawn_blocking(move || link_or_copy(&from, &to)).await??);
        }
        directory.sync_all().await?;
        *offered = Some(directory.into_std().await);
        Ok(())
    }

    /// Whether the store has opened the offered files, judged by the directory's inode. Sequence
    /// numbers cannot show that, because other data may have the same number.
    async fn is_loaded(&self) -> bool {
        let offered = self.offered.lock().await.as_ref().map(File::metadata);
        let database = tokio::fs::metadata(self.store_dir.join(DATABASE)).await;
        matches!((offered, database), (Some(Ok(offered)), Ok(database)) if offered.ino() == database.ino())
    }
}

/// Hard-links an immutable file, and returns the file's size. A file that the store may change is
/// copied instead, so that the downloaded backup stays valid for another attempt. A file is also
/// copied on a volume without hard links.
fn link_or_copy(from: &Path, to: &Path) -> io::Result<u64> {
    let is_immutable = from
        .extension()
        .is_some_and(|it| it == "sst" || it == "blob");
    if !is_immutable || fs::hard_link(from, to).is_err() {
        // Never overwrite an existing file, because it could be a hard link to the downloaded
        // backup.
        let mut copy = File::create_new(to)?;
        io::copy(&mut File::open(from)?, &mut copy)?;
        copy.sync_all()?;
    }
    Ok(from.metadata()?.len())
}

#[async_trait]
impl Primary for FilePrimary {
    fn history(&self) -> &'static str {
        HISTORY
    }

    async fn serve(&self, mut store: TcpStream, gate: &Gate) -> Result<(), Ended> {
        let (mut parser, mut buffer) = (RequestParser::default(), BytesMut::new());
        let garbled = |error| Ended::Store(io::Error::other(error));
        while store.read_buf(&mut buffer).await.map_err(Ended::Store)? > 0 {
            while let Some(request) = parser.parse(&mut buffer, &REQUESTS).map_err(garbled)? {
                let answer = self.answer(&request, gate).await.map_err(Ended::Source)?;
                store
                    .write_all(answer.as_bytes())
                    .await
                    .map_err(Ended::Store)?;
            }
        }
        Ok(())
    }
}
