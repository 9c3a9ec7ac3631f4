//! Finds nodes that missed writes, by the numbered writes that the replicas of a token have received.
//!
//! ```text
//! a node lacks writes in the middle of a coordinator's numbers -> behind: the node is renewed
//! it lacks the last writes of a coordinator that has ended     -> behind
//! it lacks the last writes of a coordinator that still runs    -> cut off: the partition lasts
//! it lacks writes that no replica has                          -> ignored
//! ```
//!
//! Only proven nodes are compared. A missing fact never makes a node count as behind, because the
//! remedy takes the node out of the ring. A token with one order is judged by `standing`.
//!
//! After a partition, one replica is chosen for the others to copy, also if no replica has all
//! writes.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::Token;
use dynomite_api::contract::{NodeReport, ProofKind, Received, Source};

use super::standing::{self, Judged, Standing};
use super::{Node, rejection};
use crate::observed::pod_status::may_run;

/// How long a coordinator must have been silent before what it sent last counts
/// as all it ever sent: an engine that restarts connects again in that time.
const SILENT_SECONDS: u64 = 5;
/// How far the reported ages of a proof and of a connection may differ.
const SLACK_SECONDS: u64 = 2;

/// Marks the order to copy for a node that lacks no write. The node repeats the order in its finding.
pub(crate) const NO_WRITE_MISSING: &str = "no write is missing";

/// The nodes of a ring that lack writes of their replicas, or may lack some.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SyncState {
    behind: BTreeMap<String, Behind>,
    cut_off: BTreeMap<String, String>,
    scattered: BTreeMap<Token, Scattered>,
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
    /// Whether a comparison found keys in which it differs from the majority.
    pub outvoted: bool,
    /// What its store has rejected, if that is why it needs a copy.
    pub rejection: Option<String>,
}

impl Behind {
    /// A node that cannot continue the log of the home.
    pub(super) fn home() -> Self {
        Self {
            lacks: 1,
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

/// Writes of a token that no replica has all of: whichever is copied, some are lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scattered {
    /// The replica that the others are to be made equal to.
    pub reference: String,
    /// How many writes it lacks that at least half of the replicas have. A comparison of keys
    /// restores only these writes.
    pub lacks: u64,
}

impl SyncState {
    /// Compares the proven replicas of each token.
    pub(crate) fn new(nodes: &[Node<'_>]) -> Self {
        let mut sync = Self::default();
        let coordinators = Coordinators::new(nodes);
        let mut tokens: BTreeMap<_, Vec<Replica<'_>>> = BTreeMap::new();
        let mut classical: BTreeSet<Token> = nodes.iter().map(|node| node.token).collect();
        classical.retain(|token| {
            let judged = standing::judge(nodes.iter().filter(|node| node.token == *token));
            judged.map(|judged| sync.adopt(&judged)).is_none()
        });
        for node in nodes
            .iter()
            .filter(|n| !n.terminating() && classical.contains(&n.token))
        {
            let Ok(report) = node.report else { continue };
            // A node under renewal keeps its proof until it has left the endpoints, and must count
            // as behind until then.
            if report.proof.kind == ProofKind::Unproven {
                continue;
            }
            let engine = report.engine.as_ref();
            match engine.and_then(|engine| engine.received.as_ref()) {
                Some(received) => tokens.entry(node.token).or_default().push(Replica {
                    name: &node.name,
                    rack: &node.rack.name,
                    report,
                    received,
                }),
                None if engine.is_some() => drop(sync.unnumbered.insert(node.name.clone())),
                None => {}
            }
        }
        for (token, mut replicas) in tokens {
            replicas.sort_by_key(|replica| (replica.rack, replica.name));
            let declared = nodes.iter().filter(|node| node.token == token).count();
            sync.judge_by_numbers(token, &replicas, declared, &coordinators);
        }
        for token in classical {
            sync.find_superseded(nodes, token);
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

    /// The writes of a token that no replica has all of, if comparing its keys
    /// would bring some back.
    pub fn scattered(&self, token: Token) -> Option<&Scattered> {
        self.scattered.get(&token)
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

    fn judge_by_numbers(
        &mut self,
        token: Token,
        replicas: &[Replica<'_>],
        declared: usize,
        coordinators: &Coordinators,
    ) {
        let count = replicas.len();
        let mut lacks = vec![vec![0_u64; count]; count];
        for (x, own) in replicas.iter().enumerate() {
            for (y, other) in replicas.iter().enumerate().filter(|(y, _)| *y != x) {
                let found = coordinators.lacks(own, other);
                lacks[x][y] = found.for_good;
                if found.unsure {
                    let pair = (own.name.to_owned(), other.name.to_owned());
                    self.unsure.insert(pair);
                }
                if let Some(coordinator) = found.cut_off_from {
                    let first = self.cut_off.entry(own.name.to_owned());
                    first.or_insert(coordinator);
                }
            }
        }
        let majority = declared / 2 + 1;
        let of_majority = |x: usize| lacks_of_many(replicas, x, majority, |_| false);
        let counts = |x: usize| replicas[x].counts();
        let Some(reference) = reference(&lacks, counts, of_majority) else {
            return;
        };
        let whole = lacks[reference].iter().all(|missed| *missed == 0);
        if !whole {
            let half = declared.div_ceil(2);
            let lives = |incarnation: &str| coordinators.live.contains_key(incarnation);
            let found = Scattered {
                reference: replicas[reference].name.to_owned(),
                lacks: lacks_of_many(replicas, reference, half, lives),
            };
            if found.lacks > 0 {
                self.scattered.insert(token, found);
            }
        }
        for (x, own) in replicas.iter().enumerate() {
            let drops = lacks[reference][x];
            let most = lacks[x].iter().copied().max().unwrap_or(0);
            let differs = if whole {
                most > 0
            } else {
                lacks[x][reference] > 0 || drops > 0
            };
            if differs {
                let behind = Behind {
                    reference: replicas[reference].name.to_owned(),
                    lacks: most,
                    drops,
                    ..Behind::default()
                };
                self.behind.insert(own.name.to_owned(), behind);
            }
        }
    }
}

/// How many writes a replica lacks that at least `many` replicas have. Writes after its last number
/// may be in flight, and do not count while it hears the coordinator or `may_come` holds.
fn lacks_of_many(
    replicas: &[Replica<'_>],
    x: usize,
    many: usize,
    may_come: impl Fn(&str) -> bool,
) -> u64 {
    let incarnations: BTreeSet<&String> = replicas
        .iter()
        .flat_map(|replica| replica.received.sources().keys())
        .collect();
    let mut missed = 0_u64;
    for incarnation in incarnations {
        let source = |replica: &Replica<'_>| replica.received.sources().get(incarnation).cloned();
        let sources: Vec<Source> = replicas
            .iter()
            .map(|replica| source(replica).unwrap_or_default())
            .collect();
        let heard = source(&replicas[x]).is_some_and(|own| own.closed_seconds.is_none());
        let coming = heard || may_come(incarnation);
        let until = if coming { sources[x].last } else { u64::MAX };
        missed = missed.saturating_add(sources[x].missed_of(&sources, many, until));
    }
    missed
}

/// A proven node of a token.
struct Replica<'a> {
    name: &'a str,
    rack: &'a str,
    report: &'a NodeReport,
    received: &'a Received,
}

impl Replica<'_> {
    /// Whether its rack counts for quorums. Without a list, every rack does.
    fn counts(&self) -> bool {
        let held = self.report.desired.as_ref();
        let list = held.and_then(|it| it.quorum_racks.as_deref());
        list.is_none_or(|racks| racks.is_empty() || racks.iter().any(|it| it == self.rack))
    }
}

/// The writes that a node lacks of another node.
#[derive(Default)]
struct Lacks {
    for_good: u64,
    cut_off_from: Option<String>,
    unsure: bool,
}

/// The engines that coordinate writes now.
#[derive(Default)]
struct Coordinators {
    /// The node and the engine's age in seconds, by incarnation.
    live: BTreeMap<String, (String, u64)>,
    /// Whether an engine with an unknown incarnation may run.
    unknown: bool,
}

impl Coordinators {
    /// The engines of declared and leaving racks. Other pods, such as a hanging pod of a deleted
    /// rack, do not delay the verdict: the nodes that they still write to hear them.
    fn new(nodes: &[Node<'_>]) -> Self {
        let mut known = Self::default();
        for node in nodes {
            match &node.report {
                Ok(report) => match &report.engine {
                    Some(engine) => {
                        let who = (node.name.clone(), engine.uptime_seconds);
                        known.live.insert(engine.incarnation.clone(), who);
                    }
                    None => known.unknown |= report.engine_process.running,
                },
                Err(_) => known.unknown |= node.pod.is_some_and(may_run),
            }
        }
        known
    }

    /// The writes of `other` that `own` lacks.
    fn lacks(&self, own: &Replica<'_>, other: &Replica<'_>) -> Lacks {
        let mut found = Lacks::default();
        for (incarnation, source) in other.received.sources() {
            let total = own.received.lacks_of(incarnation, source);
            if total == 0 {
                continue;
            }
            match own.received.sources().get(incarnation) {
                Some(held) => {
                    let in_gaps = own
                        .received
                        .lacks_of(incarnation, &up_to(source, held.last));
                    let rest = total.saturating_sub(in_gaps);
                    found.for_good += in_gaps;
                    let silent = held.closed_seconds.unwrap_or(0) >= SILENT_SECONDS;
                    if rest > 0 && silent {
                        self.rest(incarnation, source, rest, &mut found);
                    } else {
                        found.unsure |= rest > 0 && held.closed_seconds.is_some();
                    }
                }
                None if would_be_known(other, source) => {
                    self.rest(incarnation, source, total, &mut found);
                }
                None => {}
            }
        }
        found
    }

    /// Judges the writes after a node's last number from a coordinator that the node cannot hear.
    fn rest(&self, incarnation: &str, at_other: &Source, rest: u64, found: &mut Lacks) {
        match self.live.get(incarnation) {
            Some((node, age)) if *age >= SILENT_SECONDS => {
                found.cut_off_from.get_or_insert_with(|| node.clone());
            }
            Some(_) => found.unsure = true,
            None => {
                let gone = at_other.closed_seconds.unwrap_or(0) >= SILENT_SECONDS;
                if gone && !self.unknown {
                    found.for_good += rest;
                } else {
                    found.unsure = true;
                }
            }
        }
    }
}

/// Whether a node that had heard this coordinator would still remember it. Engines forget
/// coordinators that are long gone, and the age of an entry that was copied from a donor is
/// unknown.
fn would_be_known(other: &Replica<'_>, source: &Source) -> bool {
    let Some(closed) = source.closed_seconds else {
        return true;
    };
    let since = other.report.proof.since.unwrap_or(other.report.since);
    let proven = other.report.at.duration_since(since).as_secs();
    closed + SLACK_SECONDS < u64::try_from(proven).unwrap_or(0)
}

/// A coordinator's writes up to a number, as its receiver has them.
fn up_to(source: &Source, last: u64) -> Source {
    Source {
        last: source.last.min(last),
        ..source.clone()
    }
}

/// The replica that the others copy; `None` for an empty list. In order of preference it lacks
/// nothing, lacks the fewest writes of a majority (these were acknowledged), belongs to the largest
/// group of equal replicas, lacks the fewest writes, or comes first.
///
/// A replica that does not count for quorums is never chosen if it lacks writes of one that does.
/// Leaving racks stop counting and then go one by one, so those that are left no longer show which
/// writes a majority had.
fn reference(
    lacks: &[Vec<u64>],
    counts: impl Fn(usize) -> bool,
    of_majority: impl Fn(usize) -> u64,
) -> Option<usize> {
    let total = |x: usize| lacks[x].iter().fold(0_u64, |a, b| a.saturating_add(*b));
    if let Some(whole) = (0..lacks.len()).find(|x| total(*x) == 0) {
        return Some(whole);
    }
    let equal_to = |x: usize| {
        let others = 0..lacks.len();
        let equal = others.filter(|y| lacks[x][*y] == 0 && lacks[*y][x] == 0);
        equal.count()
    };
    let is_eligible =
        |x: &usize| counts(*x) || (0..lacks.len()).all(|y| !counts(y) || lacks[*x][y] == 0);
    (0..lacks.len())
        .filter(is_eligible)
        .min_by_key(|x| (of_majority(*x), std::cmp::Reverse(equal_to(*x)), total(*x)))
}

#[cfg(test)]
mod tests;
