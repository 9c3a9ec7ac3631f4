//! Defines the events that the lifecycle's state machine handles. They come from the store, the
//! engine, the donor, the operator and the *launchers*. A launcher is the parent process of the
//! store or the engine, and starts and stops it for the sidecar.

use std::time::Duration;

use dynomite_api::contract::{
    CutPoint, EngineFacts, NodeDesired, NodeReport, OrderFacts, StoreFacts, StoredPosition,
};
use dynomite_protocol::store::Modules;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ProcessName {
    /// The store: `redis-server` or a similar server.
    Store,
    Engine,
}

impl ProcessName {
    /// The name of the process, as used in its launcher's command `launch <name>` and socket
    /// `<name>.sock`.
    pub fn name(self) -> &'static str {
        self.container().name()
    }

    pub(crate) fn container(self) -> Container {
        match self {
            Self::Store => Container::Store,
            Self::Engine => Container::Engine,
        }
    }
}

/// A container of the node's pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Container {
    Store,
    Engine,
    Sidecar,
}

impl Container {
    pub const ALL: [Self; 3] = [Self::Store, Self::Engine, Self::Sidecar];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Store => "store",
            Self::Engine => "dynomite",
            Self::Sidecar => "sidecar",
        }
    }

    /// The field of the DynomiteCluster that sets the container's resource requests and limits.
    pub(crate) fn resources(self) -> &'static str {
        match self {
            Self::Store => "spec.store.resources",
            Self::Engine => "spec.dynomite.resources",
            Self::Sidecar => "spec.pod.sidecarResources",
        }
    }
}

/// A resource that a process has been short of in the last few seconds, as measured in its
/// container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Shortage {
    /// The process has mostly waited for CPU, because its container's CPU limit throttles it.
    Throttled,
    /// The process has mostly waited for CPU, because its machine is busy.
    Contended,
    /// Like `Contended`, but the program has waited nearly all the time.
    Starved,
    /// The kernel evicts pages that the program needs, or kills the program's children.
    Memory,
}

/// How a launcher (the parent of the store or the engine) describes a successful exit of its
/// process.
pub(crate) const CLEAN_EXIT: &str = "exit status 0";
/// In the description of an exit, the text before the number of the signal that killed the process.
/// Older releases report the signal only through this text.
pub const KILLED_BY: &str = "killed by signal";
/// The suffix of an exit's description after a SIGKILL that the sidecar did not request.
pub const MEMORY_SUSPECTED: &str = "out of memory is the usual cause";
/// The suffix of the exit description after a SIGKILL that the kernel has counted as an OOM kill.
pub const MEMORY_EXHAUSTED: &str = "it ran out of memory";

/// A message from a launcher about its child process, which is the store or the engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProcessEvent {
    LauncherUp {
        /// Whether the process is already running. If so, `Started` follows at once. Otherwise the
        /// launcher waits for the command to start it.
        running: bool,
    },
    Started {
        /// Its process id, in its own container.
        pid: u32,
        /// An ID for this run of the process. It differs for every start, also across restarts of
        /// the container. A restarted sidecar gets the same ID for a process that kept running.
        incarnation: String,
        starts: u64,
    },
    /// The process exited, or could not be started at all.
    Exited {
        /// The exit description: `exit status 1`, `cannot start: ...`, or [`KILLED_BY`] and a
        /// number.
        how: String,
    },
    /// The container got SIGTERM. The launcher (the parent process) keeps the store or engine
    /// running until the sidecar tells it to stop.
    Terminating,
    /// The connection to the launcher is lost, so the state of its process is unknown.
    LauncherGone,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreObservation {
    Facts(Box<StoreInfo>),
    /// Nothing listens at the store's socket.
    Unreachable {
        why: String,
    },
    Slow,
    /// The store did not answer in time, but its main thread is doing work.
    Working,
    /// The store answered `BUSY`.
    RunsScript,
}

/// The store's answers to `PING` and `INFO`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each answers a question of its own"
)]
pub struct StoreInfo {
    pub facts: StoreFacts,
    /// Whether no database holds a key. If the ring has a home datacenter, the databases that the
    /// engine reserves for itself do not count.
    pub empty: bool,
    pub all_keys: u64,
    /// Whether the store is a Redis replica of its own engine, which streams the leader's writes to
    /// it. `facts` then reports its role as primary.
    pub is_fed: bool,
    /// Whether the data that the store has copied from a donor is also in its files. A store
    /// rewrites its append-only file after a copy. If it exits before that, it loads the older data
    /// at its next start.
    pub durable: bool,
    /// Whether a disk write has failed, after which the store accepts no writes until it restarts.
    /// The restart loses nothing, because its files hold all of its data.
    pub needs_restart: bool,
    /// The log position that is saved in the store's data. The sidecar reads it only while the node
    /// has no proof. It may have been copied from a donor together with the data.
    pub applied_position: StoredPosition,
    /// The number of changes since the last snapshot. It grows while writes arrive.
    pub changes: u64,
    pub saving: bool,
    /// When the store last saved a snapshot, in Unix seconds by its own clock.
    pub saved_at: Option<u64>,
    /// Whether the last rewrite of the append-only file failed.
    pub log_failed: bool,
    /// The sizes of the store's append-only file; `None` if it keeps none.
    pub append_file: Option<AppendFile>,
    /// How many writes the store has refused for lack of memory since its start.
    pub refused_writes: u64,
    /// How many replicated commands the store has rejected since its start.
    pub rejected_effects: u64,
    pub replication_id: String,
    /// The replication link to the donor, while the store is a replica.
    pub link: Option<ReplicaLink>,
    /// Where the store stopped following its last primary, as the replication id and the offset in
    /// bytes. `None` if the store does not report them.
    pub left: Option<(String, u64)>,
}

/// The sizes of a store's append-only file, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AppendFile {
    pub bytes: u64,
    /// The size after the last rewrite, or at the store's start.
    pub base_bytes: u64,
    /// The memory that the data uses. A rewritten file is rarely larger.
    pub data_bytes: u64,
    pub is_rewriting: bool,
}

/// Why the store's files may be incomplete or corrupt. A flaw is cleared when the files are
/// rewritten.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileFlaw {
    /// A disk write of the running store has failed. The data in memory is correct, but the files
    /// may not load.
    FailedWrite,
    /// The store has started from files with a failed write, or from repaired files. So its data in
    /// memory may be missing writes too.
    Loaded,
}

/// Why the sidecar could not repair the store's files before the store's start. The numbers are
/// bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unmended {
    /// The files have a hole, and the volume has too little free space for a repaired copy.
    NoRoom { needed: u64, free: u64 },
    /// The files have other damage. Truncating them at the damage would drop `dropped` of their
    /// `total` bytes.
    Damaged { dropped: u64, total: u64 },
}

/// How full the data volume is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VolumeUse {
    /// The used share of its space or inodes, whichever is higher.
    pub percent: u64,
    pub free_bytes: u64,
    pub capacity_bytes: u64,
    /// The size of the node's own files, if they were counted.
    pub own_bytes: Option<u64>,
}

/// The state of the store's replication link to its donor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaLink {
    /// Whether the replication link is up.
    pub up: bool,
    /// Whether the initial full sync is in progress.
    pub copying: bool,
    /// Bytes of the full sync that have arrived.
    pub bytes_done: u64,
    /// The size of the full sync in bytes; `None` if the donor does not announce it.
    pub bytes_total: Option<u64>,
    /// How many full syncs have begun since the sidecar started.
    pub copies: u64,
    /// The replication offset that the store has applied, in bytes.
    pub offset: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EngineObservation {
    Facts(Box<EngineInfo>),
    /// Nothing listens at the engine's REST port.
    Unreachable {
        why: String,
    },
    Slow,
}

/// The engine's answers to a health check, from its REST interface and its client port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EngineInfo {
    pub facts: EngineFacts,
    /// The answer to `PING` at its client port.
    pub ping: PingAnswer,
    /// The number of client requests since the engine started.
    pub client_requests: u64,
    /// The number of unanswered client requests; `None` if the engine does not report it.
    pub in_flight: Option<u64>,
}

/// The result of a `PING` through the engine's client port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PingAnswer {
    Pong,
    NotAsked,
    /// An error, or a closed connection.
    Refused {
        why: String,
    },
    Slow,
}

/// The state of the donor's store, as this node's sidecar has read it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DonorObservation {
    /// The store's run id, which changes with every restart.
    pub run_id: String,
    pub replication_id: String,
    /// The store's `master_repl_offset`, in bytes.
    pub offset: u64,
    /// The number of keys in all databases that clients can use.
    pub keys: u64,
    pub primary: bool,
    /// The memory that the data uses, in bytes; 0 if the store does not report it.
    pub data_bytes: u64,
    /// The error that the store returns for writes, if it refuses them.
    pub refuses: Option<String>,
    /// When the operator last let the donor's data serve although it had no proof; `None` if this
    /// was not requested.
    pub accepted: Option<Timestamp>,
    /// The state of the log in the donor's engine, if it was requested.
    pub order: Option<Box<OrderFacts>>,
    /// The donor's status report, if it was requested. In a leaderless ring, the reports of the
    /// other donors are included.
    pub reports: Vec<NodeReport>,
}

/// The progress of a key-by-key copy, which is used for stores without a replication stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FillProgress {
    pub bytes_done: u64,
    /// The size of the copy; `None` while the donor is still listing its keys.
    pub bytes_total: Option<u64>,
    /// The percentage of the donor's items that did not fit into the store. It is set only in the
    /// last progress report.
    pub lost_percent: Option<u64>,
}

/// The donor's answer to a request for a *cut point*, at which the copy ends and live writes take
/// over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CutObservation {
    Cut(Box<CutPoint>),
    /// The donor's engine gives writes no sequence numbers, so it cannot report which writes it has
    /// received.
    Unnumbered {
        why: String,
    },
}

/// Why the running store rejected a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingFault {
    AtStart,
    Unknown,
    Value,
}

impl SettingFault {
    /// Whether the store would fail to start with the setting.
    pub fn is_bad(self) -> bool {
        self != Self::AtStart
    }
}

/// Which data the store loads during a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhichData {
    /// A backup that has been downloaded to the node (staged).
    Staged,
    /// The node's own data, saved before the restore so that it can be rolled back.
    Previous,
}

/// The progress of downloading a backup, or of saving the node's own data before a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataObservation {
    Missing,
    Coming {
        /// UID of the restore.
        restore: String,
        bytes: u64,
    },
    /// The data is complete and verified.
    Ready {
        /// UID of the restore.
        restore: String,
        keys: u64,
        /// How many of the keys have a TTL.
        expiring: u64,
    },
    Failed {
        /// UID of the restore.
        restore: String,
        why: String,
    },
}

/// Describes a restore's data, which the sidecar serves like a Redis primary as soon as the store
/// connects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Provided {
    /// The replication id under which the data is served. No other copy has this id.
    pub history: String,
    /// The size of the data in bytes; 0 if it is not known in advance.
    pub bytes: u64,
}

/// Identifies one command, so that a late answer is not taken for the answer to another command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CommandId(pub u64);

/// A human-readable explanation of why the configuration files could not be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotRendered(pub String);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A new desired state from the operator, which has passed [`accept`](crate::accept).
    Desired(Box<NodeDesired>),
    Process(ProcessName, ProcessEvent),
    Store(StoreObservation),
    Engine(EngineObservation),
    /// A health check has timed out, wholly or in part, while the engine was computing or waiting
    /// for CPU. The duration is the CPU time that the engine used during the check.
    BusyEngine(EngineObservation, Duration),
    /// A container is short of CPU or memory. Repeated every few seconds while the shortage lasts.
    Shortage(Container, Shortage),
    /// The previous sidecar was OOM-killed.
    SidecarOutOfMemory,
    Done(CommandId),
    Donor(CommandId, DonorObservation),
    Cut(CommandId, CutObservation),
    Filling(CommandId, FillProgress),
    /// The answer to `Command::AskPeers`. It lists the nodes that do not know this node's address,
    /// or did not answer.
    Introduced(CommandId, Vec<String>),
    Failed(CommandId, String),
    /// The volume has too little free space to keep the store's files as well as a donor's copy.
    NoRoomToKeep(CommandId, String),
    SettingRefused(CommandId, SettingFault, String),
    /// The configuration files were written, or could not be written.
    Rendered(Result<(), NotRendered>),
    /// The donor's sidecar refused the replication or was unreachable. After its full sync, a
    /// warm-up tolerates that for a few seconds.
    DonorRefused {
        donor: String,
        why: String,
    },
    /// The data volume is too small for a copy of the donor.
    NoRoomForCopy(String),
    /// An administrator stops or starts a process with one of the REST calls of Netflix's
    /// Dynomite-manager, the original sidecar.
    ProcessCall {
        call: ProcessCall,
        /// The common name of the caller's certificate.
        by: String,
    },
    /// The state of a downloaded backup, or of the data saved for a rollback, has changed. Also
    /// sent once after the sidecar starts.
    Data(WhichData, DataObservation),
    /// The answer to `Command::Provide`: the data is ready for the store to load.
    Provided(CommandId, Provided),
    /// The store is about to start, and its files were last written to at this time.
    FilesFound(Timestamp),
    /// The sidecar has checked the store's files before the store's start. If it could not repair
    /// them, this holds the cause.
    FilesChecked(Option<Unmended>),
    /// Whether the store's files may be incomplete or corrupt. Sent before the store starts, and
    /// repeated every second.
    Flaw(Option<FileFlaw>),
    /// The sidecar has scanned all keys for the data types of the `sought` modules.
    ModulesSearched {
        sought: Modules,
        found: Modules,
    },
    VolumeUsed(VolumeUse),
    /// The outcome of the sidecar's last writes to the volume. A full volume does not count as an
    /// error here.
    VolumeWritten(Result<(), String>),
    /// A readiness probe was answered with "not ready".
    NotReadySeen,
    /// The sidecar itself got SIGTERM.
    Terminate,
    /// A timer tick: only time has passed.
    Tick,
}

/// One of the legacy REST calls that start or stop a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessCall {
    /// `stop`: the engine stays stopped.
    StopEngine,
    /// `start`: the engine runs again.
    StartEngine,
    /// `stopstorageprocess`: the store stays stopped.
    StopStore,
    /// `startstorageprocess`: the store runs again.
    StartStore,
}
