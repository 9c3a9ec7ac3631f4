//! Checks the health of a Redis store, and executes the commands of the node's state machine on it.

use async_trait::async_trait;
use dynomite_api::contract::StoredPosition;
use dynomite_lifecycle::{CommandId, Event, StoreObservation};
use dynomite_protocol::database::StoreDatabase;
use dynomite_protocol::order::POSITION_KEY;
use dynomite_protocol::store::Info;
use dynomite_protocol::store::lifted_limits::{
    BUFFER_LIMIT, ClientClass, ClientLimits, UnreadLimit,
};

use super::append_files::note_failed_write;
use super::facts;
use crate::store::resp::connection::{OwnStore, detach, follow, is_busy, miss};
use crate::store::resp::{TIMEOUT, connect_own};
use crate::store::{StoreClient, StoreCommand, StoreError, answer};

pub(super) struct Client(pub(super) OwnStore);

#[async_trait]
impl StoreClient for Client {
    async fn observe(&mut self) -> StoreObservation {
        let (info, complaint) = match self.0.check().await {
            Ok(answers) => answers,
            Err(error) => return miss(&error),
        };
        let info = Info::parse(&info);
        if info.text("aof_last_write_status") == "err" {
            note_failed_write(self.0.site());
        }
        match facts::store(&info, complaint) {
            Some(sight) => StoreObservation::Facts(Box::new(sight)),
            None => StoreObservation::Unreachable {
                why: "gave an INFO without a run_id".to_owned(),
            },
        }
    }

    async fn applied_position(&mut self) -> StoredPosition {
        // Changing the database is safe, because no other command on this connection depends on the
        // selected database.
        let mut commands = redis::pipe();
        commands
            .cmd("SELECT")
            .arg(StoreDatabase::RECORDS.0)
            .cmd("GET")
            .arg(POSITION_KEY);
        self.0.applied_position(&commands).await
    }

    async fn obey(&mut self, id: CommandId, command: StoreCommand) -> Event {
        match command {
            StoreCommand::CopyDonor => answer(id, self.copy_donor().await),
            StoreCommand::Empty => Event::Failed(id, "only a cache is emptied".to_owned()),
            StoreCommand::KillScript => answer(id, self.kill_script().await),
            StoreCommand::Save => answer(id, self.0.query(redis::cmd("BGSAVE")).await),
            StoreCommand::RewriteFiles => {
                answer(id, self.0.query(redis::cmd("BGREWRITEAOF")).await)
            }
            StoreCommand::Detach => answer(id, self.0.query(detach()).await),
            StoreCommand::FollowFeed => answer(id, self.follow_feed().await),
            StoreCommand::Setting { name, value } => {
                self.0.set(id, &name, &whole_value(&name, &value)).await
            }
        }
    }
}

impl Client {
    /// Kills a running script or function. A store that is running a function answers `SCRIPT KILL`
    /// with `BUSY`, and needs `FUNCTION KILL`.
    async fn kill_script(&mut self) -> Result<redis::Value, StoreError> {
        let kill = |kind| redis::cmd(kind).arg("KILL").clone();
        match self.0.query(kill("SCRIPT")).await {
            Err(StoreError::Redis(error)) if is_busy(&error) => {
                self.0.query(kill("FUNCTION")).await
            }
            outcome => outcome,
        }
    }

    async fn copy_donor(&mut self) -> Result<redis::Value, StoreError> {
        // Detach first, so that the store does not resume a copy from another donor.
        self.0.query(detach()).await?;
        self.0.query(follow(self.0.site().replication())).await
    }

    /// Makes the store a replica of its own engine, which passes on the leader's writes.
    ///
    /// The store first runs `REPLICAOF NO ONE`, to get a replication id of its own. If it kept the
    /// donor's id, the donor could later do a partial resync from this store, although their
    /// streams differ. Both commands are sent in one write, so that no key expires while the store
    /// is briefly a primary.
    async fn follow_feed(&mut self) -> Result<redis::Value, StoreError> {
        let mut both = redis::pipe();
        both.add_command(detach());
        both.add_command(follow(self.0.site().feed()));
        let send = async {
            both.query_async(&mut connect_own(self.0.site()).await?)
                .await
        };
        let reply = tokio::time::timeout(TIMEOUT, send).await;
        Ok(reply.map_err(|_| StoreError::Timeout)??)
    }
}

/// The complete value for `CONFIG SET`. For `client-output-buffer-limit`, a store keeps the old
/// limit of any client class that the new value omits, so the defaults are prepended.
fn whole_value(name: &str, value: &str) -> String {
    if !name.eq_ignore_ascii_case(BUFFER_LIMIT) {
        return value.to_owned();
    }
    let ClientLimits { normal, pubsub, .. } = ClientLimits::default();
    let defaults = [
        (ClientClass::Normal, normal),
        (ClientClass::Pubsub, pubsub.lifted()),
    ];
    format!("{} {value}", UnreadLimit::text(defaults))
}
