//! Reads everything that a client can see in a store, so that replicas can be compared. It leaves
//! out the bookkeeping fields that the manual allows to differ between replicas.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_protocol::database::{Database, StoreDatabase};
use dynomite_protocol::order::{DELIVERY_KEYS, POSITION_KEY};
use dynomite_rig::{Connection, Reply};

/// Fields of `XINFO` that may differ between replicas.
pub(super) const BOOKKEEPING: &[&str] = &[
    "consumers",
    "entries-read",
    "lag",
    "radix-tree-keys",
    "radix-tree-nodes",
    "pids-tracked",
    "iids-tracked",
    "iids-added",
    "iids-duplicates",
];

const FIELDS: &str = "local all = redis.call('hgetall', KEYS[1]) local found = {} for at = 1, #all, 2 do \
    local time = redis.pcall('hpexpiretime', KEYS[1], 'fields', 1, all[at]) \
    found[#found + 1] = {all[at], all[at + 1], time[1] or -1} end return found";
const VECTORS: &str = "local found = {} for at, it in ipairs(redis.call('vrandmember', KEYS[1], 100)) do \
    found[at] = {it, redis.call('vemb', KEYS[1], it), redis.call('vgetattr', KEYS[1], it) or ''} end return found";

#[rustfmt::skip]
const READS: &[(&str, &[&str])] = &[
    ("none", &[]),
    ("string", &["get @"]),
    ("bitmap", &["get @"]),
    ("hash", &["hgetall @", "eval_ro FIELDS 1 @", "hlen @"]),
    ("list", &["lrange @ 0 -1", "llen @"]),
    ("set", &["smembers @", "scard @"]),
    ("zset", &["zrange @ 0 -1 withscores", "zcard @"]),
    ("stream", &["xrange @ - +", "xpending @ g - + 100", "xpending @ streams - + 100", "xinfo groups @", "xinfo stream @"]),
    ("array", &["arscan @ 0 100000", "arlen @", "arnext @"]),
    ("vectorset", &["eval_ro VECTORS 1 @", "vdim @"]),
    ("hyperloglog", &["pfcount @"]),
    ("sortedint", &["sirange @ 0 1000", "sicard @"]),
    ("ReJSON-RL", &["json.get @"]),
    ("MBbloom--", &["bf.info @", "bf.mexists @ 1 2 3 4"]),
    ("bloomfltr", &["dump @"]),
    ("MBbloomCF", &["dump @"]),
    ("CMSk-TYPE", &["dump @"]),
    ("TopK-TYPE", &["topk.list @ withcount", "topk.count @ 1 2 3 4"]),
    ("TDIS-TYPE", &["tdigest.quantile @ 0.3 0.5", "tdigest.info @", "tdigest.min @", "tdigest.max @"]),
    ("TSDB-TYPE", &["ts.range @ - +", "ts.get @"]),
];

pub(super) const LIFETIME: &str = "pexpiretime @";

/// The contents of a store. For each key, it has the read commands that were sent, with their
/// answers.
pub(super) struct View(BTreeMap<(Database, String), Reads>);

type Reads = Vec<(&'static str, String)>;

/// A difference between two stores: the first read command on a key that they answer differently.
pub(super) struct Difference {
    pub(super) database: Database,
    pub(super) key: String,
    pub(super) read: &'static str,
    pub(super) answers: [String; 2],
}

impl View {
    pub(super) fn of(store: &mut Connection) -> Self {
        let is_kvrocks = !store.info("kvrocks_version").is_empty();
        let mut view = Self(BTreeMap::new());
        view.add(store, Database::ZERO, is_kvrocks);
        let counts = store.ask(&["INFO", "keyspace"]).text();
        let numbers = counts.lines().filter_map(|it| {
            it.strip_prefix("db")?
                .split(':')
                .next()?
                .parse::<u32>()
                .ok()
        });
        for number in numbers.filter(|it| *it > 0) {
            store.expect(&format!("SELECT {number}"), "+OK");
            if let Some(database) = StoreDatabase(number).for_clients() {
                view.add(store, database, is_kvrocks);
            } else {
                let mut keys = store.ask(&["KEYS", "*"]).texts();
                keys.retain(|it| it != POSITION_KEY && !DELIVERY_KEYS.contains(&it.as_str()));
                assert!(
                    keys.is_empty(),
                    "the engine's database {number} has {keys:?}"
                );
            }
        }
        view
    }

    /// Reads the database that the connection has selected.
    fn add(&mut self, store: &mut Connection, database: Database, is_kvrocks: bool) {
        let is_exact = matches!(store.ask(&["PEXPIRETIME", "-"]), Reply::Number(_));
        let keys = store.ask(&["KEYS", "*"]).texts();
        let mut reads: Vec<_> = keys.iter().map(|key| (key, "type @")).collect();
        for (key, kind) in keys.iter().zip(ask(store, &reads)) {
            let found = READS.iter().find(|it| it.0 == kind.text());
            let (_, own) =
                found.unwrap_or_else(|| panic!("add reads for {kind:?} to hunt/view.rs"));
            reads.push((key, if is_exact { LIFETIME } else { "pttl @" }));
            // Skip the scripts that read the TTLs of hash fields, because Redis 6.2 and Kvrocks
            // have no such TTLs.
            let own = own
                .iter()
                .filter(|it| is_exact && !is_kvrocks || !it.starts_with("eval"));
            reads.extend(own.map(|read| (key, *read)));
        }
        for (&(key, read), reply) in reads.iter().zip(ask(store, &reads)) {
            self.0
                .entry((database, key.clone()))
                .or_default()
                .push((read, comparable(read, &reply)));
        }
    }

    pub(super) fn differences(&self, other: &Self) -> Vec<Difference> {
        let missing = vec![("type @", "none".to_owned())];
        let keys: BTreeSet<_> = self.0.keys().chain(other.0.keys()).collect();
        let difference = |key: &(Database, String)| {
            let [ours, theirs] = [self, other].map(|it| it.0.get(key).unwrap_or(&missing));
            let (ours, theirs) = ours.iter().zip(theirs).find(|(a, b)| a != b)?;
            Some(Difference {
                database: key.0,
                key: key.1.clone(),
                read: ours.0,
                answers: [ours.1.clone(), theirs.1.clone()],
            })
        };
        keys.into_iter().filter_map(difference).collect()
    }
}

fn ask(store: &mut Connection, reads: &[(&String, &str)]) -> Vec<Reply> {
    let mut requests = Vec::<Vec<_>>::new();
    for (key, read) in reads {
        let words = read.split(' ').map(|word| match word {
            "@" => key,
            "FIELDS" => FIELDS,
            "VECTORS" => VECTORS,
            word => word,
        });
        requests.push(words.collect());
    }
    store.send_words(&requests).unwrap();
    reads.iter().map(|_| store.reply().unwrap()).collect()
}

fn comparable(read: &str, reply: &Reply) -> String {
    let without_bookkeeping = |map: &[Reply]| {
        let pairs = map
            .chunks(2)
            .filter(|it| !BOOKKEEPING.contains(&&*it[0].text()));
        pairs.map(show_all).collect::<Vec<_>>()
    };
    let mut parts: Vec<String> = match (read.split(" @").next().unwrap(), reply) {
        // Compare only the logarithm of the remaining TTL, because Redis 6.2 does not report the
        // exact expiry time. That is enough to tell the tests' long TTLs apart, which differ by a
        // factor of 2.
        ("pttl", Reply::Number(left @ 1..)) => return format!("2^{}", left.ilog2()),
        ("hgetall", Reply::List(all)) => all.chunks(2).map(show_all).collect(),
        ("smembers" | "eval_ro FIELDS 1" | "eval_ro VECTORS 1", Reply::List(all)) => {
            all.iter().map(show).collect()
        }
        // Compare only each pending entry's id and consumer. Its idle time and delivery count may
        // differ between replicas.
        ("xpending", Reply::List(all)) => all.iter().map(|it| show_all(&it.list()[..2])).collect(),
        ("xinfo groups", Reply::List(all)) => all
            .iter()
            .map(|it| without_bookkeeping(it.list()).concat())
            .collect(),
        ("xinfo stream", Reply::List(all)) => without_bookkeeping(all),
        _ => return show(reply),
    };
    parts.sort();
    parts.concat()
}

fn show(reply: &Reply) -> String {
    match reply {
        Reply::List(all) => show_all(all),
        Reply::Nil => "nil".to_owned(),
        Reply::Number(number) => number.to_string(),
        Reply::Text(text) => format!("{text:?}"),
        Reply::Error(text) => {
            // Allow the TSDB parse error too, because `TS.RANGE` mistakes a key such as `count` for
            // its option.
            assert!(
                ["NOGROUP", "NotFound", "no such key", "TSDB: Couldn't parse"]
                    .iter()
                    .any(|it| text.contains(it)),
                "a read failed: {text}"
            );
            "missing".to_owned()
        }
    }
}

fn show_all(all: &[Reply]) -> String {
    format!("[{}]", all.iter().map(show).collect::<Vec<_>>().join(" "))
}
