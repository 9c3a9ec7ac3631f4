//! Computes digests of a store's data, so that tests can compare stores. Kvrocks has no `DEBUG
//! DIGEST`, so there a Lua script reads the keys.

use std::collections::BTreeMap;

use dynomite_protocol::database::{Database, StoreDatabase};

use crate::{Connection, Reply};

/// Computes a digest for each key. Like that of `DEBUG DIGEST-VALUE`, the digest covers whether a
/// key has a TTL, but not the TTL's value.
const SCRIPT: &str = "local reads={string={'get'},hash={'hgetall'},list={'lrange',0,-1},\
    set={'smembers'},zset={'zrange',0,-1,'withscores'},stream={'xrange','-','+'},\
    bitmap={'get'},hyperloglog={'pfcount'},sortedint={'sirange',0,1000},['ReJSON-RL']={'json.get'},\
    ['MBbloom--']={'bf.card'},['TDIS-TYPE']={'tdigest.info'}} \
    local digests={} for i,key in ipairs(ARGV) do \
    local kind=redis.call('type',key) kind=kind.ok or kind local read=reads[kind] \
    digests[i]=kind=='none' and '' or redis.sha1hex(cmsgpack.pack(key,kind,\
    redis.call(read[1],key,unpack(read,2)),redis.call('pttl',key)>0)) end return digests";

/// Returns a digest for each key. The digest of a missing key sorts before every other digest.
pub fn of_keys(store: &mut Connection, keys: &[String]) -> Vec<String> {
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    match store.ask(&[&["DEBUG", "DIGEST-VALUE"], &keys[..]].concat()) {
        Reply::Error(_) => store
            .ask(&[&["EVAL_RO", SCRIPT, "0"], &keys[..]].concat())
            .texts(),
        digests => digests.texts(),
    }
}

pub fn of_store(store: &mut Connection) -> String {
    match store.ask(&["DEBUG", "DIGEST"]) {
        Reply::Error(_) => {
            let keys = store.ask(&["KEYS", "*"]).texts();
            of_keys(store, &keys).concat()
        }
        digest => digest.text(),
    }
}

/// A digest of all databases that clients can use, without the engine's internal keys. Leaves
/// database 0 selected.
pub fn of_clients_databases(store: &mut Connection) -> String {
    let counts = store.ask(&["INFO", "keyspace"]).text();
    let has_keys = |number: &StoreDatabase| counts.contains(&format!("db{number}:"));
    let mut all = Vec::new();
    for number in Database::all().map(Database::in_store).filter(has_keys) {
        store.ask(&["SELECT", &number.to_string()]).text();
        let mut keys = store.ask(&["KEYS", "*"]).texts();
        keys.sort();
        all.push((number, of_keys(store, &keys), keys));
    }
    store.ask(&["SELECT", "0"]).text();
    format!("{all:?}")
}

/// All keys of a Kvrocks store with their values. Kvrocks stores a collection's length apart from
/// its elements, so both are read.
pub fn contents(store: &mut Connection) -> BTreeMap<String, Vec<Reply>> {
    let keys = store.ask(&["KEYS", "*"]).texts();
    let read = |key: String| {
        let reads = match store.ask(&["TYPE", &key]).text().as_str() {
            "hash" => "HLEN @; HGETALL @",
            "list" => "LLEN @; LRANGE @ 0 -1",
            "set" => "SCARD @; SMEMBERS @",
            "zset" => "ZCARD @; ZRANGE @ 0 -1 WITHSCORES; ZRANGEBYLEX @ - +",
            "stream" => "XLEN @; XRANGE @ - +; XINFO GROUPS @",
            "hyperloglog" => "PFCOUNT @",
            "ReJSON-RL" => "JSON.GET @",
            _ => "GET @",
        };
        let ask = |request: &str| {
            let words = request
                .split(' ')
                .map(|it| if it == "@" { &key } else { it });
            let reply = store.ask(&words.collect::<Vec<_>>());
            assert!(!matches!(reply, Reply::Error(_)), "{request}: {reply:?}");
            reply
        };
        let values = reads.split("; ").map(ask).collect();
        (key, values)
    };
    keys.into_iter().map(read).collect()
}
