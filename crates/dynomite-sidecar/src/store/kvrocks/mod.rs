//! Implements the sidecar's store interface for Apache Kvrocks, which keeps its data in `RocksDB`.
//!
//! Only the engine may write to the store, because replicas compare their `RocksDB` sequence
//! numbers. Any other write would change this store's number, which would force a full copy.

mod backup;
mod client;
pub(crate) mod configuration;
mod donation;
mod facts;
mod files;
mod metrics;
mod relay;
#[cfg(test)]
mod tests;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use async_trait::async_trait;
use dynomite_api::contract::NodeDesired;
use dynomite_api::settings::SettingError;
use dynomite_lifecycle::{DonorObservation, Unmended};
use dynomite_protocol::store::Info;
use tokio::net::{TcpStream, UnixStream};

use super::resp::{self, filter::Rules};
use super::{DonorError, Store, StoreBackups, StoreClient, Upkeep};
use crate::copy_stream::{Duplex, Gate};
use crate::site::Site;

/// The replication id that the sidecar reports for every Kvrocks. It is a constant because the
/// write batches that the engines apply carry no id.
const HISTORY: &str = "kvrocks";

/// The commands that a peer may send to this node's store. They are the commands of a replica, and
/// those with which a sidecar reads its donor's sequence number.
const PEER_RULES: Rules = Rules {
    // Allow large arguments, because a replica lists a quarter of all file names in one argument.
    // This limit allows 380,000 files in total.
    argument_limit: 1 << 20,
    allows: |name, argument| match name {
        "info" | "ping" | "psync" | "replconf" | "_db_name" | "_fetch_meta" => true,
        // Allow only plain file names. A path could escape the checkpoint directory, for example to
        // the node's secret keys.
        "_fetch_file" => argument
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b",.-".contains(&byte)),
        _ => false,
    },
};

pub(crate) struct Kvrocks;

#[async_trait]
impl Store for Kvrocks {
    fn configuration(&self, desired: &NodeDesired, site: &Site) -> Result<String, SettingError> {
        configuration::text(&desired.store, site)
    }

    fn data_files(&self) -> &'static [&'static str] {
        &[files::DATABASE]
    }

    /// Before the store starts, removes the marker file that reports a failed disk write. That
    /// failure belongs to the previous store process, and does not affect the new one.
    fn mend_files(&self, site: &Site, _: &NodeDesired) -> io::Result<Option<Unmended>> {
        match std::fs::remove_file(site.failed_write_note()) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(None),
        }
    }

    fn upkeep(&self, site: &Site) -> Option<Upkeep> {
        let mut files = files::Files::new(site.store_dir());
        Some(Box::new(move || files.tend()))
    }

    fn backups(&self) -> Option<&dyn StoreBackups> {
        Some(self)
    }

    fn value_readers(&self) -> Option<&'static str> {
        Some(include_str!("readers.lua"))
    }

    fn client(&self, site: Arc<Site>, gate: Arc<Gate>) -> Box<dyn StoreClient> {
        Box::new(client::Client::new(site, gate))
    }

    async fn metrics(&self, socket: &Path) -> Option<String> {
        Some(metrics::text(&resp::info(socket).await?))
    }

    async fn read_donor(
        &self,
        site: &Site,
        begins_copy: &(dyn Fn() -> bool + Sync),
    ) -> Result<DonorObservation, DonorError> {
        let (text, refuses) = resp::donor_info(site).await?;
        let info = Info::parse(&text);
        resp::check_release(site, &info, begins_copy).await?;
        facts::donor(&info, refuses).ok_or(DonorError::NoReplication)
    }

    async fn donate(
        &self,
        store: UnixStream,
        peer: &mut dyn Duplex,
        data_dir: &Path,
        sent: &AtomicU64,
    ) -> io::Result<()> {
        donation::donate(store, peer, data_dir, sent).await
    }

    async fn relay(
        &self,
        site: &Site,
        donor: &mut dyn Duplex,
        store: TcpStream,
        gate: &Gate,
        count: &AtomicU64,
    ) -> io::Result<()> {
        relay::relay(site, donor, store, gate, count).await
    }
}
