//! Supports memcached as a node's store.
//!
//! memcached has no replication, so in a warm-up the sidecars copy the items. On the donor,
//! [`donation`] sends the items whose keys are in a [`key_list`]. On the receiving node, [`fill`]
//! stores them.

mod client;
mod connection;
mod donation;
mod fill;
mod key_list;
mod options;
mod stats;
#[cfg(test)]
mod tests;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use async_trait::async_trait;
use dynomite_api::contract::NodeDesired;
use dynomite_api::settings::SettingError;
use dynomite_lifecycle::DonorObservation;
use tokio::net::{TcpStream, UnixStream};

use super::{DonorError, FillWatch, Ping, Store, StoreClient};
use crate::copy_stream::{Duplex, Gate};
use crate::site::Site;
use connection::{Connection, TIMEOUT};
use stats::Stats;

pub(crate) struct Memcached;

#[async_trait]
impl Store for Memcached {
    fn configuration(&self, desired: &NodeDesired, site: &Site) -> Result<String, SettingError> {
        options::text(&desired.store, site)
    }

    fn data_files(&self) -> &'static [&'static str] {
        &[]
    }

    fn client(&self, site: Arc<Site>, _gate: Arc<Gate>) -> Box<dyn StoreClient> {
        Box::new(client::Client::new(site))
    }

    fn ping(&self) -> Ping {
        Ping {
            request: b"stats\r\n",
            // The connection limit counts as healthy, because the engine still serves its clients,
            // and a restart would only disconnect them.
            healthy: &["STAT ", "SERVER_ERROR max number of clients"],
        }
    }

    async fn metrics(&self, socket: &Path) -> Option<String> {
        let mut store = Connection::new(UnixStream::connect(socket).await.ok()?);
        Some(Stats::read(&mut store).await.ok()?.metrics())
    }

    async fn read_donor(
        &self,
        site: &Site,
        _begins_copy: &(dyn Fn() -> bool + Sync),
    ) -> Result<DonorObservation, DonorError> {
        let read = async {
            Stats::read(&mut connect_to_donor(site).await?)
                .await?
                .donor()
        };
        let sight = tokio::time::timeout(TIMEOUT, read).await;
        sight
            .map_err(|_| DonorError::Timeout)?
            .map_err(DonorError::Stream)
    }

    async fn donate(
        &self,
        store: UnixStream,
        peer: &mut dyn Duplex,
        scratch: &Path,
        sent: &AtomicU64,
    ) -> io::Result<()> {
        donation::serve(store, peer, scratch, sent).await
    }

    async fn fill(&self, site: &Site, watch: &dyn FillWatch) -> io::Result<()> {
        let donor = connect_to_donor(site).await?;
        fill::run(donor, Connection::to_own(site).await?, watch).await
    }
}

async fn connect_to_donor(site: &Site) -> io::Result<Connection<TcpStream>> {
    Ok(Connection::new(
        TcpStream::connect(site.replication()).await?,
    ))
}
