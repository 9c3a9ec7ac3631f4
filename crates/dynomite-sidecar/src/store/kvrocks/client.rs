//! Checks the health of the local Kvrocks, and carries out the commands of the node's state
//! machine.

use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use dynomite_api::contract::StoredPosition;
use dynomite_lifecycle::{CommandId, Event, StoreInfo, StoreObservation};
use dynomite_protocol::order::POSITION_KEY;
use dynomite_protocol::store::Info;
use redis::{Cmd, RedisResult};

use super::configuration::{EMPTY_BEFORE_COPY, NO_COMPACTION};
use super::{facts, files};
use crate::copy_stream::Gate;
use crate::site::Site;
use crate::store::resp::connection::{OwnStore, detach, follow, miss};
use crate::store::{StoreClient, StoreCommand, StoreError, answer, is_reply, sockets};

pub(super) struct Client {
    store: OwnStore,
    gate: Arc<Gate>,
}

#[async_trait]
impl StoreClient for Client {
    async fn observe(&mut self) -> StoreObservation {
        self.look().await.unwrap_or_else(|error| miss(&error))
    }

    async fn applied_position(&mut self) -> StoredPosition {
        let list = command(
            "FUNCTION",
            &["LIST", "LIBRARYNAME", POSITION_KEY, "WITHCODE"],
        );
        self.store
            .applied_position(redis::pipe().add_command(list))
            .await
    }

    async fn obey(&mut self, id: CommandId, command: StoreCommand) -> Event {
        match command {
            StoreCommand::CopyDonor => answer(id, self.copy_donor().await),
            // Make Kvrocks a primary in both cases. Unlike Redis, a follower's Kvrocks is not a
            // replica of its engine: the engine writes to it as a client.
            StoreCommand::Detach | StoreCommand::FollowFeed => answer(id, self.end_copy().await),
            StoreCommand::Empty => Event::Failed(id, "only a cache is emptied".to_owned()),
            StoreCommand::KillScript => Event::Failed(
                id,
                "UNKILLABLE Kvrocks cannot interrupt a request".to_owned(),
            ),
            other => Event::Failed(id, format!("Kvrocks has no command for {other:?}")),
        }
    }
}

impl Client {
    pub(super) fn new(site: Arc<Site>, gate: Arc<Gate>) -> Self {
        Self {
            store: OwnStore::new(site),
            gate,
        }
    }

    async fn look(&mut self) -> RedisResult<StoreObservation> {
        let run_id = sockets::run_id(self.store.site())?;
        let (text, complaint) = self.store.check().await?;
        let info = Info::parse(&text);
        let empty = facts::may_be_empty(&info) && self.finds_no_key().await?;
        if sockets::run_id(self.store.site())? != run_id {
            return Err(io::Error::other("it has restarted during the check").into());
        }
        Ok(StoreObservation::Facts(Box::new(StoreInfo {
            needs_restart: self.store.site().failed_write_note().exists(),
            ..facts::store(&info, run_id, empty, complaint)
        })))
    }

    async fn finds_no_key(&mut self) -> RedisResult<bool> {
        match self.store.ask(command("SCAN", &["0", "COUNT", "1"])).await {
            Ok(reply) => {
                let page = redis::from_redis_value::<(String, Vec<redis::Value>)>(reply);
                Ok(page.is_ok_and(|(cursor, keys)| cursor == "0" && keys.is_empty()))
            }
            Err(error) if is_reply(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Ends a copy from the donor: syncs the copied files to disk, and then makes the store a
    /// primary. The sync must come first, because the node may count towards the quorum as soon as
    /// its store is seen as a primary.
    async fn end_copy(&mut self) -> Result<(), StoreError> {
        let synced = files::sync_copy(self.store.site().store_dir()).await;
        synced.map_err(redis::RedisError::from)?;
        self.detach().await
    }

    async fn detach(&mut self) -> Result<(), StoreError> {
        self.store.query(detach()).await?;
        self.gate.forget_copy();
        let removed = files::discard_partial_copy(self.store.site()).await;
        Ok(removed.map_err(redis::RedisError::from)?)
    }

    async fn copy_donor(&mut self) -> Result<(), StoreError> {
        self.detach().await?;
        for step in [
            // Disconnect the engine, because it must neither write to the store during the copy nor
            // re-enable compactions.
            command("CLIENT", &["KILL", "TYPE", "normal"]),
            command("CONFIG", &["SET", NO_COMPACTION, "yes"]),
            command("CONFIG", &["SET", EMPTY_BEFORE_COPY, "no"]),
            follow(self.store.site().replication()),
        ] {
            self.store.query(step).await?;
        }
        Ok(())
    }
}

pub(super) fn command(name: &str, arguments: &[&str]) -> Cmd {
    redis::cmd(name).arg(arguments).clone()
}
