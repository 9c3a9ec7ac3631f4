//! Defines a simulated primary, from which the store replicates as if it were a donor. The
//! simulated primary sends one full copy of the data, which it reads from the volume or a bucket.

use std::path::PathBuf;
use std::pin::Pin;
use std::{fmt, io};

use async_trait::async_trait;
use dynomite_snapshot::sha256::Sha256;
use tokio::io::AsyncRead;
use tokio::net::TcpStream;

use super::Gate;

/// A simulated primary. It speaks the store's replication protocol and sends one full copy, but no
/// writes afterwards.
#[async_trait]
pub trait Primary: Send + Sync + fmt::Debug {
    /// The replication id that this primary announces to the store.
    fn history(&self) -> &str;

    /// Serves one connection until the store closes it.
    async fn serve(&self, store: TcpStream, gate: &Gate) -> Result<(), Ended>;
}

/// An opened [`Source`]: the length of its data, and a reader at the first byte.
pub struct Opened {
    pub(crate) length: u64,
    pub(crate) data: Pin<Box<dyn AsyncRead + Send>>,
}

/// The data that a simulated primary sends as its full copy, such as a file.
pub trait Source: fmt::Debug + Send + Sync {
    fn open(&self) -> Pin<Box<dyn Future<Output = io::Result<Opened>> + Send + '_>>;
}

#[derive(Clone, Debug)]
pub struct FileSource(pub PathBuf);

impl Source for FileSource {
    fn open(&self) -> Pin<Box<dyn Future<Output = io::Result<Opened>> + Send + '_>> {
        Box::pin(async {
            let file = tokio::fs::File::open(&self.0).await?;
            let length = file.metadata().await?.len();
            let data = Box::pin(file);
            Ok(Opened { length, data })
        })
    }
}

/// Derives a new replication id from a unique text.
pub fn fresh_history(once: &str) -> String {
    Sha256::of(once.as_bytes()).to_string()[..40].to_owned()
}

#[derive(Debug)]
pub enum Ended {
    /// The store disconnected. That is harmless: it reconnects.
    Store(io::Error),
    Source(io::Error),
}
