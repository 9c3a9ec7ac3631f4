//! Connects to and queries the stores that speak Redis' protocol (RESP).

pub(super) mod connection;
pub(super) mod filter;

use std::path::Path;
use std::time::Duration;

use dynomite_protocol::hidden::{Gist, Hidden};
use dynomite_protocol::store::Info;
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Client, ConnectionAddr, ErrorKind, IntoConnectionInfo, RedisError,
    RedisResult,
};

use super::DonorError;
use crate::site::Site;

/// Timeout for connecting, and for each reply.
pub(super) const TIMEOUT: Duration = Duration::from_secs(4);

pub(super) const PING: super::Ping = super::Ping {
    request: b"*1\r\n$4\r\nPING\r\n",
    healthy: &[
        "+PONG",
        // This counts as healthy, because a store that cannot save still serves reads.
        "-MISCONF",
        // The connection limit counts as healthy, because the engine still serves its clients, and
        // a restart would only disconnect them.
        "-ERR max number of clients",
        // This counts as healthy, because a long-running script is not the engine's fault. The
        // store's own health check deals with such a script.
        "-BUSY ",
    ],
};

#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// An error reply, or a failed connection.
    #[error("{}", describe(.0))]
    Redis(#[from] RedisError),
    #[error("the store did not answer")]
    Timeout,
    #[error("the store's answer cannot be understood")]
    BadReply,
}

pub async fn connect(address: ConnectionAddr) -> RedisResult<MultiplexedConnection> {
    let mut info = address.into_connection_info()?;
    // Skip `CLIENT SETINFO`, because the store may be of any vendor and version.
    let settings = info.redis_settings().clone().set_skip_set_lib_name();
    info = info.set_redis_settings(settings);
    let config = AsyncConnectionConfig::new()
        .set_connection_timeout(Some(TIMEOUT))
        .set_response_timeout(Some(TIMEOUT));
    Client::open(info)?
        .get_multiplexed_async_connection_with_config(&config)
        .await
}

/// Whether the error is a reply of the store, and not a failure of the connection.
pub fn is_reply(error: &RedisError) -> bool {
    matches!(
        error.kind(),
        ErrorKind::Server(_) | ErrorKind::Extension | ErrorKind::AuthenticationFailed
    )
}

/// Describes an error without revealing user data. A store's reply can quote data, and the client
/// library quotes a reply that has the wrong type.
pub fn describe(error: &RedisError) -> String {
    match error.kind() {
        _ if is_reply(error) => Gist::of_text(reply_text(error).reveal()).to_string(),
        ErrorKind::Io => error.to_string(),
        _ => StoreError::BadReply.to_string(),
    }
}

/// The store's error code and text.
pub(super) fn reply_text(error: &RedisError) -> Hidden {
    match (error.code(), error.detail()) {
        (Some(code), Some(detail)) => format!("{code} {detail}").into(),
        _ => error.to_string().into(),
    }
}

/// Connects to this node's store. Its socket is either at the private path, which only the sidecar
/// uses, or at the path that the engine connects to.
pub(super) async fn connect_own(site: &Site) -> RedisResult<MultiplexedConnection> {
    match connect(ConnectionAddr::Unix(site.store_private_socket())).await {
        Ok(connection) => Ok(connection),
        Err(_) => connect(ConnectionAddr::Unix(site.store_socket())).await,
    }
}

pub(super) async fn info(socket: &Path) -> Option<String> {
    let mut connection = connect(ConnectionAddr::Unix(socket.to_owned()))
        .await
        .ok()?;
    redis::cmd("INFO").query_async(&mut connection).await.ok()
}

/// The `INFO` of this node's store. The timeout is short, so that a busy local store does not delay
/// the check of a donor for long.
async fn own_info(site: &Site) -> Result<String, StoreError> {
    let ask = async {
        redis::cmd("INFO")
            .query_async(&mut connect_own(site).await?)
            .await
    };
    let text = tokio::time::timeout(Duration::from_secs(1), ask).await;
    Ok(text.map_err(|_| StoreError::Timeout)??)
}

/// Refuses a donor whose data is too new for this node's store.
pub(super) async fn check_release(
    site: &Site,
    donor: &Info<'_>,
    begins_copy: impl Fn() -> bool,
) -> Result<(), DonorError> {
    let own = own_info(site).await;
    // Check the versions before the copy, because a store drops its data before it finds out that
    // it cannot read the copy.
    match (own.map(|own| Info::parse(&own).release()), donor.release()) {
        (Ok(Some(own)), Some(donor)) => own.reads(donor)?,
        (Err(error), _) if begins_copy() => return Err(DonorError::OwnStore(error)),
        _ => {}
    }
    Ok(())
}

/// The donor's `INFO`, and its error reply to `PING`, if any.
pub(super) async fn donor_info(site: &Site) -> Result<(String, Option<String>), DonorError> {
    let tunnel = site.replication();
    let read = async {
        let address = ConnectionAddr::Tcp(tunnel.ip().to_string(), tunnel.port());
        let mut connection = connect(address).await?;
        let mut beside = connection.clone();
        let (ping, info) = (redis::cmd("PING"), redis::cmd("INFO"));
        let (ping, info) = tokio::join!(
            ping.query_async::<redis::Value>(&mut beside),
            info.query_async::<String>(&mut connection),
        );
        // Keep an error reply to PING, because it shows that the donor's store refuses writes.
        let refuses = ping.err().filter(is_reply).map(|error| describe(&error));
        info.map(|text| (text, refuses))
    };
    let read = tokio::time::timeout(TIMEOUT, read).await;
    Ok(read.map_err(|_| DonorError::Timeout)??)
}
