//! A client that increments counters in pipelines, and fails if an answer skips or repeats a number.
//!
//! After an error, the client switches to new keys. So each key has at most one `INCR` from this
//! client whose outcome is unknown.

use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Parser;
use dynomite_e2e::load::Counters;
use dynomite_e2e::{client, stop_flag};
use redis::Connection;

/// The shortest time between two pipelines.
const PIPELINE_INTERVAL: Duration = Duration::from_millis(50);
/// The backoff after a failed retry.
const BACKOFF: Duration = Duration::from_millis(500);

/// One command for each kind of "plain write": a write that a follower datacenter may acknowledge
/// before the home has it. The list also overwrites and deletes the keys that it writes. `@` stands
/// for the key prefix, `$` for a value of this client, and `#` for a small number.
const PLAIN_WRITES: &str = "SET @text $, SETEX @text 9000 $, PSETEX @text 9000000 $, MSET @text $ @other $,
    EXPIRE @text 8000 GT, PEXPIRE @hash 8000000, PERSIST @text, GETEX @other EX 7000, DEL @text @list,
    INCRBY @number #, DECR @number, DECRBY @number #, SET @number #, LPUSH @list $, RPUSH @list $,
    HSET @hash # $, HMSET @hash a $ b $, HINCRBY @hash sum #, HDEL @hash #, SADD @set # $, SREM @set #,
    ZADD @ranks # # 1 $, ZREM @ranks #, PFADD @visitors $, SETBIT @bits # 1, UNLINK @set @bits";
/// How many of the plain writes are added to each pipeline.
const PLAIN_WIDTH: usize = 7;

/// Increments counters until standard input closes.
#[derive(Parser)]
struct Arguments {
    target: String,
    prefix: String,
    /// The number of counters in one pipeline
    width: usize,
    /// Accept any count, because another client increments the same keys. Also send other kinds of
    /// writes
    #[arg(long)]
    shared: bool,
}

fn main() -> Result<()> {
    let Arguments {
        target,
        prefix,
        width,
        shared,
    } = Arguments::parse();
    let ended = stop_flag::until_input_ends(3600);
    let mut connection = Some(client::connect(&target)?);
    println!("started");
    let (mut seen, mut answered) = (Counters::default(), Instant::now());
    let (mut errors, mut count) = (0_u64, 0);
    let mut plain = plain_writes(&prefix, &target);
    // Write at least once, even if standard input closes at once, because the caller expects a
    // write.
    while seen.keys.is_empty() || !ended.load(Ordering::Relaxed) {
        let began = Instant::now();
        let keys: Vec<_> = (0..width)
            .map(|slot| format!("{prefix}:{errors}:{slot}"))
            .collect();
        let others = plain.by_ref().take(if shared { PLAIN_WIDTH } else { 0 });
        let answers = increment(&mut connection, &target, &keys, others);
        let range = (count + u64::from(answers.is_ok()), count + 1);
        seen.keys.extend(keys.into_iter().map(|key| (key, range)));
        seen.pause = seen.pause.max(answered.elapsed());
        match answers {
            Ok(answers) => {
                (count, answered) = (count + 1, Instant::now());
                ensure!(
                    shared || answers == vec![count; width],
                    "{prefix}:{errors} answered {answers:?}, and not {count}"
                );
                thread::sleep(PIPELINE_INTERVAL.saturating_sub(began.elapsed()));
            }
            Err(error) => {
                if errors > 0 && count == 0 {
                    seen.failures.push(format!("{:.200}", error.to_string()));
                    thread::sleep(BACKOFF);
                }
                (errors, count) = (errors + 1, 0);
            }
        }
    }
    println!("{}", serde_json::to_string(&seen)?);
    Ok(())
}

fn plain_writes(prefix: &str, client: &str) -> impl Iterator<Item = String> {
    PLAIN_WRITES
        .split(',')
        .cycle()
        .enumerate()
        .map(move |(serial, write)| {
            write
                .replace('@', &format!("mixed:{prefix}:"))
                .replace('$', &format!("{client}-{serial}"))
                .replace('#', &(serial % 5).to_string())
        })
}

fn increment(
    kept: &mut Option<Connection>,
    target: &str,
    keys: &[String],
    others: impl Iterator<Item = String>,
) -> Result<Vec<u64>> {
    let mut connection = kept.take().map_or_else(|| client::connect(target), Ok)?;
    let mut pipeline = redis::pipe();
    for key in keys {
        pipeline.cmd("INCR").arg(key);
    }
    for write in others {
        let words: Vec<_> = write.split_whitespace().collect();
        pipeline.cmd(words[0]).arg(&words[1..]).ignore();
    }
    let answers = pipeline.query(&mut connection)?;
    *kept = Some(connection);
    Ok(answers)
}
