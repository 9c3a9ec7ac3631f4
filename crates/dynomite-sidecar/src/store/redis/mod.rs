//! Supports Redis and Valkey as a node's store.

mod append_files;
pub mod backup;
mod client;
mod configuration;
pub(crate) mod facts;
pub(super) mod metrics;
pub mod modules;
mod relay;
#[cfg(test)]
mod settings_tests;
mod torn_file;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use async_trait::async_trait;
use dynomite_api::contract::NodeDesired;
use dynomite_api::settings::SettingError;
use dynomite_lifecycle::{DonorObservation, FileFlaw, Unmended};
use dynomite_protocol::store::Info;
use tokio::net::{TcpStream, UnixStream};

use super::resp::{self, connection::OwnStore, filter::Rules};
use super::{DonorError, Store, StoreBackups, StoreClient};
use crate::copy_stream::{Duplex, Gate};
use crate::site::Site;

pub use relay::relay;

/// The commands that a peer may send to a donor's store. The peer's store needs the replication
/// commands, and the peer's sidecar reads the donor's offset.
pub(super) const PEER_RULES: Rules = Rules {
    argument_limit: 512,
    allows: |name, argument| match name {
        "info" | "ping" | "psync" | "quit" | "replconf" | "sync" => true,
        "client" => argument.eq_ignore_ascii_case("setinfo"),
        _ => false,
    },
};

pub(crate) struct Redis;

#[async_trait]
impl Store for Redis {
    fn configuration(&self, desired: &NodeDesired, site: &Site) -> Result<String, SettingError> {
        configuration::store_conf(desired, site)
    }

    fn data_files(&self) -> &'static [&'static str] {
        &["dump.rdb", "appendonly.aof", "appendonlydir"]
    }

    fn mend_files(&self, site: &Site, desired: &NodeDesired) -> io::Result<Option<Unmended>> {
        torn_file::mend(site, desired)
    }

    fn flaw(&self, site: &Site) -> io::Result<Option<FileFlaw>> {
        append_files::AppendFiles::of(site).flaw()
    }

    fn backups(&self) -> Option<&dyn StoreBackups> {
        Some(self)
    }

    fn client(&self, site: Arc<Site>, _gate: Arc<Gate>) -> Box<dyn StoreClient> {
        Box::new(client::Client(OwnStore::new(site)))
    }

    async fn metrics(&self, socket: &Path) -> Option<String> {
        Some(metrics::text(&Info::parse(&resp::info(socket).await?)))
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

    fn forks_for_copy(&self) -> bool {
        true
    }

    async fn donate(
        &self,
        store: UnixStream,
        peer: &mut dyn Duplex,
        _scratch: &Path,
        sent: &AtomicU64,
    ) -> io::Result<()> {
        PEER_RULES.serve(store, peer, sent).await
    }

    async fn relay(
        &self,
        _site: &Site,
        donor: &mut dyn Duplex,
        store: TcpStream,
        gate: &Gate,
        count: &AtomicU64,
    ) -> io::Result<()> {
        relay(donor, store, gate, count).await
    }
}
