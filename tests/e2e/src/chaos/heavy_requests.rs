//! Sends requests that cause much replication traffic, return large replies or run for a long time.
//! The requests are sized for stores of 256 MiB on small disks.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use redis::{Connection, Value, cmd};

use super::UNRECORDED;
use super::random::ChaosRandom;
use crate::client::connect;

/// The number of entries in a test stream or set. When `XREADGROUP` reads all entries of such a
/// stream, the leader replicates about 6 MB of commands.
const ELEMENTS: usize = 30_000;
/// The interval between two requests, which gives the stores time to rewrite their append-only
/// files.
const REQUEST_INTERVAL: Duration = Duration::from_secs(4);
/// The requests rotate over this many keys, to reach every token.
const KEYS: u64 = 4;

type HeavyRequest = fn(&mut Connection, &str) -> Result<()>;

const REQUESTS: [(&str, HeavyRequest); 5] = [
    ("XREADGROUP", read_backlog),
    ("MGET", get_many),
    ("SET", set_large),
    ("EVAL", run_busy_script),
    ("SPOP", pop_many),
];

/// Sends heavy requests until `ended` is set. Returns how often each kind of request got the right
/// reply. Failures are not counted, because an injected fault may make any single request fail.
pub fn heavy_requests(
    targets: &[String],
    seed: u64,
    ended: &AtomicBool,
) -> BTreeMap<&'static str, u64> {
    let mut random = ChaosRandom::new(seed);
    let mut answered = BTreeMap::from(REQUESTS.map(|(name, _)| (name, 0)));
    let requests = REQUESTS.into_iter().cycle();
    for (name, request) in requests.take_while(|_| !ended.load(Ordering::Relaxed)) {
        let key = format!("{UNRECORDED}heavy:{}", random.below(KEYS));
        let target: &String = random.pick(targets);
        let outcome = connect(target).and_then(|mut connection| {
            cmd("DEL").arg(&key).exec(&mut connection)?;
            request(&mut connection, &key)?;
            Ok(cmd("DEL").arg(&key).exec(&mut connection)?)
        });
        match outcome {
            Ok(()) => *answered.entry(name).or_default() += 1,
            Err(error) => eprintln!("a heavy {name} through {target} failed: {error:#}"),
        }
        thread::sleep(REQUEST_INTERVAL);
    }
    answered
}

/// Runs a Lua loop that executes `redis.call(call)` for each `i` from 1 to [`ELEMENTS`].
fn fill(connection: &mut Connection, key: &str, call: &str) -> Result<()> {
    let script = format!("for i = 1, {ELEMENTS} do redis.call({call}) end");
    Ok(cmd("EVAL").arg((script, 1, key)).exec(connection)?)
}

fn read_backlog(connection: &mut Connection, key: &str) -> Result<()> {
    fill(connection, key, "'XADD', KEYS[1], '*', 'f', i")?;
    cmd("XGROUP")
        .arg(("CREATE", key, "g", 0))
        .exec(connection)?;
    let ((_, entries),): ((String, Vec<Value>),) = cmd("XREADGROUP")
        .arg(("GROUP", "g", "w", "STREAMS", key, ">"))
        .query(connection)?;
    ensure!(entries.len() == ELEMENTS, "{} entries", entries.len());
    Ok(())
}

fn get_many(connection: &mut Connection, key: &str) -> Result<()> {
    let value = "v".repeat(100_000);
    cmd("SET").arg((key, &value)).exec(connection)?;
    let values: Vec<String> = cmd("MGET").arg(vec![key; 100]).query(connection)?;
    ensure!(values == vec![value; 100], "the values differ");
    Ok(())
}

fn set_large(connection: &mut Connection, key: &str) -> Result<()> {
    Ok(cmd("SET")
        .arg((key, "v".repeat(5_000_000)))
        .exec(connection)?)
}

fn run_busy_script(connection: &mut Connection, key: &str) -> Result<()> {
    const SCRIPT: &str = "
        local function now() local time = redis.call('TIME') return time[1] + time[2] / 1e6 end
        local begun = now()
        while now() - begun < 2 do end
        return redis.call('INCR', KEYS[1])";
    let runs: u64 = cmd("EVAL").arg((SCRIPT, 1, key)).query(connection)?;
    ensure!(runs == 1, "the script ran {runs} times");
    Ok(())
}

fn pop_many(connection: &mut Connection, key: &str) -> Result<()> {
    fill(connection, key, "'SADD', KEYS[1], i")?;
    // Leave one member: popping all members would be replicated as a single small `DEL`.
    let members: Vec<u64> = cmd("SPOP").arg((key, ELEMENTS - 1)).query(connection)?;
    ensure!(members.len() == ELEMENTS - 1, "{} members", members.len());
    Ok(())
}
