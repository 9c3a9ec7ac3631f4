//! Generates concurrent requests for shared keys, and checks their replies at `DC_QUORUM`. A
//! *history* is a sequence of requests whose replies must be consistent with each other. In the
//! table, "the checker" is the external linearizability checker.
//!
//! | keys | commands | judged by |
//! |---|---|---|
//! | `r…` | `GET`, `SET`, `SETNX`, `GETSET`, `DEL` | the checker |
//! | `c…` | `INCR`, `GET` | the checker, and `judge_counter` |
//! | `list…` | `RPUSH` | `judge_list` |
//! | `pool…` | `SADD`, `SPOP` | `judge_pool` |
//! | `u…` | `SET`, once for each key | `judge_unique` |
//! | `e…` | `SET … PX`, `PEXPIRE`, `INCR` | equal stores |
//! | `own…` | `MSET`, `MGET`, `DEL`, `APPEND`, `MULTI`, from one client | `private_keys` |
//! | `tx…` | `WATCH`, `GET`, and `SET` in a transaction | `watches` |
//!
//! A restore ends a history, and so does a recovery that discards writes. The replies of that
//! history are still checked, and the next history uses new keys. For `DC_ONE`, the module
//! `sequences` generates the requests, and the module `write` decides which losses the manual
//! allows.

mod checker;
mod mix;
mod private_keys;
pub(crate) mod regions;
pub(crate) mod sequences;
mod watches;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dynomite_protocol::order::LossCause;

pub use self::checker::Checker;
pub use self::mix::Mix;
pub use self::private_keys::send_pipeline;
pub use self::sequences::Sequences;
pub(crate) use self::watches::Watches;
pub(crate) use self::write::{Excuse, Write};
use crate::ring::{Node, Operation, Ring};
use crate::store::SEQUENCE_PREFIX;
use crate::time::unix_millis;

pub fn check(holds: bool, fault: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(fault()) }
}

/// A part of key names that is unique to the current history of requests, so that the requests
/// after a restore use new keys.
fn key_part(ring: &Ring) -> String {
    match ring.history() {
        0 => String::new(),
        number => format!("H{number}-"),
    }
}

/// Checks the replies to all requests, and the final data in the stores. Call this when the ring
/// has settled.
pub fn judge(ring: &Ring) -> Result<(), String> {
    judge_operations(ring, |_| true)
}

/// Like [`judge`], but ignores reads of shared keys, which may be stale at `DC_ONE` even without a
/// fault.
pub fn judge_writes(ring: &Ring) -> Result<(), String> {
    judge_operations(ring, |it| it.word(0) != "GET")
}

fn judge_operations(ring: &Ring, counts: fn(&&Operation) -> bool) -> Result<(), String> {
    let histories = ring.histories();
    for (number, history) in histories.iter().enumerate() {
        // Compare only the last history with the stores, because a restore or a lossy recovery has
        // ended each earlier history. Check the earlier histories by their replies alone.
        let has_end = number + 1 == histories.len();
        let mut by_key: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
        for operation in history.iter().filter(counts) {
            by_key.entry(operation.word(1)).or_default().push(operation);
        }
        for (key, operations) in by_key {
            let elements = ring.item(key).map(|it| it.value.elements());
            let end = has_end.then(|| elements.unwrap_or_default());
            match key {
                _ if key.starts_with("list") => judge_list(&operations, end.as_deref())?,
                _ if key.starts_with("pool") => judge_pool(&operations, end.as_deref())?,
                _ if key.starts_with('c') => judge_counter(&operations)?,
                _ => {}
            }
        }
        private_keys::judge(history, has_end.then_some(ring))?;
        if has_end {
            judge_unique(history, ring)?;
        }
    }
    Ok(())
}

/// Checks the writes that were lost at `DC_ONE`. Each lost write needs a cause that the manual
/// allows. Where the manual promises a report, some engine must also have reported a loss after
/// that cause.
pub fn judge_dc_one(ring: &Ring) -> Result<(), String> {
    let records = ring.nodes.iter().filter_map(|it| it.facts().losses);
    let records: Vec<_> = records.flatten().collect();
    let is_judged = |it: &&Operation| {
        it.request.starts_with("SET u") || it.word(1).starts_with(SEQUENCE_PREFIX)
    };
    let operations = ring.operations.iter().filter(is_judged);
    for operation in operations.filter(|it| it.is_acknowledged()) {
        let (write, token) = (Write::of(ring, operation), ring.group_of(operation.word(1)));
        let replicas = ring.nodes.iter().filter(|it| it.token() == token);
        let Some(keys) = replicas.map(Node::keys).find(|it| !write.is_in(it)) else {
            continue;
        };
        let is_recorded = |since, is_conflict| {
            let mut younger = records
                .iter()
                .filter(|it| it.at.cast_signed() >= unix_millis(since, 0));
            younger.any(|it| (it.cause == LossCause::Conflict) == is_conflict)
        };
        let excuses = write.excuses(ring, keys);
        let is_excused = excuses.iter().any(|excuse| match excuse {
            Excuse::Recorded { since, is_conflict } => is_recorded(*since, *is_conflict),
            Excuse::Silent => true,
        });
        check(is_excused, || write.describe_loss(&excuses, keys))?;
    }
    sequences::judge(ring)
}

/// Checks that every acknowledged write of a unique key `u…` is in the stores.
fn judge_unique(history: &[Operation], ring: &Ring) -> Result<(), String> {
    let mut writes = history.iter().filter(|it| it.request.starts_with("SET u"));
    let lost = writes.find(|it| it.is_acknowledged() && ring.item(it.word(1)).is_none());
    check(lost.is_none(), || format!("write lost: {lost:?}"))
}

/// Checks a counter: no `INCR` result is returned twice, no client sees the counter decrease, and
/// no request is counted twice.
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

/// Checks a list: every acknowledged element is at the position that its `RPUSH` returned, and no
/// element occurs twice.
fn judge_list(operations: &[&Operation], end: Option<&[&str]>) -> Result<(), String> {
    let mut places = BTreeSet::new();
    let mut pushes = operations.iter();
    let twice = pushes.find(|it| it.number().is_some_and(|place| !places.insert(place)));
    check(twice.is_none(), || format!("place given twice: {twice:?}"))?;
    let Some(list) = end else { return Ok(()) };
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

/// Checks a set: no member is popped twice, and a member may vanish only through a `SPOP` whose
/// outcome is unknown.
fn judge_pool(operations: &[&Operation], end: Option<&[&str]>) -> Result<(), String> {
    let (pops, adds): (Vec<&Operation>, Vec<_>) =
        operations.iter().partition(|it| it.word(0) == "SPOP");
    let mut found: BTreeSet<&str> = end.into_iter().flatten().copied().collect();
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
    check(end.is_none() || gone.len() <= unknown, || {
        format!("members lost: {gone:?}")
    })
}
