//! Tests linearizability with a "race": clients in all racks compete for the same locks, counters
//! and values at `DC_QUORUM`. The checker in `tests/checker` then decides whether a single Redis
//! could have given the same replies.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use redis::ConnectionLike;
use serde::{Deserialize, Serialize};

use super::random::ChaosRandom;
use super::writers::Begin;
use crate::client::{Binding, connect_by};
use crate::cluster::{run, variable};
use crate::power::Unsynced;
use crate::wait_for;

/// The prefix of all keys of a race.
pub(super) const KEY_PREFIX: &str = "race:";
const CLIENTS_PER_TARGET: usize = 2;
/// The length of a tick. At the start of each tick, all clients send a request for the same key, so
/// that the requests collide.
const TICK_INTERVAL_MS: u64 = 40;
/// The clients move to new keys after this many ticks, because the checker's memory grows with the
/// square of the number of operations on a key.
const TICKS_PER_KEY: u64 = 200;
const ERROR_BACKOFF: Duration = Duration::from_millis(200);
/// The timeout for the final read of one key, after the clients have stopped writing.
const FINAL_READ_TIMEOUT: Duration = Duration::from_mins(1);
/// The minimum number of replies that each client must get. With fewer, a successful check would
/// say nothing about that client's rack.
const LEAST_ANSWERS: usize = 50;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Verb {
    Get,
    Set,
    SetNx,
    GetSet,
    Incr,
}

/// One recorded operation, which is one line of the linearizability checker's input. Times are
/// microseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Attempt {
    history: String,
    client: usize,
    key: String,
    op: Verb,
    arg: Option<String>,
    call: u64,
    /// When the reply arrived; `None` if the outcome is unknown.
    #[serde(rename = "return")]
    returned: Option<u64>,
    result: Option<String>,
}

/// All operations that the competing clients have recorded, for the linearizability check.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RaceHistory {
    clients: usize,
    attempts: Vec<Attempt>,
}

/// Lets clients compete for the same keys until `ended` is set, and returns their history. At the
/// end, each client reads all keys that it has used. This detects a lost write even on a key that
/// the clients stopped using earlier.
pub fn race(
    targets: &[String],
    binding: Option<&Binding>,
    seed: u64,
    ended: &AtomicBool,
) -> Result<RaceHistory> {
    let begin = Begin::now();
    let clients = targets.len() * CLIENTS_PER_TARGET;
    let mut attempts = Vec::new();
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for (number, target) in targets.iter().cycle().take(clients).enumerate() {
            let racer = Racer {
                target,
                binding,
                number,
                seed,
                begin,
                connection: None,
                attempts: Vec::new(),
            };
            threads.push(scope.spawn(move || racer.run(ended)));
        }
        for thread in threads {
            attempts.extend(thread.join().map_err(|_| anyhow!("a client panicked"))??);
        }
        anyhow::Ok(())
    })?;
    Ok(RaceHistory { clients, attempts })
}

/// A client that always connects to the same rack.
struct Racer<'a> {
    target: &'a str,
    binding: Option<&'a Binding>,
    number: usize,
    seed: u64,
    begin: Begin,
    connection: Option<Box<dyn ConnectionLike + Send>>,
    attempts: Vec<Attempt>,
}

impl Racer<'_> {
    fn run(mut self, ended: &AtomicBool) -> Result<Vec<Attempt>> {
        let mut random = ChaosRandom::new(self.seed.wrapping_add(self.number as u64));
        let first = self.now() / 1000 / TICK_INTERVAL_MS;
        let mut written = BTreeSet::new();
        while !ended.load(Ordering::Relaxed) {
            let now = self.now();
            let tick = now / 1000 / TICK_INTERVAL_MS + 1;
            thread::sleep(Duration::from_micros(tick * TICK_INTERVAL_MS * 1000 - now));
            let period = tick / TICKS_PER_KEY;
            let (key, verbs): (String, &[Verb]) = match tick % 3 {
                0 => (format!("{KEY_PREFIX}lock:{tick}"), &[Verb::SetNx]),
                1 => (
                    format!("{KEY_PREFIX}number:{period}"),
                    &[Verb::Incr, Verb::Incr, Verb::Incr, Verb::Get],
                ),
                _ => (
                    format!("{KEY_PREFIX}value:{period}"),
                    &[Verb::Set, Verb::GetSet, Verb::Get],
                ),
            };
            let verb = *random.pick(verbs);
            // Give each write a unique value. Make it a number, because the code that checks
            // backups expects numbers.
            let value = (tick - first) * 1000 + self.number as u64;
            let arg = (!matches!(verb, Verb::Get | Verb::Incr)).then(|| value.to_string());
            match self.attempt(&key, verb, arg) {
                Ok(answer) if verb == Verb::SetNx && answer.as_deref() == Some("0") => {}
                Ok(_) => written.extend([key]),
                Err(_) => thread::sleep(ERROR_BACKOFF),
            }
        }
        for key in written {
            let what = format!("{key} to be read through {}", self.target);
            wait_for(&what, FINAL_READ_TIMEOUT, || {
                self.attempt(&key, Verb::Get, None).map(Ok)
            })?;
        }
        Ok(self.attempts)
    }

    fn now(&self) -> u64 {
        let now = self.begin.since_1970(Instant::now());
        u64::try_from(now.as_micros()).unwrap_or_default()
    }

    /// Sends one request and records it. If no connection can be opened, nothing is sent or
    /// recorded.
    fn attempt(&mut self, key: &str, op: Verb, arg: Option<String>) -> Result<Option<String>> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => connect_at_quorum(self.target, self.binding)?,
        };
        let call = self.now();
        let answer = execute(&mut *connection, key, op, arg.as_deref());
        let returned = answer.is_ok().then(|| self.now());
        self.attempts.push(Attempt {
            history: format!("seed {}", self.seed),
            client: self.number,
            key: key.to_owned(),
            op,
            arg,
            call,
            returned,
            result: answer.as_ref().ok().cloned().flatten(),
        });
        // Drop the connection after an error: a late answer would be mistaken for the answer to the
        // next request.
        self.connection = answer.is_ok().then_some(connection);
        answer
    }
}

fn connect_at_quorum(
    target: &str,
    binding: Option<&Binding>,
) -> Result<Box<dyn ConnectionLike + Send>> {
    let mut connection = connect_by(target, binding)?;
    redis::cmd("dyno_config:conn_consistency")
        .arg("dc_quorum")
        .query::<redis::Value>(&mut *connection)?;
    Ok(connection)
}

/// Sends one command, and returns its reply in the form that the linearizability checker expects.
fn execute(
    connection: &mut dyn ConnectionLike,
    key: &str,
    verb: Verb,
    arg: Option<&str>,
) -> Result<Option<String>> {
    let mut command = redis::cmd(match verb {
        Verb::Get => "GET",
        Verb::Set | Verb::SetNx => "SET",
        Verb::GetSet => "GETSET",
        Verb::Incr => "INCR",
    });
    command.arg(key).arg(arg);
    if verb == Verb::SetNx {
        command.arg("NX");
    }
    let answer: Option<String> = command.query(connection)?;
    Ok(match verb {
        Verb::SetNx => Some(u8::from(answer.is_some()).to_string()),
        _ => answer,
    })
}

impl RaceHistory {
    /// Removes from the history what a power cut may have undone, including writes that clients
    /// have seen. The keys that were in use during the power cut are then checked only up to the
    /// last fsync.
    pub fn allow_loss(&mut self, of: Unsynced) {
        let (from, to) = (of.from * 1000, (of.to + 1) * 1000);
        let is_late = |attempt: &Attempt| attempt.returned.is_some_and(|at| at >= from);
        let in_use = self
            .attempts
            .iter()
            .filter(|it| it.call <= to && is_late(it));
        let in_use: BTreeSet<String> = in_use.map(|it| it.key.clone()).collect();
        self.attempts
            .retain(|it| it.call < from || !in_use.contains(&it.key));
        for attempt in &mut self.attempts {
            if is_late(attempt) && in_use.contains(&attempt.key) {
                attempt.returned = None;
            }
        }
    }

    /// The longest time in which no client got a reply.
    pub fn longest_stall(&self) -> Duration {
        let answers = self.attempts.iter().filter_map(|it| it.returned);
        let mut answers: Vec<u64> = answers.collect();
        answers.sort_unstable();
        let stalls = answers.windows(2).map(|pair| pair[1] - pair[0]);
        Duration::from_micros(stalls.max().unwrap_or_default())
    }

    /// The time from `moment` until the first reply after it.
    pub fn wait_after(&self, moment: jiff::Timestamp) -> Option<Duration> {
        let moment = u64::try_from(moment.as_microsecond()).ok()?;
        self.attempts
            .iter()
            .filter_map(|it| it.returned?.checked_sub(moment))
            .min()
            .map(Duration::from_micros)
    }

    /// Fails unless every client was served and the history is linearizable.
    pub fn judge(&self) -> Result<()> {
        let answered = || self.attempts.iter().filter(|it| it.returned.is_some());
        println!(
            "the race: {} of {} operations were answered; the longest stall took {:?}",
            answered().count(),
            self.attempts.len(),
            self.longest_stall()
        );
        for client in 0..self.clients {
            let answers = answered().filter(|it| it.client == client).count();
            ensure!(
                answers >= LEAST_ANSWERS,
                "client {client} got only {answers} answers"
            );
        }
        let mut lines = String::new();
        for attempt in &self.attempts {
            writeln!(lines, "{}", serde_json::to_string(attempt)?)?;
        }
        let checker = Command::new(variable("DYNOMITE_CHECKER")?);
        let verdict = run(checker, Some(&lines)).context("running the checker")?;
        if verdict.success {
            return Ok(());
        }
        let file = std::env::temp_dir().join(format!("dynomite-race-{}.jsonl", std::process::id()));
        fs::write(&file, lines)?;
        bail!(
            "the history is left in {}:\n{}{}",
            file.display(),
            verdict.stdout,
            verdict.stderr
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An `INCR` with these call and return times, in milliseconds.
    fn incr(key: &str, call: u64, returned: Option<u64>) -> Attempt {
        Attempt {
            history: String::new(),
            client: 0,
            key: key.to_owned(),
            op: Verb::Incr,
            arg: None,
            call: call * 1000,
            returned: returned.map(|at| at * 1000),
            result: None,
        }
    }

    #[test]
    fn a_power_cut_excuses_only_the_keys_in_use() {
        let idle = [incr("idle", 1, Some(2)), incr("idle", 30, Some(31))];
        let used = [
            incr("used", 1, Some(2)),
            incr("used", 9, Some(11)),
            incr("used", 12, Some(13)),
            incr("used", 40, Some(41)),
        ];
        let mut history = RaceHistory {
            clients: 1,
            attempts: [&idle[..], &used[..]].concat(),
        };
        assert_eq!(history.longest_stall(), Duration::from_millis(18));
        history.allow_loss(Unsynced { from: 10, to: 20 });
        let kept = [incr("used", 1, Some(2)), incr("used", 9, None)];
        assert_eq!(history.attempts, [idle, kept].concat());
    }
}
