//! The task that polls the store and sends it orders.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use dynomite_lifecycle::{Event, OrderId, SettingFault, StoreObservation};
use redis::aio::MultiplexedConnection;
use redis::{Cmd, ConnectionAddr, RedisError, RedisResult};
use tokio::sync::mpsc;

use super::tasks::{Inbox, ORDER_LIMIT, TaskAction, answer};
use crate::site::Site;
use crate::store::info_reply::Info;
use crate::store::{StoreError, connect, describe, is_reply};

#[derive(Clone, Debug)]
pub(super) enum StoreOrder {
    /// Become a replica of the tunnel's port.
    CopyDonor,
    Detach,
    /// Become a replica of the engine's feed, and keep the data.
    FollowFeed,
    Setting {
        name: String,
        value: String,
    },
}

/// Polls the store and carries out orders, until the driver ends.
pub(super) async fn attend(
    site: Arc<Site>,
    mut inbox: Inbox<StoreOrder>,
    events: mpsc::Sender<Event>,
) {
    let mut store = StoreTask {
        site,
        connection: None,
    };
    loop {
        let event = match inbox.turn().await {
            TaskAction::Order(id, order) => store.obey(id, order).await,
            TaskAction::Look(pace) => Event::Store(store.look(pace.timeout).await),
            TaskAction::End => return,
        };
        if events.send(event).await.is_err() {
            return;
        }
    }
}

struct StoreTask {
    site: Arc<Site>,
    connection: Option<MultiplexedConnection>,
}

impl StoreTask {
    async fn look(&mut self, timeout: Duration) -> StoreObservation {
        let seen = tokio::time::timeout(timeout, self.see()).await;
        let seen = seen.unwrap_or(StoreObservation::Slow);
        if !matches!(seen, StoreObservation::Facts(_)) {
            // A late reply must not be taken for the reply to the next command.
            self.connection = None;
        }
        seen
    }

    async fn see(&mut self) -> StoreObservation {
        let complaint = match self.ask(redis::cmd("PING")).await {
            Ok(redis::Value::SimpleString(_)) => None,
            Ok(other) => Some(format!("PING was answered with {other:?}")),
            Err(error) if is_reply(&error) => Some(describe(&error)),
            Err(error) => return miss(&error),
        };
        let unreachable = |why| StoreObservation::Unreachable { why };
        let text: String = match self.ask(redis::cmd("INFO")).await {
            Ok(value) => redis::from_redis_value(value).unwrap_or_default(),
            Err(error) if is_reply(&error) => return unreachable(describe(&error)),
            Err(error) => return miss(&error),
        };
        match Info::parse(&text).store(complaint) {
            Some(sight) => StoreObservation::Facts(Box::new(sight)),
            None => unreachable("gave an INFO without a run_id".to_owned()),
        }
    }

    /// Retries once on a new connection, because the old connection may belong to an earlier run of
    /// the store.
    async fn ask(&mut self, command: Cmd) -> RedisResult<redis::Value> {
        if let Some(connection) = &mut self.connection {
            match command.query_async(connection).await {
                Err(error) if !is_reply(&error) && !error.is_timeout() => self.connection = None,
                answer => return answer,
            }
        }
        let mut connection = connect_own(&self.site).await?;
        let answer = command.query_async(&mut connection).await;
        self.connection = Some(connection);
        answer
    }

    async fn obey(&mut self, id: OrderId, order: StoreOrder) -> Event {
        match order {
            StoreOrder::CopyDonor => answer(id, self.copy_donor().await),
            StoreOrder::Detach => answer(id, self.detach().await),
            StoreOrder::FollowFeed => answer(id, self.follow_feed().await),
            StoreOrder::Setting { name, value } => match self.set(&name, &value).await {
                Ok(Some((fault, why))) => Event::SettingRefused(id, fault, why),
                outcome => answer(id, outcome),
            },
        }
    }

    async fn copy_donor(&mut self) -> Result<redis::Value, StoreError> {
        // Do not resume a copy from another donor.
        self.detach().await?;
        self.command(follow(self.site.replication())).await
    }

    /// The copy gets a replication id of its own: under the donor's id, the donor could later resume
    /// from this store's different stream. Both commands go in one write, so no key expires between.
    async fn follow_feed(&mut self) -> Result<redis::Value, StoreError> {
        let mut both = redis::pipe();
        both.add_command(replica_of("NO", "ONE"));
        both.add_command(follow(self.site.feed()));
        let send = async { both.query_async(&mut connect_own(&self.site).await?).await };
        let reply = tokio::time::timeout(ORDER_LIMIT, send).await;
        Ok(reply.map_err(|_| StoreError::Timeout)??)
    }

    async fn detach(&mut self) -> Result<redis::Value, StoreError> {
        self.command(replica_of("NO", "ONE")).await
    }

    /// Sets one setting. Returns the fault and the store's text if the store refuses it.
    async fn set(
        &mut self,
        name: &str,
        value: &str,
    ) -> Result<Option<(SettingFault, String)>, StoreError> {
        let mut set = redis::cmd("CONFIG");
        set.arg("SET").arg(name).arg(value);
        let why = match self.command(set).await {
            Ok(_) => return Ok(None),
            Err(StoreError::Redis(error)) if is_reply(&error) => describe(&error),
            Err(error) => return Err(error),
        };
        let mut get = redis::cmd("CONFIG");
        get.arg("GET").arg(name);
        let known = holds_something(&self.command(get).await?);
        Ok(Some((fault(known, &why), why)))
    }

    async fn command(&mut self, command: Cmd) -> Result<redis::Value, StoreError> {
        let Ok(reply) = tokio::time::timeout(ORDER_LIMIT, self.ask(command)).await else {
            self.connection = None;
            return Err(StoreError::Timeout);
        };
        Ok(reply?)
    }
}

/// Whether `CONFIG GET` has found a setting, as a list or as a map.
fn holds_something(answer: &redis::Value) -> bool {
    match answer {
        redis::Value::Array(found) => !found.is_empty(),
        redis::Value::Map(found) => !found.is_empty(),
        _ => false,
    }
}

/// Classifies a refusal of `CONFIG SET`. Stores before Redis 7 call a startup-only setting
/// "unsupported", just like an unknown setting.
fn fault(known: bool, why: &str) -> SettingFault {
    let at_start = ["immutable", "Unsupported CONFIG parameter"];
    if !known {
        SettingFault::Unknown
    } else if at_start.iter().any(|words| why.contains(words)) {
        SettingFault::AtStart
    } else {
        SettingFault::Value
    }
}

fn follow(primary: SocketAddr) -> Cmd {
    replica_of(&primary.ip().to_string(), &primary.port().to_string())
}

fn replica_of(host: &str, port: &str) -> Cmd {
    let mut command = redis::cmd("REPLICAOF");
    command.arg(host).arg(port);
    command
}

/// Connects to this node's store, whether its socket is private or exposed.
pub(super) async fn connect_own(site: &Site) -> RedisResult<MultiplexedConnection> {
    match connect(ConnectionAddr::Unix(site.store_private_socket())).await {
        Ok(connection) => Ok(connection),
        Err(_) => connect(ConnectionAddr::Unix(site.store_socket())).await,
    }
}

/// The observation of a store that gave no reply.
fn miss(error: &RedisError) -> StoreObservation {
    if error.is_timeout() {
        return StoreObservation::Slow;
    }
    let why = format!("cannot be reached: {}", describe(error));
    StoreObservation::Unreachable { why }
}
