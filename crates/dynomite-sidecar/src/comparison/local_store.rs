//! The local store during a comparison: scans keys, reads votes and values, and writes repairs.

use std::path::Path;
use std::sync::LazyLock;

use dynomite_api::contract::{Broken, COMPARE_BODY_MAX, CompareKeys, DIGEST_SCRIPT, Key, KeyVote};
use dynomite_lifecycle::vote_without_key;
use dynomite_protocol::store::{Info, StoreKind};
use redis::aio::MultiplexedConnection;
use redis::{Cmd, ConnectionAddr, FromRedisValue, Value};

use crate::store::{self, StoreError, redis::facts};

static VOTES: LazyLock<String> =
    LazyLock::new(|| [DIGEST_SCRIPT, include_str!("votes.lua")].concat());
static VALUE: LazyLock<String> =
    LazyLock::new(|| [DIGEST_SCRIPT, include_str!("value.lua")].concat());
static REPAIR: LazyLock<String> =
    LazyLock::new(|| [DIGEST_SCRIPT, include_str!("repair.lua")].concat());

/// Keys that one `SCAN` covers.
const STEP: usize = 128;

/// Longer keys (bytes) are skipped, to bound the size of messages.
const KEY_MAX: usize = 1024;

/// Keys that expire sooner (milliseconds) are skipped: a replica may have deleted them already, and
/// a repair would come too late.
const FLEETING_MS: i64 = 30_000;

#[derive(Debug)]
pub(super) struct LocalStore {
    connection: MultiplexedConnection,
    /// Whether the store evicts keys when its memory is full.
    evicts: bool,
    /// The commands so far.
    asked: u64,
    votes_script: Option<&'static str>,
}

impl LocalStore {
    /// Connects. Fails if reading keys would change which keys the store evicts.
    pub(super) async fn open(socket: &Path, kind: StoreKind) -> Result<Self, Broken> {
        let address = ConnectionAddr::Unix(socket.to_owned());
        let connection = store::connect(address).await;
        let mut own = Self {
            connection: connection.map_err(|error| away(&error.into()))?,
            evicts: false,
            asked: 0,
            votes_script: store::of(kind).votes_script(),
        };
        let info: String = own
            .ask(&redis::cmd("INFO"))
            .await
            .map_err(|why| away(&why))?;
        let info = Info::parse(&info);
        let policy = info.text("maxmemory_policy");
        own.evicts = info.number("maxmemory") > 0 && policy != "noeviction";
        let mut untouched = redis::cmd("CLIENT");
        untouched.arg("NO-TOUCH").arg("ON");
        let untouched = own.ask::<Value>(&untouched).await;
        let by_use = policy.ends_with("-lru") || policy.ends_with("-lfu");
        if let (Err(why), true) = (untouched, own.evicts && by_use) {
            return Err(Broken {
                reason: "WouldTouchKeys".to_owned(),
                message: format!(
                    "the store evicts what is used least, and reading its keys would count as \
                     use: a store that knows CLIENT NO-TOUCH can be compared ({why})"
                ),
            });
        }
        Ok(own)
    }

    /// An `ECHO` follows each command. After a missing or surplus reply, a repair could otherwise spread
    /// the value of another key.
    async fn ask<T: FromRedisValue>(&mut self, command: &Cmd) -> Result<T, StoreError> {
        self.asked += 1;
        let (mut echo, mut beside) = (redis::cmd("ECHO"), self.connection.clone());
        echo.arg(self.asked);
        let (reply, echoed) = tokio::join!(
            biased;
            command.query_async::<Value>(&mut self.connection),
            echo.query_async::<Value>(&mut beside),
        );
        let reply = reply?;
        if echoed? != Value::BulkString(self.asked.to_string().into_bytes()) {
            return Err(StoreError::BadReply);
        }
        redis::from_redis_value(reply).map_err(|_| StoreError::BadReply)
    }

    /// Makes a store that follows its engine a primary, so that it takes writes.
    pub(super) async fn leave_feed(&mut self) -> Result<(), StoreError> {
        let info: String = self.ask(&redis::cmd("INFO")).await?;
        if facts::follows_feed(&Info::parse(&info)) {
            let mut detach = redis::cmd("REPLICAOF");
            detach.arg("NO").arg("ONE");
            self.ask::<Value>(&detach).await?;
        }
        Ok(())
    }

    pub(super) async fn keys(&mut self, cursor: &str) -> Result<CompareKeys, StoreError> {
        let mut scan = redis::cmd("SCAN");
        scan.arg(cursor).arg("COUNT").arg(STEP);
        let (cursor, keys): (String, Vec<Vec<u8>>) = self.ask(&scan).await?;
        let keys = keys.into_iter().filter(|key| key.len() <= KEY_MAX);
        Ok(CompareKeys {
            cursor,
            keys: keys.map(Key).collect(),
        })
    }

    /// Votes on the first of these keys: as many as fit into one script call, at least one.
    pub(super) async fn votes(&mut self, keys: &[Key]) -> Result<Vec<KeyVote>, StoreError> {
        let (command, source) = self
            .votes_script
            .map_or(("EVAL", VOTES.as_str()), |it| ("EVAL_RO", it));
        let mut script = redis::cmd(command);
        script.arg(source).arg(keys.len());
        for key in keys {
            script.arg(&key.0);
        }
        let values: Vec<Value> = self.ask(&script).await?;

        let mut values = values.into_iter();
        let seconds: i64 = values
            .next()
            .and_then(|now| text(&now)?.parse().ok())
            .ok_or(StoreError::BadReply)?;
        let now = seconds.saturating_mul(1000);
        let mut votes = Vec::with_capacity(keys.len());
        while let (Some(digest), Some(expiry)) = (values.next(), values.next()) {
            let digest = text(&digest).ok_or(StoreError::BadReply)?;
            let Value::Int(expiry) = expiry else {
                return Err(StoreError::BadReply);
            };
            votes.push(self.vote(digest, expiry, now));
        }
        Ok(votes)
    }

    fn vote(&self, digest: String, expiry: i64, now: i64) -> KeyVote {
        let expires_at = (expiry >= 0).then_some(expiry);
        match digest.as_str() {
            "" => vote_without_key(self.evicts),
            "?" => KeyVote::Unknown,
            _ if expires_at.is_some_and(|at| at < now.saturating_add(FLEETING_MS)) => {
                KeyVote::Unknown
            }
            _ => KeyVote::Value { digest, expires_at },
        }
    }

    /// The `DUMP` of a key; `None` if the key has changed since the vote `is`.
    pub(super) async fn value(
        &mut self,
        key: &Key,
        is: &KeyVote,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        let (digest, expiry) = arguments(is);
        let mut script = redis::cmd("EVAL");
        script
            .arg(VALUE.as_str())
            .arg(1)
            .arg(&key.0)
            .arg(digest)
            .arg(expiry);
        let dump: Option<Vec<u8>> = self.ask(&script).await?;
        Ok(dump.filter(|dump| dump.len() <= COMPARE_BODY_MAX))
    }

    /// Replaces or deletes a key; `false` if the key has changed since the vote `is`. Fails if the
    /// store is full or cannot read the value.
    pub(super) async fn repair(
        &mut self,
        key: &Key,
        is: &KeyVote,
        becomes: Option<(&[u8], Option<i64>)>,
    ) -> Result<bool, StoreError> {
        let (digest, expiry) = arguments(is);
        let (dump, expires_at) = becomes.unwrap_or_default();
        let mut script = redis::cmd("EVAL");
        script
            .arg(REPAIR.as_str())
            .arg(1)
            .arg(&key.0)
            .arg(digest)
            .arg(expiry);
        script.arg(dump).arg(expires_at.unwrap_or(-1));
        let done: i64 = self.ask(&script).await?;
        Ok(done == 1)
    }
}

/// A vote as script arguments: digest and expiry.
fn arguments(is: &KeyVote) -> (&str, i64) {
    match is {
        KeyVote::Value { digest, expires_at } => (digest, expires_at.unwrap_or(-1)),
        _ => ("", -1),
    }
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::BulkString(bytes) => String::from_utf8(bytes.clone()).ok(),
        Value::SimpleString(text) => Some(text.clone()),
        _ => None,
    }
}

pub(super) fn away(why: &StoreError) -> Broken {
    Broken {
        reason: "StoreAway".to_owned(),
        message: format!("the node's own store cannot be asked: {why}"),
    }
}
