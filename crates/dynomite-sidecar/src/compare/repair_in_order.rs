//! Repairs a key while its token has one order. A follower's store is read-only, so the leader writes
//! the key again, and its value wins on every replica.

use std::net::SocketAddr;
use std::path::PathBuf;

use dynomite_api::contract::Key;
use redis::ConnectionAddr;

use crate::store::{self, StoreError};

const REWRITE: &str = include_str!("rewrite.lua");

/// Rewrites a key through the engine: by its socket if it has one, else by its client port. This
/// changes no value at the leader, so it is safe beside any write of a client.
pub(super) async fn rewrite(
    socket: PathBuf,
    port: SocketAddr,
    key: &Key,
) -> Result<(), StoreError> {
    let mut connection = match store::connect(ConnectionAddr::Unix(socket)).await {
        Ok(connection) => connection,
        Err(_) => store::connect(ConnectionAddr::Tcp(port.ip().to_string(), port.port())).await?,
    };
    let mut script = redis::cmd("EVAL");
    script.arg(REWRITE).arg(1).arg(&key.0);
    Ok(script.exec_async(&mut connection).await?)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;
    use crate::fixture;
    use crate::fixture::real_store::Store;

    #[tokio::test]
    async fn a_follower_gets_the_value_expiry_or_absence_of_its_leader() {
        for server in fixture::stores() {
            // The leader's store stands in for the engine, and feeds the follower itself.
            let free = TcpListener::bind("127.0.0.1:0").and_then(|free| free.local_addr());
            let address = free.expect("a port");
            let port = address.port().to_string();
            let listens = [
                "--bind",
                "127.0.0.1",
                "--port",
                &port,
                "--repl-diskless-sync",
                "no",
            ];
            let leader = Store::start(&server, &listens);
            let follower = Store::start(&server, &["--replica-read-only", "no"]);
            let _: String = leader.ask(&[b"SET", b"lasting", b"right"]);
            let _: String = leader.ask(&[b"SET", b"expiring", b"right", b"EX", b"9000"]);
            follower.copy(address.port());
            let keys: [&[u8]; 3] = [b"lasting", b"expiring", b"absent"];
            for key in keys {
                let _: String = follower.ask(&[b"SET", key, b"wrong"]);
                rewrite(PathBuf::new(), address, &Key(key.to_vec()))
                    .await
                    .expect("the script runs");
            }
            follower.until("the last key is deleted", |store| {
                store.ask::<i64>(&[b"EXISTS", b"absent"]) == 0
            });
            for store in [&leader, &follower] {
                let values = keys.map(|key| store.ask::<Option<String>>(&[b"GET", key]));
                let right = || Some("right".to_owned());
                assert_eq!(values, [right(), right(), None], "{server:?}");
                assert_eq!(store.ask::<i64>(&[b"TTL", b"lasting"]), -1);
                let left: i64 = store.ask(&[b"TTL", b"expiring"]);
                assert!((8000..=9000).contains(&left), "{left}");
            }
        }
    }
}
