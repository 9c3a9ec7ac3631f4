//! No acknowledged write is lost or repeated, and replicas end equal.
//!
//! A write that a quorum has acknowledged is *owed*. A failure may lose a write at `DC_ONE`, so that
//! write is owed once all serving replicas have it, or at once in a scenario without failures. So is a quorum write
//! of a classical ring whose replicas miss writes. `tentative` judges such writes until then.
//!
//! A write is no longer owed when a person accepts its loss, when a single rack loses its store, or
//! when all replicas of the token are lost: see "After all replicas were down" in `docs/reference/recovery.md`.
//! Its loss then needs a record.
//! If all replicas shut down cleanly, or the ring is durable, nothing may be lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dynomite_api::Token;
use dynomite_api::contract::{OrderRole, ProofKind};
use dynomite_lifecycle::ProcessName;

use super::records::Records;
use super::tentative::{Standing, Tentative};
use crate::history::{Checker, Mix, Write, check, judge, sequences};
use crate::ring::{Node, Operation, Ring, Takeover};
use crate::store::Value;
use crate::time::ms;
use crate::world::{STEP_MS, World};

/// How long a write may take to all replicas, milliseconds.
pub(crate) const ARRIVES_MS: u64 = 400;
/// How stale a read may be where it is not linearizable, milliseconds. A follower that lags by a
/// second hands its reads to another rack.
const STALE_MS: u64 = 3000;
/// After one lost packet, a coordinator may doubt a replica that was silent before, milliseconds.
const TURNS_AWAY_MS: u64 = 200;
/// An engine connects to a new address within this time after its sidecar has that address, milliseconds.
const ADDRESS_MS: u64 = 2000;
/// How often the stores of serving nodes are searched for the owed writes, milliseconds.
const SEARCH_MS: u64 = 2000;

/// How the contacted engine was to replicate a write.
#[derive(Clone, Copy)]
pub(crate) struct Promise {
    pub(crate) is_quorum: bool,
    pub(crate) is_classical: bool,
}

#[derive(Clone)]
struct Owed {
    write: Write,
    /// Since when it is owed, milliseconds.
    at: u64,
}

/// The acknowledged writes.
#[derive(Clone, Default)]
pub(crate) struct Ledger {
    owed: BTreeMap<Token, Vec<Owed>>,
    pub(super) tentative: Vec<Tentative>,
    pub(super) records: Records,
    undone: BTreeSet<String>,
    /// The epoch of the owners by which the writes are sorted.
    map_changed_at: u64,
    /// The nodes that answered reads at the last step.
    readers: BTreeSet<usize>,
    /// Writes that were owed, and whose loss was accepted.
    pub(crate) given_up: usize,
}

impl Ledger {
    /// Names the owed writes up to a time that a node's store lacks.
    pub(crate) fn lack(&self, node: &Node, until: u64) -> Option<String> {
        let owed = self.owed.get(&node.token()?)?.iter();
        let mut missing = owed.filter(|it| it.at <= until && !it.write.is_in(node.keys()));
        let Owed { write, at } = missing.next()?;
        Some(format!(
            "{} acknowledged writes, the first is {} of {at} ms",
            1 + missing.count(),
            write.key
        ))
    }

    pub(super) fn owe(&mut self, token: Token, write: Write, at: u64) {
        self.owed.entry(token).or_default().push(Owed { write, at });
    }

    /// The writes that have not reached all replicas.
    pub(crate) fn unspread(&self) -> usize {
        self.tentative.len()
    }

    /// After a move, the new owner of each key owes its write.
    pub(crate) fn follow_map(&mut self, ring: &Ring) {
        let changed_at = ring.map().map_or(0, |it| it.changed_at);
        if std::mem::replace(&mut self.map_changed_at, changed_at) == changed_at {
            return;
        }
        let owner = |it: &Owed| ring.group_of(&it.write.key).expect("a map has owners");
        let mut writes: Vec<Owed> = std::mem::take(&mut self.owed)
            .into_values()
            .flatten()
            .collect();
        writes.sort_by_key(|it| it.at);
        for write in writes {
            self.owed.entry(owner(&write)).or_default().push(write);
        }
    }

    /// The ledger with only the writes up to a time.
    pub(crate) fn until(&self, time: u64) -> Self {
        let mut earlier = self.clone();
        for owed in earlier.owed.values_mut() {
            owed.retain(|it| it.at <= time);
        }
        earlier.tentative.retain(|it| it.write.sent <= ms(time));
        earlier
    }

    /// Owes no more the writes that a restore has undone.
    pub(super) fn undo<'a>(&mut self, keys: impl Iterator<Item = &'a String>) {
        self.undone.extend(keys.cloned());
        for owed in self.owed.values_mut() {
            owed.retain(|it| !self.undone.contains(&it.write.key));
        }
        self.tentative
            .retain(|it| !self.undone.contains(&it.write.key));
    }

    /// The data of a later time may have such a write or not.
    pub(super) fn was_undone(&self, key: &str) -> bool {
        self.undone.contains(key)
    }

    /// Excuses the loss of these writes. The caller checks their record.
    pub(crate) fn excuse(&mut self, keys: &BTreeSet<&str>) {
        for owed in self.owed.values_mut() {
            self.given_up += owed
                .extract_if(.., |it| keys.contains(it.write.key.as_str()))
                .count();
        }
        self.tentative
            .retain(|it| !keys.contains(it.write.key.as_str()));
    }

    /// Makes a node's data the token's data, and gives up the writes that it lacks.
    fn give_up(&mut self, token: Token, node: &Node) {
        self.give_up_where(token, |it| !it.is_in(node.keys()));
    }

    /// A classical quorum's writes that had not reached all replicas go the same way.
    fn give_up_unspread(&mut self, is_gone: impl Fn(&Write) -> bool) {
        for it in &mut self.tentative {
            if it.standing == Standing::Majority && is_gone(&it.write) {
                it.standing = Standing::GivenUp;
            }
        }
    }

    fn give_up_where(&mut self, token: Token, is_gone: impl Fn(&Write) -> bool) {
        let owed = self.owed.entry(token).or_default();
        for Owed { write, .. } in owed.extract_if(.., |it| is_gone(&it.write)) {
            self.tentative
                .push(Tentative::new(write, Standing::GivenUp));
            self.given_up += 1;
        }
    }
}

impl World {
    pub(crate) fn note_acknowledged(&mut self, token: Token, write: Write, promise: Promise) {
        let may_be_missed = self.config.misses_writes || self.is_misaddressed(write.sent);
        let ledger = &mut self.oracle.ledger;
        let is_rerouted = self.ring.network.lost_at >= Some(write.sent)
            && self.ring.now >= write.sent + ms(TURNS_AWAY_MS);
        let standing = match (promise.is_quorum, promise.is_classical) {
            _ if self.config.calm || self.config.in_order => None,
            (true, true) if may_be_missed => Some(Standing::Majority),
            (true, _) => None,
            (false, true) => Some(Standing::Minority),
            (false, false) if is_rerouted => Some(Standing::Rerouted),
            (false, false) => Some(Standing::Ordered),
        };
        match standing {
            Some(standing) => ledger.tentative.push(Tentative {
                may_be_missed,
                ..Tentative::new(write, standing)
            }),
            None => ledger.owe(token, write, self.now),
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
        let mut has_survivor = false;
        for node in holders() {
            let is_last = holders().filter(|it| it.token() == node.token()).count() == 1;
            if let Some(token) = node.token().filter(|_| is_last) {
                self.oracle.ledger.give_up(token, node);
                has_survivor = true;
            }
        }
        if has_survivor {
            self.begin_history();
        }
    }

    /// Racks without volumes stop counting when they cannot start. The ring then goes on without the writes that only
    /// they had, with a record.
    pub(super) fn excuse_what_no_store_has(&mut self) {
        if self.config.persistent {
            return;
        }
        let (nodes, ledger) = (&self.ring.nodes, &mut self.oracle.ledger);
        let (before, tokens) = (
            ledger.given_up,
            ledger.owed.keys().copied().collect::<Vec<_>>(),
        );
        for token in tokens {
            ledger.give_up_where(token, |it| !nodes.iter().any(|node| it.is_in(node.keys())));
        }
        let survivors = self.nodes().filter(|it| it.is_proven()).count();
        if self.oracle.ledger.given_up > before || 2 * survivors < self.declared().len() {
            self.begin_history();
        }
    }

    /// A ring may go on without writes that only absent or restarted replicas have had: see "Two replicas that fail
    /// together" in `docs/reference/consistency.md`. Their loss then needs a record.
    pub(crate) fn follow_takeovers(&mut self) {
        let mut takeovers = self.ring.evidence.take_takeovers();
        takeovers.retain(|_| !self.config.durable && !self.config.in_order);
        for it in &takeovers {
            let Takeover { keys, helpers, .. } = it;
            let is_gone =
                |write: &Write| ![keys].into_iter().chain(helpers).any(|it| write.is_in(it));
            self.oracle.ledger.give_up_where(it.token, is_gone);
            // A replica that had such a write has restarted, and the others that have it are missing.
            for tentative in &mut self.oracle.ledger.tentative {
                let write = &tentative.write;
                tentative.is_taken_over |= self.ring.group_of(&write.key) == Some(it.token)
                    && is_gone(write)
                    && write.failures(&self.ring).next().is_some();
            }
        }
        if !takeovers.is_empty() {
            // The replies of this step may be those of the new leader.
            self.begin_history();
            self.ring.date_history_back(ms(STEP_MS));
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
        let key = write.map(|it| it.write.key.clone());
        key.filter(|it| it.starts_with('w'))
    }

    /// A read has not found a key.
    pub(crate) fn check_missed_read(&mut self, node: usize, token: Token, key: &str) {
        // A store may have been accepted in this very step.
        self.own().for_each(|it| self.check_acceptance(it));
        let mut owed = self.oracle.ledger.owed.get(&token).into_iter().flatten();
        if let Some(Owed { at, .. }) = owed.find(|it| it.write.key == key) {
            let name = &self.ring.nodes[node].name;
            self.oracle.fail(format!(
                "{name} answers reads and lacks the acknowledged write {key} of {at} ms"
            ));
        }
    }

    pub(super) fn check_data(&mut self) {
        if self.has_stale_address() {
            self.oracle.misaddressed_at = Some(self.ring.now);
        }
        self.follow_crashes_at_switch();
        self.follow_tentative_writes();
        for node in self.own() {
            self.check_acceptance(node);
            self.check_reader(node);
        }
    }

    /// A ring that becomes classical has no election that would record the writes of crashed replicas: "Switching
    /// between the modes" in `docs/reference/consistency.md`.
    fn follow_crashes_at_switch(&mut self) {
        let is_switching = self.config.classical && self.oracle.switched_until > self.ring.now;
        if is_switching && self.now.is_multiple_of(SEARCH_MS) {
            let (ring, ledger) = (&self.ring, &mut self.oracle.ledger);
            let is_gone = |it: &Write| {
                let mut holders = ring.nodes.iter().filter(|node| node.holds_data());
                !holders.any(|node| it.is_in(node.keys())) && it.last_failure(ring).is_some()
            };
            for token in ledger.owed.keys().copied().collect::<Vec<_>>() {
                ledger.give_up_where(token, is_gone);
            }
        }
    }

    /// Whether a write of this time may have gone to a stale address: "In a classical ring" in
    /// `docs/reference/recovery.md`.
    fn is_misaddressed(&self, sent: Duration) -> bool {
        (self.oracle.misaddressed_at).is_some_and(|it| sent < it + ms(ADDRESS_MS))
    }

    /// Whether a node serves while another has not learned its new address, which parts the two as a partition does.
    fn has_stale_address(&self) -> bool {
        let is_unknown_to = |node: &Node, other: &Node| {
            let mut peers = other.disk.desired.iter().flat_map(|it| &it.peers);
            let host = node.disk.desired.as_ref().map(|it| &it.node.host);
            peers.any(|it| Some(&it.host) == host && it.address.as_ref() != Some(&node.address))
        };
        let serving = || self.nodes().filter(|it| it.is_ready() || it.reads());
        self.config.classical && serving().any(|node| serving().any(|it| is_unknown_to(node, it)))
    }

    /// The writes that an accepted store lacks are no longer owed. Only a person, a recovery, or
    /// the rule for a single rack may accept a store.
    fn check_acceptance(&mut self, index: usize) {
        let node = &self.ring.nodes[index];
        // The sidecar reports no proof while it stops, which may begin within one step of the acceptance.
        let proof = node.disk.record.proof.as_ref().filter(|it| {
            it.kind == ProofKind::AcceptedLocal
                && Some(it.run_id.as_str()) == node.incarnation(ProcessName::Store)
        });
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
            .insert((run_id.to_owned(), Some(proof.since)))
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
        let recovers = (!alone || self.config.racks > 1) && !self.nodes().any(has_peer);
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
        let ring = &self.ring;
        let is_gone = |it: &Write| {
            ring.group_of(&it.key) == Some(token)
                && !it.is_in(node.keys())
                && it.last_failure(ring).is_none()
        };
        self.oracle.ledger.give_up_unspread(is_gone);
        for it in &mut self.oracle.ledger.tentative {
            let is_own = ring.group_of(&it.write.key) == Some(token);
            // A clean shutdown loses nothing, unless the replicas were apart.
            let has_cause = it.may_be_missed || it.write.failures(ring).next().is_some();
            it.is_taken_over |= recovers && is_own && has_cause && !it.write.is_in(node.keys());
        }
        if !self.config.in_order {
            self.begin_history();
        }
    }

    /// A classical engine reads from any store that it reaches, so that store must have all owed
    /// writes. An engine in the order knows when its store lags, and its replies are judged instead.
    fn check_reader(&mut self, index: usize) {
        let (node, ledger) = (&self.ring.nodes[index], &mut self.oracle.ledger);
        // A node that was cut off lacks writes until it is renewed; see `check_in_sync`.
        // So does a node that has kept its own data: "In a classical ring" in `docs/reference/restarts.md`.
        if !node.reads() || self.config.misses_writes || node.disk.record.rejoined.is_some() {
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
        if let Some(difference) = self.ring.difference_except(&self.oracle.raced_keys, false) {
            return Err(format!("replicas have different writes: {difference}"));
        }
        self.check_tentative_writes()?;
        sequences::judge(&self.ring)?;
        self.ring.check_no_foreign_key()?;
        check(self.ring.complaints.is_empty(), || {
            self.ring.complaints.join("; ")
        })
    }

    /// Judges the racing requests of a world that has settled.
    pub(crate) fn check_history(&mut self, seed: u64) -> Result<(), String> {
        let races = self.application.races.take();
        // The keys of local writes have judges of their own.
        if self.application.regions.is_some() {
            return Ok(());
        }
        let (_, client) = self.connection().ok_or("the Service has no endpoint")?;
        let first = self.ring.operations.len();
        for request in races.iter().flat_map(Mix::last_reads) {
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
