//! Runs the data-loss check ([gate](crate::gate)) for each change that discards data, and decides
//! whether the change waits or accepts the loss.
//!
//! | writes at risk | the change waits for | it proceeds and records the loss |
//! |---|---|---|
//! | numbered writes that may still arrive | their arrival, or their coordinator's end | |
//! | numbered writes of a quorum | absent voters, then a comparison | after `waitSeconds`, if no comparison works |
//! | any writes of a quorum whose numbers are approximate | the same | the same |
//! | other numbered writes | | at once |
//! | unknown writes of an unreachable node | that node | after `waitSeconds`, unless it runs in a rack that is being removed |
//! | unreplicated writes at `DC_ONE` | their merge | after `waitSeconds` |
//! | pending local writes | the home | |
//!
//! With `afterwards: Ask` or `durability: Disk`, the waits have no timeout, so none of them ends in
//! a loss.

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
    /// Like `Restart`, for a node that needs a copy and a newer store.
    Upgrade(&'n str),
    /// This node gets a new pod and an empty volume.
    Replacement(&'n str),
    /// This node copies a replica.
    Renewal(&'n str),
    /// This rack, which is being removed, stops counting for quorums. Its sequence numbers then no
    /// longer show which writes a quorum had.
    Dismissal(&'n str),
    /// This rack, which was removed from the spec, is deleted.
    Removal(&'n str),
    Hibernation,
}

/// Writes that a change loses. The step that makes the change must record them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GivenUp {
    pub(crate) node: String,
    pub(crate) reason: LossReason,
    /// 0 if the number is unknown.
    pub(crate) writes: u64,
    pub(crate) message: String,
}

/// Whether a change may be made now, and which writes it loses.
pub type Verdict = Result<Vec<GivenUp>, LeaveRefusal>;

/// Whether a change may discard data of a token.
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

/// The writes at `DC_ONE` that a comparison of the token's replicas undoes, because most replicas
/// do not have them.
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
                "up to {writes} writes at DC_ONE of node {name} are discarded: most replicas lack them, and their values win the comparison"
            ),
        })
    };
    let names = holdings.names.iter().enumerate();
    names.filter_map(of_node).collect()
}

/// The writes that a comparison may undo, because a voting replica has lost its data, or may have
/// lost its last second of writes in a crash.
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
                "node {} has crashed while its replicas differed: if its machine has lost the last writes, the comparison of the replicas may undo those writes",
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

/// The writes at `DC_ONE` that are lost with a terminating pod of a classical ring without
/// persistence. They must be counted now: a drain or a manual deletion bypasses the data-loss
/// check, and no report shows these writes afterwards.
pub(crate) fn ending(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>) -> Option<GivenUp> {
    let is_classical = ring.holders(node.token).all(|it| it.order().is_none());
    let ends =
        node.terminating() && !cluster.persistent() && writes_at_one(cluster) && is_classical;
    let own = node.engine().filter(|_| ends)?.received.as_ref()?;
    let peers = ring.peers_of(node).filter(|it| it.has_proof());
    // The node notices a partition before its replicas do, so they still treat its last writes as
    // in flight. In that case count those writes too.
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

/// The committed writes that may be lost when racks that have lost their volumes stop counting for
/// quorums. The engines would not record this loss, because the remaining replicas then form a
/// majority.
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
    /// The token's replicas, in the same order as in `holdings`.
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

    /// Whether this change directly affects the node, and so may discard its data.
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

    /// What happens to each replica's data, for each possible course of the change. Nodes that are
    /// behind are assumed to copy the reference replica.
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
            // The node chooses its own donor, so check every possible donor.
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
            // Racks that are being removed are not repaired, and are deleted one by one. Check both
            // the final state and this step alone.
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
            // The replicas of a classical ring keep their files, and merge them after hibernation.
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
        // The comparison must wait for two kinds of replica. Without a voting replica, a key's
        // older value may win. Without the reference replica, the repairs would not reach the nodes
        // that copy it.
        let is_needed = |x: &usize| {
            let (node, is_reference) = (self.nodes[*x], self.holdings.reference == Some(*x));
            // After a long partition, a node reports its writes before its pod is ready again, so
            // wait for it.
            let is_back = node.has_proof() && !node.terminating();
            let is_awaited = self.holdings.replicas[*x].votes && (is_back || self.is_awaited(node));
            // A node that has left the Services for its own copy must not block that copy, or the
            // instruction would be withdrawn.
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

    /// Whether a node may have writes that appear in no report.
    fn unseen_hold(&self, node: &Node<'_>) -> Hold {
        let may_have = match self.change {
            Change::Dismissal(_) | Change::Removal(_) => {
                let has_files =
                    node.has_proven_files() && (!node.has_proof() || node.terminating());
                node.report.is_err() || node.in_doubt().is_some() || has_files
            }
            // These changes keep the files of other nodes, so only a node that may still accept
            // writes is a risk.
            _ => may_take_writes(node) && !self.replicas_get_its_writes(),
        };
        if may_have || node.is_approximate() && !self.is_ordered() {
            Hold::Unknown
        } else {
            Hold::Missed
        }
    }

    /// Whether the replicas report that they receive the writes of a node that the operator cannot
    /// reach. Also true if an engine does not number its writes: it could never report that, so a
    /// wait would never end.
    fn replicas_get_its_writes(&self) -> bool {
        if !self.is_ordered() {
            return self.holdings.hear_silent_engine || self.ring.sync.unnumbered().is_some();
        }
        self.nodes.iter().any(|node| {
            let hears_all = |it: &OrderFacts| it.is_in_step() && it.unheard_seconds.is_none();
            node.follows_home() || node.order().is_some_and(hears_all)
        })
    }

    /// Decides about a node that may have unreported writes. Fails if the change must wait.
    /// Otherwise returns whether acknowledged writes may be lost.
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
        // An administrator who asks to replace an unreachable node does not expect it to return.
        let may_return = self.change != Change::Replacement(&node.name) && may_take_writes(node);
        let may_merge = at_one && may_return && self.may_wait_after(unheard.min());
        if self.runs_in_leaving_rack(node) || (of_quorum || may_merge) && self.is_awaited(node) {
            return Err(refusal::node_unknown(node));
        }
        // A restarting classical node has not passed its writes on, and reports no sequence numbers
        // yet.
        let is_restarting = !self.is_ordered() && !node.has_proof() && self.ring.is_leaving(node);
        let is_unknown = node.report.is_err() || node.in_doubt().is_some() || is_restarting;
        Ok(of_quorum || at_one && is_unknown)
    }

    /// Whether the node is in a removed rack and may still be running with unknown writes. An
    /// administrator must decide about it, because its clients may still be writing.
    fn runs_in_leaving_rack(&self, node: &Node<'_>) -> bool {
        self.change != Change::Hibernation
            && self.ring.is_leaving(node)
            && node.in_doubt().is_some()
    }

    /// Whether to keep waiting for a node that is not ready.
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

    /// Whether to keep waiting when the replicas have been disconnected from each other for
    /// `unheard` seconds.
    fn may_wait_after(&self, unheard: Option<u64>) -> bool {
        let limit = u64::from(self.cluster.spec.recovery.wait_seconds);
        !self.cluster.gives_up_by_timer() || unheard.is_none_or(|it| it < limit)
    }

    /// Whether writes that only the replica `holder` has are at risk. `gives_up` says whether the
    /// change discards them.
    fn loses_alone(&self, holder: usize, gives_up: bool) -> bool {
        let mut holds = vec![Hold::Missed; self.nodes.len()];
        let mut fates = vec![Fate::Stays; self.nodes.len()];
        holds[holder] = Hold::Has;
        if gives_up {
            fates[holder] = Fate::Leaves;
        }
        self.risk(&holds, &fates).is_some()
    }

    /// Whether the change discards a node's journal of pending local writes. Replicas are not
    /// considered: the reports only count pending writes, and do not show whether a replica has the
    /// same ones.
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

    /// Whether the change prevents the merge of a node's unreplicated writes. A restart of any
    /// replica does: it ends the log that the merge needs, and the node must then take a full copy.
    fn ends_merge(&self, node: &Node<'_>) -> bool {
        match self.change {
            // Do not block another replica's copy: the writes may be unreplicated only because that
            // replica needs its copy, or still counts for the quorum.
            Change::Renewal(_) | Change::Upgrade(_) => self.takes(node),
            // A replica that stops counting cannot become the leader that merges the writes. But if
            // there is no majority, dropping that replica may be the only way to regain one.
            Change::Dismissal(_) => {
                let has_majority = |it: &&Node<'_>| it.order().is_some_and(|it| it.majority);
                !self.takes(node) && self.nodes.iter().any(has_majority)
            }
            // A node that is not ready cannot help with a merge, and its replicas may need its
            // replacement to regain their majority.
            Change::Replacement(_) => self.nodes.iter().any(|it| self.takes(it) && it.ready()),
            _ => true,
        }
    }

    /// Whether a merge may still save the unreplicated writes of a node.
    fn awaits_merge(&self, node: &Node<'_>) -> bool {
        // A removed node gets no later chance to merge, so also count the writes that it may accept
        // until its pod stops.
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
        // Also check the replicas' readiness, because the engine may not have noticed yet that a
        // replica serves again.
        let has_taker = facts.lone_writes.is_some_and(|it| it.has_taker)
            || !facts.needs_copy && self.ring.peers_of(node).any(Node::ready);
        has_taker && !facts.apart && self.may_wait_after(facts.unheard_seconds)
    }

    fn given_up(&self, node: &Node<'_>, is_unseen: bool) -> Option<GivenUp> {
        let name = &node.name;
        let is_removed = matches!(self.change, Change::Removal(_));
        // Do not count a loss twice. An engine that records its own losses does so when it discards
        // its data, and knows the final number.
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
                "no replica of the token of node {name} has all writes: what node {reference} has is kept, and {writes} writes of node {name} that {reference} lacks are discarded"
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

/// The number of a node's unreplicated writes at `DC_ONE`. `None` if the node is in sync, because
/// its writes are then about to reach a majority.
fn stranded_writes(node: &Node<'_>) -> Option<u64> {
    let facts = facts(node).filter(|it| !it.is_in_step())?;
    Some(facts.lone_writes?.count).filter(|it| *it > 0)
}

/// Whether a node's engine may be acknowledging writes while the operator cannot query it.
fn may_take_writes(node: &Node<'_>) -> bool {
    let may_run = node.heard().is_none_or(|it| it.engine_process.running);
    node.in_doubt().is_some() && may_run && !node.is_waiting("dynomite")
}
