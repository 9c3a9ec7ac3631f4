//! Runs test clients that write to a ring and record each operation, and reads the resulting data
//! back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use redis::{Connection, FromRedisValue as _, RedisResult};

use super::history::{History, Operation, OperationEffect, OperationOutcome, RackData, Value};
use super::random::ChaosRandom;
use crate::client::{connect, once_routed};

/// How many keys of each data type all writers share.
const SHARED_KEYS: u64 = 16;
/// How many writes a writer sends to one of its own lists or values before it moves to a new key.
const OWN_KEY_WRITES: u64 = 200;
/// How many keys one pipeline asks for.
const BATCH: usize = 200;

/// How fast the test clients write.
#[derive(Clone, Copy, Debug)]
pub struct Rate {
    /// The number of concurrent writers.
    pub writers: u64,
    /// The interval between two operations of a writer.
    pub interval: Duration,
}

/// Writes until `ended` is set, and records every operation with its outcome.
pub fn write(targets: &[String], seed: u64, rate: Rate, ended: &AtomicBool) -> History {
    let begin = Begin::now();
    let elements = AtomicU64::new(1);
    let all = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for number in 0..rate.writers {
            let (all, elements) = (&all, &elements);
            scope.spawn(move || {
                let mut writer = Writer::new(targets, number, seed, begin, elements);
                while !ended.load(Ordering::Relaxed) {
                    writer.step();
                    thread::sleep(rate.interval);
                }
                if let Ok(mut all) = all.lock() {
                    all.append(&mut writer.done);
                }
            });
        }
    });
    History {
        operations: all.into_inner().unwrap_or_default(),
    }
}

/// The time at which the test clients started, by two clocks. Wall time can be compared with other
/// machines, and monotonic time measures durations.
#[derive(Clone, Copy)]
pub(super) struct Begin {
    since_1970: Duration,
    steady: Instant,
}

impl Begin {
    pub(super) fn now() -> Self {
        Self {
            since_1970: SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default(),
            steady: Instant::now(),
        }
    }

    pub(super) fn since_1970(self, at: Instant) -> Duration {
        self.since_1970 + at.duration_since(self.steady)
    }
}

struct Writer<'a> {
    targets: &'a [String],
    number: u64,
    at: usize,
    connection: Option<Connection>,
    random: ChaosRandom,
    begin: Begin,
    /// A counter that all writers share, from which each operation takes a unique value.
    elements: &'a AtomicU64,
    list: OwnKey,
    register: OwnKey,
    done: Vec<Operation>,
}

/// A key that only one writer uses. After an operation with an unknown outcome, the writer switches
/// to a new key. The reason is that another node may still apply that operation later, and the ring
/// does not guarantee the order of two concurrent writes to one key.
#[derive(Default)]
struct OwnKey {
    number: u64,
    writes: u64,
}

impl OwnKey {
    fn written(&mut self, outcome: OperationOutcome) {
        self.writes += 1;
        if outcome == OperationOutcome::Unknown || self.writes >= OWN_KEY_WRITES {
            self.number += 1;
            self.writes = 0;
        }
    }
}

impl<'a> Writer<'a> {
    fn new(
        targets: &'a [String],
        number: u64,
        seed: u64,
        begin: Begin,
        elements: &'a AtomicU64,
    ) -> Self {
        Self {
            targets,
            number,
            at: usize::try_from(number).unwrap_or_default(),
            connection: None,
            random: ChaosRandom::new(seed.wrapping_add(number)),
            begin,
            elements,
            list: OwnKey::default(),
            register: OwnKey::default(),
            done: Vec::new(),
        }
    }

    fn step(&mut self) {
        let shared = self.random.below(SHARED_KEYS);
        match self.random.below(10) {
            0..3 => {
                let amount = 1 + self.random.below(3);
                self.operate(format!("counter:{shared}"), OperationEffect::Add(amount));
            }
            3..6 => {
                let element = self.element();
                self.operate(format!("set:{shared}"), OperationEffect::Insert(element));
            }
            6..8 => {
                let key = format!("list:{}:{}", self.number, self.list.number);
                let element = self.element();
                if let Some(outcome) = self.operate(key, OperationEffect::Append(element)) {
                    self.list.written(outcome);
                }
            }
            choice => {
                let key = format!("register:{}:{}", self.number, self.register.number);
                let what = if choice == 9 && self.random.below(2) == 0 {
                    OperationEffect::Delete
                } else {
                    OperationEffect::Set(self.element())
                };
                if let Some(outcome) = self.operate(key, what) {
                    self.register.written(outcome);
                }
            }
        }
    }

    fn element(&self) -> u64 {
        self.elements.fetch_add(1, Ordering::Relaxed)
    }

    /// Runs one operation and records it. Returns `None` if no rack accepts a connection.
    fn operate(&mut self, key: String, what: OperationEffect) -> Option<OperationOutcome> {
        let mut connection = self.connection.take().or_else(|| self.connect())?;
        let begun = Instant::now();
        let answer = execute(&mut connection, &key, what);
        let outcome = match &answer {
            Ok(()) => OperationOutcome::Acknowledged,
            Err(_) => OperationOutcome::Unknown,
        };
        match answer {
            Ok(()) => self.connection = Some(connection),
            Err(_) => self.at += 1,
        }
        self.done.push(Operation {
            key,
            what,
            outcome,
            begun: milliseconds(self.begin.since_1970(begun)),
            took: milliseconds(begun.elapsed()),
        });
        Some(outcome)
    }

    fn connect(&mut self) -> Option<Connection> {
        let target = &self.targets[self.at % self.targets.len()];
        let connection = connect(target).ok();
        if connection.is_none() {
            self.at += 1;
        }
        connection
    }
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn execute(connection: &mut Connection, key: &str, what: OperationEffect) -> RedisResult<()> {
    let command = |name: &str| {
        let mut command = redis::cmd(name);
        command.arg(key);
        command
    };
    match what {
        OperationEffect::Add(amount) => command("INCRBY")
            .arg(amount)
            .query::<u64>(connection)
            .map(drop),
        OperationEffect::Insert(element) => command("SADD")
            .arg(element)
            .query::<u64>(connection)
            .map(drop),
        OperationEffect::Append(element) => command("RPUSH")
            .arg(element)
            .query::<u64>(connection)
            .map(drop),
        OperationEffect::Set(value) => command("SET")
            .arg(value)
            .query::<String>(connection)
            .map(drop),
        OperationEffect::Delete => command("DEL").query::<u64>(connection).map(drop),
    }
}

/// Reads all keys that `history` has written from the rack at `target`. The rack must be serving,
/// and must answer reads from its own data, as at `DC_ONE`.
pub fn read_state(target: &str, history: &History) -> Result<RackData> {
    let mut connection = once_routed(target, connect)?;
    let mut kinds: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for operation in &history.operations {
        let command = match operation.what {
            OperationEffect::Add(_) | OperationEffect::Set(_) | OperationEffect::Delete => "GET",
            OperationEffect::Insert(_) => "SMEMBERS",
            OperationEffect::Append(_) => "LRANGE",
        };
        kinds.entry(command).or_default().insert(&operation.key);
    }
    let mut state = RackData::new();
    for (command, keys) in kinds {
        let keys: Vec<&str> = keys.into_iter().collect();
        for batch in keys.chunks(BATCH) {
            let mut pipe = redis::pipe();
            for key in batch {
                let asked = pipe.cmd(command).arg(*key);
                if command == "LRANGE" {
                    asked.arg(0).arg(-1);
                }
            }
            let answers: Vec<redis::Value> = pipe
                .query(&mut connection)
                .with_context(|| format!("{command} through {target}"))?;
            for (key, answer) in batch.iter().zip(answers) {
                state.insert((*key).to_owned(), value(command, &answer));
            }
        }
    }
    Ok(state)
}

fn value(command: &str, answer: &redis::Value) -> Value {
    let foreign = || Value::Foreign(format!("{answer:?}"));
    if command == "GET" {
        return match Option::<u64>::from_redis_value_ref(answer) {
            Ok(Some(number)) => Value::Number(number),
            Ok(None) => Value::Absent,
            Err(_) => foreign(),
        };
    }
    match Vec::<u64>::from_redis_value_ref(answer) {
        Ok(elements) if elements.is_empty() => Value::Absent,
        Ok(elements) if command == "LRANGE" => Value::List(elements),
        Ok(mut elements) => {
            elements.sort_unstable();
            Value::Set(elements)
        }
        Err(_) => foreign(),
    }
}
