//! Finds the nodes that are behind, cut off or in doubt: by `holdings` in a classical token, and by `standing`
//! in a token with one order.
//!
//! Only proven nodes are compared. A missing fact never makes a node count as behind, because the
//! remedy takes the node out of the ring.
//!
//! After a partition, one replica is chosen for the others to copy, also if no replica has all
//! writes.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::Token;

use super::holdings::{Coordinators, Holdings};
use super::standing::{self, Judged, Standing};
use super::{Node, rejection};
use crate::gate::Hold;
use crate::spec::Cluster;

/// Marks the order to copy for a node that lacks no write. The node repeats the order in its finding.
const NO_WRITE_MISSING: &str = "no write is missing";
/// The same for a node whose data is from before a join, or before a restore of the home.
const JOINS_HOME: &str = "has joined a home";

/// Whether a node's message speaks of a copy that a switch to leaders or a join always needs. Its Event is no warning.
pub fn is_planned_copy(message: &str) -> bool {
    message.contains(NO_WRITE_MISSING) || message.contains(JOINS_HOME)
}

/// The nodes of a ring that lack writes of their replicas, or may lack some.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SyncState {
    behind: BTreeMap<String, Behind>,
    cut_off: BTreeMap<String, String>,
    holdings: BTreeMap<Token, Holdings>,
    /// Pairs of a node and a replica that may have more writes: the node has just lost a
    /// coordinator.
    unsure: BTreeSet<(String, String)>,
    /// Nodes with an engine that does not number its writes.
    unnumbered: BTreeSet<String>,
    /// The proven nodes of tokens with one order, and whether each is a poor donor.
    ordered: BTreeMap<String, bool>,
}

/// A node that lacks writes which a replica has, for good.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Behind {
    /// The replica it is to be made equal to; empty for the home in another datacenter.
    pub reference: String,
    /// How many writes of the others it lacks, at least; 0 if its proof is older than the data that
    /// a recovery accepted.
    pub lacks: u64,
    /// How many writes it has that its reference lacks; they are lost when it is renewed.
    pub drops: u64,
    /// Whether it lacks no write, but began the order of its token with other data.
    pub other_base: bool,
    /// Whether its data is from before a join, or before a restore of the home.
    pub joins: bool,
    /// Whether a comparison found keys in which it differs from the majority.
    pub outvoted: bool,
    /// What its store has rejected, if that is why it needs a copy.
    pub rejection: Option<String>,
}

impl Behind {
    /// A node that cannot continue the log of the home.
    pub(super) fn home(joins: bool) -> Self {
        Self {
            lacks: 1,
            joins,
            ..Self::default()
        }
    }

    pub(crate) fn is_behind_home(&self) -> bool {
        self.reference.is_empty()
    }

    /// Whether sound rings pass through this, as when their order begins or they get a home.
    pub(crate) fn is_routine(&self) -> bool {
        self.rejection.is_none() && (self.other_base || self.is_behind_home())
    }

    /// How the node differs from its reference, in words.
    pub(crate) fn describe(&self, node: &str) -> String {
        let reference = &self.reference;
        if let Some(rejection) = &self.rejection {
            format!("{rejection}, so the node needs a copy")
        } else if self.joins {
            format!("node {node} {JOINS_HOME} or its home was restored, so it needs a copy")
        } else if self.is_behind_home() {
            format!("node {node} needs a copy, because the home's log does not continue its data")
        } else if self.outvoted {
            format!(
                "node {node} has keys that differ from its replicas, so it needs a copy of node {reference}"
            )
        } else if self.other_base {
            format!(
                "node {node} began one order with its own data: {NO_WRITE_MISSING}, and a copy of node {reference} makes the stores exactly equal"
            )
        } else {
            format!("node {node} has missed writes that node {reference} has")
        }
    }
}

impl SyncState {
    /// Compares the proven replicas of each token.
    pub(crate) fn new(cluster: &Cluster, nodes: &[Node<'_>]) -> Self {
        let mut sync = Self::default();
        let coordinators = Coordinators::new(cluster, nodes);
        let mut tokens: BTreeMap<Token, Vec<&Node<'_>>> = BTreeMap::new();
        for node in nodes {
            tokens.entry(node.token).or_default().push(node);
        }
        for (token, replicas) in tokens {
            let mut holdings = Holdings::of(cluster, &replicas);
            if let Some(judged) = standing::judge(replicas.iter().copied()) {
                sync.adopt(&judged);
            } else {
                holdings.count(&replicas, &coordinators);
                sync.judge_by_numbers(&replicas, &holdings);
                sync.find_superseded(nodes, token);
            }
            sync.holdings.insert(token, holdings);
        }
        for node in nodes.iter().filter(|it| it.copies_after_rejection()) {
            if let Some(behind) = sync.behind.get_mut(&node.name) {
                behind.rejection = Some(rejection::describe(nodes, node));
            }
        }
        sync
    }

    /// Takes in the verdicts on a token with one order.
    fn adopt(&mut self, judged: &[Judged<'_>]) {
        for own in judged {
            let name = || own.node.to_owned();
            self.ordered.insert(name(), own.is_poor_donor);
            match &own.standing {
                Standing::InSync => continue,
                Standing::Behind(behind) => {
                    self.behind.insert(name(), behind.clone());
                    continue;
                }
                Standing::CutOff(leader) => drop(self.cut_off.insert(name(), leader.clone())),
                Standing::Unsure => {}
            }
            let others = judged.iter().filter(|other| other.node != own.node);
            self.unsure
                .extend(others.map(|other| (name(), other.node.to_owned())));
        }
    }

    /// Finds replicas that were cut off while other data was accepted for their token. Numbered
    /// writes do not show every such case: an engine may number nothing, or the data is older than
    /// the numbers. The numbers decide first, because they may show that the older proof has all.
    fn find_superseded(&mut self, nodes: &[Node<'_>], token: Token) {
        let proven = nodes
            .iter()
            .filter(|node| node.token == token && node.proven() && !node.terminating());
        let reports = proven.filter_map(|node| Some((&node.name, node.heard()?)));
        let is_judged = reports.clone().any(|(name, _)| {
            self.behind.contains_key(name)
                || self.cut_off.contains_key(name)
                || self.unsure.iter().any(|(unsure, _)| unsure == name)
        });
        let newest = reports
            .clone()
            .max_by_key(|(_, report)| report.proof.accepted);
        let Some((reference, newest)) = newest.filter(|_| !is_judged) else {
            return;
        };
        let accepted = newest.proof.accepted;
        for (name, report) in reports {
            // A sidecar without features is too old to report `accepted`.
            let is_older = report.proof.accepted < accepted && report.proof.since < accepted;
            if is_older && !report.features.is_empty() {
                let behind = Behind {
                    reference: reference.clone(),
                    ..Behind::default()
                };
                self.behind.insert(name.clone(), behind);
            }
        }
    }

    pub fn behind(&self, node: &str) -> Option<&Behind> {
        self.behind.get(node)
    }

    /// All nodes that are behind, by name.
    pub fn all_behind(&self) -> impl Iterator<Item = (&String, &Behind)> {
        self.behind.iter()
    }

    pub(crate) fn holdings(&self, token: Token) -> Option<&Holdings> {
        self.holdings.get(&token)
    }

    /// The tokens of the declared and the leaving nodes.
    pub(crate) fn tokens(&self) -> impl Iterator<Item = Token> {
        self.holdings.keys().copied()
    }

    /// Whether a node may have acknowledged writes for a quorum.
    pub(super) fn votes(&self, node: &Node<'_>) -> bool {
        self.holdings(node.token).is_some_and(|all| {
            let mut replicas = all.names.iter().zip(&all.replicas);
            replicas.any(|(name, it)| *name == node.name && it.votes)
        })
    }

    /// The coordinator that reaches a node's replicas but not the node.
    pub fn cut_off_from(&self, node: &str) -> Option<&str> {
        self.cut_off.get(node).map(String::as_str)
    }

    /// All nodes that are cut off from a coordinator, with that coordinator.
    pub fn all_cut_off(&self) -> impl Iterator<Item = (&String, &String)> {
        self.cut_off.iter()
    }

    /// Whether a node may lack writes that another has, for good or not.
    pub fn may_lack(&self, node: &str, other: &str) -> bool {
        self.unsure.contains(&(node.to_owned(), other.to_owned()))
    }

    /// A node that may lack writes, and the replica that has them.
    pub fn in_doubt(&self) -> Option<(&str, &str)> {
        let (node, other) = self.unsure.first()?;
        Some((node, other))
    }

    /// Whether a node is proven, and its token has one order.
    pub(crate) fn is_ordered(&self, node: &str) -> bool {
        self.ordered.contains_key(node)
    }

    /// Whether a node of a token with one order is not known to be in step with its leader.
    pub(crate) fn trails(&self, node: &str) -> bool {
        self.is_ordered(node) && self.unsure.iter().any(|(unsure, _)| unsure == node)
    }

    /// Whether a copy of this node may lack writes, or would have to be renewed again.
    pub(crate) fn is_poor_donor(&self, node: &str) -> bool {
        let in_order = self.ordered.get(node).copied();
        in_order.unwrap_or_else(|| self.cut_off.contains_key(node))
    }

    /// A pair of [`all_cut_off`](Self::all_cut_off), in words.
    pub(crate) fn describe_cut_off(&self, node: &str, other: &str) -> String {
        if self.is_ordered(node) {
            format!("node {node} is not in step with node {other}, which leads its token")
        } else {
            format!("node {node} does not hear node {other}")
        }
    }

    /// The pair of [`in_doubt`](Self::in_doubt), in words.
    pub(crate) fn describe_doubt(&self, node: &str, other: &str) -> String {
        let why = if self.is_ordered(node) {
            "they do not follow one leader"
        } else {
            "their coordinator was heard just now, or may still run"
        };
        format!("node {node} may lack writes that node {other} has: {why}")
    }

    /// A proven node with an engine that does not number its writes, if any.
    pub fn unnumbered(&self) -> Option<&str> {
        self.unnumbered.first().map(String::as_str)
    }

    fn judge_by_numbers(&mut self, nodes: &[&Node<'_>], holdings: &Holdings) {
        let name = |x: usize| nodes[x].name.clone();
        let is_unnumbered = |it: &&&Node<'_>| {
            it.has_proof()
                && !it.terminating()
                && it.engine().is_some_and(|it| it.received.is_none())
        };
        let unnumbered = nodes.iter().filter(is_unnumbered);
        self.unnumbered.extend(unnumbered.map(|it| it.name.clone()));
        for (x, coordinator) in &holdings.cut_off {
            self.cut_off.entry(name(*x)).or_insert(coordinator.clone());
        }
        let Some(reference) = holdings.reference else {
            return;
        };
        for (x, node) in nodes.iter().enumerate() {
            let may_lack = |y: &usize| {
                !self.cut_off.contains_key(&node.name)
                    && holdings.sum(|it| it[x] == Hold::InDoubt && it[*y] == Hold::Has) > 0
            };
            let others: Vec<usize> = (0..nodes.len()).filter(may_lack).collect();
            self.unsure
                .extend(others.iter().map(|y| (name(x), name(*y))));
            let lacks = holdings.sum(|it| it[x] == Hold::Missed);
            let drops = holdings.sum(|it| it[x] == Hold::Has && it[reference] == Hold::Missed);
            let gains = holdings.sum(|it| it[x] == Hold::Missed && it[reference].gets());
            let lacks_repairs =
                holdings.replicas[x].is_declared && holdings.lacks_repairs(nodes, x);
            let may_differ = lacks_repairs || node.is_approximate() && !node.terminating();
            if x != reference && (drops > 0 || gains > 0 || may_differ) {
                let behind = Behind {
                    reference: name(reference),
                    lacks: lacks.max(1),
                    drops,
                    ..Behind::default()
                };
                self.behind.insert(name(x), behind);
            }
        }
    }
}

#[cfg(test)]
mod tests;
