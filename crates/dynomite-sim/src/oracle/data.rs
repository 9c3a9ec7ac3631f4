//! Checks that no acknowledged write is lost or repeated, and that the replicas end with equal
//! data.
//!
//! A write is *owed* if the ring must keep it. A write that a quorum has acknowledged is owed at
//! once. A write at `DC_ONE` is owed only when all serving replicas have it, because a failure may
//! lose it before that. In a scenario without failures, it is owed at once. A quorum write of a
//! classical (leaderless) ring is also owed only when all serving replicas have it, if the replicas
//! may miss writes. Until a write is owed, the module `tentative` checks it.
//!
//! A write stops being owed when an administrator accepts its loss, when the only rack loses its
//! store, or when all replicas of the token are lost (see "After all replicas were down" in
//! `docs/reference/recovery.md`). The status must then report the loss. Nothing may be lost if all
//! replicas shut down cleanly, or if the ring is durable (syncs every write to disk).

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

/// How long a write may take to reach all replicas, in milliseconds.
pub(crate) const MAX_REPLICATION_LATENCY_MS: u64 = 400;
/// How stale a read may be where reads are not linearizable, in milliseconds. A follower that lags
/// by a second redirects its reads to another rack.
const MAX_STALE_READ_AGE_MS: u64 = 3000;
/// Once a sidecar has learned a peer's new address, its engine connects there within this many
/// milliseconds.
const NEW_ADDRESS_DELAY_MS: u64 = 2000;
/// How often to check that the stores of serving nodes have all writes that the ring must keep, in
/// milliseconds.
const CHECK_INTERVAL_MS: u64 = 2000;

/// The replication mode of the engine that got a write, which decides the guarantee for that write.
#[derive(Clone, Copy)]
pub(crate) struct Promise {
    pub(crate) is_quorum: bool,
    pub(crate) is_classical: bool,
}

#[derive(Clone)]
struct Owed {
    write: Write,
    /// The time since which the ring must keep the write, in milliseconds.
    at: u64,
    /// Whether only a minority of the replicas of a classical (leaderless) ring has had the write.
    is_of_minority: bool,
    /// Whether a node has restarted with its own data, which lacks the write. Reads may then miss
    /// the write until the replicas are repaired, but the ring must still keep it.
    is_gap: bool,
}

/// All acknowledged writes of a run: those that the ring must keep (`owed`), and those that it may
/// still lose (`tentative`).
#[derive(Clone, Default)]
pub(crate) struct Ledger {
    owed: BTreeMap<Token, Vec<Owed>>,
    pub(super) tentative: Vec<Tentative>,
    pub(super) records: Records,
    undone: BTreeSet<String>,
    /// The version of the map from keys to tokens that was used to group `owed` by token.
    map_changed_at: u64,
    /// The nodes that answered reads at the last step.
    readers: BTreeSet<usize>,
    /// The number of writes that the ring had to keep at first, but that the checks later allowed
    /// it to lose.
    pub(crate) given_up: usize,
}

impl Ledger {
    /// Describes the writes that a node's store is missing, among those that the ring has had to
    /// keep since the time `until` or earlier. `None` if no write is missing.
    pub(crate) fn lack(&self, node: &Node, until: u64) -> Option<String> {
        self.lack_among(node, |it| it.at <= until)
    }

    fn lack_among(&self, node: &Node, counts: impl Fn(&Owed) -> bool) -> Option<String> {
        let owed = self.owed.get(&node.token()?)?.iter();
        let mut missing = owed.filter(|it| counts(it) && !it.write.is_in(node.keys()));
        let Owed { write, at, .. } = missing.next()?;
        Some(format!(
            "{} acknowledged writes, the first is {} of {at} ms",
            1 + missing.count(),
            write.key
        ))
    }

    pub(super) fn owe(&mut self, token: Token, write: Write, standing: Standing, at: u64) {
        self.owed.entry(token).or_default().push(Owed {
            write,
            at,
            is_of_minority: standing == Standing::Minority,
            is_gap: false,
        });
    }

    /// Notes the writes from the downtime of a node that has restarted with its own data. The
    /// repair may discard only those that never reached a majority, and must record that.
    fn note_missed(&mut self, node: &Node) {
        let Some(owed) = node.token().and_then(|it| self.owed.get_mut(&it)) else {
            return;
        };
        for it in &mut *owed {
            it.is_gap |= !it.write.is_in(node.keys());
        }
        let outvoted = owed.extract_if(.., |it| it.is_gap && it.is_of_minority);
        self.tentative.extend(outvoted.map(|it| Tentative {
            may_be_missed: true,
            ..Tentative::new(it.write, Standing::Minority)
        }));
    }

    /// The number of acknowledged writes that the ring may still lose, for example because they
    /// have not reached all replicas yet.
    pub(crate) fn unspread(&self) -> usize {
        self.tentative.len()
    }

    /// Regroups the owed writes by token after a rescale has moved keys.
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

    /// A copy of this list of acknowledged writes, without the writes after `time`.
    pub(crate) fn until(&self, time: u64) -> Self {
        let mut earlier = self.clone();
        for owed in earlier.owed.values_mut() {
            owed.retain(|it| it.at <= time);
        }
        earlier.tentative.retain(|it| it.write.sent <= ms(time));
        earlier
    }

    /// Removes the writes that a restore has undone, because the ring need not keep them.
    pub(super) fn undo<'a>(&mut self, keys: impl Iterator<Item = &'a String>) {
        self.undone.extend(keys.cloned());
        for owed in self.owed.values_mut() {
            owed.retain(|it| !self.undone.contains(&it.write.key));
        }
        self.tentative
            .retain(|it| !self.undone.contains(&it.write.key));
    }

    /// Whether a restore has undone this write. A later backup may or may not contain such a write.
    pub(super) fn was_undone(&self, key: &str) -> bool {
        self.undone.contains(key)
    }

    /// Allows the loss of the writes to these keys. The caller must check that the ring has
    /// reported the loss.
    pub(crate) fn excuse(&mut self, keys: &BTreeSet<&str>) {
        for owed in self.owed.values_mut() {
            self.given_up += owed
                .extract_if(.., |it| keys.contains(it.write.key.as_str()))
                .count();
        }
        self.tentative
            .retain(|it| !keys.contains(it.write.key.as_str()));
    }

    /// Treats a node's data as the token's true data: allows the loss of every write that this node
    /// is missing.
    fn give_up(&mut self, token: Token, node: &Node) {
        self.give_up_where(token, |it| !it.is_in(node.keys()));
    }

    /// Allows the loss of each write for which `is_gone` is true, if it is a leaderless ring's
    /// quorum write that has not reached all replicas.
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
        let standing = match (promise.is_quorum, promise.is_classical) {
            _ if self.config.calm || self.config.in_order => None,
            (true, true) if may_be_missed => Some(Standing::Majority),
            (true, _) => None,
            (false, true) => Some(Standing::Minority),
            (false, false) => Some(Standing::Ordered),
        };
        match standing {
            Some(standing) => ledger.tentative.push(Tentative {
                may_be_missed,
                ..Tentative::new(write, standing)
            }),
            None => ledger.owe(token, write, Standing::Majority, self.now),
        }
    }

    /// If all replicas of a token but one have crashed, allows the loss of the writes that the
    /// survivor does not have. See "Two replicas that fail together" in
    /// `docs/reference/consistency.md`.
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

    /// In a ring without volumes, allows the loss of the writes that no store has. Such a ring
    /// drops racks that cannot start from its quorum. It then continues without the writes that
    /// only those racks had, and reports the loss.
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

    /// Allows the losses that takeovers have caused. In a takeover, a ring continues without the
    /// writes that only missing or restarted replicas had. The ring must report such a loss. See
    /// "Two replicas that fail together" in `docs/reference/consistency.md`.
    pub(crate) fn follow_takeovers(&mut self) {
        let mut takeovers = self.ring.evidence.take_takeovers();
        takeovers.retain(|_| !self.config.durable && !self.config.in_order);
        for it in &takeovers {
            let Takeover { keys, helpers, .. } = it;
            let is_gone =
                |write: &Write| ![keys].into_iter().chain(helpers).any(|it| write.is_in(it));
            self.oracle.ledger.give_up_where(it.token, is_gone);
            // Also allow the loss of a write that had not reached all replicas, if one replica that
            // had it has restarted, and the other replicas that have it are missing.
            for tentative in &mut self.oracle.ledger.tentative {
                let write = &tentative.write;
                tentative.is_taken_over |= self.ring.group_of(&write.key) == Some(it.token)
                    && is_gone(write)
                    && write.failures(&self.ring).next().is_some();
            }
        }
        if !takeovers.is_empty() {
            // Start a new history for the linearizability check. Date it one step earlier, because
            // the replies of this step may already come from the new leader.
            self.begin_history();
            self.ring.date_history_back(ms(STEP_MS));
        }
    }

    /// The key of a write that a read must find now. Half of the time it is the latest such write.
    pub(crate) fn key_to_read(&mut self, token: Token) -> Option<String> {
        let age = match self.application.races {
            Some(_) if self.config.quorum => 0,
            _ if self.config.misses_writes => return None,
            _ => MAX_STALE_READ_AGE_MS,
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

    /// Handles a read that has returned nil for `key`. Fails the run if the ring must keep the
    /// write of that key.
    pub(crate) fn check_missed_read(&mut self, node: usize, token: Token, key: &str) {
        // First update the list of writes that the ring must keep, because a store with missing
        // writes may have been allowed to serve in this very step.
        self.own().for_each(|it| self.check_acceptance(it));
        let mut owed = self.oracle.ledger.owed.get(&token).into_iter().flatten();
        if let Some(Owed { at, .. }) = owed.find(|it| it.write.key == key && !it.is_gap) {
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

    /// Allows the loss of writes whose replicas have all crashed while the ring switches to the
    /// classical (leaderless) mode. This needs its own rule, because the usual rule applies only
    /// when a new leader is elected. See "Switching between the modes" in
    /// `docs/reference/consistency.md`.
    fn follow_crashes_at_switch(&mut self) {
        let is_switching = self.config.classical && self.oracle.switched_until > self.ring.now;
        if is_switching && self.now.is_multiple_of(CHECK_INTERVAL_MS) {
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

    /// Whether a write that was sent at this time may have been replicated to a peer's stale
    /// address. See "In a classical ring" in `docs/reference/recovery.md`.
    fn is_misaddressed(&self, sent: Duration) -> bool {
        (self.oracle.misaddressed_at).is_some_and(|it| sent < it + ms(NEW_ADDRESS_DELAY_MS))
    }

    /// Whether a node of a classical (leaderless) ring serves while another node still has its old
    /// address. That has the same effect as a partition between the two nodes.
    fn has_stale_address(&self) -> bool {
        let is_unknown_to = |node: &Node, other: &Node| {
            let mut peers = other.disk.desired.iter().flat_map(|it| &it.peers);
            let host = node.disk.desired.as_ref().map(|it| &it.node.host);
            peers.any(|it| Some(&it.host) == host && it.address.as_ref() != Some(&node.address))
        };
        let serving = || self.nodes().filter(|it| it.is_ready() || it.reads());
        self.config.classical && serving().any(|node| serving().any(|it| is_unknown_to(node, it)))
    }

    /// Checks a node that has been allowed to serve its own data, although that data may be
    /// incomplete. That needs an administrator's permission, a recovery after all replicas were
    /// down, or a ring with a single rack. The ring may then lose the writes that this node is
    /// missing.
    fn check_acceptance(&mut self, index: usize) {
        let node = &self.ring.nodes[index];
        // Read the proof from the disk, and not from the sidecar's report. A sidecar that is
        // stopping reports no proof, and it may begin to stop in the same step in which it has
        // accepted its data.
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
            // Skip the nodes of a token that a rescale is adding. They start by accepting their
            // empty stores, and have no keys to lose.
            || !self.ring.owns_keys(desired.node.token)
        {
            return;
        }
        // A single rack may serve its own files, provided that they have all writes that the ring
        // must keep.
        let (name, token) = (&node.name, desired.node.token);
        let alone = desired.peers.iter().all(|peer| peer.token != token);
        let lack = self.oracle.ledger.lack(node, self.now);
        // Use up the administrator's permission to serve this data, because it is valid only once.
        let permitted = self.oracle.permitted.remove(&node.uid);
        // This is a recovery if no other replica of the token has a proof. The operator may then
        // let this node serve its data.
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
            // Allow the loss only if it has a cause, because a clean shutdown loses nothing unless
            // the replicas had diverged.
            let has_cause = it.may_be_missed || it.write.failures(ring).next().is_some();
            it.is_taken_over |= recovers && is_own && has_cause && !it.write.is_in(node.keys());
        }
        if !self.config.in_order {
            self.begin_history();
        }
    }

    /// In a classical (leaderless) ring, checks that a node that answers reads has all writes that
    /// the ring must keep. A classical engine reads from any store that it reaches. With leaders,
    /// an engine knows when its store lags, so its replies are checked instead.
    fn check_reader(&mut self, index: usize) {
        let (node, ledger) = (&self.ring.nodes[index], &mut self.oracle.ledger);
        let has_rejoined = node.disk.record.rejoined.is_some();
        // A node that was cut off misses writes until it warms up again; see `check_in_sync`.
        if !node.reads() || self.config.misses_writes && !has_rejoined {
            ledger.readers.remove(&index);
            return;
        }
        // A node that has restarted with its own data lacks the writes from its downtime, and so do
        // its copies; see "In a classical ring" in `docs/reference/restarts.md`.
        if has_rejoined {
            if ledger.readers.insert(index) {
                ledger.note_missed(node);
            }
            return;
        }
        let is_due = ledger.readers.insert(index) || self.now.is_multiple_of(CHECK_INTERVAL_MS);
        let until = self.now.saturating_sub(MAX_REPLICATION_LATENCY_MS);
        if is_due
            && node.facts().role == OrderRole::Classical
            && let Some(lack) = ledger.lack_among(node, |it| it.at <= until && !it.is_gap)
        {
            self.oracle
                .fail(format!("{} answers reads and lacks {lack}", node.name));
        }
    }

    /// Checks that the replicas of each token have the same writes, including all writes that the
    /// ring must keep. Call this when the cluster has settled.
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

    /// Checks that the concurrent requests for shared keys were linearizable. Call this when the
    /// cluster has settled.
    pub(crate) fn check_history(&mut self, seed: u64) -> Result<(), String> {
        let races = self.application.races.take();
        // Skip this check if datacenters acknowledge writes locally, because `Regions` then checks
        // the keys.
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
