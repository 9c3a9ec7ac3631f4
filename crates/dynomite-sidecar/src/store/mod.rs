//! The interface between the sidecar and each kind of store.
//!
//! Each kind has a folder that implements [`Store`], and [`of`] is the only place that chooses
//! between them. [`sockets`], [`figures`] and [`resp`] have what the kinds share.

mod backups;
mod figures;
pub(crate) mod kvrocks;
mod memcached;
pub mod redis;
mod resp;
pub(crate) mod sockets;

use std::fmt::Display;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use async_trait::async_trait;
use dynomite_api::contract::{NodeDesired, StoredPosition};
use dynomite_api::settings::SettingError;
use dynomite_lifecycle::{
    CommandId, DonorObservation, Event, FileFlaw, FillProgress, StoreObservation, Unmended,
};
use dynomite_protocol::store::{StoreKind, Unreadable};
use tokio::net::{TcpStream, UnixStream};

use crate::copy_stream::{Duplex, Gate, pipe};
use crate::site::Site;

pub use backups::{SnapshotBytes, StoreBackups, StoreBefore};
pub use resp::{StoreError, connect, describe, is_reply};

/// Converts the outcome of a command without a result into an event. The lifecycle receives an
/// error as text.
pub(crate) fn answer<T>(id: CommandId, outcome: Result<T, impl Display>) -> Event {
    match outcome {
        Ok(_) => Event::Done(id),
        Err(error) => Event::Failed(id, error.to_string()),
    }
}

pub fn of(kind: StoreKind) -> &'static dyn Store {
    match kind {
        StoreKind::Redis => &redis::Redis,
        StoreKind::Kvrocks => &kvrocks::Kvrocks,
        StoreKind::Memcached => &memcached::Memcached,
    }
}

/// The store kind of a node. A node without a desired document starts no store, so the default kind
/// is fine for it.
pub(crate) fn of_node(desired: Option<&NodeDesired>) -> &'static dyn Store {
    of(desired.map_or_default(|it| it.store.kind))
}

/// What the sidecar must know about a kind of store.
#[async_trait]
pub trait Store: Sync {
    /// The text of the store's configuration file. An error says what to change in the resource.
    fn configuration(&self, desired: &NodeDesired, site: &Site) -> Result<String, SettingError>;

    /// The files and folders in the store's directory from which it loads its data.
    fn data_files(&self) -> &'static [&'static str];

    /// Repairs the store's files, and returns any damage that could not be repaired. Called before
    /// each start of the store. It may block.
    fn mend_files(&self, _site: &Site, _desired: &NodeDesired) -> io::Result<Option<Unmended>> {
        Ok(None)
    }

    /// Why the store's files may be incomplete or corrupt, if there is a reason. It may block.
    fn flaw(&self, _site: &Site) -> io::Result<Option<FileFlaw>> {
        Ok(None)
    }

    fn upkeep(&self, _site: &Site) -> Option<Upkeep> {
        None
    }

    fn client(&self, site: Arc<Site>, gate: Arc<Gate>) -> Box<dyn StoreClient>;

    /// How the engine's client port is checked.
    fn ping(&self) -> Ping {
        resp::PING
    }

    /// The backup interface; `None` if this kind of store does not support backups.
    fn backups(&self) -> Option<&dyn StoreBackups> {
        None
    }

    /// Lua code that replaces some of the functions with which a comparison reads Redis values. The
    /// whole script then runs read-only.
    fn value_readers(&self) -> Option<&'static str> {
        None
    }

    /// The store's part of the metrics page; `None` if the store does not answer.
    async fn metrics(&self, socket: &Path) -> Option<String>;

    /// Reads the donor's state over a new stream, so that the donor's sidecar authorises each read.
    ///
    /// `begins_copy` says whether the copy starts right after this read. Only then must the local
    /// store respond too, because a node may also be searching for a donor precisely because its
    /// own store hangs.
    async fn read_donor(
        &self,
        site: &Site,
        begins_copy: &(dyn Fn() -> bool + Sync),
    ) -> Result<DonorObservation, DonorError>;

    /// Whether a donor forks for a copy, and so needs memory for a second process.
    fn forks_for_copy(&self) -> bool {
        false
    }

    /// Serves one stream of a peer, and allows only the requests of a copy. Temporary files go
    /// into `scratch`.
    ///
    /// All nodes of a cluster have the same certificate. Without a filter, an attacker who
    /// controls one node could empty all other nodes through their streams.
    async fn donate(
        &self,
        store: UnixStream,
        peer: &mut dyn Duplex,
        scratch: &Path,
        sent: &AtomicU64,
    ) -> io::Result<()>;

    /// Relays one connection of the tunnel until it closes, and adds the donor's bytes to `count`.
    async fn relay(
        &self,
        _site: &Site,
        donor: &mut dyn Duplex,
        store: TcpStream,
        _gate: &Gate,
        count: &AtomicU64,
    ) -> io::Result<()> {
        pipe(donor, store, count).await
    }

    /// Replaces the store's items with the donor's, while the engine applies the ring's writes.
    /// Only a store without a replication stream needs this.
    async fn fill(&self, _site: &Site, _watch: &dyn FillWatch) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// What a fill (the key-by-key copy of a donor) needs from the rest of the node.
#[async_trait]
pub trait FillWatch: Sync {
    /// Waits until the donor's store has applied every write that this node has received by now.
    /// Fails if either node has missed a write.
    async fn await_donor(&self) -> io::Result<()>;

    async fn report(&self, progress: FillProgress);
}

/// The health check request for the engine's client port, which the engine forwards to its store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ping {
    pub(crate) request: &'static [u8],
    /// The prefixes of the replies that count as healthy.
    pub(crate) healthy: &'static [&'static str],
}

/// Work on a store's files that is repeated every second, and may block.
pub(crate) type Upkeep = Box<dyn FnMut() -> io::Result<()> + Send>;

/// Checks the local store, and sends it commands. The client is replaced after a failed check.
#[async_trait]
pub trait StoreClient: Send {
    /// Runs one health check. The caller applies the timeout.
    async fn observe(&mut self) -> StoreObservation;

    async fn applied_position(&mut self) -> StoredPosition {
        StoredPosition::Absent
    }

    async fn obey(&mut self, id: CommandId, command: StoreCommand) -> Event;
}

#[derive(Clone, Debug)]
pub enum StoreCommand {
    /// Become a replica of the tunnel's port.
    CopyDonor,
    Detach,
    /// Remove all items of a cache.
    Empty,
    KillScript,
    Save,
    RewriteFiles,
    /// Become a replica of the engine's feed (its stream of replicated writes), and keep the data.
    FollowFeed,
    Setting {
        name: String,
        value: String,
    },
}

#[derive(Debug, thiserror::Error)]
pub enum DonorError {
    #[error("the donor cannot be read: {}", describe(.0))]
    Redis(#[from] ::redis::RedisError),
    #[error("the donor cannot be read: {0}")]
    Stream(io::Error),
    #[error("the donor did not answer")]
    Timeout,
    #[error("{0} as spec.store.image")]
    Format(#[from] Unreadable),
    #[error("the donor's INFO has no replication fields")]
    NoReplication,
    #[error("this node's store did not report its version, so it may be too old for the copy: {0}")]
    OwnStore(StoreError),
}
