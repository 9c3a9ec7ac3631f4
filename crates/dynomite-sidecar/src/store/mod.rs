//! The interface between the sidecar and each kind of store.
//!
//! Each kind of store has a submodule that implements [`Store`], and only [`of`] chooses between
//! them. [`sockets`], [`figures`] and [`resp`] contain the code that the kinds share.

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

/// Converts the outcome of a store command into an event for the node's state machine. The event
/// carries no value on success, and the error's text on failure.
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

/// The kind of store that a node runs. A node that has no configuration from the operator yet
/// starts no store, so it gets the default kind.
pub(crate) fn of_node(desired: Option<&NodeDesired>) -> &'static dyn Store {
    of(desired.map_or_default(|it| it.store.kind))
}

/// What the sidecar must know about a kind of store.
#[async_trait]
pub trait Store: Sync {
    /// The text of the store's configuration file. An error says what to change in the
    /// DynomiteCluster.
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

    /// The health check request for the engine's client port, in the protocol of this kind of
    /// store.
    fn ping(&self) -> Ping {
        resp::PING
    }

    /// The backup interface; `None` if this kind of store does not support backups.
    fn backups(&self) -> Option<&dyn StoreBackups> {
        None
    }

    /// Lua code for the script that compares the data of replicas. It replaces some of the
    /// functions with which that script reads Redis values. If this is set, the whole script runs
    /// read-only.
    fn value_readers(&self) -> Option<&'static str> {
        None
    }

    /// The store's part of the metrics page; `None` if the store does not answer.
    async fn metrics(&self, socket: &Path) -> Option<String>;

    /// Reads the state of the donor's store. Opens a new connection each time, so that the donor's
    /// sidecar authorises each read.
    ///
    /// `begins_copy` says whether the copy starts right after this read. Only in that case must the
    /// local store respond too. At other times, the node may be searching for a donor precisely
    /// because its own store hangs.
    async fn read_donor(
        &self,
        site: &Site,
        begins_copy: &(dyn Fn() -> bool + Sync),
    ) -> Result<DonorObservation, DonorError>;

    /// Whether a donor forks for a copy, and so needs memory for a second process.
    fn forks_for_copy(&self) -> bool {
        false
    }

    /// On a donor: serves the connection of a peer that copies this store, and allows only the
    /// requests that a copy needs. Temporary files go into `scratch`.
    ///
    /// The filter is needed because all nodes of a cluster have the same certificate. Without it,
    /// an attacker who controls one node could empty the stores of all other nodes.
    async fn donate(
        &self,
        store: UnixStream,
        peer: &mut dyn Duplex,
        scratch: &Path,
        sent: &AtomicU64,
    ) -> io::Result<()>;

    /// Relays the local store's replication connection to its donor until the connection closes.
    /// Adds the bytes received from the donor to `count`.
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

    /// Replaces the store's items with the donor's, key by key, while the engine keeps applying the
    /// ring's writes. Only a kind of store that has no replication needs this.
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

/// A maintenance job on a store's files. The sidecar runs it every second, and it may block.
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
    /// Become a replica of the donor, through the sidecar's loopback port.
    CopyDonor,
    Detach,
    /// Remove all items. Only memcached supports this.
    Empty,
    KillScript,
    Save,
    RewriteFiles,
    /// Become a replica of the local engine, which passes on the leader's writes. The store keeps
    /// its data.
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
