//! The measurements of `cargo xtask bench rescale`. Without its parameters, one short round runs.

use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use dynomite_rig::{Connection, Groups, Load, NEW, OLD, Reply, eventually, stores, tag_of, usage};
use serde_json::{Value, json};

use super::{ask, dice, start_groups};
use crate::order::steady_load::percentiles;

/// The variable with the parameters: a list of rounds, each like the short round below.
const WANTED: &str = "DYNOMITE_BENCH_RESCALE";
/// The variable with the number of elements of each large key.
const ELEMENTS: &str = "DYNOMITE_BENCH_ELEMENTS";
const RACKS: usize = 3;

#[test]
fn no_write_fails_during_a_move() {
    let Some(program) = stores::first() else {
        return;
    };
    let short = json!([
        {"keys": 200, "value_bytes": 10_240, "writes": 300, "load_ms": 100, "bytes_per_second": null}
    ]);
    let wanted = std::env::var(WANTED).map_or(short, |text| serde_json::from_str(&text).unwrap());
    for wanted in wanted.as_array().unwrap() {
        println!("\nmeasured {}", round(&program, wanted));
    }
}

#[test]
fn busy_collections_keep_their_length() {
    const FILL: &str = "for i = ARGV[1] + 1, ARGV[1] + 1000 do \
        redis.call('RPUSH', KEYS[1], 'element:' .. i) redis.call('ZADD', KEYS[2], i, i) \
        redis.call('HSET', KEYS[3], i, i) redis.call('XADD', KEYS[4], '*', 'field', i) end";
    const EDITS: &str = "RPUSH list #; LPOP list; ZADD ranks # #; ZPOPMIN ranks; HSET hash 1 #; \
        XADD stream MAXLEN % * field #";
    let Some(program) = stores::first() else {
        return;
    };
    let elements = std::env::var(ELEMENTS).map_or(2000, |it| it.parse::<i64>().unwrap());
    let mut groups = start_groups(&program, RACKS);
    let mut client = groups.client(OLD);
    for first in (0..elements).step_by(1000).map(|it| it.to_string()) {
        let words = ["EVAL", FILL, "4", "list", "ranks", "hash", "stream", &first];
        assert_eq!(client.ask(&words), Reply::Nil);
    }
    let mut stores = [OLD, NEW].map(|it| groups.store(it));
    for store in &mut stores {
        ask(
            store,
            "CONFIG SET latency-monitor-threshold 1; SLOWLOG RESET",
        );
    }
    let (resident, start) = (engine_kibibytes(&groups, "VmRSS"), Arc::new(Instant::now()));
    let (running, edits) = (
        Arc::downgrade(&start),
        EDITS.replace('%', &elements.to_string()),
    );
    let editor = thread::spawn(move || {
        for number in (elements + 1..i64::MAX).take_while(|_| running.strong_count() > 0) {
            ask(&mut client, &edits.replace('#', &number.to_string()));
        }
    });
    groups.begin(&[NEW]);
    groups.hand_over();
    let moved = start.elapsed();
    drop(start);
    editor.join().unwrap();
    for length in ["LLEN list", "ZCARD ranks", "HLEN hash", "XLEN stream"] {
        assert_eq!(
            ask(&mut groups.client(NEW), length),
            Reply::Number(elements)
        );
    }
    let logs = stores.each_mut().map(|it| ask(it, "SLOWLOG GET 128"));
    let slowest = logs
        .iter()
        .flat_map(Reply::list)
        .max_by_key(|it| it.list()[2].text().parse::<u64>().unwrap());
    let command = slowest.map(|it| it.list()[3].list()[0].text());
    let events = stores.map(|mut it| ask(&mut it, "LATENCY LATEST"));
    let events = events.iter().flat_map(Reply::list);
    let blocked = events.map(|it| it.list()[3].text().parse::<u32>().unwrap());
    let figures = json!({
        "moved": moved.as_secs_f64(), "command": command, "blocked": blocked.max().unwrap_or(0),
        "hold": longest_hold(&groups), "kibibytes": growth(&groups, &resident),
    });
    println!("\nmeasured {figures}");
}

fn round(program: &Path, wanted: &Value) -> Value {
    let number = |name: &str| u32::try_from(wanted[name].as_u64().unwrap()).unwrap();
    let fill = |client| fill(client, number("keys"), number("value_bytes") as usize);
    let mut groups = start_groups(program, RACKS);
    let nodes = groups.addresses(OLD);
    let start_loads =
        || [OLD, NEW].map(|it| Load::with_prefix(&nodes, number("writes") / 2, &tag_of(it)));
    let finish = |loads: [Load; 2]| loads.map(|it| percentiles(it.finish()));

    let primary = groups.bare_store(program, "primary");
    fill(primary.client());
    let bare = replicate(&groups, program, primary.client(), primary.port);
    drop(primary);

    fill(groups.client(OLD));
    let loads = start_loads();
    thread::sleep(Duration::from_millis(number("load_ms").into()));
    let [before, _] = finish(loads);
    let resident = engine_kibibytes(&groups, "VmRSS");

    groups.set_rate(wanted["bytes_per_second"].as_u64());
    let (loads, start) = (start_loads(), Instant::now());
    groups.begin(&[OLD, NEW]);
    groups.hand_over();
    let moved = start.elapsed();
    let [others, range] = finish(loads);
    for member in groups.of(NEW) {
        eventually("the replica has all keys", || {
            let keys = member.store.client().ask(&["KEYS", "*value:*"]);
            keys.list().len() == number("keys") as usize
        });
    }
    json!({
        "bare": bare.as_secs_f64(), "moved": moved.as_secs_f64(), "hold": longest_hold(&groups),
        "p99_before": before["p99"], "p99_during": others["p99"], "slowest": range["max"],
        "kibibytes": growth(&groups, &resident),
    })
}

/// Writes keys of the moving range. A store cannot compress their values.
fn fill(mut client: Connection, keys: u32, bytes: usize) {
    let (tag, mut roll) = (tag_of(NEW), dice(1));
    let letters: Vec<char> = ('!'..='~').collect();
    let value: String = (0..bytes).map(|_| letters[roll(letters.len())]).collect();
    let names: Vec<_> = (0..keys).map(|it| format!("{tag}value:{it}")).collect();
    for some in names.chunks(64) {
        let pairs = some.iter().flat_map(|name| [name.as_str(), &value]);
        let words: Vec<_> = ["MSET"].into_iter().chain(pairs).collect();
        assert_eq!(client.ask(&words), Reply::of("OK"));
    }
}

/// The time from the primary's one fork until as many replicas as a group has have loaded its data.
fn replicate(groups: &Groups, program: &Path, mut primary: Connection, port: u16) -> Duration {
    ask(&mut primary, "CONFIG SET repl-diskless-sync-delay 1000");
    let replicas: [_; RACKS] =
        std::array::from_fn(|it| groups.bare_store(program, &format!("replica{it}")));
    for replica in &replicas {
        // Like the stores of the ring, they write no files.
        let requests =
            format!("CONFIG SET repl-diskless-load on-empty-db; REPLICAOF 127.0.0.1 {port}");
        ask(&mut replica.client(), &requests);
    }
    eventually("all replicas wait", || {
        primary.info("connected_slaves") == RACKS.to_string()
    });
    ask(&mut primary, "CONFIG SET repl-diskless-sync-delay 0");
    eventually("the primary forks", || primary.info("total_forks") != "0");
    let start = Instant::now();
    for replica in &replicas {
        let mut client = replica.client();
        eventually("the replica has the data", || {
            client.info("master_link_status") == "up"
        });
    }
    start.elapsed()
}

fn longest_hold(groups: &Groups) -> u64 {
    let holds = groups.members().iter().map(|it| it.rescale().last_hold_ms);
    holds.max().unwrap()
}

/// The most KiB by which an engine has exceeded its earlier memory.
fn growth(groups: &Groups, earlier: &[usize]) -> usize {
    let peaks = engine_kibibytes(groups, "VmHWM").into_iter().zip(earlier);
    peaks
        .map(|(peak, it)| peak.saturating_sub(*it))
        .max()
        .unwrap()
}

fn engine_kibibytes(groups: &Groups, field: &str) -> Vec<usize> {
    let members = groups.members().iter();
    members
        .map(|it| usage::kibibytes(it.node.pid(), field))
        .collect()
}
