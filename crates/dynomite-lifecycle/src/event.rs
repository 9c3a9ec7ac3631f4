//! The machine's input: events from the launchers, the store, the engine, the donor and the
//! operator.

use std::time::Duration;

use dynomite_api::contract::{
    CutPoint, EngineFacts, NodeDesired, NodeReport, OrderFacts, StoreFacts, StoredPosition,
};
use dynomite_protocol::store::Modules;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ProcessName {
    /// The store, `redis-server` or another like it.
    Store,
    Engine,
}

impl ProcessName {
    /// The name of its launcher: `launch <name>`, socket `<name>.sock`.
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

    /// The field that sets the container's requests and limits.
    pub(crate) fn resources(self) -> &'static str {
        match self {
            Self::Store => "spec.store.resources",
            Self::Engine => "spec.dynomite.resources",
            Self::Sidecar => "spec.pod.sidecarResources",
        }
    }
}

/// What a program has lacked in the last seconds, as its launcher has measured it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Shortage {
    /// The program has mostly waited for a processor, because of its container's CPU limit.
    Throttled,
    /// The program has mostly waited for a processor, because its machine is busy.
    Contended,
    /// Like `Contended`, but the program has waited nearly all the time.
    Starved,
    /// The kernel evicts pages that the program needs, or kills the program's children.
    Memory,
}

/// Describes the exit of a process that has finished its work.
pub(crate) const CLEAN_EXIT: &str = "exit status 0";
/// Names the signal that ended a process. Launchers of earlier releases send only this text.
pub const KILLED_BY: &str = "killed by signal";
/// Ends the description of a SIGKILL that the sidecar has not ordered.
pub const MEMORY_SUSPECTED: &str = "out of memory is the usual cause";
/// Ends the description of a SIGKILL that the kernel has counted as a kill for memory.
pub const MEMORY_EXHAUSTED: &str = "it ran out of memory";

/// A message of a launcher about its process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProcessEvent {
    LauncherUp {
        /// Whether the process already runs; then `Started` follows at once. Otherwise the launcher
        /// waits for the command to start it.
        running: bool,
    },
    Started {
        /// Its process id, in its own container.
        pid: u32,
        /// Differs for every start of the process, also across restarts of launcher and container.
        /// A new sidecar gets the same value for a process that kept running.
        incarnation: String,
        starts: u64,
    },
    /// The process ended, or could not be started at all.
    Exited {
        /// How, in words: `exit status 1`, `cannot start: ...`, or [`KILLED_BY`] and a number.
        how: String,
    },
    /// The container was told to end; the launcher keeps the process until it
    /// is ordered to stop it.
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
    /// The store gave no answer in time, but its main thread works.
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
    /// Whether no database holds a key. With a home, the lifecycle ignores the engine's databases.
    pub empty: bool,
    pub all_keys: u64,
    /// Whether it is a replica of its own engine. Its role then counts as primary.
    pub is_fed: bool,
    /// Whether the store's files hold the data that it has copied. A store rewrites its log after a
    /// copy. If it ends before that, it loads the older data.
    pub durable: bool,
    /// Whether a write has failed, after which this process takes no other. Its data is in its files.
    pub needs_restart: bool,
    /// It is read only while the node has no proof, and may be that of a donor.
    pub applied_position: StoredPosition,
    /// Changes since the last snapshot. The count grows while writes arrive.
    pub changes: u64,
    pub saving: bool,
    /// When it last saved a snapshot, seconds by its own clock.
    pub saved_at: Option<u64>,
    /// Whether the last rewrite of its log failed.
    pub log_failed: bool,
    /// Present while the store keeps an append-only file.
    pub append_file: Option<AppendFile>,
    /// How many writes it has refused for lack of memory since its start.
    pub refused_writes: u64,
    /// How many commands of its primaries it has rejected since its start.
    pub rejected_effects: u64,
    pub replication_id: String,
    /// The link to its donor, while it is a replica.
    pub link: Option<ReplicaLink>,
    /// The previous replication id, and the offset reached in it, bytes; `None` when the store does
    /// not say.
    pub left: Option<(String, u64)>,
}

/// The sizes of a store's append-only file, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AppendFile {
    pub bytes: u64,
    /// The size after the last rewrite, or at the store's start.
    pub base_bytes: u64,
    /// The memory of the data, which a rewritten file rarely exceeds.
    pub data_bytes: u64,
    pub is_rewriting: bool,
}

/// Why the store's files do not count as whole. A flaw ends when the files are written anew.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileFlaw {
    /// A write of the running store has failed. Its data is right, but its files may not load.
    FailedWrite,
    /// The store has started from such files, or from mended files. So its data may lack writes too.
    Loaded,
}

/// Why the store's files could not be mended. The numbers are bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unmended {
    /// The files have a hole, and the volume has no room for a copy without it.
    NoRoom { needed: u64, free: u64 },
    /// The files have other damage. Cutting them off there drops a part of the `total`.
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

/// A replica's view of its donor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaLink {
    /// Whether the stream runs.
    pub up: bool,
    /// Whether the first copy is being taken.
    pub copying: bool,
    /// Bytes of the first copy that have arrived.
    pub bytes_done: u64,
    /// Bytes of the first copy; `None` when the donor does not say.
    pub bytes_total: Option<u64>,
    /// How many first copies were begun since the sidecar started.
    pub copies: u64,
    /// How far this replica has applied the stream, bytes.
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

/// The answers of the engine's REST interface and client port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EngineInfo {
    pub facts: EngineFacts,
    /// The answer to `PING` at its client port.
    pub ping: PingAnswer,
    /// Requests of clients since it started.
    pub client_requests: u64,
    /// Requests of clients that have no answer yet; `None` when it does not say.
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

/// The facts of the donor's store, read through the replication tunnel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DonorObservation {
    /// Its incarnation.
    pub run_id: String,
    pub replication_id: String,
    /// Its `master_repl_offset`, bytes.
    pub offset: u64,
    /// Keys in all databases of the clients.
    pub keys: u64,
    pub primary: bool,
    /// Memory that its data takes, bytes; 0 when it does not say.
    pub data_bytes: u64,
    /// The error that the store returns for writes, if it refuses them.
    pub refuses: Option<String>,
    /// When the donor's data was last accepted without a proof; `None` if that was not asked.
    pub accepted: Option<Timestamp>,
    /// The report of the donor's engine, if that was asked.
    pub order: Option<Box<OrderFacts>>,
    /// The donor's report, if that was asked. In a classical ring, also those of the other donors.
    pub reports: Vec<NodeReport>,
}

/// How much of the donor's data a store without a replication stream has got.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FillProgress {
    pub bytes_done: u64,
    /// `None` while the donor lists its keys.
    pub bytes_total: Option<u64>,
    /// The share of the donor's items that found no room in the store. Only the last report has it.
    pub lost_percent: Option<u64>,
}

/// The donor's answer to a request for a cut.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CutObservation {
    Cut(Box<CutPoint>),
    /// The donor's engine cannot say which writes it has received.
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

/// Data that a store can load instead of a donor's stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhichData {
    /// The staged data of a backup.
    Staged,
    /// The node's own data, saved before a restore.
    Previous,
}

/// The progress of staged or saved data.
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
        /// How many of the keys have an expiry.
        expiring: u64,
    },
    Failed {
        /// UID of the restore.
        restore: String,
        why: String,
    },
}

/// Data that the tunnel serves as soon as the store asks for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Provided {
    /// The replication id under which the data is served. No other copy has this id.
    pub history: String,
    /// The data's length, bytes; 0 if it is not known in advance.
    pub bytes: u64,
}

/// Identifies one command, so that a late answer is not taken for the answer to another command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CommandId(pub u64);

/// Why the configuration files could not be written, for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotRendered(pub String);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A desired document that passed [`accept`](crate::accept).
    Desired(Box<NodeDesired>),
    Process(ProcessName, ProcessEvent),
    Store(StoreObservation),
    Engine(EngineObservation),
    /// A check has timed out, wholly or in part, while the engine computed or waited for a processor.
    /// The duration is the processor time that the engine has used during the check.
    BusyEngine(EngineObservation, Duration),
    /// Repeated every few seconds while the shortage lasts.
    Shortage(Container, Shortage),
    /// The kernel has killed the previous sidecar for its memory.
    SidecarOutOfMemory,
    Done(CommandId),
    Donor(CommandId, DonorObservation),
    Cut(CommandId, CutObservation),
    Filling(CommandId, FillProgress),
    /// The names of the nodes that do not know this node's address, or did not answer.
    Introduced(CommandId, Vec<String>),
    Failed(CommandId, String),
    /// The volume has no room for the store's files beside a copy.
    NoRoomToKeep(CommandId, String),
    SettingRefused(CommandId, SettingFault, String),
    /// The configuration files were written, or could not be written.
    Rendered(Result<(), NotRendered>),
    /// The donor's sidecar refused the replication or was unreachable. A copy that already follows
    /// the stream tolerates that for a few seconds.
    DonorRefused {
        donor: String,
        why: String,
    },
    /// The data volume is too small for a copy of the donor.
    NoRoomForCopy(String),
    /// A person stops or starts a process with one of the old REST calls.
    ProcessCall {
        call: ProcessCall,
        /// The common name of the caller's certificate.
        by: String,
    },
    /// The staged or saved data has changed. Also sent once after the sidecar starts.
    Data(WhichData, DataObservation),
    /// A command to make data ready for the store was carried out.
    Provided(CommandId, Provided),
    /// The store is about to start, and its files were last written to at this time.
    FilesFound(Timestamp),
    /// The store's files were checked before its start. If they could not be mended, this says why.
    FilesChecked(Option<Unmended>),
    /// Sent before the store starts, and repeated every second.
    Flaw(Option<FileFlaw>),
    /// The sidecar has looked through all keys for the types of these modules.
    ModulesSearched {
        sought: Modules,
        found: Modules,
    },
    VolumeUsed(VolumeUse),
    /// The outcome of the sidecar's last writes to the volume. A lack of room is no error here.
    VolumeWritten(Result<(), String>),
    /// A readiness probe was answered with "not ready".
    NotReadySeen,
    /// The sidecar itself was told to end.
    Terminate,
    /// Nothing but time has passed.
    Tick,
}

/// One of the old REST calls that start or stop a process.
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
