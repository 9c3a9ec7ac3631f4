//! Records what the stores contained at each event that may explain a lost write, such as a crash.
//! Only the simulation's checks read these records.

use std::collections::BTreeMap;
use std::time::Duration;

use dynomite_api::Token;
use dynomite_api::contract::{OrderFacts, OrderRole, Persistence, ProofKind};

use super::{Freeze, Node, Ring};
use crate::store::{Keys, Value};
use crate::time::ms;

/// The operator learns of a partition within this time.
const DETECTION_WINDOW: Duration = ms(5000);
/// After replicas have diverged, the operator makes one side copy the other within this time.
const DIVERGENCE_WINDOW: Duration = ms(90_000);

/// A failure of a node, with the data that its replicas had at that moment. The node has crashed,
/// was killed, or has lost its data.
pub(crate) struct NodeFailure {
    pub(crate) token: Option<Token>,
    pub(crate) node: String,
    pub(crate) at: Duration,
    /// The failure can explain the loss of a write only if the write was sent at this time or
    /// later.
    pub(crate) explains_since: Duration,
    /// Whether the node has never had a majority since its ring was created.
    pub(crate) was_always_alone: bool,
    pub(crate) keys: Keys,
    /// If the failure was a power cut, the keys that were left in the node's files.
    pub(crate) synced: Option<Keys>,
    /// The keys of each surviving replica.
    pub(crate) survivors: Vec<Keys>,
}

/// The event that a replica has become the leader without waiting for replicas that may have later
/// writes. The engine logs this event.
pub(crate) struct Takeover {
    pub(crate) token: Token,
    pub(crate) keys: Keys,
    /// The keys of each other replica that was reachable and healthy. The new leader could have
    /// fetched the writes of those replicas.
    pub(crate) helpers: Vec<Keys>,
}

/// The event that a store, as a primary, has appended to a list or a stream.
pub(crate) struct Append {
    pub(crate) result: Value,
    /// The values of the same key at the other replicas at that moment.
    pub(crate) elsewhere: Vec<Value>,
}

#[derive(Default)]
pub(crate) struct Evidence {
    failures: Vec<NodeFailure>,
    appends: BTreeMap<String, Vec<Append>>,
    takeovers: Vec<Takeover>,
    /// When a client last sent `FLUSHDB`.
    flushed_at: Option<Duration>,
}

impl Evidence {
    pub(crate) fn failures(&self) -> &[NodeFailure] {
        &self.failures
    }

    pub(crate) fn take_takeovers(&mut self) -> Vec<Takeover> {
        std::mem::take(&mut self.takeovers)
    }

    pub(crate) fn note_flush(&mut self, now: Duration) {
        self.flushed_at = Some(now);
    }

    /// Marks the failures from the index `first` on as caused by a power cut. `synced` has the keys
    /// that were left in the store's files.
    pub(super) fn note_power_cut(&mut self, first: usize, synced: &Keys) {
        for failure in &mut self.failures[first..] {
            failure.synced = Some(synced.clone());
        }
    }

    pub(crate) fn appends(&self, key: &str) -> &[Append] {
        self.appends.get(key).map_or(&[], Vec::as_slice)
    }
}

impl Ring {
    /// The other replicas of a node, in all datacenters, whose data the ring relies on.
    fn other_holders(&self, node: usize) -> impl Iterator<Item = &Node> {
        let others = self.all().filter(move |it| *it != node);
        let others = others.map(|it| &self.nodes[it]);
        others.filter(move |it| it.token() == self.nodes[node].token() && it.holds_data())
    }

    /// Records a graceful shutdown as a failure, if it still loses data. That happens to nodes
    /// without a volume. A classical (leaderless) node hands over no writes when it stops, and a
    /// token's only replica has no peer to hand them to.
    ///
    /// The operator must not restart such a node while it has the last copy of a write. So if the
    /// operator has deleted the pod, only writes that were too recent for it to know about may be
    /// lost.
    pub(super) fn note_orderly_end(&mut self, node: usize) {
        let pod = &self.nodes[node];
        let is_loss = pod.disk.desired.as_ref().is_some_and(|it| {
            let is_alone = it.peers.iter().all(|peer| peer.token != it.node.token);
            let is_last = is_alone || (self.other_holders(node)).all(|it| it.freeze == Freeze::Pod);
            let is_classical = it.order.is_classical();
            it.store.persistence == Persistence::None && (is_classical || is_last)
                || pod.loses_volume && is_classical
        });
        match pod.terminating.filter(|_| is_loss) {
            Some(_) if pod.is_deleted_by_person => self.note_failure(node),
            Some(since) => self.note_loss_since(node, since.saturating_sub(DETECTION_WINDOW)),
            None => {}
        }
    }

    /// Records facts from an engine's report that may later explain a lost write: when the node's
    /// log began, whether the node has diverged from the other replicas, and whether it leads
    /// without a majority.
    pub(super) fn note_order(&mut self, node: usize, order: Option<&OrderFacts>) {
        let (pod, position) = (&mut self.nodes[node], order.and_then(|it| it.position));
        if order.is_some_and(|it| it.apart || it.needs_copy) {
            pod.apart_at = Some(self.now);
        }
        let base = position.map(|it| it.base);
        if pod.log_base.0 != base {
            pod.log_base = (base, self.now);
        }
        let leads = order.is_some_and(|it| it.role == OrderRole::Leader && !it.majority);
        if leads && position.is_some_and(|it| it.history != 0) {
            let ongoing = pod
                .led_alone
                .filter(|(_, until)| self.now < *until + DETECTION_WINDOW);
            let since = ongoing.map(|(since, _)| since).or(pod.cut_at);
            pod.led_alone = Some((since.unwrap_or(self.now), self.now));
        }
    }

    /// Called when a node is about to make a full copy or to stop. Records a failure if the node
    /// has diverged from its leader, and its writes cannot be merged into the leader's data. "When
    /// no merge is possible" in `docs/reference/recovery.md` lists the causes.
    pub(super) fn note_end_of_proof(&mut self, node: usize) {
        let (pod, evidence) = (&self.nodes[node], &self.evidence);
        let is_recent = |at: Duration| self.now < at + DIVERGENCE_WINDOW;
        let mut replicas = self
            .all()
            .filter(|it| self.nodes[*it].token() == pod.token());
        let has_cause = replicas.any(|it| self.reaches_only_restarted(it))
            || evidence.flushed_at.is_some_and(is_recent)
            || self.log_bytes.is_some()
            // A datacenter that is not the home may discard its diverged writes. See "With a home"
            // in `docs/reference/datacenters.md`.
            || pod.datacenter != self.home;
        // Use the time at which the pod began to terminate. The operator decided to delete the pod
        // before that time, and the pod has only waited for its writes to be merged since then.
        let decided = pod.terminating.unwrap_or(self.now);
        // Also count this node as diverged if all other replicas report that they have diverged. A
        // leader never reports that about itself, even if no replica can follow it.
        let others = self.other_holders(node).map(|it| it.apart_at);
        let apart_at = pod.apart_at.max(others.min().flatten());
        if has_cause && apart_at.is_some_and(|it| decided < it + DETECTION_WINDOW) {
            self.note_failure(node);
        }
    }

    /// Whether a node's writes cannot be merged, because its log has no entry in common with the
    /// logs of the replicas that it reaches. That is so if the node was recently cut off or has led
    /// without a majority, and all those replicas have started a new log since then.
    fn reaches_only_restarted(&self, node: usize) -> bool {
        let pod = &self.nodes[node];
        let is_recent = |it: &Duration| self.now < pod.cut_until.max(*it) + DIVERGENCE_WINDOW;
        let alone = pod
            .led_alone
            .filter(|(_, until)| self.now < *until + DIVERGENCE_WINDOW);
        let cut = pod.parted_at.filter(is_recent);
        // The partition began before the last cut if the node was already leading alone then.
        let earlier =
            alone.filter(|(since, until)| cut.is_none_or(|it| (*since..=*until).contains(&it)));
        let Some(parted) = earlier.map(|(since, _)| since).or(cut) else {
            return false;
        };
        let has_restarted = |other: &Node| {
            let mut failures = self.evidence.failures.iter();
            other.server.as_ref().is_some_and(|it| it.started > parted)
                || other.log_base.1 >= parted
                || failures.any(|it| it.node == other.name && it.at > parted)
        };
        let connected = self.all().filter(|it| self.are_connected(node, *it));
        let names: Vec<_> = connected.map(|it| &self.nodes[it].name).collect();
        let is_reached = |it: &&Node| it.freeze != Freeze::Pod && names.contains(&&it.name);
        let mut reached = self.other_holders(node).filter(is_reached).peekable();
        reached.peek().is_some() && reached.all(has_restarted)
    }

    /// Records that a node has crashed, or must discard its data.
    pub fn note_failure(&mut self, node: usize) {
        self.note_loss_since(node, Duration::ZERO);
    }

    /// Records the failure of a node whose rack the operator has removed at the time `ordered`. The
    /// failure is backdated to just before that time, because the operator reports the loss in the
    /// status in that same reconcile.
    pub(super) fn note_removal(&mut self, node: usize, ordered: Duration) {
        self.note_failure(node);
        if let Some(failure) = self.evidence.failures.last_mut() {
            failure.at = ordered.saturating_sub(Duration::from_secs(1));
        }
    }

    fn note_loss_since(&mut self, node: usize, explains_since: Duration) {
        let (proof, facts) = (
            self.nodes[node].disk.record.proof.as_ref(),
            self.nodes[node].facts(),
        );
        let is_first_run = proof.is_some_and(|it| it.kind == ProofKind::Bootstrap);
        let has_committed = facts.position.is_none_or(|it| it.committed.0 > 0);
        let failure = NodeFailure {
            token: self.nodes[node].token(),
            node: self.nodes[node].name.clone(),
            explains_since,
            was_always_alone: is_first_run && !has_committed,
            at: self.now,
            keys: self.keys(node).clone(),
            synced: None,
            survivors: (self.other_holders(node).map(|it| it.keys().clone())).collect(),
        };
        self.evidence.failures.push(failure);
    }

    /// Whether a node that is cut off may stop or make a full copy, although no other replica has
    /// merged its writes. `ordered` is the time at which the operator decided that. See "A pod that
    /// leaves" in `docs/reference/recovery.md`.
    pub(super) fn has_outlasted_wait(&self, node: usize, ordered: Duration) -> bool {
        let pod = &self.nodes[node];
        let wait = (pod.disk.desired.as_ref()).and_then(|it| it.desired_order()?.wait);
        // Treat a removed rack as still cut off, even if its network heals while its pods
        // terminate, because no replica merges the writes of a removed rack.
        let is_removed = pod.is_removed() && ordered < pod.cut_until + DETECTION_WINDOW;
        (pod.cut_at.or(pod.parted_at.filter(|_| is_removed))).is_some_and(|cut| {
            pod.is_deleted_by_person
                || ordered < cut + DETECTION_WINDOW
                || wait.is_some_and(|wait| cut + wait <= ordered)
        })
    }

    pub(super) fn note_takeover(&mut self, node: usize) {
        let helps = |it: &usize| {
            let other = &self.nodes[*it];
            *it != node
                && other.token() == self.nodes[node].token()
                && other.datacenter == self.nodes[node].datacenter
                && other.facts().position.is_some()
                && other.freeze == Freeze::Nothing
                && !other.disk.fails
                && self.are_connected(node, *it)
                && self.are_connected(*it, node)
        };
        let helpers = self.all().filter(helps).map(|it| self.keys(it).clone());
        let takeover = self.nodes[node].token().map(|token| Takeover {
            token,
            keys: self.keys(node).clone(),
            helpers: helpers.collect(),
        });
        self.evidence.takeovers.extend(takeover);
    }

    pub(super) fn note_append(&mut self, node: usize, key: String, result: Value) {
        if self.verbosity > 0 {
            let (name, elements) = (&self.nodes[node].name, result.elements());
            self.say(format!(
                "{name} has appended: {key} is {}",
                elements.join(" ")
            ));
        }
        let items = self
            .other_holders(node)
            .filter_map(|it| it.keys().get(&key));
        let elsewhere = items.map(|it| it.value.clone()).collect();
        let appends = self.evidence.appends.entry(key).or_default();
        appends.push(Append { result, elsewhere });
    }
}
