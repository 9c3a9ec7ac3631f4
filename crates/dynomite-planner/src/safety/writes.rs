//! Asks the [gate](crate::gate) about each change that gives up data, and decides what a risk leads to.
//!
//! | writes at risk | the change waits for | it goes on, with a record |
//! |---|---|---|
//! | numbered writes that may still arrive | their arrival, or their coordinator's end | |
//! | numbered writes of a quorum | absent voters, then a comparison | after `waitSeconds`, if no comparison works |
//! | any writes of a quorum whose numbers are approximate | the same | the same |
//! | other numbered writes | | at once |
//! | unseen writes of a node that cannot be asked | that node | after `waitSeconds`, unless it runs in a leaving rack |
//! | lone writes at `DC_ONE` | their merge | after `waitSeconds` |
//! | pending local writes | the home | |
//!
//! With `afterwards: Ask` or `durability: Disk`, no wait ends in a loss.

use dynomite_api::Token;
use dynomite_api::contract::{ConsistencyLevel, OrderFacts, Received};
use dynomite_api::crd::LossReason;
use jiff::{SignedDuration, Timestamp};

use super::refusal;
use crate::gate::{self, Fate, Hold, Risk};
use crate::ring::comparisons::Comparison;
use crate::ring::holdings::Holdings;
use crate::ring::write_order::facts;
use crate::ring::{Node, Ring};
use crate::spec::Cluster;
use crate::wait::LeaveRefusal;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change<'n> {
    /// This node gets a new pod, and keeps its volume.
    Restart(&'n str),
    /// As a restart, for a node that needs a copy and a newer store.
    Upgrade(&'n str),
    /// This node gets a new pod and an empty volume.
    Replacement(&'n str),
    /// This node copies a replica.
    Renewal(&'n str),
    /// This leaving rack stops counting for quorums. Its numbers then no longer show what a quorum had.
    Dismissal(&'n str),
    /// This leaving rack is deleted.
    Removal(&'n str),
    Hibernation,
}

/// Writes that a change gives up. The step that makes the change must record them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GivenUp {
    pub(crate) node: String,
    pub(crate) reason: LossReason,
    /// 0 if the number is unknown.
    pub(crate) writes: u64,
    pub(crate) message: String,
}

/// Whether a change may be made now, and what it costs.
pub type Verdict = Result<Vec<GivenUp>, LeaveRefusal>;

/// Whether a change may give up data of a token.
pub(crate) fn may_give_up(
    cluster: &Cluster,
    ring: &Ring<'_>,
    token: Token,
    change: Change<'_>,
    now: Timestamp,
) -> Verdict {
    let Some(holdings) = ring.sync.holdings(token) else {
        return Ok(Vec::new());
    };
    let question = Question {
        cluster,
        ring,
        token,
        holdings,
        nodes: ring.replicas_with_returning(token).collect(),
        change,
        now,
    };
    question.answer()
}

/// As [`may_give_up`], for a change of all tokens.
pub(crate) fn may_give_up_any(
    cluster: &Cluster,
    ring: &Ring<'_>,
    change: Change<'_>,
    now: Timestamp,
) -> Verdict {
    let mut given_up = Vec::new();
    for token in ring.sync.tokens() {
        given_up.extend(may_give_up(cluster, ring, token, change, now)?);
    }
    Ok(given_up)
}

/// The writes at `DC_ONE` that the comparison of a token undoes, because most replicas lack them.
pub(crate) fn outvoted(cluster: &Cluster, ring: &Ring<'_>, token: Token) -> Vec<GivenUp> {
    let Some(holdings) = ring.sync.holdings(token).filter(|_| writes_at_one(cluster)) else {
        return Vec::new();
    };
    let of_node = |(x, name): (usize, &String)| {
        let writes = holdings.sum(|holds| {
            holds.iter().position(|it| *it == Hold::Has) == Some(x)
                && !gate::may_be_of_quorum(&holdings.replicas, holds)
        });
        (writes > 0).then(|| GivenUp {
            node: name.clone(),
            reason: LossReason::WritesDropped,
            writes,
            message: format!(
                "up to {writes} writes at DC_ONE of node {name} are given up: most replicas lack them, and their values win the comparison"
            ),
        })
    };
    let names = holdings.names.iter().enumerate();
    names.filter_map(of_node).collect()
}

/// The writes that the comparison of a token may undo, because a voter has lost its data, or its last second.
pub(crate) fn undecided(ring: &Ring<'_>, token: Token) -> Vec<GivenUp> {
    let of_node = |node: &Node<'_>| GivenUp {
        node: node.name.clone(),
        reason: LossReason::WritesPossiblyLost,
        writes: 0,
        message: if node.is_partial() {
            format!(
                "node {} has lost its data while its replicas differed: their comparison keeps every key, but may undo overwrites and deletions",
                node.name
            )
        } else {
            format!(
                "node {} has crashed while its replicas differed: if its machine has lost the last writes, their comparison may undo those",
                node.name
            )
        },
    };
    let unsure = ring.ready_voters(token).filter(|it| it.is_approximate());
    let (mut named, crashed): (Vec<_>, Vec<_>) = unsure.partition(|it| it.is_partial());
    if named.is_empty() {
        named.extend(crashed.first());
    }
    named.into_iter().map(of_node).collect()
}

/// The writes at `DC_ONE` that end with a terminating pod of a classical ring without persistence. A drain or a
/// person does not ask the gate, and no report shows these writes afterwards.
pub(crate) fn ending(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>) -> Option<GivenUp> {
    let is_classical = ring.holders(node.token).all(|it| it.order().is_none());
    let ends =
        node.terminating() && !cluster.persistent() && writes_at_one(cluster) && is_classical;
    let own = node.engine().filter(|_| ends)?.received.as_ref()?;
    let peers = ring.peers_of(node).filter(|it| it.has_proof());
    // The node notices a partition before its replicas do, which take its last writes for writes in flight.
    let count = if node.refuses_quorum() {
        Received::awaits
    } else {
        Received::lacks
    };
    let lacking = peers.filter_map(|it| Some(count(it.engine()?.received.as_ref()?, own)));
    let (name, writes) = (&node.name, lacking.min().filter(|it| *it > 0)?);
    Some(GivenUp {
        node: name.clone(),
        reason: LossReason::WritesPossiblyLost,
        writes,
        message: format!(
            "up to {writes} writes at DC_ONE may be lost, because node {name} ends without files before its replicas have them"
        ),
    })
}

/// The commits that only racks without volumes had, if those racks stop counting. The engines would not record that,
/// because the remaining replicas are then a majority.
pub(crate) fn outnumbered(cluster: &Cluster, ring: &Ring<'_>, token: Token) -> Option<GivenUp> {
    let (present, wanted) = (ring.counted.in_use.first()?, &ring.counted.wanted);
    let is_dropped = |rack: &String| !wanted.contains(rack) && cluster.rack_spec(rack).is_some();
    let has_data = |it: &&Node<'_>| it.has_proof() && present.contains(&it.rack.name);
    let survivors: Vec<_> = ring.holders(token).filter(has_data).collect();
    let has_commits = |it: &&&Node<'_>| {
        facts(it)
            .and_then(|it| it.position)
            .is_some_and(|it| it.committed.0 > 0)
    };
    let node = survivors.iter().find(has_commits)?;
    (present.iter().any(is_dropped) && 2 * survivors.len() < present.len()).then(|| GivenUp {
        node: node.name.clone(),
        reason: LossReason::WritesPossiblyLost,
        writes: 0,
        message: format!(
            "the last writes may be lost, because most replicas of node {} have lost their data and cannot start",
            node.name
        ),
    })
}

fn writes_at_one(cluster: &Cluster) -> bool {
    cluster.consistency.write == ConsistencyLevel::DcOne
}

struct Question<'q, 'a> {
    cluster: &'q Cluster,
    ring: &'q Ring<'a>,
    token: Token,
    holdings: &'q Holdings,
    /// In the order of `holdings`.
    nodes: Vec<&'q Node<'a>>,
    change: Change<'q>,
    now: Timestamp,
}

impl Question<'_, '_> {
    fn answer(&self) -> Verdict {
        let unseen: Vec<Hold> = self.nodes.iter().map(|it| self.unseen_hold(it)).collect();
        let mut possibly_lost = Vec::new();
        for fates in self.outcomes() {
            if let Some(risk) = self.risk(&unseen, &fates) {
                let gives_up = |x: &usize| unseen[*x] == Hold::Unknown && fates[*x] != Fate::Stays;
                for x in (0..self.nodes.len()).filter(gives_up) {
                    possibly_lost.extend(self.settle_unseen(self.nodes[x], risk)?.then_some(x));
                }
            }
            for writes in &self.holdings.writes {
                if let Some(risk) = self.risk(&writes.holds, &fates) {
                    self.settle_numbered(risk)?;
                }
            }
        }
        for (x, node) in self.nodes.iter().enumerate() {
            let holder = node.name.clone();
            if node.has_overdue_writes() && self.loses_alone(x, self.ends_journal(node)) {
                return Err(LeaveRefusal::WritesPending { holder });
            }
            if self.awaits_merge(node) && self.loses_alone(x, self.ends_merge(node)) {
                return Err(LeaveRefusal::WritesUnmerged { holder });
            }
        }
        let nodes = self.nodes.iter().enumerate();
        let taken = nodes.filter(|(_, node)| self.takes(node));
        Ok(taken
            .filter_map(|(x, node)| self.given_up(node, possibly_lost.contains(&x)))
            .collect())
    }

    fn risk(&self, holds: &[Hold], fates: &[Fate]) -> Option<Risk> {
        gate::risk(&self.holdings.replicas, holds, fates)
    }

    /// Whether this change itself ends the data of a node.
    fn takes(&self, node: &Node<'_>) -> bool {
        match self.change {
            Change::Restart(name)
            | Change::Upgrade(name)
            | Change::Replacement(name)
            | Change::Renewal(name) => node.name == name,
            Change::Dismissal(rack) | Change::Removal(rack) => node.rack.name == rack,
            Change::Hibernation => true,
        }
    }

    /// The fates of the replicas, for each way in which the change may go. Nodes that are behind are about to copy
    /// the reference.
    fn outcomes(&self) -> Vec<Vec<Fate>> {
        let is_behind = |node: &Node<'_>| self.ring.sync.behind(&node.name).is_some();
        let renewed = |node: &Node<'_>| match self.holdings.reference {
            Some(reference) if is_behind(node) => Fate::Copies(reference),
            _ => Fate::Stays,
        };
        let fates = |of: &dyn Fn(&Node<'_>) -> Fate| self.nodes.iter().map(|it| of(it)).collect();
        let is_declared = |node: &Node<'_>| self.cluster.rack_spec(&node.rack.name).is_some();
        match self.change {
            Change::Renewal(_) => vec![fates(&renewed)],
            // The node chooses its donor.
            Change::Restart(_) | Change::Upgrade(_) | Change::Replacement(_) => {
                let is_donor = |it: &Node<'_>| it.ready() && !is_behind(it) && !self.takes(it);
                let donors = (0..self.nodes.len()).filter(|x| is_donor(self.nodes[*x]));
                let with = |donor| {
                    fates(&|it| {
                        if self.takes(it) {
                            Fate::Copies(donor)
                        } else {
                            renewed(it)
                        }
                    })
                };
                donors.map(with).collect()
            }
            // Leaving racks are not renewed, and go one by one.
            Change::Dismissal(_) | Change::Removal(_) => {
                let with = |all_leave: bool| {
                    fates(&|it| match (is_declared(it), all_leave || self.takes(it)) {
                        (true, _) => renewed(it),
                        (false, true) => Fate::Leaves,
                        (false, false) => Fate::Stays,
                    })
                };
                vec![with(true), with(false)]
            }
            // The replicas of a classical ring keep their files, and merge them when they wake.
            Change::Hibernation => vec![fates(&|it| {
                if self.is_ordered() && may_take_writes(it) {
                    Fate::Leaves
                } else {
                    Fate::Stays
                }
            })],
        }
    }

    fn is_ordered(&self) -> bool {
        let mut nodes = self.nodes.iter();
        nodes.any(|it| self.ring.sync.is_ordered(&it.name))
    }

    fn settle_numbered(&self, risk: Risk) -> Result<(), LeaveRefusal> {
        if let Some(x) = risk.in_doubt {
            let other = self.nodes[x].name.clone();
            return Err(LeaveRefusal::OtherCutOff { other });
        }
        let comparison = self.ring.comparison(self.cluster, self.token);
        if !risk.of_quorum || comparison == Comparison::Done {
            return Ok(());
        }
        // Without a voter, a key's older value may win. Without the reference, no copy has the repairs.
        let is_needed = |x: &usize| {
            let (node, is_reference) = (self.nodes[*x], self.holdings.reference == Some(*x));
            // After a long partition, a node shows its writes before its pod is ready again.
            let is_back = node.has_proof() && !node.terminating();
            let is_awaited = self.holdings.replicas[*x].votes && (is_back || self.is_awaited(node));
            // A node leaves the endpoints for its own renewal, which must not withdraw that order.
            let is_leaving = self.change == Change::Renewal(&node.name) && node.is_to_renew();
            !node.ready() && !is_leaving && (is_reference || is_awaited)
        };
        match (0..self.nodes.len()).find(is_needed) {
            Some(x) => Err(refusal::node_unknown(self.nodes[x])),
            None if comparison == Comparison::Due => Err(LeaveRefusal::ComparedFirst),
            None if self.cluster.gives_up_by_timer() => Ok(()),
            None => Err(LeaveRefusal::CannotCompare),
        }
    }

    /// Whether a node may have writes of which no report tells.
    fn unseen_hold(&self, node: &Node<'_>) -> Hold {
        let may_have = match self.change {
            Change::Dismissal(_) | Change::Removal(_) => {
                let has_files =
                    node.has_proven_files() && (!node.has_proof() || node.terminating());
                node.report.is_err() || node.in_doubt().is_some() || has_files
            }
            // The files of a node that takes no writes stay as they are.
            _ => may_take_writes(node) && !self.replicas_get_its_writes(),
        };
        if may_have || node.is_approximate() && !self.is_ordered() {
            Hold::Unknown
        } else {
            Hold::Missed
        }
    }

    /// Whether the replicas show that they get the writes of a node that the operator does not hear. Engines without
    /// numbers show nothing, so no wait would end.
    fn replicas_get_its_writes(&self) -> bool {
        if !self.is_ordered() {
            return self.holdings.hear_silent_engine || self.ring.sync.unnumbered().is_some();
        }
        self.nodes.iter().any(|node| {
            let hears_all = |it: &OrderFacts| it.is_in_step() && it.unheard_seconds.is_none();
            node.follows_home() || node.order().is_some_and(hears_all)
        })
    }

    /// Returns whether acknowledged writes may be lost with the node.
    fn settle_unseen(&self, node: &Node<'_>, risk: Risk) -> Result<bool, LeaveRefusal> {
        if node.is_approximate() && node.in_doubt().is_none() {
            self.settle_numbered(risk)?;
            let is_compared = self.ring.comparison(self.cluster, self.token) == Comparison::Done;
            return Ok(writes_at_one(self.cluster) || risk.of_quorum && !is_compared);
        }
        let voters = self.holdings.replicas.iter().filter(|it| it.votes).count();
        let has_log =
            |it: &&Node<'_>| it.follows_home() || it.order().is_some_and(OrderFacts::is_in_step);
        let of_quorum = risk.of_quorum && voters > 2 && !self.nodes.iter().any(has_log);
        let at_one = writes_at_one(self.cluster);
        let unheard = self
            .nodes
            .iter()
            .filter_map(|it| it.order()?.unheard_seconds);
        // A person who has a silent node replaced does not expect it back.
        let may_return = self.change != Change::Replacement(&node.name) && may_take_writes(node);
        let may_merge = at_one && may_return && self.may_wait_after(unheard.min());
        if self.runs_in_leaving_rack(node) || (of_quorum || may_merge) && self.is_awaited(node) {
            return Err(refusal::node_unknown(node));
        }
        // A classical node that restarts has passed nothing on, and shows no numbers yet.
        let is_restarting = !self.is_ordered() && !node.has_proof() && self.ring.is_leaving(node);
        let is_unknown = node.report.is_err() || node.in_doubt().is_some() || is_restarting;
        Ok(of_quorum || at_one && is_unknown)
    }

    /// A person decides about such a node: its clients may still write.
    fn runs_in_leaving_rack(&self, node: &Node<'_>) -> bool {
        self.change != Change::Hibernation
            && self.ring.is_leaving(node)
            && node.in_doubt().is_some()
    }

    /// Whether the wait for a node that is not ready goes on.
    fn is_awaited(&self, node: &Node<'_>) -> bool {
        if self.runs_in_leaving_rack(node) || !self.cluster.gives_up_by_timer() {
            return true;
        }
        let limit = SignedDuration::from_secs(self.cluster.spec.recovery.wait_seconds.into());
        match node.unready_since() {
            Some(since) => self.now.duration_since(since) < limit,
            None => node.pod.is_some() || node.is_on_its_way(),
        }
    }

    /// Whether a wait goes on after the replicas have not heard each other for so many seconds.
    fn may_wait_after(&self, unheard: Option<u64>) -> bool {
        let limit = u64::from(self.cluster.spec.recovery.wait_seconds);
        !self.cluster.gives_up_by_timer() || unheard.is_none_or(|it| it < limit)
    }

    /// Asks about writes that only one replica has.
    fn loses_alone(&self, holder: usize, gives_up: bool) -> bool {
        let mut holds = vec![Hold::Missed; self.nodes.len()];
        let mut fates = vec![Fate::Stays; self.nodes.len()];
        holds[holder] = Hold::Has;
        if gives_up {
            fates[holder] = Fate::Leaves;
        }
        self.risk(&holds, &fates).is_some()
    }

    /// The reports count pending writes, and do not show whether another replica has the same writes.
    fn ends_journal(&self, node: &Node<'_>) -> bool {
        match self.change {
            Change::Restart(_) | Change::Upgrade(_) => {
                self.takes(node) && !self.cluster.persistent()
            }
            Change::Replacement(_) => self.takes(node),
            Change::Removal(_) => self.ring.is_leaving(node),
            Change::Renewal(_) | Change::Dismissal(_) | Change::Hibernation => false,
        }
    }

    /// A restart of any replica ends the log that can merge a node's lone writes, and that node must then copy.
    fn ends_merge(&self, node: &Node<'_>) -> bool {
        match self.change {
            // The writes may be lone only because another replica needs its copy, or still counts.
            Change::Renewal(_) | Change::Upgrade(_) => self.takes(node),
            // A replica that stops counting cannot lead for a merge. But a majority may return only without it.
            Change::Dismissal(_) => {
                let has_majority = |it: &&Node<'_>| it.order().is_some_and(|it| it.majority);
                !self.takes(node) && self.nodes.iter().any(has_majority)
            }
            // A node that is not ready merges nothing, and its replicas may need it back for their majority.
            Change::Replacement(_) => self.nodes.iter().any(|it| self.takes(it) && it.ready()),
            _ => true,
        }
    }

    /// Whether a merge may still save the lone writes of a node.
    fn awaits_merge(&self, node: &Node<'_>) -> bool {
        // A removed node gets no merge later, so the writes that it takes until its pod ends count too.
        let takes_more = matches!(self.change, Change::Removal(_))
            && self.takes(node)
            && writes_at_one(self.cluster)
            && node.ready()
            && !node.follows_home()
            && node.order().is_some_and(|it| !it.is_in_step());
        let Some(facts) = facts(node).filter(|_| takes_more || stranded_writes(node).is_some())
        else {
            return false;
        };
        // The engine may not have heard yet that a replica serves again.
        let has_taker = facts.lone_writes.is_some_and(|it| it.has_taker)
            || !facts.needs_copy && self.ring.peers_of(node).any(Node::ready);
        has_taker && !facts.apart && self.may_wait_after(facts.unheard_seconds)
    }

    fn given_up(&self, node: &Node<'_>, is_unseen: bool) -> Option<GivenUp> {
        let name = &node.name;
        let is_removed = matches!(self.change, Change::Removal(_));
        // An engine that records its losses does so when it gives its data up, and knows the last number.
        let records = self.is_ordered() && facts(node).is_some_and(|it| it.losses.is_some());
        let is_dropped = self.change != Change::Hibernation
            && (is_removed || !records)
            && self.ring.comparison(self.cluster, self.token) != Comparison::Done;
        let behind = self.ring.sync.behind(name);
        let (reason, writes, message) = if let Some(writes) =
            stranded_writes(node).filter(|_| is_removed)
        {
            let message = format!(
                "node {name} is removed while it is cut off, with at least {writes} writes at DC_ONE that no other replica has. Its volume stays"
            );
            (LossReason::WritesDropped, writes, message)
        } else if let Some(behind) = behind.filter(|it| it.drops > 0 && is_dropped) {
            let (reference, writes) = (&behind.reference, behind.drops);
            let message = format!(
                "no replica of the token of node {name} has all writes: what node {reference} has counts, and {writes} writes of node {name} that {reference} lacks are given up"
            );
            (LossReason::WritesDropped, writes, message)
        } else if is_unseen {
            let message = format!(
                "node {name} is taken out while its writes are unknown, and may have acknowledged writes that no other replica has"
            );
            (LossReason::WritesPossiblyLost, 0, message)
        } else {
            return None;
        };
        Some(GivenUp {
            node: name.clone(),
            reason,
            writes,
            message,
        })
    }
}

/// The number of a node's lone writes at `DC_ONE`, unless they are on their way to a majority.
fn stranded_writes(node: &Node<'_>) -> Option<u64> {
    let facts = facts(node).filter(|it| !it.is_in_step())?;
    Some(facts.lone_writes?.count).filter(|it| *it > 0)
}

/// Whether a node's engine may acknowledge writes while the operator cannot ask it.
fn may_take_writes(node: &Node<'_>) -> bool {
    let may_run = node.heard().is_none_or(|it| it.engine_process.running);
    node.in_doubt().is_some() && may_run && !node.is_waiting("dynomite")
}
