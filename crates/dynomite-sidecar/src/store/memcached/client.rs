//! Checks the health of the local memcached, and sends it commands.

use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use dynomite_lifecycle::{CommandId, Event, StoreInfo, StoreObservation};
use tokio::net::UnixStream;

use super::connection::{Connection, TIMEOUT};
use super::stats::Stats;
use crate::site::Site;
use crate::store::{StoreClient, StoreCommand, answer};

pub(super) struct Client {
    site: Arc<Site>,
    connection: Option<Connection<UnixStream>>,
}

impl Client {
    pub(super) fn new(site: Arc<Site>) -> Self {
        Self {
            site,
            connection: None,
        }
    }

    /// Reads the store's statistics. Retries once on a new connection, because the old connection
    /// may belong to an earlier run of the store.
    async fn see(&mut self) -> io::Result<StoreInfo> {
        if let Some(connection) = &mut self.connection
            && let Ok(stats) = Stats::read(connection).await
            // Check that no extra reply is pending. Otherwise every later check would read the
            // reply to an earlier check.
            && connection.pipeline(&[]).await.is_ok()
        {
            return stats.store();
        }
        let connection = self
            .connection
            .insert(Connection::to_own(&self.site).await?);
        Stats::read(connection).await?.store()
    }

    async fn empty(&self) -> io::Result<()> {
        let empty = async { Connection::to_own(&self.site).await?.empty().await };
        tokio::time::timeout(TIMEOUT, empty).await?
    }
}

#[async_trait]
impl StoreClient for Client {
    async fn observe(&mut self) -> StoreObservation {
        match self.see().await {
            Ok(sight) => StoreObservation::Facts(Box::new(sight)),
            Err(error) => StoreObservation::Unreachable {
                why: format!("cannot be reached: {error}"),
            },
        }
    }

    async fn obey(&mut self, id: CommandId, command: StoreCommand) -> Event {
        match command {
            StoreCommand::Empty => answer(id, self.empty().await),
            other => Event::Failed(id, format!("memcached has no command for {other:?}")),
        }
    }
}
