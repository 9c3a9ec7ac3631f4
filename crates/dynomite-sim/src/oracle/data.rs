//! No acknowledged write is lost or repeated, and replicas end equal.
//!
//! A write that a quorum has acknowledged is *owed*. A failure may lose a write at `DC_ONE`, so that
//! write is owed once all proven replicas have it, or at once in a scenario without failures. In a ring with
//! leaders, `tentative` judges it until then.
//!
//! A write is no longer owed when a person accepts its loss, when a single rack loses its store, or
//! when all replicas of the token are lost: see "After all replicas were down" in `docs/reference/recovery.md`.
//! If all replicas shut down cleanly, or the ring is durable, nothing may be lost.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use dynomite_api::Token;
use dynomite_api::contract::{OrderRole, ProofKind};
use dynomite_lifecycle::ProcessName;

use crate::history::{Checker, check, judge};
use crate::ring::{Node, Operation, Ring};
use crate::store::Value;
use crate::world::World;

/// How long a write may take to all replicas, milliseconds.
pub(crate) const ARRIVES_MS: u64 = 400;
/// How stale a read may be where it is not linearizable, milliseconds. A follower that lags by a
/// second hands its reads to another rack.
const STALE_MS: u64 = 3000;
/// How often the stores of serving nodes are searched for the owed writes, milliseconds.
const SEARCH_MS: u64 = 2000;
/// How long links take to come back after a partition, milliseconds.
const RECONNECTS_MS: u64 = 3000;

#[derive(Clone)]
struct Write {
    key: String,
    /// When it was acknowledged, milliseconds.
    at: u64,
}

/// The acknowledged writes.
#[derive(Clone, Default)]
pub(crate) struct Ledger {
    owed: BTreeMap<Token, Vec<Write>>,
    undone: BTreeSet<String>,
    /// The epoch of the owners by which the writes are sorted.
    map_changed_at: u64,
    /// Writes at `DC_ONE` that are on their way to the replicas.
    spreading: VecDeque<(Token, Write)>,
    /// The nodes that answered reads at the last step.
    readers: BTreeSet<usize>,
    /// When the links are back after the last partition, milliseconds.
    reconnected_at: u64,
    /// Writes at `DC_ONE` that a fault kept from a replica.
    pub(crate) unpromised: usize,
    /// Writes that were owed, and whose loss was accepted.
    pub(crate) given_up: usize,
}

impl Ledger {
    /// Names the owed writes up to a time that a node's store lacks.
    pub(crate) fn lack(&self, node: &Node, until: u64) -> Option<String> {
        let owed = self.owed.get(&node.token()?)?.iter();
        let mut missing = owed.filter(|it| it.at <= until && !node.keys().contains_key(&it.key));
        let Write { key, at } = missing.next()?;
        Some(format!(
            "{} acknowledged writes, the first is {key} of {at} ms",
            1 + missing.count()
        ))
    }

    pub(super) fn owe(&mut self, token: Token, key: String, at: u64) {
        self.owed.entry(token).or_default().push(Write { key, at });
    }

    /// After a move, the new owner of each key owes its write.
    pub(crate) fn follow_map(&mut self, ring: &Ring) {
        let changed_at = ring.map().map_or(0, |it| it.changed_at);
        if std::mem::replace(&mut self.map_changed_at, changed_at) == changed_at {
            return;
        }
        let owner = |write: &Write| ring.group_of(&write.key).expect("a map has owners");
        let mut writes: Vec<Write> = std::mem::take(&mut self.owed)
            .into_values()
            .flatten()
            .collect();
        writes.sort_by_key(|it| it.at);
        for write in writes {
            self.owed.entry(owner(&write)).or_default().push(write);
        }
        for (token, write) in &mut self.spreading {
            *token = owner(write);
        }
    }

    /// The ledger with only the writes up to a time.
    pub(crate) fn until(&self, time: u64) -> Self {
        let mut earlier = self.clone();
        for owed in earlier.owed.values_mut() {
            owed.retain(|it| it.at <= time);
        }
        earlier.spreading.retain(|it| it.1.at <= time);
        earlier
    }

    /// Owes no more the writes that a restore has undone.
    pub(super) fn undo<'a>(&mut self, keys: impl Iterator<Item = &'a String>) {
        self.undone.extend(keys.cloned());
        for owed in self.owed.values_mut() {
            owed.retain(|it| !self.undone.contains(&it.key));
        }
    }

    /// The data of a later time may have such a write or not.
    pub(super) fn was_undone(&self, key: &str) -> bool {
        self.undone.contains(key)
    }

    /// Excuses the loss of these writes.
    pub(crate) fn excuse(&mut self, keys: &BTreeSet<&str>) {
        for owed in self.owed.values_mut() {
            self.given_up += owed
                .extract_if(.., |it| keys.contains(it.key.as_str()))
                .count();
        }
    }

    /// Makes a node's data the token's data, and gives up the writes that it lacks.
    fn give_up(&mut self, token: Token, node: &Node) {
        let owed = self.owed.entry(token).or_default();
        self.given_up += owed
            .extract_if(.., |it| !node.keys().contains_key(&it.key))
            .count();
    }
}

impl World {
    pub(crate) fn note_acknowledged(&mut self, token: Token, key: String, is_quorum: bool) {
        let is_failure_free = self.config.calm || self.config.in_order;
        let has_leaders = !self.config.classical && self.server.resource.spec.racks.len() > 1;
        if !is_quorum && !is_failure_free && has_leaders && !self.is_linked() {
            return self.oracle.tentative.add(key, self.now);
        }
        let (ledger, write) = (&mut self.oracle.ledger, Write { key, at: self.now });
        // Links come back one by one, so classical quorums differ from write to write. Only a
        // comparison of keys gathers such writes, and the simulation has none.
        let scatters = self.config.classical
            && !self.ring.is_partitioned()
            && self.now < ledger.reconnected_at;
        if (is_quorum && !scatters) || is_failure_free {
            ledger.owed.entry(token).or_default().push(write);
        } else {
            ledger.spreading.push_back((token, write));
        }
    }

    /// The scenarios with several datacenters judge the writes of all rings together.
    fn is_linked(&self) -> bool {
        self.own().len() < self.ring.nodes.len()
            || !self.server.resource.spec.remote_datacenters.is_empty()
    }

    /// Excuses the loss of all writes so far in a classical ring, whose replicas may each lack other writes: see
    /// "In a classical ring" in `docs/reference/recovery.md`.
    pub(crate) fn excuse_scattered_writes(&mut self) {
        if self.config.classical {
            self.oracle.ledger.owed.clear();
        }
    }

    /// Where all replicas but one have crashed, that one goes on without the writes that it lacks: see "Two
    /// replicas that fail together" in `docs/reference/consistency.md`.
    pub(crate) fn excuse_what_survivors_lack(&mut self) {
        if self.config.durable {
            return;
        }
        let holders = || {
            self.ring
                .nodes
                .iter()
                .filter(|node| node.is_proven() && node.runs(ProcessName::Store))
        };
        for node in holders() {
            let is_last = holders().filter(|it| it.token() == node.token()).count() == 1;
            if let Some(token) = node.token().filter(|_| is_last) {
                self.oracle.ledger.give_up(token, node);
                self.application.races = None;
            }
        }
    }

    /// The key of a write that a read must find now: often the latest such write.
    pub(crate) fn key_to_read(&mut self, token: Token) -> Option<String> {
        let age = match self.application.races {
            Some(_) if self.config.quorum => 0,
            _ if self.config.misses_writes => return None,
            _ => STALE_MS,
        };
        let owed = self.oracle.ledger.owed.get(&token)?;
        let due = &owed[..owed.partition_point(|it| it.at + age <= self.now)];
        let write = if self.random.one_in(2) {
            due.last()
        } else {
            self.random.pick(due)
        };
        write.map(|it| it.key.clone())
    }

    /// A read has not found a key.
    pub(crate) fn check_missed_read(&mut self, node: usize, token: Token, key: &str) {
        let mut owed = self.oracle.ledger.owed.get(&token).into_iter().flatten();
        if let Some(Write { at, .. }) = owed.find(|it| it.key == key) {
            let name = &self.ring.nodes[node].name;
            self.oracle.fail(format!(
                "{name} answers reads and lacks the acknowledged write {key} of {at} ms"
            ));
        }
    }

    pub(super) fn check_data(&mut self) {
        if self.ring.is_partitioned() {
            self.oracle.ledger.reconnected_at = self.now + RECONNECTS_MS;
        }
        self.promise_spread_writes();
        self.follow_tentative_writes();
        for node in self.own() {
            self.check_acceptance(node);
            self.check_reader(node);
        }
    }

    fn promise_spread_writes(&mut self) {
        let ledger = &mut self.oracle.ledger;
        while let Some((token, write)) = ledger
            .spreading
            .pop_front_if(|it| it.1.at + ARRIVES_MS <= self.now)
        {
            let holds =
                |node: &&Node| node.token() == Some(token) && (node.reads() || node.is_proven());
            let mut replicas = self.ring.nodes.iter().filter(holds);
            let has_spread = replicas.clone().any(|node| node.terminating.is_none())
                && replicas.all(|node| node.keys().contains_key(&write.key));
            if has_spread && !self.ring.is_partitioned() {
                ledger.owed.entry(token).or_default().push(write);
            } else {
                ledger.unpromised += 1;
            }
        }
    }

    /// The writes that an accepted store lacks are no longer owed. Only a person, a recovery, or
    /// the rule for a single rack may accept a store.
    fn check_acceptance(&mut self, index: usize) {
        let node = &self.ring.nodes[index];
        let proof = node
            .proof()
            .filter(|it| it.kind == ProofKind::AcceptedLocal);
        let (Some(proof), Some(run_id), Some(desired)) = (
            proof,
            node.incarnation(ProcessName::Store),
            &node.disk.desired,
        ) else {
            return;
        };
        if !self
            .oracle
            .accepted
            .insert((run_id.to_owned(), proof.since))
            || self.config.follows
            // A new group begins in this way, and has no keys to lose.
            || !self.ring.owns_keys(desired.node.token)
        {
            return;
        }
        // A lone rack takes its files for the ring's data, and they are.
        let (name, token) = (&node.name, desired.node.token);
        let alone = desired.peers.iter().all(|peer| peer.token != token);
        let lack = self.oracle.ledger.lack(node, self.now);
        // Each permission counts once.
        let permitted = self.oracle.permitted.remove(&node.uid);
        // The operator accepts a store when no node of the token has a proof.
        let has_peer =
            |other: &Node| other.name != *name && other.token() == Some(token) && other.is_proven();
        let recovers = !alone && !self.nodes().any(has_peer);
        if let Some(lack) = lack.as_ref().filter(|_| recovers && self.config.in_order) {
            self.oracle.fail(format!(
                "{name} serves and lacks {lack}, although all ended in order"
            ));
        }
        if !recovers && (!alone || (lack.is_some() && self.config.persistent)) && !permitted {
            self.oracle.fail(format!(
                "{name} keeps what it has, and nobody has accepted that"
            ));
        }
        if self.config.durable {
            return;
        }
        self.oracle.ledger.give_up(token, node);
        if !self.config.in_order {
            self.application.races = None;
        }
    }

    /// A classical engine reads from any store that it reaches, so that store must have all owed
    /// writes. An engine in the order knows when its store lags, and its replies are judged instead.
    fn check_reader(&mut self, index: usize) {
        let (node, ledger) = (&self.ring.nodes[index], &mut self.oracle.ledger);
        // A node that was cut off lacks writes until it is renewed; see `check_in_sync`.
        if !node.reads() || self.config.misses_writes {
            ledger.readers.remove(&index);
            return;
        }
        let is_due = ledger.readers.insert(index) || self.now.is_multiple_of(SEARCH_MS);
        if is_due
            && node.facts().role == OrderRole::Classical
            && let Some(lack) = ledger.lack(node, self.now.saturating_sub(ARRIVES_MS))
        {
            self.oracle
                .fail(format!("{} answers reads and lacks {lack}", node.name));
        }
    }

    /// Checks that the replicas of each token have the same writes, including all owed writes. Call
    /// it when the world has settled.
    pub(crate) fn check_in_sync(&self) -> Result<(), String> {
        let once = Value::Text("1".to_owned());
        for node in self.nodes() {
            if let Some(lack) = self.oracle.ledger.lack(node, self.now) {
                return Err(format!("{} lacks {lack}", node.name));
            }
            let repeated = node
                .keys()
                .iter()
                .find(|(key, item)| key.starts_with('w') && item.value != once);
            check(repeated.is_none(), || {
                format!("{} has repeated a write: {repeated:?}", node.name)
            })?;
        }
        if let Some(difference) = self.ring.difference(false) {
            return Err(format!("replicas have different writes: {difference}"));
        }
        self.check_tentative_writes()?;
        self.ring.check_no_foreign_key()?;
        check(self.ring.complaints.is_empty(), || {
            self.ring.complaints.join("; ")
        })
    }

    /// Judges the racing requests of a world that has settled.
    pub(crate) fn check_history(&mut self, seed: u64) -> Result<(), String> {
        let Some(races) = self.application.races.take() else {
            return Ok(());
        };
        let (_, client) = self.connection().ok_or("the Service has no endpoint")?;
        let first = self.ring.operations.len();
        for request in races.last_reads() {
            self.ring.call(client, &request);
        }
        self.until("the last reads succeed", 3000, |world| {
            world.ring.operations[first..]
                .iter()
                .all(Operation::is_acknowledged)
        })?;
        judge(&self.ring)?;
        let Some(mut checker) = Checker::from_environment() else {
            return Ok(());
        };
        checker.add(seed, &self.ring);
        let failures = checker.check();
        check(failures.is_empty(), || failures.join("; "))
    }
}
