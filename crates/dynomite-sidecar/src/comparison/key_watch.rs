//! Reads and writes one key under a `WATCH`. So the repair of a key that differs between replicas
//! never overwrites a client's write.

use dynomite_api::contract::Key;
use dynomite_protocol::database::{Database, QualifiedKey};
use redis::aio::MultiplexedConnection;
use redis::{Cmd, ConnectionAddr, Value};

use super::CompareError;
use crate::site::Site;
use crate::store::{self, StoreError};

const REWRITE: &str = include_str!("rewrite.lua");

/// A connection that watches one key. Each method fails, and changes nothing, if the key was
/// written since the `WATCH`.
pub(super) struct KeyWatch<'a> {
    connection: MultiplexedConnection,
    /// The key's name, without its database number.
    key: &'a [u8],
}

impl<'a> KeyWatch<'a> {
    pub(super) async fn at_own_store(site: &Site, key: &'a Key) -> Result<Self, StoreError> {
        let socket = ConnectionAddr::Unix(store::sockets::current(site));
        Self::begin(store::connect(socket).await?, key, |it| it.in_store().0).await
    }

    /// Watches the key through the engine, so that a later write goes through the leader's log to
    /// all replicas. A change of leader aborts the watch.
    pub(super) async fn at_leader(site: &Site, key: &'a Key) -> Result<Self, StoreError> {
        let port = ConnectionAddr::Tcp(site.client().ip().to_string(), site.client().port());
        // Fall back to the TCP port, because the engine has a Unix socket only if it uses passwords
        // or TLS.
        let connection = match store::connect(ConnectionAddr::Unix(site.engine_socket())).await {
            Ok(connection) => connection,
            Err(_) => store::connect(port).await?,
        };
        Self::begin(connection, key, |it| it.number().into()).await
    }

    /// Selects the key's database and sends `WATCH`. `number` gives the argument of `SELECT`,
    /// because the store and the engine number the same database differently.
    async fn begin(
        connection: MultiplexedConnection,
        key: &'a Key,
        number: fn(Database) -> u32,
    ) -> Result<Self, StoreError> {
        let (database, key) = QualifiedKey::split_encoded(&key.0);
        let mut watch = Self { connection, key };
        if !database.is_zero() {
            watch
                .ask(redis::cmd("SELECT").arg(number(database)))
                .await?;
        }
        watch.ask(redis::cmd("WATCH").arg(key)).await?;
        Ok(watch)
    }

    /// Sends a command. An error nested in the reply of a transaction also fails the call.
    async fn ask(&mut self, command: &Cmd) -> Result<Value, StoreError> {
        Ok(command.query_async(&mut self.connection).await?)
    }

    async fn commit(mut self, write: Option<&Cmd>) -> Result<(), CompareError> {
        self.ask(&redis::cmd("MULTI")).await?;
        if let Some(write) = write {
            self.ask(write).await?;
        }
        match self.ask(&redis::cmd("EXEC")).await? {
            Value::Array(_) => Ok(()),
            Value::Nil => Err(CompareError::WrittenMeanwhile),
            _ => Err(StoreError::BadReply.into()),
        }
    }

    pub(super) async fn confirm(self) -> Result<(), CompareError> {
        self.commit(None).await
    }

    pub(super) async fn dump(mut self) -> Result<Vec<u8>, CompareError> {
        // Read outside the transaction: a store that is out of memory rejects even a read within
        // `MULTI`.
        let dump = self.ask(redis::cmd("DUMP").arg(self.key)).await?;
        self.confirm().await?;
        match dump {
            Value::BulkString(dump) => Ok(dump),
            _ => Err(CompareError::WrittenMeanwhile),
        }
    }

    /// Writes the key again with its current value, so that the leader replicates that value to the
    /// followers.
    pub(super) async fn rewrite(self) -> Result<(), CompareError> {
        let mut script = redis::cmd("EVAL");
        script.arg(REWRITE).arg(1).arg(self.key);
        self.commit(Some(&script)).await
    }

    pub(super) async fn restore(
        self,
        dump: &[u8],
        expires_at: Option<i64>,
    ) -> Result<(), CompareError> {
        let mut restore = redis::cmd("RESTORE");
        restore.arg(self.key).arg(expires_at.unwrap_or(0));
        restore.arg(dump).arg("REPLACE").arg("ABSTTL");
        self.commit(Some(&restore)).await
    }

    pub(super) async fn delete(self) -> Result<(), CompareError> {
        let key = self.key;
        self.commit(Some(redis::cmd("UNLINK").arg(key))).await
    }
}
