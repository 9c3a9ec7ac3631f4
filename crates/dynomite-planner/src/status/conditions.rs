//! Decides the value, the reason and the message of each of a cluster's conditions.

use dynomite_api::contract::ConsistencyLevel;
use dynomite_api::crd::{ConditionType, condition, set_condition};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::StatusInput;
use crate::capabilities::repair::schedule;
use crate::capabilities::{access, backup, hibernation};
use crate::reason;
use crate::ring::{Node, databases, durability, home, remotes, write_order};
use crate::spec::Cluster;
use crate::spec::datacenters::Remote;
use crate::wait::Wait;

pub(super) struct ConditionValue {
    status: Option<bool>,
    reason: String,
    message: String,
}

impl ConditionValue {
    pub(super) fn new(
        status: Option<bool>,
        reason: impl Into<String>,
        message: impl Into<String>,
    ) -> Self {
        Self {
            status,
            reason: reason.into(),
            message: message.into(),
        }
    }

    pub(super) fn set(
        &self,
        of: ConditionType,
        all: &mut Vec<Condition>,
        generation: Option<i64>,
        now: Timestamp,
    ) {
        let (reason, message) = (&self.reason, &self.message);
        set_condition(all, of, self.status, reason, message, generation, now);
    }
}

pub(super) fn yes(reason: impl Into<String>, message: impl Into<String>) -> ConditionValue {
    ConditionValue::new(Some(true), reason, message)
}

pub(super) fn no(reason: &str, message: impl Into<String>) -> ConditionValue {
    ConditionValue::new(Some(false), reason, message)
}

fn unknown(reason: &str, message: impl Into<String>) -> ConditionValue {
    ConditionValue::new(None, reason, message)
}

/// The condition `FailoverSafe`, which says that a failover can lose writes. It is present while a
/// ring has enough racks for a quorum, but writes at `DC_ONE`.
pub(super) fn risk_of_failover(cluster: &Cluster) -> Option<ConditionValue> {
    let is_at_risk = cluster.consistency.write == ConsistencyLevel::DcOne
        && cluster.spec.racks.len() >= 3
        && !cluster.store.kind.is_cache();
    let message = "a failover can lose acknowledged writes, because spec.consistency.write is DC_ONE: remove that field, unless you have chosen the risk";
    is_at_risk.then(|| no(reason::WRITES_AT_ONE, message))
}

impl StatusInput<'_> {
    /// The conditions to set. Every other condition keeps its value.
    pub(super) fn conditions(&self) -> impl Iterator<Item = (ConditionType, ConditionValue)> {
        let (cluster, observed, ring) = (self.cluster, self.observed, self.ring);
        let value = |(status, reason, message)| ConditionValue::new(status, reason, message);
        // Leave the condition `ReplicasLevel` ("replicas are in sync") unchanged while a replica is
        // only briefly unreachable or lagging, so that it does not flap.
        let mut cut_off = ring.sync.all_cut_off().peekable();
        let only_lags = cut_off.peek().is_some()
            && ring.sync.all_behind().next().is_none()
            && cut_off.all(|(node, _)| self.lags_briefly(node));
        let in_sync = (!self.calm.keeps_any() && !only_lags).then(|| self.in_sync());
        let order = write_order::condition(cluster, ring);
        let order = order.map(|(status, reason, message)| (Some(status), reason, message));
        let was_durable = self
            .previous
            .and_then(|it| condition(&it.conditions, ConditionType::Durable))
            .is_some_and(|it| it.status == "True");
        let durable = durability::condition(cluster, ring, was_durable);
        let databases = databases::condition(ring).filter(|_| !self.calm.keeps_any());
        let closed = observed
            .access
            .is_some()
            .then(|| access::condition::condition(cluster, observed, ring, self.now));
        let backups = backup::health(cluster, observed, self.now);
        let all = [
            (ConditionType::Ready, Some(self.ready())),
            (ConditionType::Reconciling, Some(self.reconciling())),
            (ConditionType::Stalled, Some(self.stalled())),
            (ConditionType::Available, Some(self.availability())),
            (ConditionType::TokensAssigned, Some(self.tokens_assigned())),
            (ConditionType::Rescaled, self.rescaled()),
            (ConditionType::Paused, Some(self.paused())),
            (ConditionType::ReplicasLevel, in_sync),
            (ConditionType::OneOrder, order.map(value)),
            (ConditionType::Durable, durable.map(value)),
            (ConditionType::Databases, databases.map(value)),
            (
                ConditionType::DatacentersLevel,
                home::notices::condition(cluster, ring).map(value),
            ),
            (ConditionType::Closed, closed.map(value)),
            (ConditionType::BackupHealthy, backups.map(value)),
            (ConditionType::LogArchived, self.log_archived().map(value)),
            (ConditionType::LogReplayed, self.log_replayed().map(value)),
            (ConditionType::RemotesKnown, self.remotes_known()),
        ];
        all.into_iter().filter_map(|(of, value)| Some((of, value?)))
    }

    fn ready(&self) -> ConditionValue {
        let nodes = self.ring.nodes.len();
        let all = self.all_serve() && self.available() != Some(false);
        if self.cluster.paused() && all {
            let message = format!("all {nodes} nodes are ready, and spec.paused is true");
            return yes(reason::PAUSED, message);
        }
        if all && self.settled() {
            return yes(
                reason::ALL_NODES_READY,
                format!("all {nodes} nodes are ready"),
            );
        }
        let nodes = self.ring.nodes.iter();
        let down: Vec<&Node<'_>> = nodes.filter(|node| !self.serves(node)).collect();
        let unheard = |n: &&Node<'_>| n.pod_ready() && n.report.is_err();
        let only_unheard = !down.is_empty() && down.iter().all(unheard);
        let status = (!only_unheard).then_some(false);
        let (reason, message) = self.explanation().unwrap_or_else(|| {
            // If no node is down, use the message of the condition `Available`. All nodes may be
            // ready while a token has no leader yet.
            let message = down.first().map_or_else(
                || self.availability().message,
                |node| format!("node {}: {}", node.name, self.calm.lacks(node)),
            );
            (reason::NODES_NOT_READY.to_owned(), message)
        });
        ConditionValue::new(status, reason, message)
    }

    fn reconciling(&self) -> ConditionValue {
        if self.cluster.paused() && !self.cluster.deleting {
            return no(reason::PAUSED, "spec.paused is true");
        }
        if let Some(wait) = self.stalling() {
            return no(reason::STALLED, wait.message());
        }
        match self.explanation() {
            Some((reason, message)) if reason == reason::HIBERNATED => no(&reason, message),
            Some((reason, message)) => yes(reason, message),
            None => no(reason::SETTLED, "the cluster is as declared"),
        }
    }

    fn stalled(&self) -> ConditionValue {
        match self.stalling() {
            Some(wait) => yes(wait.reason(), wait.message()),
            None => no(reason::NOT_STALLED, "no manual action is needed"),
        }
    }

    fn availability(&self) -> ConditionValue {
        if let Some(wait) = hibernation::wait(self.plan) {
            return no(wait.reason(), wait.message());
        }
        if self.ring.served_since.is_none() {
            let message = "the ring has not begun to serve";
            return no(reason::NEVER_SERVED, message);
        }
        if let Some(notice) = home::notices::outage(self.cluster, self.ring) {
            return no(notice.reason, notice.message);
        }
        match (self.scarcest(), self.writes_refused()) {
            (Some((token, Some(false))), _) => {
                let cause = self.outage_cause(token);
                no(cause.reason, cause.message)
            }
            (_, Some(refused)) => no(reason::WRITES_REFUSED, refused),
            (Some((token, _)), None) => unknown(reason::NODE_UNKNOWN, self.shortage(token)),
            (None, None) => yes(
                reason::EVERY_TOKEN_SERVED,
                "every token can be served at the configured consistency",
            ),
        }
    }

    fn in_sync(&self) -> ConditionValue {
        let sync = &self.ring.sync;
        if let Some((node, behind)) = sync.all_behind().next() {
            return no(reason::NODE_BEHIND, behind.describe(node));
        }
        if let Some((node, coordinator)) = sync.all_cut_off().next() {
            let message = sync.describe_cut_off(node, coordinator);
            return no(reason::NODE_CUT_OFF, message);
        }
        let differ = |node: &&Node<'_>| schedule::differing_keys(node) > 0;
        let compared = self.cluster.spec.compare.enabled;
        if let Some(node) = self.ring.nodes.iter().find(differ).filter(|_| compared) {
            let keys = schedule::differing_keys(node);
            let message = format!("{keys} keys of node {} and its replicas differ", node.name);
            return no(reason::REPLICAS_DIFFER, message);
        }
        let skipped = schedule::skipped_keys(self.ring);
        let skipped = skipped.filter(|_| compared).unwrap_or_default();
        if let Some(node) = sync.unnumbered() {
            let message = format!(
                "the engine of node {node} does not number its writes: missed writes cannot be detected, and a copy may lose or repeat the writes of a moment{skipped}"
            );
            return unknown(reason::NOT_NUMBERED, message);
        }
        if self.ring.nodes.iter().any(|node| !node.proven()) {
            let message = "a node is not compared with its replicas before its data is proven";
            return unknown(reason::NODES_NOT_READY, message);
        }
        let mut leaving = self.ring.leaving.iter();
        if let Some((node, why)) = leaving.find_map(|node| Some((node, node.in_doubt()?))) {
            let message = format!(
                "node {} of a removed rack may have writes that the other replicas missed, and cannot be queried: {why}",
                node.name
            );
            return unknown(reason::NODE_UNKNOWN, message);
        }
        if let Some((node, other)) = sync.in_doubt() {
            let message = sync.describe_doubt(node, other);
            return unknown(reason::NODE_IN_DOUBT, message);
        }
        let message = format!(
            "the nodes of each token in datacenter {} have received the same writes{skipped}",
            self.cluster.spec.datacenter
        );
        yes(reason::LEVEL, message)
    }

    /// The condition `RemotesKnown`, which says whether the nodes of the other datacenters are
    /// known and reachable. `None` until every datacenter has been queried, so that a restarted
    /// operator keeps the previous condition.
    fn remotes_known(&self) -> Option<ConditionValue> {
        let unreached = remotes::unreached(self.cluster, self.observed, self.ring);
        if let Some(notice) = unreached.or_else(|| home::notices::unheard(self.cluster, self.ring))
        {
            return Some(no(notice.reason, notice.message));
        }
        let remotes = &self.cluster.remotes;
        let asked = |remote: &Remote| self.observed.described.contains_key(&remote.name);
        if remotes.is_empty() && remotes::are_reached(self.cluster, self.ring) {
            let message = "the nodes of every remote datacenter are reachable";
            return Some(yes(reason::REACHED, message));
        }
        if remotes.is_empty() && self.cluster.spec.home.is_some() {
            return Some(yes(reason::REACHED, "every linked datacenter is reachable"));
        }
        if remotes.is_empty() || !remotes.iter().all(asked) {
            return None;
        }
        let silent = remotes::waits(self.cluster, self.observed).next();
        Some(match silent {
            Some(wait) => no(wait.reason(), wait.message()),
            None => yes(
                reason::DESCRIBED,
                "every remote datacenter answers at its describe URL, and its list of nodes is kept up to date",
            ),
        })
    }

    fn tokens_assigned(&self) -> ConditionValue {
        if let Some(problem) = &self.ring.tokens.problem {
            return no(problem.reason(), problem.message());
        }
        let name = self.cluster.token_record();
        if self.observed.config_maps.contains_key(&name) {
            let message =
                format!("every node has its token; they are recorded in ConfigMap {name}");
            yes(reason::TOKENS_ASSIGNED, message)
        } else {
            no(reason::NOT_RECORDED, "the tokens are not recorded yet")
        }
    }

    fn paused(&self) -> ConditionValue {
        if self.cluster.paused() {
            yes(reason::PAUSED, Wait::Paused.message())
        } else {
            no(reason::NOT_PAUSED, "spec.paused is false")
        }
    }
}
