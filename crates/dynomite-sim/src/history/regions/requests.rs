//! Generates the random requests that clients send in linked datacenters. Each key gets only a few
//! requests, so that a run ends with many final values to check.

use std::collections::BTreeMap;

use super::additions::BASE;
use super::family;
use crate::random::Random;
use crate::ring::Ring;

/// The prefixes of the keys that all datacenters write, each with the number of requests that one
/// key gets.
const SHARED: [(&str, u32); 10] = [
    ("sum", 24),
    ("sum", 24),
    ("tally", 24),
    ("queue", 24),
    ("fields", 24),
    ("members", 24),
    ("last", 6),
    ("last", 6),
    ("lock", 6),
    ("mixed", 24),
];
/// The number of concurrent sessions in each datacenter. A session sends one request at a time to
/// its own key.
const SESSIONS: u64 = 3;
const SESSION_REQUESTS: u32 = 14;
/// The TTLs that requests set. The short TTLs expire during a partition, and the long TTLs outlast
/// the run.
const TTLS_MS: [u64; 5] = [330, 1030, 2530, 3_600_000, 7_200_000];

/// Patterns of requests for a key of any type. In a pattern, `k` stands for the key, `n` for a
/// unique number, `a` for the next amount to add to a sum, and `t` for a TTL.
const ON_ANY_TYPE: [&str; 9] = [
    "PEXPIRE k t",
    "PEXPIRE k t",
    "PEXPIRE k t NX",
    "PEXPIRE k t GT",
    "PERSIST k",
    "DEL k",
    "DUMP k",
    "DUMP k",
    "PEXPIRETIME k",
];
const BY_TYPE: [&[&str]; 4] = [
    &[
        "SET k n",
        "SET k n PX t",
        "SET k n KEEPTTL",
        "INCR k",
        "INCR k",
        "GETEX k PX t",
        "GETSET k n",
    ],
    &["RPUSH k n", "RPUSH k n", "LPUSH k n", "LPOP k"],
    &["HSET k f n", "HSET k f n", "HINCRBY k g 1", "HDEL k f"],
    &["SADD k x", "SADD k y", "SADD k x", "SREM k x"],
];

struct Session {
    /// The indexes of the session's first and last request in the ring's operations.
    first: usize,
    last: usize,
    requests: u32,
}

#[derive(Default)]
pub(super) struct Requests {
    /// For each prefix of shared keys, the number of requests so far.
    counts: BTreeMap<&'static str, u32>,
    sessions: BTreeMap<(usize, u64), Session>,
    /// For each datacenter and key prefix, the index of the last request that has added a hash
    /// field or a set member. A later request may remove that element again.
    additions: BTreeMap<(usize, &'static str), usize>,
}

/// The request that reads a whole shared key.
pub(super) fn read(key: &str) -> String {
    match family(key) {
        "tally" => format!("HGET {key} f"),
        "queue" => format!("LRANGE {key} 0 -1"),
        "fields" => format!("HKEYS {key}"),
        "members" => format!("SMEMBERS {key}"),
        _ => format!("GET {key}"),
    }
}

fn any_pattern(random: &mut Random, kind: usize) -> &'static str {
    let patterns = random.choose(&[&ON_ANY_TYPE[..], BY_TYPE[kind % BY_TYPE.len()]]);
    random.choose(patterns)
}

fn fill(ring: &mut Ring, pattern: &str, key: &str, digit: u32) -> String {
    let words = pattern.split(' ').map(|word| match word {
        "k" => key.to_owned(),
        "n" => ring.operations.len().to_string(),
        "a" | "-a" => word.replace('a', &BASE.pow(digit).to_string()),
        "t" => ring.random.choose(&TTLS_MS).to_string(),
        _ => word.to_owned(),
    });
    words.collect::<Vec<_>>().join(" ")
}

impl Requests {
    /// A random request, which the caller must send next. `None` if the randomly chosen session
    /// still waits for a reply, or cannot send its request during a partition.
    pub(super) fn next(&mut self, ring: &mut Ring, datacenter: usize) -> Option<String> {
        if ring.random.one_in(2) {
            self.of_session(ring, datacenter)
        } else {
            Some(self.of_shared_key(ring, datacenter))
        }
    }

    fn of_session(&mut self, ring: &mut Ring, datacenter: usize) -> Option<String> {
        let next = ring.operations.len();
        let new = || Session {
            first: next,
            last: next,
            requests: 0,
        };
        let session = self
            .sessions
            .entry((datacenter, ring.random.below(SESSIONS)))
            .or_insert_with(new);
        if let Some(last) = ring.operations.get(session.last) {
            last.reply.as_ref()?;
            if !last.is_acknowledged() || session.requests == SESSION_REQUESTS {
                *session = new();
            }
        }
        let pattern = any_pattern(&mut ring.random, session.first);
        // Skip these commands during a partition. They need the home, so they would fail, and a
        // failed write ends the session.
        if ring.is_partitioned()
            && matches!(pattern, "LPOP k" | "GETSET k n")
            && session.requests > 0
        {
            return None;
        }
        (session.last, session.requests) = (next, session.requests + 1);
        Some(fill(ring, pattern, &format!("solo{}", session.first), 0))
    }

    fn of_shared_key(&mut self, ring: &mut Ring, datacenter: usize) -> String {
        let (family, each) = ring.random.choose(&SHARED);
        let count = self.counts.entry(family).or_default();
        let (key, digit) = (format!("{family}{}", *count / each), *count % each);
        *count += 1;
        let patterns: &[&str] = match family {
            "lock" => &["SET k n NX"],
            "mixed" => {
                let kind = ring.random.choose(&[0, 0, 1, 2, 3]);
                &[any_pattern(&mut ring.random, kind)]
            }
            _ if ring.random.one_in(3) => return read(&key),
            "sum" if digit == 0 => &["INCR k"],
            "sum" => &["INCRBY k a", "DECRBY k -a"],
            "tally" => &["HINCRBY k f a"],
            "queue" if ring.random.one_in(12) => &["LPOP k"],
            "queue" => &["RPUSH k n", "LPUSH k n"],
            "last" => &[
                "SET k n",
                "MSET k n",
                "PSETEX k 3600000 n",
                "DEL k",
                "UNLINK k",
            ],
            _ => return self.add_or_remove(ring, (datacenter, family), &key),
        };
        let pattern = ring.random.choose(patterns);
        fill(ring, pattern, &key, digit)
    }

    fn add_or_remove(
        &mut self,
        ring: &mut Ring,
        place: (usize, &'static str),
        key: &str,
    ) -> String {
        let (add, remove) = if place.1 == "fields" {
            ("HSET k n 1", "HDEL")
        } else {
            ("SADD k n", "SREM")
        };
        if ring.random.one_in(3)
            && let Some(added) = self.additions.remove(&place)
        {
            let added = &ring.operations[added];
            return format!("{remove} {} {}", added.word(1), added.word(2));
        }
        self.additions.insert(place, ring.operations.len());
        fill(ring, add, key, 0)
    }
}
