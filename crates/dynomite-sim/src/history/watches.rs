//! Simulates clients that `WATCH` a key, read it, wait for a while, and then set it in a
//! transaction. Checks the outcomes.
//!
//! No two transactions may succeed after reading the same value. Without faults, `EXEC` may return
//! nil only if another transaction has set the key, or if the `WATCH` is older than a second.
//! Likewise, the ring may close a connection within a transaction only if its `WATCH` is older than
//! a second.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{check, key_part};
use crate::ring::{Operation, Reply, Ring};
use crate::time::ms;

/// A `WATCH` younger than this must survive planned operations, such as a rolling restart. See
/// "Transactions" in `docs/reference/commands.md`.
const MAX_WATCH_AGE: Duration = Duration::from_secs(1);
/// The number of clients. The first two share a key, and each other client has its own key.
const CLIENTS: usize = 6;

struct Transaction {
    client: usize,
    key: String,
    /// The index of the `WATCH` in the ring's operations. The `GET` is sent in the same pipeline,
    /// and has the next index.
    watch: usize,
    think: Duration,
    exec: Option<usize>,
}

pub(crate) struct Watches {
    has_faults: bool,
    open: [Option<Transaction>; CLIENTS],
    /// The connections to each node on which no transaction is open.
    idle: BTreeMap<usize, Vec<usize>>,
    /// The indexes in `ring.operations` of all `EXEC` requests for the key that two clients share.
    rivals: Vec<usize>,
    /// The pairs of key and value that successful transactions have read and replaced. At quorum,
    /// no pair may occur twice.
    replaced: BTreeSet<(String, Option<String>)>,
}

impl Watches {
    pub(crate) fn new(has_faults: bool) -> Self {
        Self {
            has_faults,
            open: Default::default(),
            idle: BTreeMap::new(),
            rivals: Vec::new(),
            replaced: BTreeSet::new(),
        }
    }

    /// Advances each client's transaction by one step, and checks its outcome. New transactions go
    /// to a node among `endpoints`.
    pub(crate) fn advance(
        &mut self,
        ring: &mut Ring,
        endpoints: &[usize],
        (datacenter, is_quorum): (usize, bool),
    ) -> Result<(), String> {
        for number in 0..CLIENTS {
            if let Some(mut open) = self.open[number].take() {
                let goes_on = self.go_on(ring, &mut open, number < 2, is_quorum)?;
                self.open[number] = goes_on.then_some(open);
            } else if let Some(node) = ring.random.pick(endpoints).copied() {
                let key = format!("tx{}{datacenter}.{}", key_part(ring), number.max(1));
                let idle = self.idle.entry(node).or_default().pop();
                let client = idle.unwrap_or_else(|| ring.client(node));
                let requests = [format!("WATCH {key}"), format!("GET {key}")];
                self.open[number] = Some(Transaction {
                    watch: ring.pipeline(client, &[&requests[0], &requests[1]]).start,
                    think: ms(ring.random.between(100, 700)),
                    exec: None,
                    client,
                    key,
                });
            }
        }
        Ok(())
    }

    /// Advances a transaction by one step, and checks its outcome. Returns whether the transaction
    /// is still open.
    fn go_on(
        &mut self,
        ring: &mut Ring,
        open: &mut Transaction,
        is_shared: bool,
        is_quorum: bool,
    ) -> Result<bool, String> {
        if !ring.is_idle(open.client) {
            return Ok(true);
        }
        let (watch, read) = (
            &ring.operations[open.watch],
            &ring.operations[open.watch + 1],
        );
        if !watch.is_acknowledged() {
            return Ok(false);
        }
        let exec = open.exec.map(|it| &ring.operations[it]);
        let is_excused = self.has_faults
            || exec.map_or(ring.now, |it| it.called) > watch.returned + MAX_WATCH_AGE;
        let fails =
            || format!("a short transaction fails without a fault: {watch:?}, {read:?}, {exec:?}");
        match exec.map(|it| (it, &it.reply)) {
            None if !read.is_acknowledged() || !ring.is_connected(open.client) => {
                check(is_excused, fails)?;
            }
            None => {
                if ring.now >= read.returned + open.think {
                    let set = format!("SET {} v{}", open.key, open.watch);
                    open.exec = Some(ring.pipeline(open.client, &["MULTI", &set, "EXEC"]).end - 1);
                    self.rivals.extend(open.exec.filter(|_| is_shared));
                }
                return Ok(true);
            }
            Some((_, Some(Reply::Text(_)))) => {
                let value = (open.key.clone(), read.text().map(str::to_owned));
                check(self.replaced.insert(value) || !is_quorum, || {
                    format!("EXEC succeeds although its key has changed: {read:?}, {exec:?}")
                })?;
            }
            Some((own, reply)) => {
                let is_rival = |it: &Operation| {
                    it.reply != Some(Reply::Nil)
                        && it.returned >= watch.called
                        && it.called <= own.returned
                };
                let mut rivals = self.rivals.iter().rev().map(|it| &ring.operations[*it]);
                let has_changed = is_shared && *reply == Some(Reply::Nil) && rivals.any(is_rival);
                check(is_excused || has_changed, fails)?;
            }
        }
        if exec.is_some() {
            let idle = self.idle.entry(ring.node_of(watch)).or_default();
            idle.push(open.client);
        }
        Ok(false)
    }
}
