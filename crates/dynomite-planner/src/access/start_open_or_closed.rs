//! The access in the nodes' documents. A new node waits for it, unless its ring has served open.

use dynomite_api::contract::{NodeAccess, NodeReport};

use super::rotation_overlap::AccessRecord;
use super::source_objects::{SourceName, SourceObject};
use crate::observed::{Observed, Seen};
use crate::recreated_ring::has_served_itself;
use crate::spec_validation::Cluster;

/// The entry of the record in its Secret.
pub(super) const RECORD_ENTRY: &str = "record.json";

#[derive(Clone, Debug, Default)]
pub(crate) enum RingAccess {
    /// The ring has no record and needs none.
    #[default]
    Open,
    /// The spec asks for passwords or TLS, and there is no record yet.
    Unrecorded,
    /// The record cannot be used, and why.
    Unknown(String),
    /// The record, and what it tells the nodes.
    Recorded(Box<(AccessRecord, NodeAccess)>),
}

impl RingAccess {
    pub(crate) fn new(cluster: &Cluster, observed: &Observed) -> Self {
        let sources = observed.access.as_ref();
        let Some(sources) =
            sources.filter(|_| cluster.has_access() || was_closed(cluster, observed))
        else {
            return Self::Open;
        };
        let name = SourceName::secret(cluster.access_record());
        let secret = match sources.get(&name) {
            Ok(Some(secret)) if secret.is_ours(cluster) => secret,
            Ok(Some(_)) => {
                return Self::Unknown(format!(
                    "{name} is needed and is not of this ring: if it stays, remove or rename it"
                ));
            }
            Ok(None) if cluster.has_access() => return Self::Unrecorded,
            Ok(None) => return Self::Open,
            Err(why) => return Self::Unknown(why),
        };
        let text = secret.entries.get(RECORD_ENTRY);
        match AccessRecord::parse(text.map_or("", |text| text.reveal())) {
            Ok(record) => {
                let for_nodes = record.for_nodes();
                Self::Recorded(Box::new((record, for_nodes)))
            }
            Err(why) => Self::Unknown(format!(
                "{name} cannot be used, because {why}: delete it, and the ring takes its spec at once, without an overlap"
            )),
        }
    }

    pub(super) fn record(&self) -> Option<&AccessRecord> {
        match self {
            Self::Recorded(recorded) => Some(&recorded.0),
            _ => None,
        }
    }

    /// The id that the nodes should have; `None` while it is unknown.
    pub(super) fn id(&self) -> Option<&str> {
        match self {
            Self::Open => Some(""),
            Self::Recorded(recorded) => Some(&recorded.1.id),
            Self::Unrecorded | Self::Unknown(_) => None,
        }
    }

    /// The access for a node's document; `None` leaves the node as it is.
    pub(crate) fn for_node(&self, report: &NodeReport) -> Option<NodeAccess> {
        match self {
            Self::Recorded(recorded) => Some(recorded.1.clone()),
            Self::Open if holds_access(report) => Some(NodeAccess::default()),
            _ => None,
        }
    }

    /// Whether a node must get no document yet, because it would start open to all.
    pub(crate) fn holds_back(
        &self,
        cluster: &Cluster,
        observed: &Observed,
        report: &NodeReport,
    ) -> bool {
        self.id().is_none() && !holds_access(report) && !was_open(cluster, observed)
            || awaits_policy(cluster, observed)
    }
}

pub(super) fn held_id(report: &NodeReport) -> Option<&str> {
    report.desired.as_ref()?.access.as_deref()
}

/// Whether the ring has served open to all, by its status and by its nodes. Only such a ring is closed
/// in steps. Any other begins closed, so a lost record opens nothing.
pub(super) fn was_open(cluster: &Cluster, observed: &Observed) -> bool {
    cluster.served_since.is_some() && !was_closed(cluster, observed)
}

/// Whether anything shows that the ring demands a password or TLS. A status may be lost, and nodes
/// may be silent.
fn was_closed(cluster: &Cluster, observed: &Observed) -> bool {
    let mut reports = observed.reports.values().filter_map(Seen::known);
    let binding = own_object(cluster, observed, &SourceName::secret(cluster.app_secret()));
    let entry = |key: &str| Some(binding?.entries.get(key)?.reveal());
    cluster.status_access.is_some()
        || reports.any(holds_access)
        || entry("password").is_some()
        || entry("ssl") == Some("true")
}

/// Whether a new ring would begin without its `NetworkPolicy`. A ring that has served goes on
/// healing, because its other nodes are reachable anyway.
pub(super) fn awaits_policy(cluster: &Cluster, observed: &Observed) -> bool {
    let settings = cluster.spec.network_policy.as_ref();
    settings.is_some_and(|policy| policy.enabled)
        && observed.access.is_some()
        && own_object(cluster, observed, &cluster.policy_source()).is_none()
        && has_served_itself(cluster, observed) != Some(true)
}

/// An object that is known to exist, and to belong to this ring.
fn own_object<'a>(
    cluster: &Cluster,
    observed: &'a Observed,
    name: &SourceName,
) -> Option<&'a SourceObject> {
    let object = observed.access.as_ref()?.get(name).ok()?;
    object.filter(|object| object.is_ours(cluster))
}

fn holds_access(report: &NodeReport) -> bool {
    held_id(report).is_some_and(|id| !id.is_empty())
}
