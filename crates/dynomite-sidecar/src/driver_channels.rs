//! How servers and launcher clients talk to the driver, the task that runs the node's state
//! machine. They send it [`Input`]s, and read the [`SidecarView`] that it publishes.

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

/// Inputs that may queue for the driver. A sender waits while the queue is full.
pub const INPUT_QUEUE: usize = 256;

/// The outcome of saving the node's state record to disk. Several callers may wait for the same
/// save.
pub(crate) type SaveResult = Result<(), Arc<io::Error>>;

#[derive(Debug)]
pub enum Input {
    /// A new desired document. The reply is the report after the document was accepted, or the
    /// refusal.
    Desired(
        Box<NodeDesired>,
        oneshot::Sender<Result<NodeReport, RefusedDesired>>,
    ),
    /// The operator has asked for the report, which shows that the operator is running.
    OperatorHeard,
    Process(ProcessName, ProcessEvent),
    /// A peer wants to copy or query this node's store. The flag says that its copy has begun, so
    /// the store has forked already.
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
    /// This node's tunnel could not reach its donor, or was refused by it.
    DonorRefused {
        donor: String,
        /// The reason; the donor's own text if it sent one.
        why: String,
    },
    /// The data volume is too small for a copy of the donor.
    NoRoomForCopy(String),
    /// A request to the Dynomite-manager API stops or starts a process. The string is the caller's
    /// name. The reply is sent once the change is saved.
    ProcessCall(ProcessCall, String, oneshot::Sender<SaveResult>),
    /// A readiness probe was answered with "not ready".
    NotReadySeen,
    /// The previous sidecar process was OOM-killed.
    OutOfMemory,
    Terminate,
}

/// Why a desired document was refused, and the node's current report.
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

/// The node's state, which the driver publishes through a `watch`.
#[derive(Clone, Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is the answer to a question of its own"
)]
pub struct SidecarView {
    pub report: NodeReport,
    pub desired: Option<Arc<NodeDesired>>,
    /// `/startupz`: the other containers may start.
    pub started: bool,
    /// `/readyz`.
    pub ready: bool,
    /// `/livez`.
    pub live: bool,
    /// The node that this node copies. The tunnel connects only to this donor, and drops its
    /// streams when the donor changes.
    pub donor: Option<Donor>,
    /// Whether peers may copy this node. Their streams are closed at once when this turns false,
    /// because from then on the store's data may be incomplete.
    pub donates: bool,
    /// Whether the peers in the desired document may be served to the engine as its seed list.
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
