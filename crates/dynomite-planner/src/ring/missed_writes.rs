//! Finds the nodes that are behind (they have missed writes), cut off (by a partition) or in doubt
//! (they may have missed writes). The module `holdings` decides this for a token with classical
//! (leaderless) replication, and `standing` for a token with a leader.
//!
//! Only proven nodes are compared. If information is missing, a node never counts as behind,
//! because the fix is costly: the node leaves service to copy a replica. That fix is called a
//! *renewal*.
//!
//! After a partition, one replica is chosen as the *reference* that the others copy, even if no
//! replica has all writes.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::Token;

use super::holdings::{Coordinators, Holdings};
use super::standing::{self, Judged, Standing};
use super::{Node, rejection};
use crate::gate::Hold;
use crate::spec::Cluster;

/// A phrase in the reason with which the operator tells a node to copy a replica, if the node has
/// missed no write. The node repeats that reason in its report, where `is_planned_copy` looks for
/// the phrase.
const NO_WRITE_MISSING: &str = "no write is missing";
/// The corresponding phrase for a node that must copy because its ring has just joined a home, or
/// because the home was restored from a backup.
const JOINS_HOME: &str = "has joined a home";

/// Whether a node's message is about a routine full copy. Such a copy is always needed when a ring
/// switches to leader-based replication or joins a home, so its Event is not a warning.
pub fn is_planned_copy(message: &str) -> bool {
    message.contains(NO_WRITE_MISSING) || message.contains(JOINS_HOME)
}

/// The nodes of a ring that lack writes of their replicas, or may lack some.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SyncState {
    behind: BTreeMap<String, Behind>,
    cut_off: BTreeMap<String, String>,
    holdings: BTreeMap<Token, Holdings>,
    /// Pairs of a node and a replica that may have more writes than that node. For example, the
    /// node has just lost its connection to another node that was sending it writes.
    unsure: BTreeSet<(String, String)>,
    /// Nodes with an engine that does not number its writes.
    unnumbered: BTreeSet<String>,
    /// The proven nodes of tokens with leader-based replication, and whether each node should be
    /// avoided as a donor.
    ordered: BTreeMap<String, bool>,
}

/// A node that has missed writes which a replica has, and that will not receive them without a
/// copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Behind {
    /// The replica that the node must copy; empty if it must copy the home datacenter.
    pub reference: String,
    /// A lower bound on the number of writes that the node has missed. It is 0 if the node is
    /// behind only because its token has since recovered from an outage with another replica's
    /// data.
    pub lacks: u64,
    /// How many writes the node has that its reference does not have. They are lost when the node
    /// copies the reference.
    pub drops: u64,
    /// Whether the node has missed no write, but had different data from its leader when the token
    /// switched to leader-based replication.
    pub other_base: bool,
    /// Whether the node's data is from before its ring joined the home, or from before the home was
    /// restored from a backup.
    pub joins: bool,
    /// Whether a comparison found keys in which the node differs from the majority.
    pub outvoted: bool,
    /// Describes the write that the node's store has rejected, if that is why it needs a copy.
    pub rejection: Option<String>,
}

impl Behind {
    /// Describes a node in a follower datacenter that cannot resume from the home's log, and so
    /// must copy the home.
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

    /// Whether the node needs a copy for a reason that is normal in a healthy ring, for example
    /// because the ring switches to leader-based replication or joins a home.
    pub(crate) fn is_routine(&self) -> bool {
        self.rejection.is_none() && (self.other_base || self.is_behind_home())
    }

    /// A message that says why the node must copy another replica.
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
    /// Compares the proven replicas of each token, to find those that have missed writes.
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

    /// Records which replicas of a token with a leader are behind, cut off or in doubt, as
    /// `standing::judge` has classified them.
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

    /// Marks as behind each replica that was partitioned off while its token recovered from an
    /// outage with another replica's data. The writes' sequence numbers do not reveal every such
    /// case: an engine may not number its writes, or the data may predate the numbers. If the
    /// sequence numbers have already revealed a problem, this function does nothing, because they
    /// may show that the partitioned replica has all writes.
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
            // Skip a sidecar that reports no features, because it is too old to report `accepted`.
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

    /// The tokens of the nodes in the spec and of the nodes that are being removed.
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

    /// If a node is partitioned off, the name of a node whose writes reach its replicas but not the
    /// node itself.
    pub fn cut_off_from(&self, node: &str) -> Option<&str> {
        self.cut_off.get(node).map(String::as_str)
    }

    /// All nodes that are partitioned off, each with the name of a node whose writes do not reach
    /// it.
    pub fn all_cut_off(&self) -> impl Iterator<Item = (&String, &String)> {
        self.cut_off.iter()
    }

    /// Whether a node may be missing writes that `other` has, permanently or not.
    pub fn may_lack(&self, node: &str, other: &str) -> bool {
        self.unsure.contains(&(node.to_owned(), other.to_owned()))
    }

    /// Finds a node that may be missing writes. Returns its name, and the name of the replica that
    /// has those writes.
    pub fn in_doubt(&self) -> Option<(&str, &str)> {
        let (node, other) = self.unsure.first()?;
        Some((node, other))
    }

    /// Whether a node is proven, and its token uses leader-based replication.
    pub(crate) fn is_ordered(&self, node: &str) -> bool {
        self.ordered.contains_key(node)
    }

    /// Whether a node's token has leader-based replication, and the node is not known to be in sync
    /// with its leader.
    pub(crate) fn trails(&self, node: &str) -> bool {
        self.is_ordered(node) && self.unsure.iter().any(|(unsure, _)| unsure == node)
    }

    /// Whether to avoid this node as a donor. A node that copied it might miss writes, or would
    /// soon have to copy another replica.
    pub(crate) fn is_poor_donor(&self, node: &str) -> bool {
        let in_order = self.ordered.get(node).copied();
        in_order.unwrap_or_else(|| self.cut_off.contains_key(node))
    }

    /// The message for a pair from [`all_cut_off`](Self::all_cut_off).
    pub(crate) fn describe_cut_off(&self, node: &str, other: &str) -> String {
        if self.is_ordered(node) {
            format!("node {node} is not in sync with node {other}, which leads its token")
        } else {
            format!("node {node} is disconnected from node {other}")
        }
    }

    /// The message for the pair from [`in_doubt`](Self::in_doubt).
    pub(crate) fn describe_doubt(&self, node: &str, other: &str) -> String {
        let why = if self.is_ordered(node) {
            "they do not follow one leader"
        } else {
            "the coordinator of those writes has only just disconnected, or may still be running"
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
