//! Defines how the sidecar's other tasks talk to the *driver*, its main loop, which runs the node's
//! state machine. The tasks send [`Input`]s to the driver, and read the [`SidecarView`] that it
//! publishes.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use dynomite_api::Token;
use dynomite_api::contract::{Donor, NodeDesired, NodeReport};
use dynomite_lifecycle::{CopyRefusal, DesiredRefusal, ProcessCall};
pub use dynomite_lifecycle::{ProcessEvent, ProcessName};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::site::Site;
use crate::store::{self, Store};

/// How many inputs may queue for the sidecar's main loop. A sender waits while the queue is full.
pub const INPUT_QUEUE: usize = 256;

/// The outcome of saving the node's state to disk. The error is in an `Arc` because several callers
/// may wait for the same save.
pub(crate) type SaveResult = Result<(), Arc<io::Error>>;

#[derive(Debug)]
pub enum Input {
    /// The operator has sent a new configuration (desired document). The reply is the node's report
    /// after it has accepted the document, or the reason for refusing the document.
    Desired(
        Box<NodeDesired>,
        oneshot::Sender<Result<NodeReport, RefusedDesired>>,
    ),
    /// The operator has asked for the report, which shows that the operator is running.
    OperatorHeard,
    Process(ProcessName, ProcessEvent),
    /// A peer wants to copy or query this node's store. The flag is true if the peer's copy has
    /// already begun, so that the store has forked already.
    Replication(
        ReplicationAsk,
        bool,
        oneshot::Sender<Result<(), CopyRefusal>>,
    ),
    /// Like `Replication`, but from a node of a linked datacenter.
    RemoteReplication(
        ReplicationAsk,
        bool,
        oneshot::Sender<Result<(), CopyRefusal>>,
    ),
    /// This node could not reach its donor, or the donor refused the connection.
    DonorRefused {
        donor: String,
        /// The reason; the donor's own text if it sent one.
        why: String,
    },
    /// The data volume is too small for a copy of the donor.
    NoRoomForCopy(String),
    /// A caller wants to stop or start a process, through the REST API that imitates Netflix's
    /// sidecar (Dynomite-manager). The string is the caller's name. The reply is sent once the
    /// change is saved.
    ProcessCall(ProcessCall, String, oneshot::Sender<SaveResult>),
    /// A readiness probe was answered with "not ready".
    NotReadySeen,
    /// The previous sidecar process was OOM-killed.
    OutOfMemory,
    Terminate,
}

/// Why the node refused the operator's configuration (desired document), and the node's current
/// report.
#[derive(Debug)]
pub struct RefusedDesired {
    pub(crate) why: DesiredRefusal,
    /// The node's report, for the body of the 409 response.
    pub(crate) report: NodeReport,
}

/// The identity that a peer states in its requests.
#[derive(Clone, Debug)]
pub struct ReplicationAsk {
    pub(crate) node: String,
    pub(crate) cluster_uid: String,
    /// The peer's token, which must be this node's own.
    pub(crate) token: Token,
}

/// The node's current state. The sidecar's main loop publishes it to the other tasks through a
/// `watch` channel.
#[derive(Clone, Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is the answer to a question of its own"
)]
pub struct SidecarView {
    pub report: NodeReport,
    pub desired: Option<Arc<NodeDesired>>,
    /// The result of the startup probe `/startupz`: whether the other containers may start.
    pub started: bool,
    /// The result of the readiness probe `/readyz`.
    pub ready: bool,
    /// The result of the liveness probe `/livez`.
    pub live: bool,
    /// The node from which this node copies its data. The sidecar relays the store's replication
    /// connections only to this donor, and closes them when the donor changes.
    pub donor: Option<Donor>,
    /// Whether peers may copy this node's data. When this turns false, their replication streams
    /// are closed at once, because from then on the store's data may be incomplete.
    pub donates: bool,
    /// Whether the sidecar may give the engine its list of peers (the seeds) from the operator's
    /// configuration.
    pub serves_seeds: bool,
    /// Where this node's store can be reached now.
    pub store_socket: PathBuf,
    /// When the operator last called.
    pub operator_heard_at: Option<Instant>,
    pub started_at: Instant,
}

impl SidecarView {
    pub(crate) fn store(&self) -> &'static dyn Store {
        store::of_node(self.desired.as_deref())
    }

    pub fn empty(site: &Site) -> Self {
        let version = env!("CARGO_PKG_VERSION");
        Self {
            report: NodeReport::new(&site.node, &site.pod_uid, version, jiff::Timestamp::now()),
            desired: None,
            started: false,
            ready: false,
            live: true,
            donor: None,
            donates: false,
            serves_seeds: false,
            store_socket: site.store_private_socket(),
            operator_heard_at: None,
            started_at: Instant::now(),
        }
    }
}
