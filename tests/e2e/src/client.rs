//! A Redis client, set up as an application would use it.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use redis::{
    Client, Connection, ConnectionLike, IntoConnectionInfo as _, Parser, RedisConnectionInfo,
    RedisResult, Value,
};

use crate::dial::{Dial, Stream};
use crate::wait_for;

/// The entries of the Secret that the operator writes for applications, such as host, port,
/// password and CA.
pub type Binding = BTreeMap<String, String>;

/// The timeout for connecting, and for each reply.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);

/// A connection to `host:port`.
pub fn connect(target: &str) -> Result<Connection> {
    // Skip `CLIENT SETINFO`, which this library sends first. Netflix's engine closes the connection
    // on that command.
    let greeting = RedisConnectionInfo::default().set_skip_set_lib_name();
    let info = format!("redis://{target}").into_connection_info()?;
    let client = Client::open(info.set_redis_settings(greeting))?;
    let connection = client.get_connection_with_timeout(REQUEST_TIMEOUT)?;
    connection.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    connection.set_write_timeout(Some(REQUEST_TIMEOUT))?;
    Ok(connection)
}

/// Calls `connect` until it succeeds or times out. A Service may still refuse connections when the
/// ring is Ready, because kube-proxy updates its rules a moment after the endpoints change.
pub fn once_routed<T>(target: &str, connect: impl Fn(&str) -> Result<T>) -> Result<T> {
    wait_for(target, 3 * REQUEST_TIMEOUT, || connect(target).map(Ok))
}

/// Connects to `host:port`. If `binding` is given, uses the TLS settings and the password from
/// those Secret entries.
pub fn connect_by(
    target: &str,
    binding: Option<&Binding>,
) -> Result<Box<dyn ConnectionLike + Send>> {
    let Some(binding) = binding else {
        return Ok(Box::new(connect(target)?));
    };
    let dial = Dial {
        address: target.to_owned(),
        ..Dial::by_secret(binding)
    };
    let mut connection = Dialled {
        stream: dial.connect(REQUEST_TIMEOUT)?,
        parser: Parser::new(),
    };
    redis::cmd("AUTH")
        .arg(&binding["password"])
        .exec(&mut connection)?;
    Ok(Box::new(connection))
}

/// A connection over our own TLS stream. The Redis library's TLS cannot connect to one address and
/// verify the certificate against a different name.
struct Dialled {
    stream: Box<dyn Stream>,
    parser: Parser,
}

impl ConnectionLike for Dialled {
    fn req_packed_command(&mut self, request: &[u8]) -> RedisResult<Value> {
        Ok(self.req_packed_commands(request, 0, 1)?.remove(0))
    }

    fn req_packed_commands(
        &mut self,
        requests: &[u8],
        offset: usize,
        count: usize,
    ) -> RedisResult<Vec<Value>> {
        self.stream.write_all(requests)?;
        let replies = (0..offset + count).map(|_| self.parser.parse_value(&mut self.stream));
        Ok(replies.collect::<RedisResult<Vec<_>>>()?.split_off(offset))
    }

    fn get_db(&self) -> i64 {
        0
    }

    fn check_connection(&mut self) -> bool {
        redis::cmd("PING").exec(self).is_ok()
    }

    fn is_open(&self) -> bool {
        true
    }
}
