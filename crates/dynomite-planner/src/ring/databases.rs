//! Decides when clients get the Redis databases 1 to 15. These databases are not sharded, so this
//! module also chooses the one replica group (the replicas of one token) that holds them.
//!
//! Once all nodes of this ring and of linked rings support the databases, the home chooses the
//! group with ordinal 0. Follower rings then use the same group.
//!
//! The choice is saved in the ConfigMap with the ring's tokens, and in each node's desired state.
//! Later reports of the nodes do not change it.

use dynomite_api::Token;
use dynomite_api::annotations::ANNOTATION_FIRST_GROUP;
use dynomite_api::contract::{DatacenterId, DesiredLog, OrderRole, RemoteFacts};
use dynomite_api::crd::WriteOrder;
use dynomite_protocol::store::{Ability, Module};
use kube::ResourceExt;

use super::write_order::{self, facts};
use super::{Feature, Node, Ring};
use crate::observed::Observed;
use crate::reason;
use crate::spec::Cluster;

/// Why clients cannot use databases 1 to 15, as a reason and a message for the condition
/// `Databases`.
type Obstacle = (&'static str, String);

#[derive(Debug, Default)]
pub(crate) struct Databases {
    group: Option<Token>,
    /// Why clients have only database 0 now.
    obstacle: Option<Obstacle>,
}

impl Databases {
    /// Recalls which token the ring has chosen to hold databases 1 to 15. A new ring recalls
    /// nothing, and chooses again in each reconcile until it serves.
    pub(super) fn remembered(cluster: &Cluster, observed: &Observed, ring: &Ring<'_>) -> Self {
        let record = observed.token_record(cluster);
        let recorded = record.and_then(|it| it.annotations().get(ANNOTATION_FIRST_GROUP));
        let group = recorded
            .and_then(|text| own_group(ring, text.parse().ok()))
            .or_else(|| logs(ring).find_map(|it| own_group(ring, it.first_group)));
        Self {
            group: group.filter(|_| !is_new(ring)),
            obstacle: None,
        }
    }

    /// Decides which token holds databases 1 to 15. `ring` must already have its home, and the
    /// [remembered](Self::remembered) choice.
    pub(super) fn resolve(cluster: &Cluster, ring: &Ring<'_>) -> Self {
        let home = ring.home.followed();
        let of_home = home.and_then(|it| named_in(ring, it));
        let mut earlier = ring.databases.group;
        if ring.home.awaits_first_copy() {
            // Forget a choice that this ring made before it was linked to the home, because the
            // home's data replaces this ring's data.
            let is_heard = home.is_some_and(|it| news_of(ring.all(), it).next().is_some());
            let home_has_none = is_heard && of_home.is_none();
            let mut linked = logs(ring).filter(|it| it.home.is_some());
            earlier =
                earlier.filter(|_| !home_has_none && linked.any(|it| it.first_group.is_some()));
        }
        let obstacle = unsupported(cluster, ring).or_else(|| match earlier {
            Some(_) => awaited_order(ring),
            None => unable_node(ring).or_else(|| awaited(cluster, ring)),
        });
        let chosen = || {
            // Prefer the token that another datacenter has chosen, because that datacenter may have
            // been the home and have chosen just before a switchover.
            let mut others = cluster.remote_names().map(DatacenterId::of);
            let of_other = others.find_map(|it| named_in(ring, it));
            of_other.or(ring.tokens.by_ordinal.first().copied())
        };
        let group = of_home.or(earlier).or_else(chosen);
        Self {
            group: group.filter(|_| earlier.is_some() || obstacle.is_none()),
            obstacle,
        }
    }

    /// The token that holds databases 1 to 15, as the operator tells the nodes; `None` while
    /// clients have only database 0.
    pub(crate) fn first_group(&self) -> Option<Token> {
        self.group.filter(|_| self.obstacle.is_none())
    }

    /// The token whose replicas may have keys in databases 1 to 15, even while clients cannot reach
    /// those databases.
    pub(crate) fn chosen_group(&self) -> Option<Token> {
        self.group
    }
}

fn is_new(ring: &Ring<'_>) -> bool {
    ring.served_since.is_none() && !ring.serves()
}

fn logs(ring: &Ring<'_>) -> impl Iterator<Item = DesiredLog> {
    ring.all().filter_map(|node| node.document()?.log)
}

fn own_group(ring: &Ring<'_>, id: Option<dynomite_protocol::token::Token>) -> Option<Token> {
    Some(Token(id?.0)).filter(|it| ring.tokens.by_ordinal.contains(it))
}

/// The latest facts that these nodes have received from another datacenter.
fn news_of<'n, 'a: 'n>(
    nodes: impl Iterator<Item = &'n Node<'a>>,
    datacenter: DatacenterId,
) -> impl Iterator<Item = &'n RemoteFacts> {
    nodes
        .filter_map(|node| facts(node)?.home.as_ref())
        .flat_map(|it| &it.remotes)
        .filter(move |it| DatacenterId::of(&it.datacenter) == datacenter)
}

fn named_in(ring: &Ring<'_>, datacenter: DatacenterId) -> Option<Token> {
    news_of(ring.all(), datacenter).find_map(|it| own_group(ring, it.first_group))
}

/// Why this ring's configuration allows only database 0, even if the ring had more databases
/// before.
fn unsupported(cluster: &Cluster, ring: &Ring<'_>) -> Option<Obstacle> {
    let spec = &cluster.spec;
    if let Err(missing) = spec.store.kind.require(Ability::Databases) {
        return Some((reason::ONE_DATABASE, missing.to_string()));
    }
    let mut remotes = spec.remote_datacenters.iter();
    // Judge by the spec and not by the nodes' reports, because even a classical (leaderless) ring
    // has leaders during a rescale.
    let is_classical =
        spec.consistency.order == Some(WriteOrder::Classical) && ring.home.desired().is_none();
    let need =
        if spec.home.is_none() && remotes.any(|it| it.describe.is_some() || !it.seeds.is_empty()) {
            "a home if the ring has remote datacenters: see docs/guides/datacenters.md"
        } else if !is_classical && write_order::is_wanted(cluster, ring) {
            return None;
        } else if is_classical || write_order::needs_no_leader(cluster, ring) {
            "one order: set spec.consistency.order to One"
        } else {
            "one order: see the condition OneOrder"
        };
    let message = format!("databases 1 to 15 need {need}");
    Some((reason::ONE_DATABASE, message))
}

/// Whether the ring does not use databases 1 to 15 yet, and has a node that does not support them.
/// That node may be too old to parse ACL rules for databases, and the ring needs no such rules.
pub(crate) fn awaits_upgrade(ring: &Ring<'_>) -> bool {
    ring.databases.group.is_none() && unaware_node(ring).is_some()
}

fn unaware_node(ring: &Ring<'_>) -> Option<Obstacle> {
    let node = ring.node_without(Feature::Databases)?;
    let message = format!(
        "the engine or the sidecar of node {} does not support databases 1 to 15: run the sidecar and engine of the operator's image on every node",
        node.name
    );
    Some((reason::ENGINE_UNAWARE, message))
}

/// Why databases 1 to 15 must wait, if a node does not support them or is unreachable. A new ring
/// does not wait for unreachable nodes, so that its nodes get the databases with their first
/// configuration. That is safe, because the ring has no clients before its engines answer.
fn unable_node(ring: &Ring<'_>) -> Option<Obstacle> {
    unaware_node(ring).or_else(|| {
        let silent = ring.all().find(|node| node.engine().is_none());
        let name = &silent.filter(|_| !is_new(ring))?.name;
        Some(until(&format!("the engine of node {name} answers")))
    })
}

/// Makes databases 1 to 15 wait while a ring changes from leaderless to leader-based replication.
/// Otherwise `SELECT` could succeed while the requests after it still fail.
fn awaited_order(ring: &Ring<'_>) -> Option<Obstacle> {
    let is_classical = |node: &Node<'_>| {
        node.proven() && facts(node).is_some_and(|it| it.role == OrderRole::Classical)
    };
    let is_off = logs(ring).next().is_some() && logs(ring).all(|it| it.first_group.is_none());
    (is_off && ring.all().any(is_classical)).then(|| until("one order has begun"))
}

/// Why databases 1 to 15 must still wait although all local nodes support them: for the home, for a
/// rescale, or for another datacenter.
fn awaited(cluster: &Cluster, ring: &Ring<'_>) -> Option<Obstacle> {
    if let Some(home) = ring.home.followed() {
        let event = "the home reports that it has them: see the home's condition Databases";
        return named_in(ring, home).is_none().then(|| until(event));
    }
    // Wait for the end of a rescale. The databases need a replication log, and a ring of one rack
    // has that log only while the rescale runs.
    if ring.rescale.is_changing() {
        return Some(until("the rescale has ended"));
    }
    let is_able = |name: &str, id: Token| {
        let mut news = news_of(ring.holders(id), DatacenterId::of(name)).peekable();
        // A new home need not wait here for news from the other datacenter, because it does not
        // serve until it has reached all datacenters anyway.
        let will_hear = news.peek().is_none() && is_new(ring);
        will_hear || news.any(|it| it.knows_databases && it.silent_seconds.is_none())
    };
    let ids = &ring.tokens.by_ordinal;
    let mut names = cluster.remote_names();
    let name = names.find(|name| !ids.iter().all(|id| is_able(name, *id)))?;
    Some(until(&format!(
        "datacenter {name} is linked, and all its nodes run and are upgraded"
    )))
}

fn until(event: &str) -> Obstacle {
    let message = format!("databases 1 to 15 begin when {event}");
    (reason::DATABASES_PENDING, message)
}

/// A message that says how many keys of databases 1 to 15 the spec makes inaccessible, and how to
/// make them accessible again.
pub(crate) fn hidden_keys(ring: &Ring<'_>) -> Option<String> {
    let (why, need) = ring.databases.obstacle.as_ref()?;
    let holders = ring.holders(ring.databases.group?);
    let keys = holders
        .filter_map(|it| Some(it.store()?.other_keys))
        .max()?;
    (keys > 0 && *why == reason::ONE_DATABASE).then(|| {
        format!("{keys} keys stay in the stores, where no client reaches them, because {need}")
    })
}

/// Status, reason and message of the condition `Databases`, once the ring has served.
pub(crate) fn condition(ring: &Ring<'_>) -> Option<(Option<bool>, &'static str, String)> {
    if is_new(ring) {
        return None;
    }
    let Databases { group, obstacle } = &ring.databases;
    if let Some(message) = hidden_keys(ring) {
        return Some((Some(false), reason::KEYS_HIDDEN, message));
    }
    if let Some((why, mut message)) = obstacle.clone().or_else(|| unaware_node(ring)) {
        if group.is_some() && obstacle.is_some() {
            message.push_str(". Their keys stay in the stores, where no client reaches them");
        }
        return Some((Some(false), why, message));
    }
    // With the Search module, only report that databases 1 to 15 are unavailable. The nodes'
    // configuration need not change, because the engines themselves refuse these databases.
    let mut modules = ring.all().filter_map(Node::modules);
    if modules.any(|it| it.has(Module::Search)) {
        let message = "databases 1 to 15 need a ring without the module Search".to_owned();
        return Some((Some(false), reason::ONE_DATABASE, message));
    }
    let ordinal = ring.holders((*group)?).next()?.ordinal;
    let message =
        format!("clients have databases 0 to 15; node {ordinal} of each rack holds 1 to 15");
    Some((Some(true), reason::ALL_DATABASES, message))
}

#[cfg(test)]
mod tests;
