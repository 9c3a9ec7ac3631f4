//! Runs test clients that write several Redis data types, and that check every reply against the
//! expected one.
//!
//! Each key has one writer, and the reply to each write shows how many writes the key has had. So
//! if a write is lost or applied twice, the next reply reveals it. A failed write may or may not
//! have been applied.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use redis::{Connection, FromRedisValue, Pipeline, Value, cmd, pipe};

use crate::client::connect;
use crate::{Tally, wait_for};

/// The length of the one very long list that the clients write to.
pub const LIST_LENGTH: u64 = 1_000_000;
/// How many elements of the long list one request writes or reads.
const PAGE: u64 = 10_000;
/// The number of keys for each kind of data except the long list. It is large enough that every
/// hash range that moves in a rescale contains some of the keys.
const KEYS: usize = 16;
const REQUEST_INTERVAL: Duration = Duration::from_millis(40);
/// The timeout of a blocking read. An element arrives about every second, so after this time the
/// client checks whether the ring failed to wake it.
const BLOCK_TIMEOUT_SECONDS: u64 = 5;
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Text,
    Counter,
    ExpiringHash,
    Transaction,
    /// A list on which a client blocks. That client moves each new element to a second list.
    Queue,
    Stream,
    LongList,
}

/// Fills the long list under the key `list`, calls `started`, and then writes all kinds of data
/// until `ended` is set. Fails on a wrong reply.
pub fn mixed_load(
    targets: &[String],
    list: &str,
    started: impl FnOnce(),
    ended: &AtomicBool,
) -> Result<Tally> {
    use Kind::{Counter, ExpiringHash, LongList, Queue, Stream, Text, Transaction};
    let keys = |kind| match kind {
        LongList => vec![list.to_owned()],
        _ => (0..KEYS)
            .map(|number| format!("{{{kind:?}:{number}}}"))
            .collect(),
    };
    let mut connection = connect(targets.first().context("name a target")?)?;
    for page in 0..LIST_LENGTH / PAGE {
        let elements: Vec<u64> = (page * PAGE..(page + 1) * PAGE).collect();
        cmd("RPUSH").arg(list).arg(elements).exec(&mut connection)?;
    }
    for key in keys(Stream) {
        cmd("XGROUP")
            .arg(("CREATE", key, "readers", "$", "MKSTREAM"))
            .exec(&mut connection)?;
    }
    started();
    let client = |target| Client {
        targets,
        target,
        connection: None,
        errors: 0,
        tally: Tally::default(),
    };
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for kind in [
            Text,
            Counter,
            ExpiringHash,
            Transaction,
            Queue,
            Stream,
            LongList,
        ] {
            let client = client(threads.len());
            threads.push(scope.spawn(move || client.write(kind, &keys(kind), ended)));
        }
        for key in keys(Queue) {
            let client = client(threads.len());
            threads.push(scope.spawn(move || Ok(client.consume(&key, ended))));
        }
        let mut all = Tally::default();
        for thread in threads {
            let tally = thread.join().map_err(|_| anyhow!("a client panicked"))??;
            all.acknowledged += tally.acknowledged;
            all.retried += tally.retried;
            all.failed += tally.failed;
            all.examples.extend(tally.examples.into_iter().take(2));
        }
        Ok(all)
    })
}

impl Kind {
    /// The next write for a key that has had `count` writes.
    fn request(self, key: &str, count: u64) -> Pipeline {
        let (mut request, second) = (pipe(), second_key(key));
        match self {
            Self::Text => request.append(key, "x"),
            Self::Counter => request.incr(key, 1),
            Self::ExpiringHash => {
                request.atomic().hincr(key, "count", 1).ttl(key);
                request.expire(key, 3600).ignore();
                // Also write a second hash, with a TTL so short that it expires before the next
                // write.
                request.hset(&second, "count", count).ignore();
                request.pexpire(&second, 500).ignore()
            }
            Self::Transaction => request.atomic().incr(key, 1).incr(second, 1),
            Self::Queue => request.atomic().rpush(key, count).llen(second),
            Self::Stream => {
                request.cmd("XADD").arg((key, "*", "count", count)).ignore();
                let read = ("GROUP", "readers", "reader", "STREAMS", key, ">");
                request.cmd("XREADGROUP").arg(read).ignore();
                request.cmd("XLEN").arg(key);
                request.cmd("XPENDING").arg((key, "readers"))
            }
            Self::LongList => request
                .atomic()
                .lpop(key, None)
                .rpush(key, LIST_LENGTH + count),
        };
        request
    }

    /// Derives from the replies to one `request` how many writes the key has had. Returns `None` if
    /// the replies contradict each other.
    fn count(self, answers: &[Value]) -> Option<u64> {
        let number = |at: usize| {
            let answer = answers.get(at)?;
            let first = answer.as_sequence().and_then(<[Value]>::first);
            u64::try_from(i64::from_redis_value_ref(first.unwrap_or(answer)).ok()?).ok()
        };
        let (first, second) = (number(0)?, number(1));
        match self {
            Self::Text | Self::Counter => Some(first),
            Self::ExpiringHash => (first == 1 || second? > 3000).then_some(first),
            Self::Transaction | Self::Stream => (second? == first).then_some(first),
            Self::Queue => Some(first + second?),
            Self::LongList => (second? == LIST_LENGTH).then_some(first + 1),
        }
    }
}

fn second_key(key: &str) -> String {
    format!("{key}:second")
}

struct Client<'a> {
    targets: &'a [String],
    target: usize,
    connection: Option<Connection>,
    /// The number of failed attempts, which may or may not have been executed.
    errors: u64,
    tally: Tally,
}

impl Client<'_> {
    fn write(mut self, kind: Kind, keys: &[String], ended: &AtomicBool) -> Result<Tally> {
        // For each key: the number of writes that the last reply showed, and the number of failed
        // attempts since then.
        let mut counts = vec![(0, 0); keys.len()];
        // Run one more round after `ended` is set, because only a later reply can confirm the last
        // writes.
        let mut is_last = false;
        while !is_last {
            is_last = ended.load(Ordering::Relaxed);
            for (key, (count, unknown)) in keys.iter().zip(&mut counts) {
                let errors = self.errors;
                let answers = self.ask::<Vec<Value>>(&kind.request(key, *count));
                *unknown += self.errors - errors;
                ensure!(answers.is_some() || !is_last, "{key}: {:?}", self.tally);
                if let Some(answers) = answers {
                    let allowed = *count + 1..=*count + 1 + std::mem::take(unknown);
                    let shown = kind.count(&answers).filter(|it| allowed.contains(it));
                    *count = shown.with_context(|| {
                        format!("{key} answers {answers:?} to write {allowed:?}")
                    })?;
                }
                thread::sleep(REQUEST_INTERVAL);
            }
        }
        for (key, (count, _)) in keys.iter().zip(counts) {
            match kind {
                Kind::LongList => self.check_list(key, count)?,
                Kind::ExpiringHash => wait_for("a hash to expire", EXPIRY_TIMEOUT, || {
                    let (exists,): (bool,) = self.attempt(pipe().exists(second_key(key)))?;
                    Ok(if exists { Err(second_key(key)) } else { Ok(()) })
                })?,
                _ => {}
            }
        }
        Ok(self.tally)
    }

    /// Checks that the list's elements are consecutive numbers. Only the retry of a failed write
    /// may have pushed a number out of sequence.
    fn check_list(&mut self, key: &str, popped: u64) -> Result<()> {
        let mut wrong = 0;
        for first in (0..LIST_LENGTH / PAGE).map(|page| page * PAGE) {
            let (page,): (Vec<u64>,) =
                self.attempt(pipe().cmd("LRANGE").arg((key, first, first + PAGE - 1)))?;
            let right = page
                .into_iter()
                .zip(popped + first..)
                .filter(|(is, due)| is == due);
            wrong += PAGE - right.count() as u64;
        }
        ensure!(wrong <= self.errors, "{key} has {wrong} wrong elements");
        Ok(())
    }

    fn consume(mut self, key: &str, ended: &AtomicBool) -> Tally {
        let mut request = pipe();
        request
            .cmd("BLMOVE")
            .arg((key, second_key(key), "LEFT", "RIGHT", BLOCK_TIMEOUT_SECONDS));
        while !ended.load(Ordering::Relaxed) {
            // Count a missed wake-up only if two or more elements are waiting. A timeout alone
            // proves nothing, because on a busy machine the writer may have pushed nothing, or one
            // element just after the timeout.
            if self.ask(&request) == Some((Value::Nil,))
                && self.ask(pipe().llen(key)) > Some((1_u64,))
            {
                self.tally.failed += 1;
                self.tally.examples.push(format!("{key} woke no client"));
            }
        }
        self.tally
    }

    /// Sends a request, and after an error retries it once on the next target.
    fn ask<T: FromRedisValue>(&mut self, request: &Pipeline) -> Option<T> {
        for retries in 0..2 {
            match self.attempt(request) {
                Ok(answer) => {
                    self.tally.acknowledged += 1;
                    self.tally.retried += retries;
                    return Some(answer);
                }
                Err(error) => self
                    .tally
                    .examples
                    .push(format!("{}: {error}", jiff::Timestamp::now())),
            }
            self.errors += 1;
            self.target += 1;
            thread::sleep(REQUEST_INTERVAL);
        }
        self.tally.failed += 1;
        None
    }

    fn attempt<T: FromRedisValue>(&mut self, request: &Pipeline) -> Result<T> {
        let target = &self.targets[self.target % self.targets.len()];
        let mut connection = self.connection.take().map_or_else(|| connect(target), Ok)?;
        let answer = request.query(&mut connection)?;
        self.connection = Some(connection);
        Ok(answer)
    }
}
