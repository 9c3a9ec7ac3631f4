//! Implements the keys of the simulated Redis, and the commands on them. Each command adds the same
//! commands to the replication stream as in Redis 7.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Bytes, BytesMut};
use dynomite_protocol::database::Database;
use dynomite_protocol::hash::Placement;
use dynomite_protocol::resp::{Request, write};

use crate::key_name;
use crate::random::Random;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    Text(String),
    List(VecDeque<String>),
    /// The members, sorted and without duplicates.
    Set(VecDeque<String>),
    /// Entries `field=value`, sorted by field.
    Hash(VecDeque<String>),
    /// Entries `id=value`.
    Stream(VecDeque<String>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Item {
    pub value: Value,
    /// The expiry time in Unix milliseconds, by the store's clock.
    pub expires: Option<i64>,
}

pub type Keys = BTreeMap<String, Item>;

/// How a command treats an expired key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Expiry {
    /// A primary deletes the key.
    Delete,
    /// A replica, or a paused primary, hides the key from clients.
    Hide,
    /// A client's write at a writable replica deletes the key, and adds nothing to the replication
    /// stream.
    Overwrite,
    /// Commands from the replication stream still see the key.
    Ignore,
}

/// The context in which commands run: the keys, the selected database and the time. It collects the
/// commands to replicate in `effects`.
pub(super) struct Execution<'a> {
    pub(super) keys: &'a mut Keys,
    /// The selected database. Commands see only those of `keys` that belong to it.
    pub(super) database: Database,
    pub(super) random: &'a mut Random,
    pub(super) clock: i64,
    pub(super) expiry: Expiry,
    pub(super) effects: Vec<Request>,
}

pub(super) type Outcome = Result<Bytes, &'static str>;

pub(super) const WRONG_TYPE: &str =
    "WRONGTYPE Operation against a key holding the wrong kind of value";
const NO_NUMBER: &str = "ERR value is not an integer or out of range";
/// The number of keys in a page of `SCAN`. It is small, so that clients change keys between the
/// pages.
const PAGE_KEYS: usize = 24;

pub(super) fn is_write(name: &str) -> bool {
    matches!(
        name,
        "SET"
            | "SETNX"
            | "GETSET"
            | "INCR"
            | "DEL"
            | "UNLINK"
            | "RENAME"
            | "PEXPIRE"
            | "PEXPIREAT"
            | "MSET"
            | "APPEND"
            | "LPUSH"
            | "RPUSH"
            | "LPOP"
            | "RPOPLPUSH"
            | "SADD"
            | "SREM"
            | "SPOP"
            | "RESTORE"
            | "PSETEX"
            | "GETEX"
            | "PERSIST"
            | "INCRBY"
            | "DECRBY"
            | "HSET"
            | "HDEL"
            | "HINCRBY"
            | "COPY"
            | "FLUSHDB"
            | "XADD"
            | "FT.CREATE"
            | "FT.DROPINDEX"
    )
}

pub(super) fn ok() -> Bytes {
    Bytes::from_static(b"+OK\r\n")
}

pub(super) fn bulk(text: Option<&str>) -> Bytes {
    text.map_or(Bytes::from_static(b"$-1\r\n"), |text| {
        write::bulk_reply(text.as_bytes())
    })
}

pub(super) fn count(count: usize) -> Bytes {
    write::integer_reply(i64::try_from(count).unwrap())
}

fn array(elements: Vec<Bytes>) -> Bytes {
    let mut reply = BytesMut::new();
    write::array(&mut reply, elements.len());
    reply.extend(elements);
    reply.freeze()
}

pub(super) fn number(word: &str) -> Result<i64, &'static str> {
    word.parse().map_err(|_| NO_NUMBER)
}

fn has(options: &[&str], name: &str) -> bool {
    options.iter().any(|it| it.eq_ignore_ascii_case(name))
}

/// Executes a request on a standalone store with these keys. The simulation's checks compare its
/// reply with that of the ring.
pub(crate) fn execute_alone(keys: &mut Keys, clock: i64, request: &str) -> Bytes {
    let mut execution = Execution {
        keys,
        database: Database::ZERO,
        random: &mut Random::new(0),
        clock,
        expiry: Expiry::Delete,
        effects: Vec::new(),
    };
    let words: Vec<_> = request.split(' ').collect();
    execution.run(&words).unwrap_or_else(write::error_reply)
}

impl Value {
    /// The elements of a collection; empty for a string.
    pub fn elements(&self) -> Vec<&str> {
        match self {
            Self::Text(_) => Vec::new(),
            Self::List(all) | Self::Set(all) | Self::Hash(all) | Self::Stream(all) => {
                all.iter().map(String::as_str).collect()
            }
        }
    }

    pub(crate) fn dump(&self) -> String {
        let joined = |items: &VecDeque<String>| Vec::from(items.clone()).join(",");
        match self {
            Self::Text(text) => format!("T{text}"),
            Self::List(items) => format!("L{}", joined(items)),
            Self::Set(items) => format!("S{}", joined(items)),
            Self::Hash(items) => format!("H{}", joined(items)),
            Self::Stream(items) => format!("X{}", joined(items)),
        }
    }

    fn restore(dump: &str) -> Result<Self, &'static str> {
        let split = |items: &str| items.split(',').map(str::to_owned).collect();
        match dump.split_at_checked(1) {
            Some(("T", text)) => Ok(Self::Text(text.to_owned())),
            Some(("L", items)) => Ok(Self::List(split(items))),
            Some(("S", items)) => Ok(Self::Set(split(items))),
            Some(("H", items)) => Ok(Self::Hash(split(items))),
            Some(("X", items)) => Ok(Self::Stream(split(items))),
            _ => Err("ERR DUMP payload version or checksum are wrong"),
        }
    }
}

impl Execution<'_> {
    /// Executes a command; its name is in capitals.
    pub(super) fn run(&mut self, words: &[&str]) -> Outcome {
        match *words {
            ["GET", key] => Ok(bulk(self.text(key)?.as_deref())),
            ["STRLEN", key] => Ok(count(self.text(key)?.map_or(0, |it| it.len()))),
            ["SET", key, value, ref options @ ..] => self.set(key, value, options),
            ["SETNX", key, value] => {
                let is_set = self.set(key, value, &["NX"])? == ok();
                Ok(count(is_set.into()))
            }
            ["GETSET", key, value] => {
                let old = self.text(key)?;
                self.set(key, value, &[])?;
                Ok(bulk(old.as_deref()))
            }
            ["PSETEX", key, time, value] => self.set(key, value, &["PX", time]),
            [name @ ("INCR" | "INCRBY" | "DECRBY"), key, ref amount @ ..] => {
                let amount = amount.first().map_or(Ok(1), |it| number(it))?;
                let amount = if name == "DECRBY" { -amount } else { amount };
                let new = self.text(key)?.map_or(Ok(0), |old| number(&old))? + amount;
                let expires = self.item(key).and_then(|item| item.expires);
                self.put(key, Value::Text(new.to_string()), expires);
                self.effect(words);
                Ok(write::integer_reply(new))
            }
            ["MSET", ref pairs @ ..] => {
                for pair in pairs.chunks(2) {
                    self.put(pair[0], Value::Text(pair[1].to_owned()), None);
                }
                self.effect(words);
                Ok(ok())
            }
            ["APPEND", key, more] => {
                let new = self.text(key)?.unwrap_or_default() + more;
                let (length, expires) = (new.len(), self.item(key).and_then(|item| item.expires));
                self.put(key, Value::Text(new), expires);
                self.effect(words);
                Ok(count(length))
            }
            ["DEL" | "UNLINK", ref keys @ ..] => {
                let gone = |key: &&&str| self.item(key).is_some() && self.delete(key);
                Ok(count(keys.iter().filter(gone).count()))
            }
            ["PEXPIRE", key, time, ref options @ ..] => {
                Ok(self.expire(key, self.clock + number(time)?, options))
            }
            ["PEXPIREAT", key, time, ref options @ ..] => {
                Ok(self.expire(key, number(time)?, options))
            }
            ["PERSIST", key] => {
                let old = self.item(key).and_then(|it| it.expires.take());
                if old.is_some() {
                    self.effect(words);
                }
                Ok(count(old.is_some().into()))
            }
            ["GETEX", key, ref options @ ..] => {
                let text = self.text(key)?;
                if let Some(at) = self.expiry_time(options)? {
                    self.expire(key, at, &[]);
                }
                Ok(bulk(text.as_deref()))
            }
            ["FLUSHDB", ..] => {
                self.keys
                    .retain(|name, _| key_name::split(name).0 != self.database);
                self.effect(words);
                Ok(ok())
            }
            [name @ ("PTTL" | "PEXPIRETIME"), key] => {
                let from = if name == "PTTL" { self.clock } else { 0 };
                let time = |item: &mut Item| item.expires.map_or(-1, |at| at - from);
                Ok(write::integer_reply(self.item(key).map_or(-2, time)))
            }
            ["DUMP", key] => Ok(bulk(self.item(key).map(|it| it.value.dump()).as_deref())),
            ["RESTORE", key, time, dump, ref options @ ..] => {
                self.restore(key, number(time)?, dump, options)
            }
            ["MGET", ref keys @ ..] => {
                let value = |key: &&str| bulk(self.text(key).unwrap_or_default().as_deref());
                Ok(array(keys.iter().map(value).collect()))
            }
            ["EXISTS", ref keys @ ..] => Ok(count(
                keys.iter().filter(|it| self.item(it).is_some()).count(),
            )),
            ["RENAME", from, to] => {
                let item = self.item(from).ok_or("ERR no such key")?.clone();
                self.remove(from);
                self.put(to, item.value, item.expires);
                self.effect(words);
                Ok(ok())
            }
            ["DBSIZE"] => Ok(count(self.visible_keys().count())),
            ["SCAN", cursor, "COUNT", _] => Ok(self.scan(number(cursor)?)),
            ["KEYS", pattern] => {
                let prefix = pattern.trim_end_matches('*');
                Ok(write::strings_reply(
                    self.visible_keys().filter(|key| key.starts_with(prefix)),
                ))
            }
            ["MEMORY", "USAGE", key, ..] => Ok(self
                .item(key)
                .map_or(bulk(None), |it| count(it.value.dump().len()))),
            ["FUNCTION" | "HPEXPIRETIME", ..] => Err("ERR unknown command"),
            _ => self.run_on_collection(words),
        }
    }

    /// Answers `SCAN`. The cursor is a position in the order of the keys' hashes, so a key that
    /// exists during the whole scan is never missed.
    fn scan(&self, cursor: i64) -> Bytes {
        let place =
            |key: &str| i64::from(Placement::default().token(key.as_bytes()).0.reverse_bits());
        let keys = self.visible_keys().map(|key| (place(key), key));
        let mut rest: Vec<_> = keys.filter(|it| it.0 >= cursor).collect();
        rest.sort_unstable();
        let next = rest.get(PAGE_KEYS).map_or(0, |it| it.0).to_string();
        // Return one extra key, which the next page repeats, because a real `SCAN` may repeat keys
        // too.
        let page = rest.iter().take(PAGE_KEYS + 1).map(|it| it.1);
        array(vec![bulk(Some(&next)), write::strings_reply(page)])
    }

    /// Deletes every key that has expired by this time.
    pub(super) fn sweep(&mut self, time: i64) {
        let over = |(name, item): (&String, &Item)| {
            item.expires.filter(|at| *at < time)?;
            self.visible(name).map(str::to_owned)
        };
        for key in self.keys.iter().filter_map(over).collect::<Vec<_>>() {
            self.delete(&key);
        }
    }

    pub(super) fn effect(&mut self, words: &[&str]) {
        if !matches!(self.expiry, Expiry::Ignore | Expiry::Overwrite) {
            self.effects.push(Request::from_args(words));
        }
    }

    pub(super) fn item(&mut self, key: &str) -> Option<&mut Item> {
        if self.stored(key)?.expires.is_some_and(|at| at < self.clock) {
            match self.expiry {
                Expiry::Delete | Expiry::Overwrite => drop(self.delete(key)),
                Expiry::Hide => return None,
                Expiry::Ignore => {}
            }
        }
        self.stored(key)
    }

    /// The item of a key, even if it has expired.
    pub(super) fn stored(&mut self, key: &str) -> Option<&mut Item> {
        self.keys.get_mut(&*key_name::join(self.database, key))
    }

    pub(super) fn remove(&mut self, key: &str) -> Option<Item> {
        self.keys.remove(&*key_name::join(self.database, key))
    }

    fn visible<'n>(&self, name: &'n str) -> Option<&'n str> {
        let (database, key) = key_name::split(name);
        (database == self.database).then_some(key)
    }

    fn visible_keys(&self) -> impl Iterator<Item = &str> {
        self.keys.keys().filter_map(|name| self.visible(name))
    }

    fn text(&mut self, key: &str) -> Result<Option<String>, &'static str> {
        match self.item(key).map(|item| &item.value) {
            None => Ok(None),
            Some(Value::Text(text)) => Ok(Some(text.clone())),
            Some(_) => Err(WRONG_TYPE),
        }
    }

    pub(super) fn put(&mut self, key: &str, value: Value, expires: Option<i64>) {
        let name = key_name::join(self.database, key).into_owned();
        self.keys.insert(name, Item { value, expires });
    }

    fn delete(&mut self, key: &str) -> bool {
        let existed = self.remove(key).is_some();
        if existed {
            self.effect(&["DEL", key]);
        }
        existed
    }

    fn expiry_time(&self, options: &[&str]) -> Result<Option<i64>, &'static str> {
        let find = |name| options.iter().position(|it| it.eq_ignore_ascii_case(name));
        Ok(match (find("PX"), find("PXAT")) {
            (Some(at), _) => Some(self.clock + number(options[at + 1])?),
            (_, Some(at)) => Some(number(options[at + 1])?),
            _ => None,
        })
    }

    fn set(&mut self, key: &str, value: &str, options: &[&str]) -> Outcome {
        let expires = self.expiry_time(options)?;
        let old = self.item(key).map(|it| it.expires);
        if old.is_some() && has(options, "NX") {
            return Ok(bulk(None));
        }
        let kept = old.flatten().filter(|_| has(options, "KEEPTTL"));
        self.put(key, Value::Text(value.to_owned()), expires.or(kept));
        match expires {
            Some(at) => self.effect(&["SET", key, value, "PXAT", &at.to_string()]),
            None => self.effect(&[&["SET", key, value], options].concat()),
        }
        Ok(ok())
    }

    fn expire(&mut self, key: &str, at: i64, options: &[&str]) -> Bytes {
        let Some(item) = self.item(key) else {
            return count(0);
        };
        let old = item.expires.unwrap_or(i64::MAX);
        let conditions = [
            ("NX", item.expires.is_none()),
            ("XX", item.expires.is_some()),
            ("GT", at > old),
            ("LT", at < old),
        ];
        if conditions
            .iter()
            .any(|(name, holds)| has(options, name) && !holds)
        {
            return count(0);
        }
        item.expires = Some(at);
        if at <= self.clock && self.expiry == Expiry::Delete {
            self.delete(key);
        } else {
            self.effect(&["PEXPIREAT", key, &at.to_string()]);
        }
        count(1)
    }

    fn restore(&mut self, key: &str, time: i64, dump: &str, options: &[&str]) -> Outcome {
        if self.item(key).is_some() && !has(options, "REPLACE") {
            return Err("BUSYKEY Target key name already exists.");
        }
        if time < 0 {
            return Err("ERR Invalid TTL value, must be >= 0");
        }
        let value = Value::restore(dump)?;
        let from = if has(options, "ABSTTL") {
            0
        } else {
            self.clock
        };
        let expires = (time > 0).then_some(from + time);
        if self.expiry == Expiry::Delete && expires.is_some_and(|at| at <= self.clock) {
            self.delete(key);
        } else {
            self.put(key, value, expires);
            let at = expires.unwrap_or(0).to_string();
            self.effect(&["RESTORE", key, &at, dump, "REPLACE", "ABSTTL"]);
        }
        Ok(ok())
    }
}
