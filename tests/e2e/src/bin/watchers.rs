//! Simulates a busy connection pool. Some of its connections `WATCH` a key that no other client
//! writes, and then set that key in a transaction.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use clap::Parser;
use dynomite_e2e::load::Watched;
use dynomite_e2e::{client, stop_flag};
use redis::{Connection, RedisResult, Value};

const CONNECTIONS: u32 = 43;
const WATCHERS: u32 = 18;
const WATCH_DURATION: Duration = Duration::from_millis(700);
/// A transaction that takes longer than this, because the machine is busy, is allowed to fail. The
/// manual promises only that transactions shorter than one second survive a planned change of
/// leader.
const SHORT_TRANSACTION_THRESHOLD: Duration = Duration::from_millis(900);
const WRITE_INTERVAL: Duration = Duration::from_millis(100);

/// Runs until standard input closes.
#[derive(Parser)]
struct Arguments {
    target: String,
}

fn main() -> Result<()> {
    let target = Arguments::parse().target;
    let ended = stop_flag::until_input_ends(3600);
    let seen = Mutex::new(Watched::default());
    let members = (0..CONNECTIONS).map(|number| Member::connect(&target, number));
    let members: Vec<_> = members.collect::<Result<_>>()?;
    println!("started");
    thread::scope(|scope| {
        let start = |member: Member| scope.spawn(|| member.work(&target, &ended, &seen));
        let threads: Vec<_> = members.into_iter().map(start).collect();
        (threads.into_iter())
            .try_for_each(|it| it.join().map_err(|_| anyhow!("a client panicked"))?)
    })?;
    println!("{}", serde_json::to_string(&seen)?);
    Ok(())
}

struct Member {
    number: u32,
    connection: Connection,
    /// The IP address of the pod to which the Service has routed this connection.
    pod: String,
}

impl Member {
    fn connect(target: &str, number: u32) -> Result<Self> {
        client::once_routed(target, |target| {
            let mut connection = client::connect(target)?;
            let info: String = redis::cmd("CLIENT").arg("INFO").query(&mut connection)?;
            let address = info
                .split(' ')
                .find_map(|it| it.strip_prefix("laddr=")?.rsplit_once(':'));
            Ok(Self {
                number,
                connection,
                pod: address.context("CLIENT INFO has no laddr")?.0.to_owned(),
            })
        })
    }

    fn work(mut self, target: &str, ended: &AtomicBool, seen: &Mutex<Watched>) -> Result<()> {
        thread::sleep(WATCH_DURATION * self.number / WATCHERS);
        while !ended.load(Ordering::Relaxed) {
            let mut watched_for = None;
            let outcome = self.write(&mut watched_for);
            let is_short = watched_for.is_some_and(|it| it <= SHORT_TRANSACTION_THRESHOLD);
            let mut seen = seen.lock().map_err(|_| anyhow!("a client panicked"))?;
            match outcome {
                Ok(Value::Nil) if is_short => seen.failures.push(format!("nil at {}", self.pod)),
                Ok(Value::Array(_)) => seen.committed += 1,
                Ok(_) => {}
                Err(error) if error.is_connection_dropped() => {
                    let failure = format!("{} has closed within a transaction", self.pod);
                    seen.failures.extend(is_short.then_some(failure));
                    seen.closed_at.push(self.pod);
                    drop(seen);
                    self = Self::connect(target, self.number)?;
                }
                Err(error) => seen.failures.push(format!("{error} at {}", self.pod)),
            }
        }
        Ok(())
    }

    /// Sends one write or transaction. Sets `watched_for` to the time from `WATCH` until `EXEC` is
    /// sent.
    fn write(&mut self, watched_for: &mut Option<Duration>) -> RedisResult<Value> {
        let key = format!("watched:{}", self.number);
        if self.number >= WATCHERS {
            thread::sleep(WRITE_INTERVAL);
            return redis::cmd("INCR").arg(key).query(&mut self.connection);
        }
        redis::cmd("WATCH").arg(&key).exec(&mut self.connection)?;
        let began = Instant::now();
        thread::sleep(WATCH_DURATION);
        *watched_for = Some(began.elapsed());
        redis::pipe()
            .atomic()
            .cmd("INCR")
            .arg(key)
            .query(&mut self.connection)
    }
}
