//! Serves the read-only part of the REST API of Dynomite-manager, which is Netflix's sidecar.
//! Existing scripts and Netflix's client library Dyno use this API.

use std::net::{IpAddr, SocketAddr};

use dynomite_api::contract::{
    LastRun, NodeDesired, NodePhase, NodeReport, PORT_SECURE, PREFIX_ADMIN, ProofKind, StoreKind,
};
use dynomite_protocol::order::{FEED_HEADER, ORDER_HEADER};
use dynomite_protocol::rescale::RESCALE_HEADER;
use dynomite_protocol::seeds::{QUORUM_RACKS_HEADER, Seed};
use dynomite_protocol::token::Token;
use hyper::StatusCode;
use hyper::header::HeaderValue;
use jiff::Timestamp;
use serde::Serialize;
use serde_json::{Value, json};

use super::PlainRoute;
use crate::driver_channels::SidecarView;
use crate::http::{self, Answer, failure};

/// A read-only path of Dynomite-manager's API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admin {
    Seeds,
    ClusterDescribe,
    Status,
    Version,
    Consistency,
    Hashtag,
    Info,
}

/// The paths of Dynomite-manager's API that change state, in lower case. This port refuses them.
pub(super) const MUTATING: [&str; 9] = [
    "start",
    "stop",
    "startstorageprocess",
    "stopstorageprocess",
    "backup",
    "restore",
    "takesnapshot",
    "repair",
    "drain",
];

/// The read-only paths of the API of Netflix's sidecar (Dynomite-manager), in lower case.
pub(super) const PATHS: [(&str, Admin); 7] = [
    ("get_seeds", Admin::Seeds),
    ("cluster_describe", Admin::ClusterDescribe),
    ("status", Admin::Status),
    ("version", Admin::Version),
    ("consistency", Admin::Consistency),
    ("hashtag", Admin::Hashtag),
    ("info", Admin::Info),
];

/// The path prefixes of that REST API, in lower case.
const ADMIN_PREFIXES: [&str; 2] = ["/rest/v1/admin/", "/v1/admin/"];

pub(super) struct RingFacts<'a> {
    pub(super) desired: &'a NodeDesired,
    pub(super) report: &'a NodeReport,
    /// The other nodes, with their addresses as they are known now.
    pub(super) seeds: Vec<Seed>,
    /// This node's own address, if it is known.
    pub(super) address: Option<IpAddr>,
    /// The client port, which is the same on every node.
    pub(super) client_port: u16,
    /// The address at which the engine offers its *feed*. The feed is the stream of writes that a
    /// follower's store reads as a Redis replica.
    pub(super) feed: SocketAddr,
}

impl RingFacts<'_> {
    /// The token at which the hash range of a replica group ends; `None` while the group has no
    /// range, as during a rescale.
    fn range_end(&self, datacenter: &str, group: Token) -> Option<Token> {
        match &self.report.rescale {
            Some(rescale) if datacenter == self.desired.node.datacenter => {
                rescale.map.owners.token_of(group)
            }
            _ => Some(group),
        }
    }
}

/// One node in the response to `cluster_describe`. Every field is a string, as in the output of
/// Netflix's sidecar (Dynomite-manager).
#[derive(Serialize)]
struct Described {
    token: String,
    hostname: String,
    port: String,
    secure_port: String,
    secure_storage_port: String,
    peer_port: String,
    rack: String,
    ip: String,
    zone: String,
    dc: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    hashtag: Option<String>,
}

impl Admin {
    /// Answers a request; `loopback` says whether it comes from this machine.
    pub(super) fn answer(self, ring: &RingFacts<'_>, loopback: bool) -> Answer {
        let value = match self {
            Self::Seeds if loopback => return seeds(ring),
            Self::Seeds => {
                let remedy = "ask the node's own sidecar over loopback, or read cluster_describe";
                let error = "only this node's engine may read the seeds";
                return failure(StatusCode::FORBIDDEN, error, remedy);
            }
            Self::ClusterDescribe => json!(cluster_describe(ring)),
            Self::Status => status(ring),
            Self::Version => json!([ring.report.version]),
            Self::Consistency => json!({
                "read_consistency": ring.desired.consistency.read.name(),
                "write_consistency": ring.desired.consistency.write.name(),
            }),
            Self::Hashtag => json!({"hashtag": hashtag(ring).unwrap_or("none")}),
            Self::Info => super::open_report::of(ring.report),
        };
        http::json(StatusCode::OK, &value)
    }
}

/// Refuses a path that changes state, and tells the caller to use the mutual-TLS port instead.
pub(super) fn refuse_mutating(view: &SidecarView) -> Answer {
    let desired = view.desired.as_deref();
    let (host, cluster) = desired.map_or(("the pod", "CLUSTER"), |desired| {
        (desired.node.host.as_str(), desired.cluster.name.as_str())
    });
    let remedy = format!(
        "call start, stop, startstorageprocess, stopstorageprocess, backup, takesnapshot and \
         restore at https://{host}:{PORT_SECURE}{PREFIX_ADMIN} with the client certificate of \
         Secret {cluster}-admin-tls; nothing is left for repair and drain to do"
    );
    let error = "this path needs credentials, and this port accepts none";
    failure(StatusCode::FORBIDDEN, error, &remedy)
}

fn hashtag<'a>(ring: &'a RingFacts<'_>) -> Option<&'a str> {
    let tag = ring.desired.engine.settings.get("hash_tag");
    tag.map(String::as_str)
}

/// The response with the engine's list of peers (the seeds). The list is one line without a
/// trailing newline, because Netflix's engine parses the whole body.
fn seeds(ring: &RingFacts<'_>) -> Answer {
    let seeds: Vec<String> = ring.seeds.iter().map(ToString::to_string).collect();
    let mut answer = http::text(StatusCode::OK, "text/plain; charset=utf-8", seeds.join("|"));
    // Send the racks that count towards a quorum in the same response as the peers, so that the
    // engine's two lists always match.
    let racks = &ring.desired.quorum_racks;
    if let Ok(racks) = HeaderValue::from_str(&racks.join("|"))
        && !racks.is_empty()
    {
        answer.headers_mut().insert(QUORUM_RACKS_HEADER, racks);
    }
    // Always send the address at which a follower's store gets its writes (the feed). Even after
    // leader-based replication is switched off, the engine needs the address until it has left that
    // mode.
    let is_draining = ring.report.phase == NodePhase::Draining;
    let order = (ring.desired.desired_order_at(is_draining)).map(|it| it.to_string());
    let rescale = ring.report.rescale.as_ref().map(|it| json!(it).to_string());
    for (name, text) in [
        (FEED_HEADER, Some(ring.feed.to_string())),
        (ORDER_HEADER, order),
        (RESCALE_HEADER, rescale),
    ] {
        if let Some(value) = text.and_then(|text| HeaderValue::from_str(&text).ok()) {
            answer.headers_mut().insert(name, value);
        }
    }
    answer
}

fn cluster_describe(ring: &RingFacts<'_>) -> Vec<Described> {
    let node = &ring.desired.node;
    let own = Seed {
        host: ring
            .address
            .map_or_else(|| node.host.clone(), |address| address.to_string()),
        port: dynomite_api::contract::PORT_PEER,
        rack: node.rack.clone(),
        datacenter: node.datacenter.clone(),
        token: Token(node.token.0),
    };
    let peers = ring.desired.peers.iter().map(|peer| peer.host.clone());
    let others = peers.zip(&ring.seeds);
    std::iter::once((node.host.clone(), &own))
        .chain(others)
        .filter_map(|(hostname, seed)| {
            Some((
                hostname,
                seed,
                ring.range_end(&seed.datacenter, seed.token)?,
            ))
        })
        .map(|(hostname, seed, token)| Described {
            token: token.to_string(),
            hostname,
            port: ring.client_port.to_string(),
            // Report the only client port as the secure port too, for clients that prefer a secure
            // port.
            secure_port: ring.client_port.to_string(),
            secure_storage_port: ring.client_port.to_string(),
            peer_port: seed.port.to_string(),
            rack: seed.rack.clone(),
            ip: seed.host.clone(),
            // Report the rack as the zone, as Netflix's sidecar (Dynomite-manager) did.
            zone: seed.rack.clone(),
            dc: seed.datacenter.clone(),
            hashtag: hashtag(ring).map(str::to_owned),
        })
        .collect()
}

fn status(ring: &RingFacts<'_>) -> Value {
    let report = ring.report;
    let dynomite = report.engine_process.running && report.engine.is_some();
    let storage = report.store_process.running && report.store.is_some();
    let node = &ring.desired.node;
    let token = ring.range_end(&node.datacenter, Token(node.token.0));
    let history = ring.desired.history;
    let (warm_up, warm_up_time) = warm_up(report);
    let mut status = json!({
        "warmup": {"status": warm_up, "time": warm_up_time.to_string()},
        "backup": last_run(history.backup),
        "restore": last_run(history.restore),
        "consistency": {
            "read": ring.desired.consistency.read.name(),
            "write": ring.desired.consistency.write.name(),
        },
        "health": {
            "dynomiteAlive": dynomite,
            "storageAlive": storage,
            "Overall": report.ready,
        },
        "tokens": token.map_or_default(|it| it.to_string()),
        "storage engine": storage_engine(ring.desired.store.kind),
    });
    if let Some(tag) = hashtag(ring) {
        status["hashtag"] = json!(tag);
    }
    status
}

fn last_run(run: Option<LastRun>) -> Value {
    match run {
        Some(run) => json!({"status": run.status, "time": run.time}),
        None => json!({"status": "not started", "time": ""}),
    }
}

/// The name of the store's kind, capitalised because scripts for Netflix's sidecar
/// (Dynomite-manager) compare it with `Redis`.
fn storage_engine(kind: StoreKind) -> String {
    let (first, rest) = kind.name().split_at(1);
    first.to_ascii_uppercase() + rest
}

/// The warm-up's status in the words of Netflix's sidecar (Dynomite-manager), and the time at which
/// that status began.
fn warm_up(report: &NodeReport) -> (&'static str, Timestamp) {
    if let Some(progress) = &report.warm_up {
        ("pending", progress.started_at)
    } else if report.proof.kind == ProofKind::WarmUp {
        ("completed", report.proof.since.unwrap_or(report.since))
    } else if report.phase == NodePhase::Failed {
        ("failed: error in warmup", report.since)
    } else {
        ("not started", report.since)
    }
}

/// Finds the route for a path of the admin API. Like Netflix's sidecar (Dynomite-manager), accepts
/// a path in any letter case, with or without `/REST`.
pub(super) fn route(path: &str) -> Option<PlainRoute> {
    let path = path.to_ascii_lowercase();
    let name = ADMIN_PREFIXES
        .iter()
        .find_map(|prefix| path.strip_prefix(prefix))?;
    if MUTATING.contains(&name) {
        return Some(PlainRoute::Mutating);
    }
    let found = PATHS.iter().find(|(path, _)| *path == name);
    found.map(|&(_, admin)| PlainRoute::Admin(admin))
}
