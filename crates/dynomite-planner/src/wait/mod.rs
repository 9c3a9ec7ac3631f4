//! Defines `Wait`, which says why a planner step cannot proceed. Each `Wait` has a reason for the
//! status conditions, and a message for users.

mod leave_refusal;

use dynomite_api::Token;
use dynomite_api::contract::FINDING_SETTING_REFUSED;
use jiff::Timestamp;

use crate::reason;
use crate::spec::ObjectKind;

pub use leave_refusal::LeaveRefusal;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wait {
    /// The general case, for which the planner step supplies its own reason and message. A separate
    /// variant is needed only if other code examines it, or if several steps report it.
    Notice(Notice),
    Paused,
    /// A restore is replacing the ring's data.
    Restoring {
        restore: String,
        message: String,
        /// Whether the restore cannot continue until an administrator acts.
        for_person: bool,
    },
    /// An object of another owner has a name that the ring needs.
    NameTaken {
        kind: ObjectKind,
        name: String,
        /// A phrase that describes the owner.
        owner: String,
    },
    /// An object of a deleted cluster of the same name has not been garbage-collected yet.
    PreviousOwner {
        kind: ObjectKind,
        name: String,
    },
    /// The token that is recorded for a node contradicts the spec or another record.
    TokenMismatch {
        node: String,
        /// The recorded token, and where it is recorded.
        recorded: String,
        wanted: String,
    },
    /// The operator could not get a node's report.
    ReportUnknown {
        node: String,
        why: String,
    },
    /// A node's sidecar rejects the configuration that the operator has sent.
    DocumentRefused {
        node: String,
        /// The node's error message.
        why: String,
        remedy: String,
    },
    /// Something outside the ring keeps a pod from running.
    Blocked {
        rack: String,
        node: String,
        /// The reason, in `CamelCase`.
        reason: &'static str,
        /// The problem and how to fix it.
        message: String,
    },
    /// A pod is coming up.
    Starting {
        node: String,
        /// Why the pod is not ready.
        message: String,
    },
    /// A node reports the phase `Failed`, and is retrying.
    NodeFailed {
        node: String,
        /// The node's error message.
        message: String,
    },
    /// No replica of a token has proven data, and an administrator must decide which data serves.
    NoProvenReplica(Box<Lost>),
    MayNotLeave {
        node: String,
        refusal: LeaveRefusal,
    },
    /// A rack was removed from the spec, but the other racks cannot do without it yet.
    RackStays {
        /// The name of the rack's `StatefulSet`.
        set: String,
        refusal: LeaveRefusal,
    },
    /// A node must be replaced with a new pod and an empty volume, but that is not safe yet.
    MayNotReplace {
        node: String,
        /// Why the node must be replaced.
        why: String,
        refusal: LeaveRefusal,
        /// The command that forces the replacement; `None` while waiting can help.
        command: Option<String>,
    },
    /// A node has been unreachable for a long time, and only an administrator knows whether it will
    /// return.
    Silent {
        node: String,
        host: String,
        /// The command that replaces the node, or deletes its rack if that rack is being removed.
        command: String,
    },
    /// A node is disconnected from another node, `coordinator`, which forwards client writes to it.
    /// The node's replicas are still connected to that node.
    CutOff {
        node: String,
        coordinator: String,
    },
    /// The `StatefulSet` controller has not yet seen the newest spec.
    RevisionPending {
        name: String,
    },
    /// Some settings of the spec are ignored, because the store or the engine would not start with
    /// them.
    SettingRefused {
        /// Which settings are left out, why, and what to do.
        message: String,
    },
    /// A pod is being resized in place.
    Resizing {
        node: String,
        message: String,
    },
    /// Pods of a deleted cluster, or of a removed rack, are still terminating.
    PodsLeaving {
        pods: Vec<String>,
    },
}

impl Wait {
    /// The `CamelCase` reason for conditions, from the module `reason`.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Notice(notice) => notice.reason,
            Self::Paused => reason::PAUSED,
            Self::Restoring { .. } => reason::RESTORING,
            Self::NameTaken { .. } => reason::NAME_TAKEN,
            Self::PreviousOwner { .. } => reason::PREVIOUS_OWNER,
            Self::TokenMismatch { .. } => reason::TOKEN_MISMATCH,
            Self::ReportUnknown { .. } => reason::NODE_UNKNOWN,
            Self::DocumentRefused { .. } => reason::DOCUMENT_REFUSED,
            Self::Blocked { reason, .. } => reason,
            Self::Starting { .. } => reason::NODE_STARTING,
            Self::NodeFailed { .. } => reason::NODE_FAILED,
            Self::NoProvenReplica(_) => reason::NO_PROVEN_REPLICA,
            Self::MayNotLeave { refusal, .. }
            | Self::RackStays { refusal, .. }
            | Self::MayNotReplace { refusal, .. } => refusal.reason(),
            Self::Silent { .. } => reason::NODE_SILENT,
            Self::CutOff { .. } => reason::NODE_CUT_OFF,
            Self::RevisionPending { .. } => reason::REVISION_PENDING,
            Self::SettingRefused { .. } => FINDING_SETTING_REFUSED,
            Self::Resizing { .. } => reason::RESIZING,
            Self::PodsLeaving { .. } => reason::PODS_LEAVING,
        }
    }

    /// The message for users, including the fix. It must not change while the cause lasts, because
    /// each new message causes another Event.
    pub fn message(&self) -> String {
        match self {
            Self::Notice(notice) => notice.message.clone(),
            Self::Paused => "spec.paused is true: set it to false to continue".to_owned(),
            Self::Restoring {
                restore, message, ..
            } if message.is_empty() => {
                format!("DynomiteRestore {restore} is under way")
            }
            Self::Restoring {
                restore, message, ..
            } => {
                format!("DynomiteRestore {restore} is under way: {message}")
            }
            Self::NameTaken {
                kind: kind @ (ObjectKind::PersistentVolumeClaim | ObjectKind::StatefulSet),
                name,
                owner,
            } => format!(
                "{} {name} is needed and {owner}: give this cluster or its rack another name, because removing that object can lose its data",
                kind.name()
            ),
            Self::NameTaken { kind, name, owner } => format!(
                "{} {name} is needed and {owner}: remove or rename it, or give this cluster another name",
                kind.name()
            ),
            Self::PreviousOwner { kind, name } => format!(
                "{} {name} of an earlier owner is still being removed; if it stays, delete it",
                kind.name()
            ),
            Self::TokenMismatch {
                node,
                recorded,
                wanted,
            } => format!(
                "node {node} has token {recorded}, but it should be {wanted}: a node's token cannot change; declare the racks and tokens as they were"
            ),
            Self::ReportUnknown { node, why } => {
                format!("node {node} does not answer the operator: {why}")
            }
            Self::DocumentRefused { node, why, remedy } => format!(
                "node {node} rejected its new configuration and keeps the old one: {why}. {remedy}"
            ),
            Self::Blocked { node, message, .. } => format!("node {node}: {message}"),
            Self::Starting { node, message } => {
                format!("node {node} does not serve yet: {message}")
            }
            Self::NodeFailed { node, message } => format!("node {node} tries again: {message}"),
            Self::NoProvenReplica(lost) => lost.message(),
            Self::MayNotLeave { node, refusal } => {
                format!("node {node} is to be replaced and may not leave yet: {refusal}")
            }
            Self::RackStays { set, refusal } => format!(
                "StatefulSet {set} belongs to a rack that was removed from the spec, and stays until the other racks can do without it: {refusal}"
            ),
            Self::MayNotReplace {
                node,
                why,
                refusal,
                command: None,
            } => format!("node {node} is to be replaced ({why}) but not yet: {refusal}"),
            Self::MayNotReplace {
                node,
                why,
                refusal,
                command: Some(command),
            } => format!(
                "node {node} is to be replaced ({why}) but not yet: {refusal}. To replace it anyway, and lose what only it has: {command}"
            ),
            Self::Silent {
                node,
                host,
                command,
            } => format!(
                "node {node} has been unreachable for some minutes, and only you know whether Kubernetes node {host} comes back. If it does not, you lose the writes that only this node has. Then delete that Kubernetes node or taint it with node.kubernetes.io/out-of-service=nodeshutdown:NoExecute, or act on this node alone: {command}"
            ),
            Self::CutOff { node, coordinator } => format!(
                "node {node} is disconnected from node {coordinator}, although its replicas are connected: check the network between the two; the node is repaired when the connection returns"
            ),
            Self::RevisionPending { name } => {
                format!("StatefulSet {name} has not processed its latest spec yet")
            }
            Self::SettingRefused { message } | Self::Resizing { message, .. } => message.clone(),
            Self::PodsLeaving { pods } => {
                format!("pods are still terminating: {}", pods.join(", "))
            }
        }
    }

    /// The node that has a problem, if any. `None` for a node that only needs time, for example to
    /// start.
    pub fn wrong_with(&self) -> Option<&str> {
        match self {
            Self::Notice(notice) => notice.node.as_deref(),
            Self::ReportUnknown { node, .. }
            | Self::Blocked { node, .. }
            | Self::NodeFailed { node, .. }
            | Self::DocumentRefused { node, .. }
            | Self::MayNotReplace { node, .. }
            | Self::Silent { node, .. }
            | Self::CutOff { node, .. } => Some(node),
            _ => None,
        }
    }
}

/// Describes a token of which no replica has a proof. It has the facts that an administrator needs
/// to choose the replica whose data will be served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lost {
    pub token: Token,
    /// The node that the operator proposes because it has the freshest data, and its pod's UID.
    pub proposal: Option<(String, String)>,
    /// Until when that node accepted writes, by the operator's clock, if that is known.
    pub until: Option<Timestamp>,
    /// Whether every volume is empty, although the ring has served.
    pub empty: bool,
    /// The last completed backup of the ring.
    pub backup: Option<String>,
    /// Nodes whose clocks are off by minutes. The operator corrects the times that they report for
    /// that offset.
    pub corrected: Vec<String>,
    /// Nodes that served later than the proposed node, but have empty stores now.
    pub emptied: Vec<String>,
    /// Missing replicas that may have fresher data.
    pub unheard: Vec<String>,
    /// The command that accepts the data of the proposed node.
    pub command: String,
}

impl Lost {
    fn message(&self) -> String {
        let begin = format!("no node of token {} has proven data", self.token);
        let Some((node, _)) = &self.proposal else {
            return format!(
                "{begin}, and no store of it starts: {}; for the cause on each node, see status.racks[].nodes[].findings",
                self.unheard.join(", ")
            );
        };
        let backup = self.backup.as_ref().map(|backup| {
            format!(
                " To have the data of the last completed backup, {backup}, and lose the later writes: create a DynomiteRestore with spec.nodes [{node}]."
            )
        });
        let backup = backup.unwrap_or_default();
        let (command, known) = (&self.command, self.known(node));
        if self.empty {
            return format!(
                "{begin}; {known}.{backup} To start empty, and lose the earlier data: {command}"
            );
        }
        format!(
            "{begin}; {known}.{backup} To serve what node {node} has, and lose what it lacks: {command}"
        )
    }

    /// Describes the proposed node and the missing replicas.
    fn known(&self, node: &str) -> String {
        let but_for = if self.emptied.is_empty() {
            String::new()
        } else {
            let names = self.emptied.join(", ");
            format!(" (except nodes with empty stores now: {names})")
        };
        let clocks = if self.corrected.is_empty() {
            String::new()
        } else {
            let names = self.corrected.join(", ");
            format!(" (the clock of {names} is minutes off, which is corrected for)")
        };
        let served = match self.until {
            _ if self.empty => {
                "every volume that was found is empty, although the ring has served".to_owned()
            }
            Some(until) => format!("node {node} served last, until {until}{but_for}{clocks}"),
            None => {
                format!("no node has noted when it served, and node {node} has most keys{but_for}")
            }
        };
        if self.unheard.is_empty() {
            return served;
        }
        let names = self.unheard.join(", ");
        format!(
            "of the reachable stores, {served}. NOT reachable, and may have fresher data: \
             {names}; bring them back first if you can. Quorum requests may wait for them even \
             after your decision (docs/runbooks/no-proven-replica.md)"
        )
    }
}

/// A general kind of `Wait` that carries its own reason and message for users. That way the text
/// stays next to the code that detects the problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The `CamelCase` reason for conditions, from the module `reason`.
    pub reason: &'static str,
    /// What is wrong, where, and how to fix it. The text must not change while the cause lasts,
    /// because each new message causes another Event.
    pub message: String,
    /// The node that has the problem.
    pub node: Option<String>,
    pub weight: Weight,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Weight {
    /// The notice is only information: the ring still matches its spec.
    Informs,
    /// The operator continues on its own once the cause is gone.
    Waits,
    /// The operator cannot continue until an administrator acts.
    AsksPerson,
}

impl Notice {
    /// Creates a notice that is about no particular node. `weight` is its severity.
    pub(crate) fn new(weight: Weight, reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
            node: None,
            weight,
        }
    }

    pub(crate) fn informs(reason: &'static str, message: impl Into<String>) -> Self {
        Self::new(Weight::Informs, reason, message)
    }

    pub(crate) fn waits(reason: &'static str, message: impl Into<String>) -> Self {
        Self::new(Weight::Waits, reason, message)
    }

    pub(crate) fn asks_person(reason: &'static str, message: impl Into<String>) -> Self {
        Self::new(Weight::AsksPerson, reason, message)
    }

    pub(crate) fn about(mut self, node: &str) -> Self {
        self.node = Some(node.to_owned());
        self
    }
}

impl From<Notice> for Wait {
    fn from(notice: Notice) -> Self {
        Self::Notice(notice)
    }
}
