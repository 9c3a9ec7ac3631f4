//! Which replica of a classical token has which writes, by the numbers that coordinators give their writes.
//!
//! ```text
//! a node lacks writes in the middle of a coordinator's numbers -> missed
//! it lacks the last writes of a coordinator that has ended     -> missed
//! it lacks the last writes of a coordinator that it hears      -> coming
//! it lacks the last writes of any other coordinator            -> in doubt; cut off if that lasts
//! it lacks writes that no replica has                          -> ignored
//! ```

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::contract::{NodeReport, Received, Source};
use dynomite_protocol::received::SOURCE_COMPARED;
use jiff::Timestamp;

use super::Node;
use super::comparisons::{basis, last_round};
use crate::gate::{self, Hold, Replica, Writes};
use crate::helpers::digest;
use crate::observed::pod_status::may_run;
use crate::spec::Cluster;

/// How long a coordinator must have been silent before what it sent last counts
/// as all it ever sent: an engine that restarts connects again in that time.
const SILENT_SECONDS: u64 = 5;
/// How far the reported ages of a proof and of a connection may differ.
const SLACK_SECONDS: u64 = 2;

/// The replicas of one token, as the gate sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Holdings {
    pub(crate) names: Vec<String>,
    pub(crate) replicas: Vec<Replica>,
    /// The writes that one replica has and another lacks. Empty for a token with one order.
    pub(crate) writes: Vec<Writes>,
    /// The replica that the others copy; `None` if no replica shows numbers.
    pub(crate) reference: Option<usize>,
    /// A digest of what the reference lacks. Another missed write changes it, and a renewal does not.
    pub(crate) gaps: String,
    /// Pairs of a replica and a running coordinator that it does not hear.
    pub(super) cut_off: Vec<(usize, String)>,
    /// Whether every replica hears an engine that the operator does not hear.
    pub(crate) hear_silent_engine: bool,
}

/// A proven node whose engine numbers its writes.
#[derive(Clone, Copy)]
struct Numbered<'a> {
    report: &'a NodeReport,
    received: &'a Received,
}

impl<'a> Numbered<'a> {
    /// A node under renewal keeps its proof until it has left the endpoints, and must count as behind until then.
    fn of(node: &Node<'a>) -> Option<Self> {
        let report = node.heard().filter(|_| node.has_proof())?;
        let received = node.engine()?.received.as_ref()?;
        (!node.terminating()).then_some(Self { report, received })
    }

    /// Whether this node's data is older than the end of a coordinator that engines still remember. A later copy may
    /// have that coordinator's writes without knowing of it.
    fn has_outlived(&self, source: &Source) -> bool {
        let Some(closed) = source.closed_seconds else {
            return true;
        };
        let since = self.report.proof.since.unwrap_or(self.report.since);
        let proven = self.report.at.duration_since(since).as_secs();
        closed < SOURCE_COMPARED.as_secs()
            && closed + SLACK_SECONDS < u64::try_from(proven).unwrap_or(0)
    }
}

impl Holdings {
    /// The replicas without their writes.
    pub(super) fn of(cluster: &Cluster, nodes: &[&Node<'_>]) -> Self {
        // The list on the volume of an unproven node may be old. Without a list, every rack counts.
        let proven = nodes.iter().filter(|it| it.has_proof());
        let lists: Vec<_> = proven
            .map(|it| it.document().and_then(|it| it.quorum_racks.as_deref()))
            .map(Option::unwrap_or_default)
            .collect();
        let describe = |node: &&Node<'_>| {
            let names = |list: &&[String]| list.is_empty() || list.contains(&node.rack.name);
            Replica {
                votes: lists.is_empty() || lists.iter().any(names),
                is_declared: cluster.rack_spec(&node.rack.name).is_some(),
            }
        };
        Self {
            names: nodes.iter().map(|it| it.name.clone()).collect(),
            replicas: nodes.iter().map(describe).collect(),
            ..Self::default()
        }
    }

    /// Adds the writes of a classical token.
    pub(super) fn count<'a>(&mut self, nodes: &[&Node<'a>], coordinators: &Coordinators) {
        // Approximate numbers count only for want of others. A rack without a vote may lack writes of a quorum.
        let exact = |node: &&Node<'a>| Numbered::of(node).filter(|_| !node.is_approximate());
        let mut all: Vec<Option<Numbered<'_>>> = nodes.iter().map(exact).collect();
        let mut voters = all.iter().zip(&self.replicas).filter(|(_, it)| it.votes);
        if voters.all(|(numbers, _)| numbers.is_none()) {
            all = nodes.iter().map(|it| Numbered::of(it)).collect();
        }
        let known = || all.iter().flatten();
        let incarnations: BTreeSet<&String> = known()
            .flat_map(|it| it.received.sources().keys())
            .collect();
        let mut groups = BTreeMap::<Vec<Hold>, u64>::new();
        let mut ends = Vec::new();
        for incarnation in incarnations {
            let source = |it: &Numbered<'_>| it.received.sources().get(incarnation).cloned();
            let sources: Vec<_> = known().filter_map(|it| Some((it, source(it)?))).collect();
            for (first, count) in stretches(sources.iter().map(|(_, it)| it)) {
                let holders: Vec<_> = sources.iter().filter(|(_, it)| has(it, first)).collect();
                let hold = |it: &Option<Numbered<'_>>| {
                    it.map_or(Hold::Unknown, |it| {
                        coordinators.hold(incarnation, first, &it, &holders)
                    })
                };
                let holds: Vec<Hold> = all.iter().map(hold).collect();
                if holders.is_empty() || !holds.iter().any(|it| it.lacks()) {
                    continue;
                }
                for (x, hold) in holds.iter().enumerate() {
                    let own = all[x].and_then(|it| it.received.sources().get(incarnation));
                    let last = own.map_or(0, |it| it.last);
                    if *hold == Hold::InDoubt {
                        let node = coordinators.unheard(incarnation, own);
                        self.cut_off.extend(node.map(|it| (x, it.to_owned())));
                    } else if *hold == Hold::Missed && first > last {
                        ends.push((x, incarnation));
                    }
                }
                let sum = groups.entry(holds).or_default();
                *sum = sum.saturating_add(count);
            }
        }
        let groups = groups.into_iter();
        self.writes = groups
            .map(|(holds, count)| Writes { count, holds })
            .collect();
        let mut candidates: Vec<usize> = (0..all.len()).filter(|x| all[*x].is_some()).collect();
        let mut prefer = |is_good: &dyn Fn(usize) -> bool| {
            if candidates.iter().any(|x| is_good(*x)) {
                candidates.retain(|x| is_good(*x));
            }
        };
        // A comparison adds no key to a partial copy.
        prefer(&|x| !nodes[x].is_partial());
        prefer(&|x| !self.lacks_repairs(nodes, x));
        // One replica may be the only one that knows of a commit, although a quorum has acknowledged it.
        prefer(&|x| {
            let lacks = |own: Numbered<'_>| {
                known().any(|it| own.received.lacks_end_of_order(it.received).is_some())
            };
            !all[x].is_some_and(lacks)
        });
        // Of two replicas with equal numbers, only the voter has the repairs of a comparison.
        candidates.sort_by_key(|x| (!self.replicas[*x].votes, &nodes[*x].rack.name));
        self.reference = gate::reference(&self.replicas, &self.writes, candidates.into_iter());
        if let Some((x, reference)) = self.reference.and_then(|x| Some((x, all[x]?))) {
            let sources = reference.received.sources().iter();
            let gaps = sources.filter(|(_, it)| !it.missing.is_empty());
            let gaps: Vec<_> = gaps.map(|(name, it)| (name, &it.missing)).collect();
            let ends: BTreeSet<_> = ends.iter().filter(|it| it.0 == x).map(|it| it.1).collect();
            self.gaps = digest(&(gaps, ends, self.approximate_quorum(nodes)));
        }
        self.hear_silent_engine = known().all(|it| {
            let mut sources = it.received.sources().iter();
            sources.any(|(name, it)| {
                it.closed_seconds.is_none() && !coordinators.live.contains_key(name)
            })
        });
    }

    /// Whether a comparison has repaired the voters without this replica. No number shows those repairs.
    pub(super) fn lacks_repairs(&self, nodes: &[&Node<'_>], x: usize) -> bool {
        if self.replicas[x].votes || !nodes[x].has_proof() {
            return false;
        }
        // Each node has its own clock, so only ages can be compared.
        let age = |node: &Node<'_>, time: Option<Timestamp>| {
            u64::try_from(node.heard()?.at.duration_since(time?).as_secs()).ok()
        };
        let proven = age(nodes[x], nodes[x].heard().and_then(|it| it.proof.since));
        let mut repaired = nodes.iter().filter_map(|node| {
            // A round repairs keys from its start. Otherwise each new round would change the reference again.
            let round = last_round(node).filter(|it| basis(it).is_some())?;
            round.finished_at.map_or(Some(0), |it| age(node, Some(it)))
        });
        repaired.any(|repaired| proven.is_none_or(|it| it + SLACK_SECONDS > repaired))
    }

    /// The proofs of the approximate replicas, if they alone may have writes of a quorum.
    fn approximate_quorum(&self, nodes: &[&Node<'_>]) -> Option<Vec<Option<Timestamp>>> {
        let since = |it: &&Node<'_>| it.heard().filter(|_| it.is_approximate())?.proof.since;
        let proofs: Vec<_> = nodes.iter().map(since).collect();
        let hold = |it: &Option<Timestamp>| it.map_or(Hold::Missed, |_| Hold::Unknown);
        let holds: Vec<_> = proofs.iter().map(hold).collect();
        gate::may_be_of_quorum(&self.replicas, &holds).then_some(proofs)
    }

    /// The number of the writes with such holds.
    pub(crate) fn sum(&self, matters: impl Fn(&[Hold]) -> bool) -> u64 {
        let writes = self.writes.iter().filter(|it| matters(&it.holds));
        writes.fold(0, |sum, it| sum.saturating_add(it.count))
    }

    /// Whether a replica has missed writes that a quorum may have acknowledged.
    pub(crate) fn has_missed_quorum(&self, name: &str) -> bool {
        self.names
            .iter()
            .position(|it| it == name)
            .is_some_and(|x| {
                self.sum(|it| it[x] == Hold::Missed && gate::may_be_of_quorum(&self.replicas, it))
                    > 0
            })
    }

    /// Whether a copy of this replica is as good as a copy of the reference. The last comparison may have
    /// passed over a leaving rack that no longer counts.
    pub(crate) fn is_like_reference(&self, name: &str) -> bool {
        let x = self.names.iter().position(|it| it == name);
        x.zip(self.reference).is_none_or(|(x, reference)| {
            let is_compared = self.replicas[x].votes || self.replicas[x].is_declared;
            x == reference
                || is_compared && self.sum(|it| it[reference].gets() && !it[x].gets()) == 0
        })
    }

    /// Whether even the reference has missed such writes.
    pub(super) fn is_scattered(&self) -> bool {
        self.reference
            .is_some_and(|x| self.has_missed_quorum(&self.names[x]))
    }
}

/// The first number and the length of each stretch in which every source has all numbers or none.
fn stretches<'s>(sources: impl Iterator<Item = &'s Source>) -> Vec<(u64, u64)> {
    let mut edges = BTreeSet::from([1]);
    for source in sources {
        let ends = source.missing.iter().map(|it| it.1).chain([source.last]);
        edges.extend(ends.map(|it| it.saturating_add(1)));
        edges.extend(source.missing.iter().map(|it| it.0));
    }
    let next = edges.iter().skip(1);
    edges.iter().zip(next).map(|(a, b)| (*a, b - a)).collect()
}

fn has(source: &Source, number: u64) -> bool {
    let in_gap = |gap: &(u64, u64)| (gap.0..=gap.1).contains(&number);
    number <= source.last && !source.missing.iter().any(in_gap)
}

fn is_silent(source: &Source, seconds: u64) -> bool {
    source.closed_seconds.is_some_and(|it| it >= seconds)
}

/// The engines that coordinate writes now.
pub(super) struct Coordinators {
    /// The node and the engine's age in seconds, by incarnation.
    live: BTreeMap<String, (String, u64)>,
    /// After so many seconds of silence, any other incarnation has ended.
    ended_after: u64,
}

impl Coordinators {
    /// The engines of declared and leaving racks. Other pods, such as a hanging pod of a deleted
    /// rack, do not delay the verdict: the nodes that they still write to hear them.
    pub(super) fn new(cluster: &Cluster, nodes: &[Node<'_>]) -> Self {
        let live = nodes.iter().filter_map(|node| {
            let engine = node.engine()?;
            let who = (node.name.clone(), engine.uptime_seconds);
            Some((engine.incarnation.clone(), who))
        });
        let is_unknown = |node: &Node<'_>| match node.heard() {
            Some(report) => report.engine.is_none() && report.engine_process.running,
            None => node.pod.is_some_and(may_run),
        };
        let ended_after = if nodes.iter().any(is_unknown) {
            SILENT_SECONDS.max(cluster.spec.recovery.wait_seconds.into())
        } else {
            SILENT_SECONDS
        };
        Self {
            live: live.collect(),
            ended_after,
        }
    }

    /// Whether a replica has a write of these holders.
    fn hold(
        &self,
        incarnation: &str,
        number: u64,
        replica: &Numbered<'_>,
        holders: &[&(&Numbered<'_>, Source)],
    ) -> Hold {
        let own = replica.received.sources().get(incarnation);
        let mut witnesses = holders
            .iter()
            .filter(|(holder, source)| {
                own.is_some() || holder.has_outlived(source) || replica.has_outlived(source)
            })
            .peekable();
        match own {
            Some(own) if has(own, number) => Hold::Has,
            Some(own) if number <= own.last => Hold::Missed,
            Some(own) if own.closed_seconds.is_none() => Hold::Coming,
            Some(own) if !is_silent(own, SILENT_SECONDS) => Hold::InDoubt,
            // The replica has forgotten that coordinator, and is not known to lack anything.
            None if witnesses.peek().is_none() => Hold::Coming,
            _ if self.live.contains_key(incarnation) => Hold::InDoubt,
            _ if witnesses.any(|(_, it)| is_silent(it, self.ended_after)) => Hold::Missed,
            _ => Hold::InDoubt,
        }
    }

    /// The node of a running coordinator, if it has had the time to connect to the replica with the source `own`.
    fn unheard(&self, incarnation: &str, own: Option<&Source>) -> Option<&str> {
        let (node, age) = self.live.get(incarnation)?;
        let lasts = *age >= SILENT_SECONDS && own.is_none_or(|it| is_silent(it, SILENT_SECONDS));
        lasts.then_some(node)
    }
}
