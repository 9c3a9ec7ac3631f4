//! What the stores had at the moments that may explain a lost write. Only judges read this.

use std::collections::BTreeMap;
use std::time::Duration;

use dynomite_api::Token;
use dynomite_api::contract::{Persistence, ProofKind};

use super::{Node, Ring};
use crate::store::{Keys, Value};
use crate::time::ms;

/// The operator learns of a partition within this time.
const NOTICED: Duration = ms(5000);
/// The operator lets one side copy within this time.
const APART: Duration = ms(90_000);

/// A node has ended against its will, or has lost its data.
pub(crate) struct NodeFailure {
    token: Option<Token>,
    pub(crate) node: String,
    pub(crate) at: Duration,
    /// It explains no write that was sent before this time.
    pub(crate) explains_since: Duration,
    /// Whether it has been without a majority ever since its ring was created.
    pub(crate) was_always_alone: bool,
    pub(crate) keys: Keys,
    /// The keys of each replica that goes on.
    pub(crate) survivors: Vec<Keys>,
}

/// A store has executed an append to a list or a stream as a primary.
pub(crate) struct Append {
    pub(crate) result: Value,
    /// The key at the other replicas at that moment.
    pub(crate) elsewhere: Vec<Value>,
}

#[derive(Default)]
pub(crate) struct Evidence {
    failures: Vec<NodeFailure>,
    appends: BTreeMap<String, Vec<Append>>,
}

impl Evidence {
    pub(crate) fn failures(&self) -> &[NodeFailure] {
        &self.failures
    }

    pub(crate) fn appends(&self, key: &str) -> &[Append] {
        self.appends.get(key).map_or(&[], Vec::as_slice)
    }
}

impl Ring {
    /// The other replicas of a node, in all datacenters, whose data counts.
    fn other_holders(&self, node: usize) -> impl Iterator<Item = &Node> {
        let others = self.all().filter(move |it| *it != node);
        let others = others.map(|it| &self.nodes[it]);
        others.filter(move |it| it.token() == self.nodes[node].token() && it.holds_data())
    }

    /// A classical node without a volume passes nothing on when it leaves, and neither can the only replica. The
    /// operator must not roll such a node while it has the last copy of a write, as far as the operator can know.
    pub(super) fn note_orderly_end(&mut self, node: usize) {
        let pod = &self.nodes[node];
        let is_loss = pod.disk.desired.as_ref().is_some_and(|it| {
            let is_alone = it.peers.iter().all(|peer| peer.token != it.node.token);
            it.store.persistence == Persistence::None && (it.order.is_classical() || is_alone)
        });
        match pod.terminating.filter(|_| is_loss) {
            Some(_) if pod.is_deleted_by_person => self.note_failure(node),
            Some(since) => self.note_loss_since(node, since.saturating_sub(NOTICED)),
            None => {}
        }
    }

    /// A node is about to copy. After a failure in a partition, the logs of the two sides may have no entry in
    /// common: see "With a leader" in `docs/reference/recovery.md`.
    pub(super) fn note_end_of_proof(&mut self, node: usize) {
        let token = self.nodes[node].token();
        let mut failures = self.evidence.failures.iter();
        let has_cause = failures.any(|it| it.token == token && self.now < it.at + APART);
        // The operator acts on an earlier report.
        let apart_at = self.nodes[node].apart_at;
        if has_cause && apart_at.is_some_and(|it| self.now < it + NOTICED) {
            self.note_failure(node);
        }
    }

    /// A node ends against its will, or must give up its data.
    pub fn note_failure(&mut self, node: usize) {
        self.note_loss_since(node, Duration::ZERO);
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
            survivors: (self.other_holders(node).map(|it| it.keys().clone())).collect(),
        };
        self.evidence.failures.push(failure);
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
