//! Tests which TTL a key gets when a follower datacenter's write reaches the home after the home
//! has lost that key.

use dynomite_rig::{Datacenters, Shape, eventually};

use super::conflicts::ask_later;
use super::{clients, settle, start_with, stores};
use crate::order::following::ask;

const SEEN: &str = "4000000000";

/// For each data type: the request that creates the key `@`, the request that empties it, and the
/// writes in the follower datacenter that create it again.
#[rustfmt::skip]
const TYPES: &[(&str, &str, &[&str])] = &[
    ("SET @ 5", "GETDEL @", &["INCR @", "DECR @", "INCRBY @ 2; DECRBY @ 1", "SETBIT @ 1 1", "SET @ 7 KEEPTTL"]),
    ("PFADD @ a", "UNLINK @", &["PFADD @ b"]),
    ("RPUSH @ a", "LPOP @", &["LPUSH @ b", "RPUSH @ b"]),
    ("HSET @ a 1 b 1", "HDEL @ a b", &["HSET @ c 1", "HMSET @ c 1", "HINCRBY @ a 1", "HDEL @ a; HSET @ c 1"]),
    ("SADD @ a b", "SREM @ a b", &["SADD @ c", "SREM @ a; SADD @ c"]),
    ("ZADD @ 1 a 2 b", "ZPOPMIN @ 2", &["ZADD @ 3 c", "ZREM @ a; ZADD @ 3 c"]),
];

/// The requests with which the home loses the key `@`. `VALUE` and `EMPTY` stand for the requests
/// in `TYPES` that create and empty the key.
const ENDS: &[&str] = &[
    "DEL @",
    "RENAME @ other",
    "PEXPIRE @ 1",
    "EMPTY",
    "PERSIST @; EMPTY",
    "EXPIRE @ 900; EMPTY",
    "DEL @; VALUE; EMPTY",
];

/// Further test cases. Each has the request that creates the key, the home's requests, the follower
/// datacenter's writes, and the key's expected expiry time.
#[rustfmt::skip]
const FURTHER: &[[&str; 4]] = &[
    // Each datacenter removes half of the elements.
    ["HSET @ a 1 b 1", "HDEL @ a", "HDEL @ b; HSET @ c 1", SEEN],
    ["SADD @ a b", "SREM @ a", "SREM @ b; SADD @ c", SEEN],
    ["ZADD @ 1 a 2 b", "ZREM @ a", "ZREM @ b; ZADD @ 3 c", SEEN],
    // The client in the follower datacenter has last seen a different expiry time, or no expiry
    // time.
    ["SET @ 5", "DEL @", "INCR @; EXPIREAT @ 4000000009", "4000000009"],
    ["SET @ 5", "DEL @", "INCR @; PERSIST @", "-1"],
    ["SADD @ a", "DEL @", "SREM @ a; SADD @ b", "-1"],
    ["DEL @", "RPUSH @ a; EXPIRE @ 900; LPOP @", "RPUSH @ b", "-1"],
    // The key still exists at the home, so it keeps the expiry time that it has there.
    ["SET @ 5", "PERSIST @", "INCR @", "-1"],
    ["SET @ 5", "DEL @; INCR @", "INCR @", "-1"],
    ["SET @ 5", "SET @ 1 EXAT 3999999999", "INCR @", "3999999999"],
];

fn cases() -> Vec<[String; 4]> {
    let mut cases: Vec<_> = FURTHER.iter().map(|it| it.map(String::from)).collect();
    for &(value, empty, writes) in TYPES {
        for end in ENDS {
            let end = end.replace("VALUE", value).replace("EMPTY", empty);
            cases.extend(
                writes
                    .iter()
                    .map(|&it| [value, &end, it, SEEN].map(String::from)),
            );
        }
    }
    cases
}

#[test]
fn a_write_that_creates_its_key_again_keeps_the_expiry_that_its_client_saw() {
    for program in stores() {
        let both = start_with(&program, Shape::ONE_NODE.on_volumes());
        after_an_eviction(&both);
        after_the_homes_requests(&both);
    }
}

fn after_an_eviction(both: &Datacenters) {
    let [here, home] = &mut clients(both);
    ask(home, &format!("SADD evicted a b; EXPIREAT evicted {SEEN}"));
    both.wait_until_equal();
    both.cut();
    both.home
        .configure_stores("maxmemory-policy", "volatile-random");
    both.home.configure_stores("maxmemory", "1");
    eventually("the key is evicted", || ask(home, "EXISTS evicted") == "0");
    both.home.configure_stores("maxmemory", "0");
    ask_later(here, "SREM evicted a; SADD evicted c");
    settle(both);
    assert_eq!(ask(home, "EXPIRETIME evicted"), SEEN);
}

fn after_the_homes_requests(both: &Datacenters) {
    let ([here, home], cases) = (&mut clients(both), cases());
    let column = |index: usize, more: &str| {
        let requests = cases
            .iter()
            .enumerate()
            .map(|(key, case)| format!("{}{more}", case[index]).replace('@', &key.to_string()));
        requests.collect::<Vec<_>>().join("; ")
    };
    ask(home, &column(0, &format!("; EXPIREAT @ {SEEN}")));
    both.wait_until_equal();
    both.cut();
    ask(home, &column(1, ""));
    // Scan the keys, so that the store removes those that have expired.
    ask_later(home, "SCAN 0 COUNT 1000");
    ask_later(here, &column(2, ""));
    settle(both);
    let wrong: Vec<_> = cases
        .iter()
        .enumerate()
        .map(|(key, case)| (case, ask(here, &format!("EXPIRETIME {key}"))))
        .filter(|(case, time)| case[3] != *time)
        .collect();
    assert!(wrong.is_empty(), "{wrong:?}");
}
