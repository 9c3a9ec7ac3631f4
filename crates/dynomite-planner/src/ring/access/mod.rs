//! Decides which access settings (passwords, users and TLS) the operator sends to the nodes, and
//! checks whether each node enforces them.
//!
//! A new node gets no configuration at all until the access settings are known, unless its ring has
//! already served without passwords or TLS. Nodes start to refuse peers without TLS only once no
//! peer connection is in plaintext.

mod goal;
pub(crate) mod past;
mod record;

use dynomite_api::contract::{AccessFacts, NodeAccess, NodeReport};

use super::Node;
use super::recreated_ring::has_served_itself;
use crate::observed::{Observed, Seen, SourceObject};
use crate::spec::{Cluster, SourceName};

pub(crate) use goal::{Goal, ServerCertificate, UserLine, Users};
pub(crate) use record::{AccessProgress, AccessRecord, Binding};

/// The key under which a Secret stores the access record: the ring's passwords and certificates,
/// and the progress of their rotation.
pub(crate) const RECORD_ENTRY: &str = "record.json";

#[derive(Clone, Debug, Default)]
pub(crate) enum RingAccess {
    /// The ring requires neither passwords nor TLS, so it has no access record and needs none.
    #[default]
    Open,
    /// The spec asks for passwords or TLS, but the operator has not written the access record yet.
    Unrecorded,
    /// The access record cannot be used. The text says why.
    Unknown(String),
    /// The access record, and the settings for the nodes that are derived from it.
    Recorded(Box<(AccessRecord, NodeAccess)>),
}

impl RingAccess {
    pub(crate) fn new(cluster: &Cluster, observed: &Observed) -> Self {
        let Some(sources) = &observed.access else {
            return Self::Open;
        };
        if let Some(why) = cluster.undecided_access() {
            return Self::Unknown(why);
        }
        if !cluster.has_access() && !was_closed(cluster, observed) {
            return Self::Open;
        }
        let name = SourceName::secret(cluster.access_record());
        let secret = match sources.get(&name) {
            Ok(Some(secret)) if secret.is_ours(cluster) => secret,
            Ok(Some(_)) => {
                return Self::Unknown(format!(
                    "{name} is needed and does not belong to this ring: if it stays, remove or rename it"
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
                "{name} cannot be used, because {why}: delete it, and the ring applies its spec at once, without an overlap"
            )),
        }
    }

    pub(crate) fn record(&self) -> Option<&AccessRecord> {
        match self {
            Self::Recorded(recorded) => Some(&recorded.0),
            _ => None,
        }
    }

    /// The ID of the access settings that the nodes should have; `None` while it is unknown.
    pub(super) fn id(&self) -> Option<&str> {
        match self {
            Self::Open => Some(""),
            Self::Recorded(recorded) => Some(&recorded.1.id),
            Self::Unrecorded | Self::Unknown(_) => None,
        }
    }

    /// The access settings that the operator sends to a node; `None` leaves the node's settings
    /// unchanged.
    pub(crate) fn for_node(&self, report: &NodeReport) -> Option<NodeAccess> {
        match self {
            Self::Recorded(recorded) => Some(recorded.1.clone()),
            Self::Open if holds_access(report) => Some(NodeAccess::default()),
            _ => None,
        }
    }

    /// Whether the operator must not send a node its configuration yet, because the node would
    /// start without access control.
    pub(crate) fn holds_back(
        &self,
        cluster: &Cluster,
        observed: &Observed,
        report: &NodeReport,
    ) -> bool {
        self.id().is_none() && !holds_access(report) && !was_open(cluster, observed)
            || awaits_policy(cluster, observed)
    }

    fn needs_access_file(&self) -> bool {
        matches!(self, Self::Recorded(recorded) if recorded.1.needs_access_file())
    }

    /// Whether a node may still enforce outdated access settings. An unreachable pod can count too,
    /// because it may still have client connections.
    pub(crate) fn may_be_outdated(&self, node: &Node<'_>) -> bool {
        if node.report.is_err() {
            let has_changed = self.record().is_some_and(|it| it.unconfirmed.is_some());
            return has_changed && node.address().is_some();
        }
        !matches!(self.following(node), Following::Yes | Following::Away)
    }

    pub(crate) fn following(&self, node: &Node<'_>) -> Following {
        let late_if = |is_late| {
            if is_late {
                Following::NotYet
            } else {
                Following::Away
            }
        };
        let Ok(report) = node.report else {
            // Count an unreachable pod as not updated if it is still in the Services, because it
            // may be serving with any settings.
            return late_if(node.pod_ready());
        };
        let Some(id) = self.id() else {
            return Following::NotYet;
        };
        let Some(engine) = &report.engine else {
            return late_if(report.ready);
        };
        match (&engine.access, held_id(report)) {
            _ if report.desired.is_none() => Following::Away,
            (Some(facts), _) if facts.id == id => Following::Yes,
            (Some(AccessFacts { refused: Some(why), .. }), Some(held)) if held == id => {
                Following::Cannot(format!("its engine refuses the settings: {why}"))
            }
            (Some(_), Some(_)) => Following::NotYet,
            _ if id.is_empty() => Following::Yes,
            (None, Some(held)) if !self.needs_access_file() => {
                if held == id { Following::Yes } else { Following::NotYet }
            }
            (_, None) => Following::Cannot(
                "its pod is older than the operator, so approve its upgrade with the command of UpgradeAwaitsApproval"
                    .to_owned(),
            ),
            (None, _) => Following::Cannot(
                "its engine supports neither passwords nor TLS, so remove spec.dynomite.image or set a newer image"
                    .to_owned(),
            ),
        }
    }
}

fn held_id(report: &NodeReport) -> Option<&str> {
    report.desired.as_ref()?.access.as_deref()
}

/// Whether the status and the nodes show that the ring has served without passwords or TLS. Only
/// such a ring introduces them gradually. Any other ring requires them from the start. So if the
/// Secret with the saved access settings is lost, a secured ring never becomes unsecured.
pub(crate) fn was_open(cluster: &Cluster, observed: &Observed) -> bool {
    cluster.served_since.is_some() && !was_closed(cluster, observed)
}

/// Whether anything shows that the ring requires a password or TLS. Several sources are checked,
/// because the status may be lost and nodes may be unreachable.
fn was_closed(cluster: &Cluster, observed: &Observed) -> bool {
    let mut reports = observed.reports.values().filter_map(Seen::known);
    let binding = own_object(cluster, observed, &SourceName::secret(cluster.app_secret()));
    let entry = |key: &str| Some(binding?.entries.get(key)?.reveal());
    cluster.status_access.is_some()
        || reports.any(holds_access)
        || entry("password").is_some()
        || entry("ssl") == Some("true")
}

/// Whether a new ring must wait because its `NetworkPolicy` does not exist yet. A ring that has
/// served does not wait, and still starts replacement nodes, because its other nodes are exposed
/// anyway.
pub(crate) fn awaits_policy(cluster: &Cluster, observed: &Observed) -> bool {
    let settings = cluster.spec.network_policy.as_ref();
    settings.is_some_and(|policy| policy.enabled)
        && observed.access.is_some()
        && own_object(cluster, observed, &cluster.policy_source()).is_none()
        && has_served_itself(cluster, observed) != Some(true)
}

/// Returns the named object, if it is known to exist and to belong to this ring.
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

/// Whether a node enforces the ring's current access settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Following {
    /// The node's engine enforces the settings.
    Yes,
    /// The engine is not running. When it starts, it gets the settings that the sidecar has then.
    Away,
    /// The node has not confirmed the settings yet.
    NotYet,
    /// The node cannot enforce the settings until something is changed. The text says what.
    Cannot(String),
}
