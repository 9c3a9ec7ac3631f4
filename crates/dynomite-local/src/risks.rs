//! Builds the warnings about a token's writes: why a node must not stop, and which writes are
//! missing or lost. The user must act on these warnings, because there is no operator.

use dynomite_api::contract::{NodeReport, OrderFacts, OrderRole, Received, explain_loss};
use jiff::Timestamp;

use crate::recovery::Replicas;
use crate::{NodeDir, report};

/// The sequence numbers of the writes that a node has received, if the node serves in a classical
/// (leaderless) ring.
fn classical_writes(report: &NodeReport) -> Option<&Received> {
    let received = report.engine.as_ref()?.received.as_ref();
    received.filter(|it| report.ready && it.position.is_none())
}

impl Replicas {
    /// Why the replica named `own` must not stop now; `None` if it may stop.
    pub fn obstacle_to_stop(&self, own: &str) -> Option<String> {
        let of_replica = |(name, report): (&str, Option<&NodeReport>)| {
            let order = report.and_then(report::order);
            let is_in_step = order.is_none_or(OrderFacts::is_in_step);
            let what = if !is_in_step
                && order.is_some_and(|it| it.lone_writes.is_some_and(|it| it.count > 0))
            {
                "has writes that no other replica has: repair its network"
            } else if name == own {
                return None;
            } else if !is_in_step || !report.is_some_and(report::serves) {
                "does not serve with a majority: bring it back first"
            } else if report.is_some_and(NodeReport::has_unreliable_files) {
                "cannot rely on its volume: repair that first, as `dynomite-local status` says there"
            } else {
                return None;
            };
            Some(format!("{name} {what}"))
        };
        self.all().find_map(of_replica).or_else(|| {
            let has_others = self.all().count() > 1;
            let is_last = self.writes_of(own).is_some() && self.covering(own).next().is_none();
            let why = "no other replica has all of its writes: run `dynomite-local status` for \
                       the replicas, and first restart those that have missed writes";
            (has_others && is_last).then(|| why.to_owned())
        })
    }

    /// Messages about the writes that this node has missed, and about the lost writes that its
    /// engine has recorded.
    pub fn writes_in_trouble(&self, node: &NodeDir) -> Vec<String> {
        let own = self.reports().find(|it| it.node == node.name());
        let losses = own.and_then(|it| report::order(it)?.losses.as_ref());
        let ordinal = node.name().rsplit('-').next().unwrap_or_default();
        let losses = losses.into_iter().flatten().filter_map(|loss| {
            let name = format!("{}-{ordinal}", loss.rack);
            let (reason, message) = explain_loss(loss, &name, node.desired().consistency.write)?;
            let at = Timestamp::from_millisecond(loss.at.try_into().ok()?).ok()?;
            Some(format!("{at:.0} {reason:?}: {message}"))
        });
        self.missed_by(node.name())
            .or_else(|| self.other_base_of(own?))
            .into_iter()
            .chain(losses)
            .collect()
    }

    fn missed_by(&self, name: &str) -> Option<String> {
        let own = self.writes_of(name)?;
        let lacks = |it: &NodeReport| classical_writes(it).map_or(0, |it| own.lacks(it));
        let fullest = self.reports().max_by_key(|it| lacks(it));
        let fullest = fullest.filter(|it| lacks(it) > 0)?;
        // Do not count a replica that crashed while it had unreplicated data as a donor, because a
        // restarted node would not trust that replica's write counts.
        let is_donor = |it: &NodeReport| lacks(it) > 0 && !it.proof.is_approximate;
        let remedy = if self.covering(name).any(is_donor) {
            "Restart it, so that it copies a replica"
        } else {
            "No replica is known to have all of its own writes, so a restart does not help: see \
             \"Repair a classical ring\" in the manual"
        };
        let (count, other) = (lacks(fullest), &fullest.node);
        Some(format!(
            "{name}: it has missed {count} writes that {other} has. {remedy}"
        ))
    }

    /// Warns if a follower's data differed from its leader's when the ring switched to leader-based
    /// replication. On Kubernetes, the operator would make that follower copy the leader.
    fn other_base_of(&self, own: &NodeReport) -> Option<String> {
        let base = |it: &NodeReport| Some(report::order(it)?.position?.base);
        let leads = |it: &OrderFacts| it.role == OrderRole::Leader && it.majority;
        let leader = (self.reports()).find(|it| report::order(it).is_some_and(leads))?;
        (base(own)? != base(leader)?).then(|| {
            format!(
                "{}: it has begun the order with its own data, which may differ from that of {}: \
                 see \"Switch the mode\" in the manual",
                own.node, leader.node
            )
        })
    }

    fn writes_of(&self, name: &str) -> Option<&Received> {
        classical_writes(self.reports().find(|it| it.node == name)?)
    }

    /// The other replicas that have all writes of the replica `name`.
    fn covering(&self, name: &str) -> impl Iterator<Item = &NodeReport> {
        let own = self.writes_of(name);
        self.reports().filter(move |it| {
            let both = classical_writes(it).zip(own);
            it.node != name && both.is_some_and(|(theirs, own)| theirs.lacks(own) == 0)
        })
    }
}
