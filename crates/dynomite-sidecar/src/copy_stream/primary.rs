//! A simulated primary, which the tunnel serves in place of a donor. It sends one full copy from
//! the volume or a bucket.

use std::path::PathBuf;
use std::pin::Pin;
use std::{fmt, io};

use async_trait::async_trait;
use dynomite_snapshot::sha256::Sha256;
use tokio::io::AsyncRead;
use tokio::net::TcpStream;

use super::Gate;

/// Speaks a store's replication protocol, and sends no writes after the copy.
#[async_trait]
pub trait Primary: Send + Sync + fmt::Debug {
    /// The replication id of the copy.
    fn history(&self) -> &str;

    /// Serves one connection until the store closes it.
    async fn serve(&self, store: TcpStream, gate: &Gate) -> Result<(), Ended>;
}

/// An opened source: its length, and a reader at its first byte.
pub struct Opened {
    pub(crate) length: u64,
    pub(crate) data: Pin<Box<dyn AsyncRead + Send>>,
}

/// Where the data of a copy comes from.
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
