//! Reads the local store for a comparison of replicas: scans its keys, and computes its votes. A
//! replica's *vote* on a key describes the replica's value: a digest and an expiry time, or that
//! the key is absent.

use std::path::Path;
use std::sync::LazyLock;

use dynomite_api::contract::{
    Broken, CompareKeys, Coverage, DIGEST_SCRIPT, FieldExpiry, Hidden, Key, KeyVote, ValueDetail,
};
use dynomite_lifecycle::vote_without_key;
use dynomite_protocol::database::{Database, QualifiedKey};
use dynomite_protocol::store::{Info, Module, StoreKind};
use redis::aio::MultiplexedConnection;
use redis::{Cmd, ConnectionAddr, FromRedisValue, Value};

use super::key_names::database_of;
use crate::store::redis::facts;
use crate::store::redis::modules::DEFINITIONS;
use crate::store::{self, StoreError};

static VOTES: LazyLock<String> =
    LazyLock::new(|| [DIGEST_SCRIPT, include_str!("votes.lua")].concat());

/// A script that reports which keys do not exist. A corrupt key counts as present.
const LACKS: &str = "local found = {} \
    for i, key in ipairs(KEYS) do found[i] = redis.pcall('EXISTS', key) == 0 and 1 or 0 end return found";

/// The description of one key, as `pieces.lua` returns it. The fields are the kind of result, the
/// value's digest, the expiry time, the weight (a measure of the value's size), and the expiry
/// times of hash fields.
type Row = (String, String, i64, usize, Vec<i64>);

/// A pseudo-key. `pieces.lua` treats the definitions of all search indexes as the value of this
/// key.
const INDEXES: &[u8] = b"\0dynomite:indexes";

/// The `COUNT` of each `SCAN`.
const STEP: usize = 128;

/// The longest key name that is compared, in bytes. Longer keys are skipped, to bound the size of
/// messages.
const KEY_MAX: usize = 1024;

/// The comparison skips keys with a shorter TTL than this. Another replica may have deleted such a
/// key already, and fixing a difference would come too late.
const MIN_TTL_MS: i64 = 30_000;

#[derive(Debug)]
pub(super) struct LocalStore {
    connection: MultiplexedConnection,
    selected: Database,
    /// Whether the store evicts keys when its memory is full.
    evicts: bool,
    /// The number of commands sent so far.
    asked: u64,
    value_readers: Option<&'static str>,
    has_field_expiry: bool,
    has_search: bool,
    /// The large key that the last script call did not finish reading, and the script's progress
    /// within that key.
    unfinished: Option<(Key, Hidden<Vec<u8>>)>,
}

impl LocalStore {
    /// Connects to the store. Fails if the comparison's reads would affect which keys the store
    /// evicts (LRU or LFU).
    pub(super) async fn open(socket: &Path, kind: StoreKind) -> Result<Self, Broken> {
        let address = ConnectionAddr::Unix(socket.to_owned());
        let connection = store::connect(address).await;
        let mut own = Self {
            connection: connection.map_err(|error| away(&error.into()))?,
            selected: Database::ZERO,
            evicts: false,
            asked: 0,
            value_readers: store::of(kind).value_readers(),
            has_field_expiry: false,
            has_search: false,
            unfinished: None,
        };
        let info: String = own
            .ask(&redis::cmd("INFO"))
            .await
            .map_err(|why| away(&why))?;
        let info = Info::parse(&info);
        own.has_search = info.modules().has(Module::Search);
        let policy = info.text("maxmemory_policy");
        own.evicts = info.number("maxmemory") > 0 && policy != "noeviction";
        let known = own
            .ask::<Vec<Value>>(redis::cmd("COMMAND").arg("INFO").arg("hpexpiretime"))
            .await;
        own.has_field_expiry = matches!(known.map_err(|why| away(&why))?[..], [Value::Array(_)]);
        let mut untouched = redis::cmd("CLIENT");
        untouched.arg("NO-TOUCH").arg("ON");
        let untouched = own.ask::<Value>(&untouched).await;
        let by_use = policy.ends_with("-lru") || policy.ends_with("-lfu");
        if let (Err(why), true) = (untouched, own.evicts && by_use) {
            return Err(Broken {
                reason: "WouldTouchKeys".to_owned(),
                message: format!(
                    "the store evicts keys by LRU or LFU, and a comparison would count as an access \
                     to every key: use a store that supports CLIENT NO-TOUCH ({why})"
                ),
            });
        }
        Ok(own)
    }

    /// Sends a command, followed by a numbered `ECHO`. The `ECHO` checks that each reply still
    /// belongs to its command. Otherwise, after a missing or extra reply, the sidecar could copy
    /// the value of the wrong key.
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

    /// Makes the store writable. If the store is a read-only Redis replica that gets its writes
    /// from the engine, promotes the store to a primary.
    pub(super) async fn leave_feed(&mut self) -> Result<(), StoreError> {
        let info: String = self.ask(&redis::cmd("INFO")).await?;
        if facts::follows_feed(&Info::parse(&info)) {
            let mut detach = redis::cmd("REPLICAOF");
            detach.arg("NO").arg("ONE");
            self.ask::<Value>(&detach).await?;
        }
        Ok(())
    }

    async fn select(&mut self, database: Database) -> Result<(), StoreError> {
        if self.selected != database {
            self.ask::<Value>(redis::cmd("SELECT").arg(database.in_store().0))
                .await?;
            self.selected = database;
        }
        Ok(())
    }

    /// The pseudo-key under which the index definitions are compared, if the store has the search
    /// module.
    pub(super) fn key_of_indexes(&self) -> Option<Key> {
        let key = Key(Database::ZERO.qualify(INDEXES).encode().into());
        self.has_search.then_some(key)
    }

    /// Returns the next batch of keys, scanning one database after another. For databases other
    /// than 0, a cursor has the form `database:cursor`.
    pub(super) async fn keys(
        &mut self,
        cursor: &str,
        all_databases: bool,
    ) -> Result<CompareKeys, StoreError> {
        let beyond = cursor.split_once(':').filter(|_| all_databases);
        let (database, cursor) = beyond
            .and_then(|(number, rest)| Some((Database::new(number.parse::<u8>().ok()?)?, rest)))
            .unwrap_or((Database::ZERO, cursor));
        self.select(database).await?;
        let mut scan = redis::cmd("SCAN");
        scan.arg(cursor).arg("COUNT").arg(STEP);
        let (mut cursor, keys): (String, Vec<Vec<u8>>) = self.ask(&scan).await?;
        if cursor == "0" && all_databases {
            let info: String = self.ask(redis::cmd("INFO").arg("keyspace")).await?;
            let has_keys = |it| Info::parse(&info).count_in(it, "keys") > 0;
            if let Some(next) = Database::all().find(|it| *it > database && has_keys(*it)) {
                cursor = format!("{next}:0");
            }
        } else if !database.is_zero() {
            cursor = format!("{database}:{cursor}");
        }
        let (keys, long): (Vec<_>, Vec<_>) = keys.into_iter().partition(|key| key.len() <= KEY_MAX);
        let keys = keys
            .iter()
            .map(|key| Key(database.qualify(key).encode().into()));
        Ok(CompareKeys {
            cursor,
            keys: keys.collect(),
            long_names: long.len() as u64,
            reads_pieces: true,
            knows_databases: all_databases,
        })
    }

    /// Selects the database of the first key, and builds a script call for the leading keys that
    /// are in that database.
    async fn script(&mut self, source: &str, keys: &[Key]) -> Result<Cmd, StoreError> {
        let keys = by_database(keys).next().unwrap_or_default();
        self.select(keys.first().map_or(Database::ZERO, database_of))
            .await?;
        let mut script = redis::cmd(self.value_readers.map_or("EVAL", |_| "EVAL_RO"));
        script.arg(source).arg(keys.len());
        for key in keys {
            script.arg(QualifiedKey::split_encoded(&key.0).1);
        }
        Ok(script)
    }

    /// Keeps only the keys that the store does not have.
    pub(super) async fn absent(&mut self, keys: Vec<Key>) -> Result<Vec<Key>, StoreError> {
        let mut lacks = Vec::new();
        for keys in by_database(&keys) {
            let script = self.script(LACKS, keys).await?;
            lacks.extend(self.ask::<Vec<bool>>(&script).await?);
        }
        let pairs = keys.into_iter().zip(lacks);
        Ok(pairs
            .filter_map(|(key, lacks)| lacks.then_some(key))
            .collect())
    }

    /// Describes the values of the first few `keys` (one vote per key), as many as one short script
    /// call can read. A large key takes several calls, so the result may be empty. With `resumes`,
    /// the call continues where the previous call stopped.
    pub(super) async fn votes_in_pieces(
        &mut self,
        keys: &[Key],
        resumes: bool,
    ) -> Result<Vec<KeyVote>, StoreError> {
        let unfinished = self.unfinished.take();
        let unfinished = unfinished.filter(|(key, _)| resumes && keys.first() == Some(key));
        let progress = unfinished.as_ref().map_or(&[][..], |(_, it)| it.reveal());
        let readers = self.value_readers.unwrap_or_default();
        let source = [
            include_str!("readers.lua"),
            readers,
            DEFINITIONS,
            include_str!("pieces.lua"),
        ];
        let mut script = self.script(&source.concat(), keys).await?;
        script.arg(progress).arg(self.has_field_expiry);
        let (seconds, rows, progress): (i64, Vec<Row>, Vec<u8>) = self.ask(&script).await?;
        self.unfinished = keys
            .get(rows.len())
            .map(|key| (key.clone(), Hidden::new(progress)));
        let now = seconds.saturating_mul(1000);
        rows.into_iter().map(|row| self.vote_of(row, now)).collect()
    }

    fn vote_of(&self, row: Row, now: i64) -> Result<KeyVote, StoreError> {
        let (word, digest, expiry, weight, times) = row;
        let coverage = match word.as_str() {
            "absent" => return Ok(vote_without_key(self.evicts)),
            "changing" => return Ok(KeyVote::Changing),
            "whole" => Coverage::Whole,
            "partial" => Coverage::Partial,
            "outline" => Coverage::Outline,
            "unreadable" => Coverage::Unreadable,
            _ => return Err(StoreError::BadReply),
        };
        let field_expiry = match times[..] {
            [earliest, latest, digest] => Some(FieldExpiry {
                earliest,
                latest,
                digest,
            }),
            _ => None,
        };
        Ok(vote_for_value(
            digest,
            ValueDetail {
                coverage,
                weight,
                field_expiry,
            },
            expiry,
            now,
        ))
    }

    /// Describes the values of the first few `keys` (one vote per key, and at least one). Reads
    /// each key in a single step, and uses the digests that the sidecars of all releases know.
    pub(super) async fn votes_at_once(&mut self, keys: &[Key]) -> Result<Vec<KeyVote>, StoreError> {
        if self.value_readers.is_some() {
            // Skip the keys, because this kind of store (Kvrocks) can be read only in pieces. That
            // is safe: Kvrocks replicas are never merged, so their comparison can wait until all
            // sidecars support reading in pieces.
            return Ok(vec![KeyVote::Unknown; keys.len()]);
        }
        let script = self.script(&VOTES, keys).await?;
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
            votes.push(match digest.as_str() {
                "" => vote_without_key(self.evicts),
                "?" => KeyVote::Unknown,
                _ => vote_for_value(digest, ValueDetail::default(), expiry, now),
            });
        }
        Ok(votes)
    }
}

fn by_database(keys: &[Key]) -> impl Iterator<Item = &[Key]> {
    keys.chunk_by(|left, right| database_of(left) == database_of(right))
}

fn vote_for_value(digest: String, detail: ValueDetail, expiry: i64, now: i64) -> KeyVote {
    // Lua rounds the latest expiry times up to 2^63, which a store on x86 returns as `i64::MIN`.
    let expiry = if expiry == i64::MIN { i64::MAX } else { expiry };
    let expires_at = (expiry >= 0).then_some(expiry);
    if expires_at.is_some_and(|at| at < now.saturating_add(MIN_TTL_MS)) {
        return KeyVote::Unknown;
    }
    KeyVote::Value {
        digest,
        expires_at,
        detail,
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
        message: format!("the node's own store cannot be queried: {why}"),
    }
}
