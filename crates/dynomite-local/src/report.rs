//! Fetches a node's status report from the sidecar's plain HTTP port, and interprets it.

use std::io::{Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::Duration;

use dynomite_api::contract::{NodeReport, OrderFacts, OrderRole, Permission, ProofKind};

use crate::{NodeDir, Request};

const TIMEOUT: Duration = Duration::from_secs(2);
/// The size limit for a status report, in bytes. A normal report has a few KiB.
const LARGEST: u64 = 1 << 20;

/// The message that explains why a ready node fails quorum requests.
pub const NO_MAJORITY: &str = "quorum requests fail until the missing replicas are back, so start them. A replica \
    that has restarted meanwhile waits for them too, because they may have newer writes. If the missing \
    replica will never return, set order.waitSeconds to 0 and remove log.isDurable in \
    every desired.yaml until the ring serves; the writes that only it has are then lost";
/// Appended to a sidecar's advice, which is written for Kubernetes.
const IN_OTHER_WORDS: &str = " (Without Kubernetes, the spec is desired.yaml, the store's image is \
    --store, and the volume is the node's directory `data`.)";

/// The report of a node; `None` if it does not answer.
pub fn of(node: &NodeDir) -> Option<NodeReport> {
    let site = node.site();
    let at = |host: &str| fetch(node.name(), host, site.ports.plain);
    // A node with a host name is asked on this machine first, so that it needs no DNS to start.
    let by_name = || (site.listen.is_unspecified()).then(|| at(&node.desired().node.host))?;
    at(&site.reachable().to_string()).or_else(by_name)
}

/// Fetches the report of the node `name`. Returns `None` if nothing answers at that address, or if
/// another program does.
pub(crate) fn fetch(name: &str, host: &str, port: u16) -> Option<NodeReport> {
    let mut addresses = (host, port).to_socket_addrs().ok()?;
    let mut stream = addresses.find_map(|it| TcpStream::connect_timeout(&it, TIMEOUT).ok())?;
    stream.set_read_timeout(Some(TIMEOUT)).ok()?;
    let request = b"GET /REST/v1/admin/info HTTP/1.0\r\nHost: node\r\n\r\n";
    stream.write_all(request).ok()?;
    let mut answer = String::new();
    stream.take(LARGEST).read_to_string(&mut answer).ok()?;
    let report: NodeReport = serde_json::from_str(answer.split_once("\r\n\r\n")?.1).ok()?;
    (report.node == name).then_some(report)
}

pub(crate) fn order(report: &NodeReport) -> Option<&OrderFacts> {
    report
        .engine
        .as_ref()?
        .order
        .as_ref()
        .filter(|it| it.wanted)
}

/// Whether the node accepts quorum requests, and counts towards their majority.
pub fn serves(report: &NodeReport) -> bool {
    is_ready(report) && order(report).is_none_or(|it| it.majority && it.admitted)
}

/// Whether the sidecar is ready, and the engine has learnt that the ring has leaders. The engine
/// learns that with its seeds, and refuses all keys until then.
fn is_ready(report: &NodeReport) -> bool {
    let desired = report.desired.as_ref().and_then(|it| it.order);
    report.ready && (order(report).is_some() || desired.is_none_or(|it| it.is_classical()))
}

pub(crate) fn is_proven(report: &NodeReport) -> bool {
    report.proof.kind != ProofKind::Unproven
}

pub(crate) fn permission(report: &NodeReport) -> Option<Permission> {
    report.unproven.as_ref()?.permission
}

/// Whether the sidecar still uses the configuration of an earlier start, because it has not
/// accepted the current `desired.yaml`.
pub(crate) fn lacks_document(report: &NodeReport) -> bool {
    let held = report.desired.as_ref();
    held.is_some_and(|it| it.pod_uid != report.pod_uid)
}

/// The node's state as shown to the user, without the many short steps of a start.
pub fn state(node: &NodeDir, report: Option<&NodeReport>) -> &'static str {
    let Some(report) = report else {
        let is_off = node.is_asked(Request::Off);
        return if is_off { "Switched off" } else { "Not ready" };
    };
    match order(report) {
        _ if report.warm_up.as_ref().is_some_and(|it| it.bytes_done > 0) => "Copying a replica",
        _ if !is_ready(report) => "Not ready",
        Some(order) if order.role == OrderRole::Classical => "Serving, still without leaders",
        Some(order) if !order.majority => "Serving, without a majority",
        Some(order) if order.role == OrderRole::Leader => "Serving, leader",
        _ => "Serving",
    }
}

/// The node's problems. Each is a pair: an identifier that stays the same while the problem lasts,
/// and a message.
pub fn troubles(node: &NodeDir, report: Option<&NodeReport>) -> Vec<(String, String)> {
    let own = |word: &str, text: &str| vec![(word.to_owned(), text.to_owned())];
    let report = match report {
        None if node.is_asked(Request::Off) => return Vec::new(),
        None => return own("Silent", "its sidecar does not answer: see its log"),
        Some(report) if lacks_document(report) => {
            return own(
                "Refused",
                "it has not accepted its desired.yaml: its sidecar's log says why",
            );
        }
        Some(report) => report,
    };
    let mut all = Vec::new();
    if !report.ready {
        all = own(&report.reason, &report.message);
    } else if let Some(order) = order(report).filter(|it| it.role == OrderRole::Classical) {
        let text = format!("its order has not begun, because {}", order.obstacle);
        all.extend((!order.obstacle.is_empty()).then(|| ("Classical".to_owned(), text)));
    } else if order(report).is_some_and(|it| !it.majority) {
        let text = format!(
            "this node cannot reach a majority of its replicas, which is normal for a moment in a failover. If it lasts, {NO_MAJORITY}"
        );
        all = own("NoMajority", &text);
    }
    let findings = report.findings.iter();
    all.extend(findings.map(|it| (it.reason.clone(), it.message.clone())));
    all.dedup_by(|one, other| one.0 == other.0);
    // Drop the message that a donor does not serve, because the `recovery` module explains the
    // cause better.
    all.retain(|(word, text)| !word.is_empty() && !text.contains("this node does not serve"));
    for (_, text) in &mut all {
        if ["spec.", "container", "resource"]
            .iter()
            .any(|it| text.contains(it))
        {
            text.push_str(IN_OTHER_WORDS);
        }
    }
    all
}
