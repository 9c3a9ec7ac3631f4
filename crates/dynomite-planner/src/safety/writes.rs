//! Checks whether a change that discards a node's data would lose acknowledged writes, using the
//! [gate](crate::gate) module. If so, decides whether the change waits or accepts the loss.
//!
//! In the table, writes are "numbered" if the nodes report their sequence numbers. A "comparison"
//! compares and repairs the keys of a token's replicas. "Local writes" are writes that this
//! datacenter has acknowledged and has yet to send to the home.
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
//! With `afterwards: Ask` or `durability: Disk`, `waitSeconds` does not apply. The change then
//! waits without a timeout, instead of accepting the loss.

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
    /// Like `Restart`, for a node that needs a newer store and must then copy a replica's data.
    Upgrade(&'n str),
    /// This node gets a new pod and an empty volume.
    Replacement(&'n str),
    /// This node discards its data, and copies the data of another replica (a full resync).
    Renewal(&'n str),
    /// This rack, which is being removed, stops counting for quorums. The operator can then no
    /// longer use the rack's reports to tell which writes a quorum had.
    Dismissal(&'n str),
    /// This rack, which was removed from the spec, is deleted.
    Removal(&'n str),
    Hibernation,
}

/// Acknowledged writes that are lost by a change to the ring. The planner step that makes the
/// change must record the loss for the status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GivenUp {
    pub(crate) node: String,
    pub(crate) reason: LossReason,
    /// The number of lost writes; 0 if the number is unknown.
    pub(crate) writes: u64,
    pub(crate) message: String,
}

/// The decision about a change. `Ok` allows the change and lists the writes that it loses. `Err`
/// says why the change must wait.
pub type Verdict = Result<Vec<GivenUp>, LeaveRefusal>;

/// Decides whether `change` may go ahead for one token, given the acknowledged writes that it could
/// lose.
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

/// Like [`may_give_up`], for a change that affects all tokens.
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

/// The `DC_ONE` writes that are lost when the token's replicas are compared and repaired key by
/// key. Most replicas do not have these writes, and the repair keeps the majority's value.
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

/// The writes that may be undone when the token's replicas are compared and repaired key by key.
/// Writes are at risk if a voting replica has lost its data, or may have lost its last second of
/// writes in a crash.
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

/// The `DC_ONE` writes that are lost when this node's pod terminates, in a leaderless ("classical")
/// ring without persistence. The operator must count them while the pod still exists, because no
/// report shows them afterwards. It cannot count them earlier, because a drain or a manual deletion
/// bypasses its data-loss check.
pub(crate) fn ending(cluster: &Cluster, ring: &Ring<'_>, node: &Node<'_>) -> Option<GivenUp> {
    let is_classical = ring.holders(node.token).all(|it| it.order().is_none());
    let ends =
        node.terminating() && !cluster.persistent() && writes_at_one(cluster) && is_classical;
    let own = node.engine().filter(|_| ends)?.received.as_ref()?;
    let peers = ring.peers_of(node).filter(|it| it.has_proof());
    // If the node cannot reach a quorum, also count the writes that its replicas still treat as in
    // flight. The node notices a network partition before its replicas do.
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

/// The committed writes that may be lost when racks with lost volumes stop counting for quorums.
/// The operator must record this loss. The engines would not notice it, because the remaining
/// replicas then form a majority.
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

    /// The possible outcomes of the change. Each outcome says for every replica whether its data
    /// stays, is deleted, or is overwritten by a copy. Nodes that have missed writes are assumed to
    /// copy the reference replica, which is the one whose data loses the fewest writes.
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
            // Check two outcomes: all removed racks are gone, or only this rack is gone. Removed
            // racks are deleted one by one, and their nodes are not repaired meanwhile.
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
            // A leaderless ring loses nothing by hibernating, because its replicas keep their files
            // and merge their data afterwards. In a ring with leaders, the writes of an unreachable
            // node are at risk.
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
        // Before the replicas' keys are compared and repaired, wait for two kinds of replica. Wait
        // for voting replicas, because without their vote a key's older value may win. Wait for the
        // reference replica, which lagging nodes will copy, because otherwise those nodes would not
        // get the repairs.
        let is_needed = |x: &usize| {
            let (node, is_reference) = (self.nodes[*x], self.holdings.reference == Some(*x));
            // Also wait for a node that has a proof and is not ready yet. After a long network
            // partition, a node reports its writes before its pod is ready again.
            let is_back = node.has_proof() && !node.terminating();
            let is_awaited = self.holdings.replicas[*x].votes && (is_back || self.is_awaited(node));
            // Do not wait for the node whose full resync is being checked. It is unready because it
            // has left the Services for that resync, and waiting for it would make the operator
            // cancel the resync.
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

    /// `Unknown` if a node may have writes that no node's report shows; otherwise `Missed`.
    fn unseen_hold(&self, node: &Node<'_>) -> Hold {
        let may_have = match self.change {
            Change::Dismissal(_) | Change::Removal(_) => {
                let has_files =
                    node.has_proven_files() && (!node.has_proof() || node.terminating());
                node.report.is_err() || node.in_doubt().is_some() || has_files
            }
            // A replica that is down may have formed a quorum with the node that is to copy. If that
            // node's numbers are approximate, no report shows those writes.
            Change::Renewal(_) if !node.has_proof() && self.takes_approximate_node() => true,
            // Only a node that may still be accepting writes is a risk here, because the remaining
            // kinds of change keep the files of other nodes.
            _ => may_take_writes(node) && !self.replicas_get_its_writes(),
        };
        if may_have || node.is_approximate() && !self.is_ordered() {
            Hold::Unknown
        } else {
            Hold::Missed
        }
    }

    fn takes_approximate_node(&self) -> bool {
        let mut nodes = self.nodes.iter();
        !self.is_ordered() && nodes.any(|it| self.takes(it) && it.is_approximate())
    }

    /// Whether the replicas report that they still receive the writes of a node that the operator
    /// cannot reach. Also true if an engine gives its writes no sequence numbers. Such an engine
    /// could never report this, so the operator would wait for ever.
    fn replicas_get_its_writes(&self) -> bool {
        if !self.is_ordered() {
            return self.holdings.hear_silent_engine || self.ring.sync.unnumbered().is_some();
        }
        self.nodes.iter().any(|node| {
            let hears_all = |it: &OrderFacts| it.is_in_step() && it.unheard_seconds.is_none();
            node.follows_home() || node.order().is_some_and(hears_all)
        })
    }

    /// Decides whether the change must wait for a node that may have unreported writes, and returns
    /// an error if so. Otherwise returns whether the change may lose acknowledged writes.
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
        // Do not wait for an unreachable node that is itself being replaced. An administrator who
        // asks for that does not expect the node to return.
        let may_return = self.change != Change::Replacement(&node.name) && may_take_writes(node);
        let may_merge = at_one && may_return && self.may_wait_after(unheard.min());
        if self.runs_in_leaving_rack(node) || (of_quorum || may_merge) && self.is_awaited(node) {
            return Err(refusal::node_unknown(node));
        }
        // Treat the writes of a restarting node in a removed rack of a leaderless ring as unknown.
        // The node has not passed its writes on to its replicas, and reports no sequence numbers
        // yet.
        let is_restarting = !self.is_ordered() && !node.has_proof() && self.ring.is_leaving(node);
        let is_unknown = node.report.is_err() || node.in_doubt().is_some() || is_restarting;
        Ok(of_quorum || at_one && is_unknown)
    }

    /// Whether the node is in a removed rack, and may still be running with writes that the
    /// operator cannot see. Clients may still be writing to such a node, so only an administrator
    /// may decide to delete it.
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

    /// Whether the change would lose writes that only the replica with index `holder` has.
    /// `gives_up` says whether the change discards that replica's copy of them.
    fn loses_alone(&self, holder: usize, gives_up: bool) -> bool {
        let mut holds = vec![Hold::Missed; self.nodes.len()];
        let mut fates = vec![Fate::Stays; self.nodes.len()];
        holds[holder] = Hold::Has;
        if gives_up {
            fates[holder] = Fate::Leaves;
        }
        self.risk(&holds, &fates).is_some()
    }

    /// Whether the change discards a node's journal, the queue of acknowledged writes that have yet
    /// to reach the home. The journals of other replicas are ignored, because the nodes report only
    /// how many writes are queued, and not which ones.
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

    /// Whether the change prevents a node's unreplicated writes from being merged into the leader's
    /// data. A restart of any replica prevents that. The restart discards the replication log that
    /// the merge needs, and the node must then do a full resync.
    fn ends_merge(&self, node: &Node<'_>) -> bool {
        match self.change {
            // Do not block the full resync of another replica. This node's writes may be
            // unreplicated only because that replica needs the resync, or still counts for the
            // quorum.
            Change::Renewal(_) | Change::Upgrade(_) => self.takes(node),
            // Keep the rack in the quorum for now, because its replica could otherwise not become
            // the leader that merges the writes. But do not keep it if there is no majority,
            // because dropping it may be the only way to regain one.
            Change::Dismissal(_) => {
                let has_majority = |it: &&Node<'_>| it.order().is_some_and(|it| it.majority);
                !self.takes(node) && self.nodes.iter().any(has_majority)
            }
            // Block only the replacement of a ready node. An unready node cannot help to merge the
            // writes, and the other replicas may need its replacement to regain their majority.
            Change::Replacement(_) => self.nodes.iter().any(|it| self.takes(it) && it.ready()),
            _ => true,
        }
    }

    /// Whether a node has unreplicated writes that may still be merged into the leader's data, so
    /// that waiting is worthwhile.
    fn awaits_merge(&self, node: &Node<'_>) -> bool {
        // For a node that is being removed, also count the writes that it may accept until its pod
        // stops. It gets no later chance to hand those writes to a leader.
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
        // Look for a replica that could take over the writes. Check the replicas' readiness as well
        // as this engine's report, because the engine may not have noticed yet that a replica
        // serves again.
        let has_taker = facts.lone_writes.is_some_and(|it| it.has_taker)
            || !facts.needs_copy && self.ring.peers_of(node).any(Node::ready);
        has_taker && !facts.apart && self.may_wait_after(facts.unheard_seconds)
    }

    fn given_up(&self, node: &Node<'_>, is_unseen: bool) -> Option<GivenUp> {
        let name = &node.name;
        let is_removed = matches!(self.change, Change::Removal(_));
        // Leave the loss to the engine if the engine records its own losses, so that the loss is
        // not counted twice. The engine records it when it discards its data, and knows the final
        // number then.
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
