//! Works out which replica of a token has which writes, in classical (leaderless) replication. The
//! *coordinator* of a write is the node that received it from the client. Each coordinator numbers
//! its writes, and each replica reports the numbers that it has received. An *incarnation* is one
//! run of a coordinator's engine.
//!
//! ```text
//! a node has a gap in a coordinator's sequence numbers  -> missed
//! it lacks the last writes of a stopped coordinator     -> missed
//! it lacks the last writes of a connected coordinator   -> coming (in flight)
//! it lacks the last writes of any other coordinator     -> in doubt; cut off if that lasts
//! it lacks writes that no replica has                   -> ignored
//! ```

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::contract::{NodeReport, Received, Source};
use dynomite_protocol::received::SOURCE_COMPARISON_WINDOW;
use jiff::Timestamp;

use super::Node;
use super::comparisons::{basis, last_round};
use crate::gate::{self, Hold, Replica, Writes};
use crate::helpers::digest;
use crate::observed::pod_status::may_run;
use crate::spec::Cluster;

/// How long a coordinator must be disconnected from a replica before the replica is assumed to get
/// no more writes from it. An engine that restarts reconnects within this time.
const COORDINATOR_TIMEOUT_SECONDS: u64 = 5;
/// The margin of error when two reported ages are compared, such as the age of a proof and the time
/// since a connection closed.
const AGE_MARGIN_SECONDS: u64 = 2;

/// Which replica of one token has which writes. This is the input for the data-loss check in
/// `gate`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Holdings {
    pub(crate) names: Vec<String>,
    pub(crate) replicas: Vec<Replica>,
    /// The writes that one replica has and another is missing. Empty for a token with leader-based
    /// replication.
    pub(crate) writes: Vec<Writes>,
    /// The index of the reference replica, which the other replicas copy; `None` if no replica
    /// reports sequence numbers.
    pub(crate) reference: Option<usize>,
    /// A digest of the writes that the reference replica has missed. It changes when another write
    /// is missed, but not when a node warms up again.
    pub(crate) gaps: String,
    /// Broken connections. Each pair is the index of a replica, and the name of a running node
    /// whose writes cannot reach that replica.
    pub(super) cut_off: Vec<(usize, String)>,
    /// Whether every replica has an open connection from an engine that the operator cannot reach.
    pub(crate) hear_silent_engine: bool,
}

/// A proven node whose engine numbers its writes.
#[derive(Clone, Copy)]
struct Numbered<'a> {
    report: &'a NodeReport,
    received: &'a Received,
}

impl<'a> Numbered<'a> {
    /// Returns the node's sequence numbers, if it has a proof. That includes a node that was told
    /// to warm up again. Such a node keeps its proof until it has left the Services, and must count
    /// as behind until then.
    fn of(node: &Node<'a>) -> Option<Self> {
        let report = node.heard().filter(|_| node.has_proof())?;
        let received = node.engine()?.received.as_ref()?;
        (!node.terminating()).then_some(Self { report, received })
    }

    /// Whether this node already had its proof when the coordinator `source` (a node that sent it
    /// writes) disconnected, and the disconnection is recent enough that engines still remember it.
    /// Only then do the node's sequence numbers show which of those writes it has. A node that
    /// warmed up later may have copied the writes without their numbers.
    fn has_outlived(&self, source: &Source) -> bool {
        let Some(closed) = source.closed_seconds else {
            return true;
        };
        let since = self.report.proof.since.unwrap_or(self.report.since);
        let proven = self.report.at.duration_since(since).as_secs();
        closed < SOURCE_COMPARISON_WINDOW.as_secs()
            && closed + AGE_MARGIN_SECONDS < u64::try_from(proven).unwrap_or(0)
    }
}

impl Holdings {
    /// Lists a token's replicas, with whether each votes and is in the spec. [`Self::count`] then
    /// adds which writes each replica has.
    pub(super) fn of(cluster: &Cluster, nodes: &[&Node<'_>]) -> Self {
        // Only proven nodes are asked which racks vote, because an unproven node may have an
        // outdated list on its volume. An empty list means that every rack votes.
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

    /// Fills in which replica has which writes, for a token with classical (leaderless)
    /// replication. Also chooses the reference, the replica that the others should copy.
    pub(super) fn count<'a>(&mut self, nodes: &[&Node<'a>], coordinators: &Coordinators) {
        // Use approximate sequence numbers only if no voting replica has exact ones. Exact numbers
        // of a non-voting rack are not enough, because it may have missed writes that a quorum
        // acknowledged.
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
        // Do not let the other replicas copy a replica whose own copy is only partial, because a
        // comparison of keys would not add its missing keys.
        prefer(&|x| !nodes[x].is_partial());
        prefer(&|x| !self.lacks_repairs(nodes, x));
        // Prefer a replica that has the end of the replicated log from when the token last had a
        // leader. One replica may be the only one that knows of a commit, although a quorum has
        // acknowledged the write.
        prefer(&|x| {
            let lacks = |own: Numbered<'_>| {
                known().any(|it| own.received.lacks_end_of_order(it.received).is_some())
            };
            !all[x].is_some_and(lacks)
        });
        // Prefer voting replicas, because a comparison of keys repairs only those. So of two
        // replicas with equal sequence numbers, the voting one may have better data.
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

    /// Whether a comparison of keys has repaired the voting replicas without including replica `x`.
    /// Sequence numbers do not show such repairs.
    pub(super) fn lacks_repairs(&self, nodes: &[&Node<'_>], x: usize) -> bool {
        if self.replicas[x].votes || !nodes[x].has_proof() {
            return false;
        }
        // Compare ages and not timestamps, because each node has its own clock.
        let age = |node: &Node<'_>, time: Option<Timestamp>| {
            u64::try_from(node.heard()?.at.duration_since(time?).as_secs()).ok()
        };
        let proven = age(nodes[x], nodes[x].heard().and_then(|it| it.proof.since));
        let mut repaired = nodes.iter().filter_map(|node| {
            // Count a comparison that is still running too, because it repairs keys from its start.
            // Otherwise each new comparison would change which replica is chosen for the others to
            // copy.
            let round = last_round(node).filter(|it| basis(it).is_some())?;
            round.finished_at.map_or(Some(0), |it| age(node, Some(it)))
        });
        repaired.any(|repaired| proven.is_none_or(|it| it + AGE_MARGIN_SECONDS > repaired))
    }

    /// When each replica with approximate (inexact) sequence numbers got its proof. Returns `None`
    /// unless those replicas alone could have formed the quorum for a write.
    fn approximate_quorum(&self, nodes: &[&Node<'_>]) -> Option<Vec<Option<Timestamp>>> {
        let since = |it: &&Node<'_>| it.heard().filter(|_| it.is_approximate())?.proof.since;
        let proofs: Vec<_> = nodes.iter().map(since).collect();
        let hold = |it: &Option<Timestamp>| it.map_or(Hold::Missed, |_| Hold::Unknown);
        let holds: Vec<_> = proofs.iter().map(hold).collect();
        gate::may_be_of_quorum(&self.replicas, &holds).then_some(proofs)
    }

    /// Counts the writes that `matters` selects. `matters` gets one [`Hold`] for each replica,
    /// which says whether that replica has the writes.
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

    /// Whether copying this replica is as good as copying the reference (the replica with which the
    /// fewest writes are lost).
    pub(crate) fn is_like_reference(&self, name: &str) -> bool {
        let x = self.names.iter().position(|it| it == name);
        x.zip(self.reference).is_none_or(|(x, reference)| {
            let lacks = || self.sum(|it| it[reference].gets() && !it[x].gets());
            x == reference || !self.is_dismissed(name) && lacks() == 0
        })
    }

    /// Whether this replica's rack is being removed, and no longer votes. The last comparison of
    /// keys may have skipped such a replica, and no full resync brings it the repairs.
    pub(crate) fn is_dismissed(&self, name: &str) -> bool {
        let mut replicas = self.names.iter().zip(&self.replicas);
        replicas.any(|(own, it)| own == name && !it.votes && !it.is_declared)
    }

    /// Whether even the best replica, the reference, has missed writes that a quorum may have
    /// acknowledged.
    pub(super) fn is_scattered(&self) -> bool {
        self.reference
            .is_some_and(|x| self.has_missed_quorum(&self.names[x]))
    }
}

/// Splits the sequence numbers into ranges that each replica has either completely or not at all.
/// Returns the first number and the length of each range.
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

/// The running engines, each of which may be sending its clients' writes to the replicas.
pub(super) struct Coordinators {
    /// For each running engine, by the ID of its current run (its incarnation), the node's name and
    /// the engine's uptime in seconds.
    live: BTreeMap<String, (String, u64)>,
    /// An engine run that is not in `live` counts as terminated once it has been disconnected for
    /// this many seconds.
    ended_after: u64,
}

impl Coordinators {
    /// Collects the engines of the racks in the spec and of racks that are being removed. Other
    /// pods, such as a stuck pod of a deleted rack, need not be waited for: if such a pod still
    /// writes to a node, that node reports the connection.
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
            COORDINATOR_TIMEOUT_SECONDS.max(cluster.spec.recovery.wait_seconds.into())
        } else {
            COORDINATOR_TIMEOUT_SECONDS
        };
        Self {
            live: live.collect(),
            ended_after,
        }
    }

    /// Whether `replica` has the write with this sequence `number` from the engine run
    /// `incarnation`. `holders` are the replicas that are known to have the write.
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
            Some(own) if !is_silent(own, COORDINATOR_TIMEOUT_SECONDS) => Hold::InDoubt,
            // Do not count the write as missed. The replica has no record of the engine that sent
            // it, and nothing shows that the replica should have one.
            None if witnesses.peek().is_none() => Hold::Coming,
            _ if self.live.contains_key(incarnation) => Hold::InDoubt,
            _ if witnesses.any(|(_, it)| is_silent(it, self.ended_after)) => Hold::Missed,
            _ => Hold::InDoubt,
        }
    }

    /// If the engine run `incarnation` is alive but not connected to a replica, although it has had
    /// time to connect, returns the name of that engine's node. `own` is what the replica reports
    /// about that engine.
    fn unheard(&self, incarnation: &str, own: Option<&Source>) -> Option<&str> {
        let (node, age) = self.live.get(incarnation)?;
        let lasts = *age >= COORDINATOR_TIMEOUT_SECONDS
            && own.is_none_or(|it| is_silent(it, COORDINATOR_TIMEOUT_SECONDS));
        lasts.then_some(node)
    }
}
