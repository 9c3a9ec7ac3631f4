//! Combines the ring's status with the metrics of its nodes into one *view*. The terminal output,
//! `-o json` and the web page all show this view. A value that could not be read is `None`, and the
//! field `gaps` says why.

use std::collections::BTreeMap;
use std::time::Duration;

use dynomite_api::Token;
use dynomite_api::contract::{HomeRole, NodePhase, StoreKind};
use dynomite_api::crd::{
    ClusterPhase, ConditionType, DynomiteClusterStatus, HomeStatus, LocalWritesStatus, MoveStatus,
    NodeStatus, PlanStatus, RangeStatus, RemoteDatacenter, RemoteLagStatus, RescaleStatus,
    RestoreWindow, WarmUpStatus, condition,
};
use dynomite_protocol::store::Ability;
use indicatif::HumanDuration;
use serde::Serialize;

use crate::promise;
use crate::ring::Ring;
use crate::scrape::{self, Scrape, Scrapes};
use crate::text;
use crate::troubles::Troubles;
use dynomite_api::crd::{Headline, Health};

/// A message about missing metrics lists at most this many nodes by name. For more nodes, it gives
/// only their number.
const NAMED_MAX: usize = 3;
/// The state shown for a node that is down. No message explains why such a node has no metrics.
const DOWN: &str = "Down";

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct View {
    pub headline: Headline,
    pub name: String,
    pub namespace: String,
    pub datacenter: String,
    pub store: StoreKind,
    pub store_release: Option<String>,
    pub last_failover: Option<String>,
    pub phase: Option<ClusterPhase>,
    pub consistency: String,
    /// A description of which failures the acknowledged writes survive.
    pub writes: String,
    /// Why the ring has its durability, and the other defaults that a user may not expect.
    pub settings: String,
    /// The most recent losses of acknowledged writes, the newest first.
    pub lost_writes: Vec<String>,
    /// A message about recent requests that the ring has refused, although a single Redis server
    /// would accept them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
    /// Who can connect, and what is encrypted.
    pub access: String,
    pub racks: Vec<String>,
    pub tokens: Vec<Token>,
    pub ranges: Vec<RangeStatus>,
    /// The token of the nodes that hold databases 1 to 15.
    pub databases_token: Option<Token>,
    /// The number of keys in each of the databases 1 to 15 that is not empty.
    pub databases: BTreeMap<u8, u64>,
    pub moving: Option<MoveStatus>,
    pub rescale: Vec<String>,
    pub nodes: Vec<Node>,
    pub home: Option<String>,
    pub local_writes: Vec<String>,
    pub datacenters: Vec<Datacenter>,
    pub backups: String,
    pub windows: Vec<RestoreWindow>,
    pub plan: Vec<PlanStatus>,
    pub troubles: Troubles,
    pub gaps: Vec<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Node {
    pub name: String,
    pub rack: String,
    pub token: Token,
    pub health: Health,
    pub state: String,
    pub ready: bool,
    pub leader: bool,
    pub lag_entries: Option<u64>,
    pub keys: Option<u64>,
    pub memory: Option<Usage>,
    pub disk: Option<Usage>,
    pub copy: Option<WarmUpStatus>,
    pub problems: Vec<String>,
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Usage {
    pub bytes: u64,
    /// `bytes` as a percentage of the limit; `None` without a limit.
    pub percent: Option<u64>,
}

#[derive(Serialize)]
pub(crate) struct Datacenter {
    pub name: String,
    /// The number of the datacenter's nodes. `None` if it is linked to this ring through
    /// `spec.home`, because the status then does not list its nodes.
    pub nodes: Option<usize>,
    pub state: String,
}

impl View {
    pub(crate) async fn gather(ring: &Ring) -> Self {
        Self::new(ring, &scrape::all(ring).await)
    }

    pub(crate) fn new(ring: &Ring, scrapes: &Scrapes) -> Self {
        let (spec, status) = (ring.spec(), &ring.status().cloned().unwrap_or_default());
        let kind = spec.store.kind;
        let mut nodes = Vec::new();
        for rack in &status.racks {
            nodes.extend(
                rack.nodes
                    .iter()
                    .map(|node| Node::new(kind, &rack.name, node, status, scrapes)),
            );
        }
        let mut tokens: Vec<Token> = nodes.iter().map(|node| node.token).collect();
        tokens.sort_unstable();
        tokens.dedup();
        for token in &tokens {
            mark_leader(*token, &mut nodes, status, scrapes);
        }
        let headline = Headline::of(ring.current_status(), &scrape::hints(ring, scrapes));
        let troubles = Troubles::new(ring, &headline.message, &nodes, &status.plan);
        let gaps = gaps(kind, &nodes, scrapes);
        let databases_token = scrape::first_group(scrapes).ok();
        let holders = nodes.iter().filter(|it| Some(it.token) == databases_token);
        let databases = holders
            .max_by_key(|it| it.keys)
            .and_then(|it| Some(scrapes.get(&it.name)?.as_ref().ok()?.other_databases()));
        let effective = ring.effective();
        Self {
            headline,
            name: ring.name(),
            refused: condition(&status.conditions, ConditionType::RequestsAccepted)
                .map(|it| it.message.clone()),
            namespace: ring.api().namespace().to_owned(),
            datacenter: spec.datacenter.clone(),
            store: kind,
            store_release: status.store_release.clone(),
            last_failover: last_failover(status),
            phase: status.phase,
            consistency: format!(
                "read {}, write {}",
                effective.read.name(),
                effective.write.name()
            ),
            writes: promise::describe(spec, status, &effective),
            settings: effective.why,
            lost_writes: (status.losses().iter().rev())
                .map(|it| format!("at {}: {}", it.at.0, it.message))
                .collect(),
            access: promise::access(status),
            racks: status.racks.iter().map(|rack| rack.name.clone()).collect(),
            tokens,
            ranges: ring.ranges(),
            databases_token,
            databases: databases.unwrap_or_default(),
            moving: status.rescale.as_ref().and_then(|it| it.moving),
            rescale: status.rescale.as_ref().map_or_default(rescale),
            nodes,
            home: status.home.as_ref().map(home),
            local_writes: status
                .home
                .iter()
                .flat_map(|it| &it.local_writes)
                .flat_map(local_writes)
                .collect(),
            datacenters: spec
                .remote_datacenters
                .iter()
                .map(|it| Datacenter::new(it, status))
                .collect(),
            backups: backups(kind, status),
            windows: windows(status),
            plan: status.plan.clone(),
            troubles,
            gaps,
        }
    }

    pub(crate) fn replicas(&self, token: Token) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(move |node| node.token == token)
    }

    /// The number of keys in the whole ring; `None` unless a replica of each token has reported its
    /// count.
    pub(crate) fn keys(&self) -> Option<u64> {
        // During a rescale, the nodes with databases 1 to 15 may have no token range. Add their
        // keys separately then, because the sum over the ranges misses them.
        let has_range = |token| self.ranges.iter().any(|it| it.token == token);
        let apart = self.databases_token.filter(|token| !has_range(*token));
        self.ranges
            .iter()
            .map(|range| {
                self.replicas(range.token)
                    .filter_map(|node| node.keys)
                    .max()
            })
            .chain(apart.map(|_| Some(self.databases.values().sum())))
            .sum()
    }
}

impl Node {
    fn new(
        kind: StoreKind,
        rack: &str,
        node: &NodeStatus,
        status: &DynomiteClusterStatus,
        scrapes: &Scrapes,
    ) -> Self {
        let gauge = |name| gauge(scrapes, &node.name, name);
        let usage = |used, limit| {
            let bytes = gauge(used)?;
            Some(Usage {
                bytes,
                percent: bytes.saturating_mul(100).checked_div(gauge(limit)?),
            })
        };
        let ready = node.ready && gauge("dynomite_node_ready") != Some(0);
        let (health, state) = match node.phase {
            None if status.hibernates() => (Health::Stopped, "Stopped".to_owned()),
            None if ready => (Health::Warning, "Unknown".to_owned()),
            None => (Health::Critical, DOWN.to_owned()),
            Some(NodePhase::Failed) => (Health::Critical, "Failed".to_owned()),
            Some(NodePhase::Serving) if !ready => (Health::Warning, "NotReady".to_owned()),
            Some(NodePhase::Serving) if node.findings.is_empty() => {
                (Health::Healthy, "Serving".to_owned())
            }
            Some(phase) => (Health::Warning, format!("{phase:?}")),
        };
        let own_name = format!("node {}: ", node.name);
        let mut problems: Vec<String> = node
            .findings
            .iter()
            .map(|it| it.message.trim_start_matches(&own_name).to_owned())
            .collect();
        if problems.is_empty() && !node.message.is_empty() && !status.hibernates() {
            problems.push(node.message.clone());
        }
        if let Some(part) = scrapes
            .get(&node.name)
            .and_then(|it| it.as_ref().ok()?.slow_part())
        {
            problems.push(format!("its {part} was slow lately, so it leads only if no other node can (see docs/runbooks/slow-node.md)"));
        }
        Self {
            name: node.name.clone(),
            rack: rack.to_owned(),
            token: node.token,
            health,
            state,
            ready,
            leader: false,
            lag_entries: None,
            keys: gauge("dynomite_store_keys").filter(|_| kind.has(Ability::KeyCount)),
            memory: usage(
                "dynomite_store_memory_used_bytes",
                "dynomite_store_memory_limit_bytes",
            ),
            disk: usage(
                "dynomite_volume_used_bytes",
                "dynomite_volume_capacity_bytes",
            ),
            copy: node.warm_up.clone(),
            problems,
        }
    }
}

fn gauge(scrapes: &Scrapes, node: &str, name: &str) -> Option<u64> {
    scrapes.get(node)?.as_ref().ok()?.gauge(name)
}

/// Marks the token's leader, and computes each replica's lag. It prefers the nodes' metrics, which
/// are fresher than the ring's status. The leader from the status is used only if that node
/// returned no metrics.
fn mark_leader(
    token: Token,
    nodes: &mut [Node],
    status: &DynomiteClusterStatus,
    scrapes: &Scrapes,
) {
    let leads = |node: &str| gauge(scrapes, node, "dynomite_engine_order_leader");
    let term = |node: &str| gauge(scrapes, node, "dynomite_engine_order_term");
    let last_entry = |node: &str| gauge(scrapes, node, "dynomite_engine_order_last_entry");
    let claiming = nodes
        .iter()
        .filter(|node| node.token == token && leads(&node.name) == Some(1));
    let reported = claiming
        .map(|node| node.name.clone())
        .max_by_key(|node| term(node));
    let recorded = status
        .tokens
        .iter()
        .find(|it| it.token == token)
        .and_then(|it| it.leader.clone());
    let leader = reported.or(recorded.filter(|node| leads(node).is_none()));
    // A datacenter that follows the home has no leader of its own, so measure the lag against its
    // most advanced replica.
    let furthest = nodes
        .iter()
        .filter(|node| node.token == token && status.home.is_some())
        .filter_map(|node| last_entry(&node.name))
        .max();
    let newest = leader.as_ref().map_or(furthest, |name| last_entry(name));
    for node in nodes.iter_mut().filter(|node| node.token == token) {
        node.leader = Some(&node.name) == leader.as_ref();
        let own = last_entry(&node.name).filter(|_| node.ready);
        node.lag_entries = newest
            .zip(own)
            .map(|(newest, own)| newest.saturating_sub(own));
    }
}

impl Datacenter {
    fn new(remote: &RemoteDatacenter, status: &DynomiteClusterStatus) -> Self {
        let mut linked = status.home.iter().flat_map(|it| &it.remotes);
        if let Some(linked) = linked.find(|it| it.name == remote.name) {
            return Self {
                name: remote.name.clone(),
                nodes: None,
                state: lag(linked),
            };
        }
        let described = status
            .remote_datacenters
            .iter()
            .find(|it| it.name == remote.name);
        let state = match (
            described,
            condition(&status.conditions, ConditionType::RemotesKnown),
        ) {
            (Some(it), _) if !it.message.is_empty() => &it.message,
            (_, Some(known)) if known.status == "True" => "reached",
            (_, Some(known)) => &known.message,
            (_, None) => "not known yet",
        };
        Self {
            name: remote.name.clone(),
            nodes: Some(described.map_or(remote.seeds.len(), |it| it.nodes.len())),
            state: state.to_owned(),
        }
    }
}

fn last_failover(status: &DynomiteClusterStatus) -> Option<String> {
    let (since, leader) = status
        .tokens
        .iter()
        .filter_map(|it| it.leader_since.as_ref().zip(it.leader.as_ref()))
        .max()?;
    Some(format!("{leader} became leader at {:.0}", since.0))
}

fn rescale(change: &RescaleStatus) -> Vec<String> {
    let mut parts = vec![format!(
        "{} → {} nodes per rack: {}% moved",
        change.from, change.to, change.percent
    )];
    parts.extend(
        change
            .bytes_per_second
            .map(|it| format!("{}/s", text::bytes(Some(it)))),
    );
    parts.extend(
        change
            .seconds_left
            .map(|it| format!("about {} left", HumanDuration(Duration::from_secs(it)))),
    );
    let mut lines = vec![parts.join(", ")];
    lines.extend(change.last_failure.clone());
    lines
}

fn home(home: &HomeStatus) -> String {
    let role = match home.role {
        HomeRole::Home => "is the home",
        HomeRole::HandingOver => "hands over",
        HomeRole::Following => "follows",
        HomeRole::TakingOver => "takes over",
    };
    let mut parts = vec![format!(
        "{} in epoch {}, this ring {role}",
        home.datacenter, home.epoch
    )];
    parts.extend(
        home.last_write_at
            .iter()
            .map(|at| format!("the last write that arrived is from {}", at.0)),
    );
    if home.undelivered_writes > 0 {
        parts.push(format!(
            "{} writes were never delivered",
            home.undelivered_writes
        ));
    }
    parts.join(", ")
}

fn local_writes(writes: &LocalWritesStatus) -> [String; 2] {
    let pending = match writes.pending {
        0 => "none has waited 5 s for the home".to_owned(),
        count => format!(
            "{count} pending for up to {} s, {} keys wait for the home's value",
            writes.oldest_seconds, writes.waiting_keys
        ),
    };
    let journal = writes
        .journal_bytes
        .map_or("switched off".to_owned(), |size| {
            format!("journal {} % of {} MiB", writes.journal_percent, size >> 20)
        });
    [
        pending,
        format!(
            "{} overwritten, {} refused, {journal}",
            writes.overwritten, writes.refused
        ),
    ]
}

fn lag(remote: &RemoteLagStatus) -> String {
    let parts = [
        Some(
            if remote.reachable {
                "reached"
            } else {
                "unreachable"
            }
            .to_owned(),
        ),
        remote
            .lag_seconds
            .zip(remote.lag_writes)
            .filter(|lag| remote.reachable || *lag != (0, 0))
            .map(|lag| match lag {
                (0, 0) => "in sync".to_owned(),
                // Omit a count of 0 writes, because a ring that is cut off cannot know how many
                // writes it has missed.
                (seconds, 0) => format!("lag {seconds} s"),
                (seconds, writes) => format!("lag {seconds} s and {writes} writes"),
            }),
        remote
            .backlog_percent
            .filter(|it| *it > 0)
            .map(|it| format!("backlog {}% full", it.min(100))),
        remote.overflow_seconds.map(|it| match it {
            0 => "will need a copy".to_owned(),
            _ => format!("overflow in {it} s"),
        }),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn backups(kind: StoreKind, status: &DynomiteClusterStatus) -> String {
    if !kind.has(Ability::Backups) {
        return format!("{kind} has none");
    }
    let Some(backup) = &status.backup else {
        return "not set up".to_owned();
    };
    let mut parts = vec![match &backup.last_completed_at {
        Some(at) => format!("{} completed {}", backup.last_completed, text::ago(at.0)),
        None => "none completed yet".to_owned(),
    }];
    parts.extend(
        backup
            .last_verified_at
            .iter()
            .map(|at| format!("last verified {}", text::ago(at.0))),
    );
    let next = backup
        .schedules
        .iter()
        .filter_map(|it| it.next.as_ref())
        .min();
    parts.extend(next.map(|at| format!("next at {}", at.0)));
    let newest = windows(status).pop();
    parts.extend(newest.map(|it| format!("restorable from {}", period(&it))));
    for kind in [
        ConditionType::BackupHealthy,
        ConditionType::LogArchived,
        ConditionType::LogReplayed,
    ] {
        let fault = condition(&status.conditions, kind).filter(|it| it.status == "False");
        parts.extend(fault.map(|it| it.message.clone()));
    }
    parts.join(", ")
}

/// The periods to which the ring can be restored (its *windows*). While uploads of the log fail, no
/// window is marked as `open`, because none reaches the present.
pub(crate) fn windows(status: &DynomiteClusterStatus) -> Vec<RestoreWindow> {
    let archive = condition(&status.conditions, ConditionType::LogArchived);
    let is_current = archive.is_some_and(|it| it.status == "True");
    let all = status.backup.iter().flat_map(|it| &it.windows).cloned();
    all.map(|it| RestoreWindow {
        open: it.open && is_current,
        ..it
    })
    .collect()
}

pub(crate) fn period(window: &RestoreWindow) -> String {
    if window.open {
        format!("{} to now", window.from.0)
    } else {
        format!("{} to {}", window.from.0, window.until.0)
    }
}

fn gaps(kind: StoreKind, nodes: &[Node], scrapes: &Scrapes) -> Vec<String> {
    let lacks_disk = |it: &Scrape| it.gauge("dynomite_volume_used_bytes").is_none();
    let mut causes: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for (node, scrape) in scrapes {
        let cause = match scrape {
            Err(_) if nodes.iter().any(|it| it.name == *node && it.state == DOWN) => continue,
            Err(why) => ("metrics", *why),
            Ok(it) if lacks_disk(it) && kind.has(Ability::Volume) => (
                "disk use",
                "the sidecar is of an older release, or the ring has no persistence",
            ),
            Ok(_) => continue,
        };
        causes.entry(cause).or_default().push(node);
    }
    let sentences = causes
        .into_iter()
        .map(|((what, why), nodes)| match nodes.len() {
            ..=NAMED_MAX => format!("no {what} of {}: {why}", nodes.join(", ")),
            count => format!("no {what} of {count} nodes: {why}"),
        });
    let uncounted = kind
        .require(Ability::KeyCount)
        .err()
        .map(|why| format!("no number of keys: {why}"));
    sentences.chain(uncounted).collect()
}
