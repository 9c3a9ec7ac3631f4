//! Random requests at all nodes, and what their replies must satisfy at `DC_QUORUM`.
//!
//! | keys | commands | judged by |
//! |---|---|---|
//! | `r…` | `GET`, `SET`, `SETNX`, `GETSET`, `DEL` | the checker |
//! | `c…` | `INCR`, `GET` | the checker, and [`judge_counter`] |
//! | `list` | `RPUSH` | [`judge_list`] |
//! | `pool` | `SADD`, `SPOP` | [`judge_pool`] |
//! | `u…` | `SET`, once for each key | [`judge_unique`] |
//! | `e…` | `SET … PX`, `PEXPIRE`, `INCR` | equal stores |

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::clients::Operation;
use super::keyspace::Value;
use super::ms;
use super::world::World;

/// A client that has waited this long goes on with a second connection.
const PATIENCE: Duration = ms(400);

/// A key with this many writes of unknown outcome gets no more writes: each of them doubles the
/// checker's work.
const MAX_UNKNOWN: usize = 5;

struct Worker {
    node: usize,
    client: usize,
    last: Option<usize>,
    next: Duration,
}

/// A series of keys, of which the last key is written.
#[derive(Default)]
struct Series {
    number: u64,
    open_writes: Vec<usize>,
}

pub(super) struct Load {
    workers: Vec<Worker>,
    series: BTreeMap<&'static str, Series>,
}

impl Load {
    pub(super) fn new(world: &mut World) -> Self {
        let nodes = world.all();
        let worker = |node| Worker {
            node,
            client: world.client(node),
            last: None,
            next: Duration::ZERO,
        };
        Self {
            workers: nodes.map(worker).collect(),
            series: BTreeMap::new(),
        }
    }

    pub(super) fn run(&mut self, world: &mut World, time: Duration) {
        let end = world.now + time;
        while world.now < end {
            for worker in 0..self.workers.len() {
                self.poll(world, worker);
            }
            world.run(ms(5));
        }
    }

    fn poll(&mut self, world: &mut World, index: usize) {
        let worker = &mut self.workers[index];
        if world.now < worker.next {
            return;
        }
        if let Some(last) = worker.last.map(|it| &world.operations[it]) {
            if !last.is_acknowledged() && world.now < last.called + PATIENCE {
                return;
            }
            if last.reply.is_none() {
                worker.client = world.client(worker.node);
            }
        }
        worker.next = world.now + world.random.millis(25 * world.nodes.len() as u64);
        let client = worker.client;
        // Now and then a pipeline.
        for _ in 0..if world.random.one_in(10) { 3 } else { 1 } {
            let request = self.request(world);
            self.workers[index].last = Some(world.call(client, &request));
        }
    }

    fn request(&mut self, world: &mut World) -> String {
        let unique = world.operations.len();
        let register = world.random.pick(&["ra", "rb"]);
        let expiring = world.random.below(3);
        match world.random.below(22) {
            0..=3 => format!("INCR {}", self.written(world, "c")),
            4..=5 => format!("GET {}", self.read(world, "c")),
            6..=8 => format!("GET {}", self.read(world, register)),
            9 => format!("SET {} v{unique}", self.written(world, register)),
            10 => format!("SETNX {} v{unique}", self.written(world, register)),
            11 => format!("GETSET {} v{unique}", self.written(world, register)),
            12 => format!("DEL {}", self.written(world, register)),
            13..=14 => format!("RPUSH list v{unique}"),
            15..=16 => format!("SADD pool v{unique}"),
            17 => "SPOP pool".to_owned(),
            18 => format!("SET e{expiring} 1 NX PX {}", 1 + world.random.below(900)),
            19 | 20 => format!("SET u{unique} 1"),
            _ if world.random.one_in(2) => format!("INCR e{expiring}"),
            _ => format!("PEXPIRE e{expiring} {}", 1 + world.random.below(900)),
        }
    }

    fn written(&mut self, world: &World, name: &'static str) -> String {
        let series = self.series.entry(name).or_default();
        let open = &mut series.open_writes;
        open.retain(|it| !world.operations[*it].is_acknowledged());
        if open.len() >= MAX_UNKNOWN {
            open.clear();
            series.number += 1;
        }
        open.push(world.operations.len());
        format!("{name}{}", series.number)
    }

    fn read(&mut self, world: &mut World, name: &'static str) -> String {
        let last = self.series.entry(name).or_default().number;
        let back = u64::from(world.random.one_in(4));
        format!("{name}{}", last.saturating_sub(back))
    }

    /// Reads every counter and register once more, so that a lost write shows in the history.
    pub(super) fn read_all(&self, world: &mut World) -> Result<(), String> {
        let client = world.client(0);
        let first = world.operations.len();
        for (name, series) in &self.series {
            for number in 0..=series.number {
                world.call(client, &format!("GET {name}{number}"));
            }
        }
        let done = |it: &World| {
            it.operations[first..]
                .iter()
                .all(Operation::is_acknowledged)
        };
        let is_done = world.reaches(ms(3000), done);
        check(is_done, || {
            format!("the last reads fail: {:?}", world.operations.last())
        })
    }
}

pub(super) fn check(holds: bool, fault: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(fault()) }
}

/// Judges the replies, and the data of a ring that has settled.
pub(super) fn judge(world: &World) -> Result<(), String> {
    let mut by_key: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
    for operation in &world.operations {
        by_key.entry(operation.word(1)).or_default().push(operation);
    }
    for (key, operations) in by_key {
        let item = (0..world.plan.tokens).find_map(|node| world.keys(node).get(key));
        let elements: Vec<&str> = match item.map(|item| &item.value) {
            Some(Value::List(all) | Value::Set(all)) => all.iter().map(String::as_str).collect(),
            _ => Vec::new(),
        };
        match key {
            "list" => judge_list(&operations, &elements)?,
            "pool" => judge_pool(&operations, &elements)?,
            _ if key.starts_with('c') => judge_counter(&operations)?,
            _ => {}
        }
    }
    judge_unique(world)
}

/// At `DC_ONE` a write may be lost in a conflict, or with a store that is replaced.
pub(super) fn judge_dc_one(world: &World) -> Result<(), String> {
    if world.copies == 0 {
        judge_unique(world)?;
    }
    Ok(())
}

/// Every key that was acknowledged, and written only once, is there.
fn judge_unique(world: &World) -> Result<(), String> {
    let has = |key: &str| (0..world.plan.tokens).any(|node| world.keys(node).contains_key(key));
    let mut writes = world.sent("SET u");
    let lost = writes.find(|it| it.is_acknowledged() && !has(it.word(1)));
    check(lost.is_none(), || format!("write lost: {lost:?}"))
}

/// No number is given twice, no client sees the counter go back, and no request counts twice.
fn judge_counter(operations: &[&Operation]) -> Result<(), String> {
    let counts = |it: &Operation| it.word(0) == "INCR";
    let calls = operations
        .iter()
        .filter(|it| counts(it))
        .map(|it| it.called);
    let calls: Vec<Duration> = calls.collect();
    let seen = operations.iter().filter(|it| it.is_acknowledged());
    let seen: Vec<_> = seen
        .map(|it| (*it, it.number().unwrap_or(0), counts(it)))
        .collect();
    let mut given = BTreeSet::new();
    for &(operation, number, counts) in &seen {
        check(!counts || given.insert(number), || {
            format!("number given twice: {operation:?}")
        })?;
        let sent = calls.partition_point(|called| *called <= operation.returned);
        check(number <= sent, || {
            format!("only {sent} INCR were sent: {operation:?}")
        })?;
        let later = seen.iter().find(|(earlier, had, _)| {
            earlier.returned < operation.called && had + usize::from(counts) > number
        });
        check(later.is_none(), || {
            format!("counter went back: {operation:?} after {later:?}")
        })?;
    }
    Ok(())
}

/// Every acknowledged element is at the place that its reply named, and no element is there twice.
fn judge_list(operations: &[&Operation], list: &[&str]) -> Result<(), String> {
    let distinct = BTreeSet::from_iter(list).len();
    check(distinct == list.len(), || {
        format!("element pushed twice: {list:?}")
    })?;
    operations.iter().try_for_each(|push| {
        let is_there = |length: usize| list.get(length - 1) == Some(&push.word(2));
        check(push.number().is_none_or(is_there), || {
            format!("write lost or moved: {push:?}")
        })
    })
}

/// No member is popped twice, and only a `SPOP` of unknown outcome may take a member unseen.
fn judge_pool(operations: &[&Operation], pool: &[&str]) -> Result<(), String> {
    let (pops, adds): (Vec<&Operation>, Vec<_>) =
        operations.iter().partition(|it| it.word(0) == "SPOP");
    let mut found: BTreeSet<&str> = pool.iter().copied().collect();
    for pop in &pops {
        let is_new = pop.text().is_none_or(|member| found.insert(member));
        check(is_new, || {
            format!("member popped twice, or still there: {pop:?}")
        })?;
    }
    let twice = adds.iter().find(|it| it.number() == Some(0));
    check(twice.is_none(), || format!("member added twice: {twice:?}"))?;
    let is_gone = |it: &&&Operation| it.is_acknowledged() && !found.contains(it.word(2));
    let gone: Vec<_> = adds.iter().filter(is_gone).collect();
    let unknown = pops.iter().filter(|it| !it.is_acknowledged()).count();
    check(gone.len() <= unknown, || format!("members lost: {gone:?}"))
}
