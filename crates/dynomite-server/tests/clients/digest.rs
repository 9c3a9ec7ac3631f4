//! Digests of a store's data. Kvrocks has no `DEBUG DIGEST`, so a script reads its keys.

use crate::connection::{Connection, Reply};

/// Like `DEBUG DIGEST-VALUE`, it covers whether a key expires, but not when.
const SCRIPT: &str = "local reads={string={'get'},hash={'hgetall'},list={'lrange',0,-1},\
    set={'smembers'},zset={'zrange',0,-1,'withscores'},stream={'xrange','-','+'},\
    bitmap={'get'},hyperloglog={'pfcount'},sortedint={'sirange',0,1000},['ReJSON-RL']={'json.get'},\
    ['MBbloom--']={'bf.card'},['TDIS-TYPE']={'tdigest.info'}} \
    local digests={} for i,key in ipairs(ARGV) do \
    local kind=redis.call('type',key) kind=kind.ok or kind local read=reads[kind] \
    digests[i]=kind=='none' and '' or redis.sha1hex(cmsgpack.pack(key,kind,\
    redis.call(read[1],key,unpack(read,2)),redis.call('pttl',key)>0)) end return digests";

/// The digest of a missing key is below every other digest.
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
