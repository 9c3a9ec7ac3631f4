//! The connection over which the sidecar checks its own store and sends it commands.

use std::net::SocketAddr;
use std::sync::Arc;

use dynomite_api::contract::{AppliedPosition, StoredPosition};
use dynomite_lifecycle::{CommandId, Event, SettingFault, StoreObservation};
use redis::aio::MultiplexedConnection;
use redis::{Cmd, Pipeline, RedisError, RedisResult};

use super::{StoreError, TIMEOUT, connect_own, describe, is_reply, reply_text};
use crate::site::Site;
use crate::store::answer;

pub(crate) struct OwnStore {
    site: Arc<Site>,
    connection: Option<MultiplexedConnection>,
}

impl OwnStore {
    pub(crate) fn new(site: Arc<Site>) -> Self {
        Self {
            site,
            connection: None,
        }
    }

    pub(crate) fn site(&self) -> &Arc<Site> {
        &self.site
    }

    /// The store's `INFO`, and its error reply to `PING`, if any.
    pub(crate) async fn check(&mut self) -> RedisResult<(String, Option<String>)> {
        // A healthy store needs only one round trip. After an error, send the commands one by one
        // to find out what is wrong.
        if let Some(connection) = &mut self.connection {
            match redis::pipe()
                .cmd("PING")
                .cmd("INFO")
                .query_async(connection)
                .await
            {
                Ok((redis::Value::SimpleString(_), redis::Value::BulkString(info))) => {
                    return Ok((String::from_utf8_lossy(&info).into_owned(), None));
                }
                // Drop the connection, because its replies no longer match the requests and never
                // will again.
                Ok(_) => self.connection = None,
                Err(error) if error.is_timeout() => return Err(error),
                Err(_) => {}
            }
        }
        let complaint = match self.ask(redis::cmd("PING")).await {
            Ok(redis::Value::SimpleString(_)) => None,
            Ok(_) => Some("PING was not answered with PONG".to_owned()),
            Err(error) if is_reply(&error) && !is_busy(&error) => Some(describe(&error)),
            Err(error) => return Err(error),
        };
        let info = self.ask(redis::cmd("INFO")).await?;
        Ok((redis::from_redis_value(info).unwrap_or_default(), complaint))
    }

    /// Reads the store's applied position: the last log entry that the store has applied. The
    /// position must be the last element of the last reply to `commands`. Uses the connection of
    /// the last health check, so that the position comes from the same store process as that check.
    pub(crate) async fn applied_position(&mut self, commands: &Pipeline) -> StoredPosition {
        let Some(connection) = &mut self.connection else {
            return StoredPosition::Unread;
        };
        let Ok(mut reply) = commands.query_async(connection).await else {
            return StoredPosition::Unread;
        };
        while let redis::Value::Array(mut elements) = reply {
            reply = elements.pop().unwrap_or(redis::Value::Nil);
        }
        match reply {
            redis::Value::BulkString(text) => AppliedPosition::parse(&text).into(),
            _ => StoredPosition::Absent,
        }
    }

    pub(crate) async fn set(&mut self, id: CommandId, name: &str, value: &str) -> Event {
        match self.try_set(name, value).await {
            Ok(Some((fault, why))) => Event::SettingRefused(id, fault, why),
            outcome => answer(id, outcome),
        }
    }

    /// Runs `CONFIG SET`. If the store rejects the setting, returns the kind of fault and the
    /// store's error message.
    async fn try_set(
        &mut self,
        name: &str,
        value: &str,
    ) -> Result<Option<(SettingFault, String)>, StoreError> {
        let mut set = redis::cmd("CONFIG");
        set.arg("SET").arg(name).arg(value);
        let why = match self.query(set).await {
            Ok(_) => return Ok(None),
            // Only `ERR` means that the store rejects the setting; `BUSY` and `LOADING` do not. The
            // reply is safe to show, because it can quote only the setting and no user data.
            Err(StoreError::Redis(error)) if error.code() == Some("ERR") => {
                reply_text(&error).reveal().to_owned()
            }
            Err(error) => return Err(error),
        };
        let mut get = redis::cmd("CONFIG");
        get.arg("GET").arg(name);
        let known = holds_something(&self.query(get).await?);
        Ok(Some((fault(known, &why), why)))
    }

    /// Sends a command. Retries once on a new connection, because the store may have restarted
    /// since the old connection was opened.
    pub(crate) async fn ask(&mut self, command: Cmd) -> RedisResult<redis::Value> {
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

    pub(crate) async fn query(&mut self, command: Cmd) -> Result<redis::Value, StoreError> {
        let Ok(reply) = tokio::time::timeout(TIMEOUT, self.ask(command)).await else {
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

/// Classifies a refusal of `CONFIG SET`. `known` says whether `CONFIG GET` finds the setting. That
/// is needed because stores before Redis 7 call a startup-only setting "unsupported", just like an
/// unknown setting.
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

pub(crate) fn follow(primary: SocketAddr) -> Cmd {
    replica_of(&primary.ip().to_string(), &primary.port().to_string())
}

pub(crate) fn detach() -> Cmd {
    replica_of("NO", "ONE")
}

fn replica_of(host: &str, port: &str) -> Cmd {
    let mut command = redis::cmd("REPLICAOF");
    command.arg(host).arg(port);
    command
}

pub(crate) fn is_busy(error: &RedisError) -> bool {
    error.code() == Some("BUSY")
}

/// Converts the error of a failed health check into the state of the store: running a script, slow,
/// or unreachable.
pub(crate) fn miss(error: &RedisError) -> StoreObservation {
    if is_busy(error) {
        return StoreObservation::RunsScript;
    }
    if is_reply(error) {
        return StoreObservation::Unreachable {
            why: describe(error),
        };
    }
    if error.is_timeout() {
        return StoreObservation::Slow;
    }
    let why = format!("cannot be reached: {}", describe(error));
    StoreObservation::Unreachable { why }
}
