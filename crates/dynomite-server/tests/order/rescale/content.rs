//! Reads the content of a key in a form that can be compared between two stores.

use dynomite_rig::{Connection, Reply};

/// Reads a key's value and expiry time. It leaves out everything that depends on the current time,
/// or on the layout in memory.
pub fn content(store: &mut Connection, key: &str) -> Vec<Reply> {
    let mut found = vec![
        store.ask(&["DEBUG", "DIGEST-VALUE", key]),
        store.ask(&["PEXPIRETIME", key]),
    ];
    match store.ask(&["TYPE", key]).text().as_str() {
        "hash" => found.push(field_expiries(store, key)),
        "stream" => found.push(lasting(
            &store.ask(&["XINFO", "STREAM", key, "FULL", "COUNT", "0"]),
        )),
        _ => {}
    }
    found
}

pub fn field_expiries(store: &mut Connection, key: &str) -> Reply {
    let Reply::List(fields) = store.ask(&["HKEYS", key]) else {
        return Reply::Nil;
    };
    let mut fields: Vec<_> = fields.iter().map(Reply::text).collect();
    fields.sort();
    let count = fields.len().to_string();
    let mut words = vec!["HPEXPIRETIME", key, "FIELDS", &count];
    words.extend(fields.iter().map(String::as_str));
    store.ask(&words)
}

/// Reduces a stream's `XINFO` reply to the fields that must be equal in two stores. It drops the
/// entries, the memory layout and the times.
fn lasting(reply: &Reply) -> Reply {
    // `entries-read` and `lag` are left out, because the commands that Redis 7.2 replicates do not
    // update a consumer group's count of read entries.
    const OMITTED: [&str; 7] = [
        "entries-read",
        "lag",
        "entries",
        "radix-tree-keys",
        "radix-tree-nodes",
        "seen-time",
        "active-time",
    ];
    const TIMES_FROM: i64 = 1_000_000_000_000;
    match reply {
        Reply::Number(TIMES_FROM..) => Reply::Nil,
        Reply::List(all) => {
            let is_omitted = |it: &Reply| matches!(it, Reply::Text(it) if OMITTED.contains(&&**it));
            let kept = all.chunks(2).filter(|pair| !is_omitted(&pair[0]));
            Reply::List(kept.flatten().map(lasting).collect())
        }
        other => other.clone(),
    }
}

pub fn keys(store: &mut Connection) -> Vec<String> {
    let mut keys = store.ask(&["KEYS", "*"]).texts();
    keys.sort();
    keys
}

/// Asserts that two stores have the same keys and values, apart from the internal keys of a key
/// migration.
#[track_caller]
pub fn assert_same(expected: &mut Connection, found: &mut Connection) {
    let [names, found_names] = [&mut *expected, &mut *found].map(|store| {
        let names = keys(store).into_iter();
        names.filter(|it| !it.starts_with('\0')).collect::<Vec<_>>()
    });
    assert_eq!(names, found_names);
    for key in &names {
        assert_eq!(content(expected, key), content(found, key), "{key}");
    }
}

/// How often a store has executed a command.
pub fn calls(store: &mut Connection, command: &str) -> usize {
    let text = store.ask(&["INFO", "commandstats"]).text();
    let found = text.split_once(&format!("cmdstat_{command}:calls="));
    found.map_or(0, |(_, it)| it.split(',').next().unwrap().parse().unwrap())
}
