//! Defines the report in which a node tells the operator its current state.

use std::collections::BTreeMap;

use dynomite_protocol::order::OrderFacts;
use dynomite_protocol::received::Received;
use dynomite_protocol::refusals::RefusedRequests;
use dynomite_protocol::rescale::DesiredRescale;
use dynomite_protocol::store::Modules;
use dynomite_protocol::store::{Release, StoreKind, Vendor};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::Token;

/// A node's report to the operator: the node's state at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeReport {
    /// The node's name.
    pub node: String,
    /// The UID of the reporting pod; empty outside Kubernetes.
    #[serde(default)]
    pub pod_uid: String,
    /// The sidecar's version.
    pub version: String,
    /// The names of the optional features that the sidecar supports. An older sidecar ignores
    /// fields that it does not know, so the operator checks this list before it relies on a new
    /// field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub features: Vec<String>,
    /// When the report was made.
    pub at: Timestamp,
    /// Identifies the last desired document (configuration from the operator) that the node has
    /// accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub desired: Option<DesiredMark>,
    /// The node's phase.
    pub phase: NodePhase,
    /// When the phase began.
    pub since: Timestamp,
    /// The reason for the phase, one `CamelCase` word; empty when there is nothing to explain.
    #[serde(default)]
    pub reason: String,
    /// A human-readable explanation of the reason, with what to do.
    #[serde(default)]
    pub message: String,
    /// Whether `/readyz` answers 200.
    pub ready: bool,
    /// Whether the data is known to be complete.
    pub proof: Proof,
    /// What the node knows about its data while it has no proof. Older sidecars do not send this
    /// field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unproven: Option<Unproven>,
    /// The input that the node needs from the operator before it can continue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub awaiting: Option<Awaiting>,
    /// The store's facts, if it answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<StoreFacts>,
    /// The engine's facts, if it answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub engine: Option<EngineFacts>,
    /// The store's process.
    #[serde(default)]
    pub store_process: ProcessFacts,
    /// The engine's process.
    #[serde(default)]
    pub engine_process: ProcessFacts,
    /// The warm-up in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warm_up: Option<WarmUpProgress>,
    /// The name of the donor that this node is copying, or has asked for a copy. The donor checks
    /// this field before it agrees to send its data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copies: Option<String>,
    /// The settings that the node has received, but that take effect only when a process restarts.
    /// Each is named `dynomite.<key>` or `store.<setting>`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restart_required: Vec<String>,
    /// The node's current problems, in any phase; empty in good health.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Finding>,
    /// The node's last few attempts to fix a problem by itself, since the sidecar started.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remedies: Vec<Remedy>,
    /// How the last warm-up of this sidecar got the data: [`REASON_RESUMED`] or [`REASON_COPIED`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_warm_up: Option<Remedy>,
    /// The progress of the snapshot that the operator has requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<super::SnapshotReport>,
    /// The progress of the log archive that the operator has requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<super::ArchiveReport>,
    /// The progress of the restore that the operator has requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<super::RestoreReport>,
    /// The progress of key-by-key comparisons with the other replicas; absent if there is nothing
    /// to report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compare: Option<super::CompareReport>,
    /// The ids of the backup stores' credentials that the node has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub credentials: Vec<String>,
    /// The REST calls to this node that wait for the operator's answer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub calls: Vec<super::Call>,
    /// For each remote datacenter that the node cannot connect to, the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub link_errors: BTreeMap<String, String>,
    /// The rescale instruction that the node has saved on disk and passes to its engine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rescale: Option<DesiredRescale>,
    /// Confirms that the node has saved the keys that migrated to it in a rescale. It echoes the
    /// last [`save_copy`](super::NodeDesired::save_copy) that the node has carried out for its
    /// current proven data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saved_copy: Option<u64>,
    /// Whether the node's data still needs the Redis modules that were removed from the spec
    /// ([`leaving_modules`](super::NodeDesired::leaving_modules)).
    #[serde(default, skip_serializing_if = "super::comparison::is_default")]
    pub module_use: ModuleUse,
}

/// Which Redis modules a node's data still needs. A module in neither set is still being examined.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModuleUse {
    /// The store has keys of these modules' data types.
    pub needed: Modules,
    /// The store has no key of these modules' data types, and its files contain none of their
    /// commands.
    pub unused: Modules,
}

impl NodeReport {
    /// The [`features`](Self::features) of a sidecar of this version.
    pub fn current_features() -> Vec<String> {
        let features = [
            crate::settings::FEATURE_CLIENT_LIMITS,
            super::ArchiveOrder::FEATURE,
            super::ArchiveOrder::FEATURE_REST,
            super::BackupPlace::FEATURE_PROXY,
            super::BucketAction::FEATURE_EXPIRE,
            super::DesiredLog::FEATURE_HOME,
            super::DesiredLog::FEATURE_LOCAL_WRITES,
            super::DesiredLog::FEATURE_DURABILITY,
            super::DesiredLog::FEATURE_DATABASES,
            super::NodeDesired::FEATURE_RESCALE,
            super::NodeDesired::FEATURE_MODULES,
            super::NodeDesired::FEATURE_SEARCH,
        ];
        let kinds = StoreKind::ALL.into_iter().filter_map(StoreKind::feature);
        features
            .into_iter()
            .chain(kinds)
            .map(str::to_owned)
            .collect()
    }

    /// Whether the sidecar supports the optional feature with this name.
    pub fn has_feature(&self, feature: &str) -> bool {
        self.features.iter().any(|known| known == feature)
    }

    /// The sequence numbers of the writes that the store's files contain. Only known for a node
    /// without a proof.
    pub fn received_in_files(&self) -> Option<&Received> {
        self.unproven.as_ref()?.account.as_ref()?.received.as_ref()
    }

    /// Whether a restart is risky: the store's files may miss writes or fail to load, or the volume
    /// may be unable to save an election vote.
    pub fn has_unreliable_files(&self) -> bool {
        let mut reasons = self.findings.iter().map(|it| it.reason.as_str());
        reasons.any(|it| [FINDING_FILES_NOT_WHOLE, FINDING_VOLUME_FAILS].contains(&it))
    }

    /// The report of a node that is starting and has no data.
    pub fn new(node: &str, pod_uid: &str, version: &str, at: Timestamp) -> Self {
        Self {
            node: node.to_owned(),
            pod_uid: pod_uid.to_owned(),
            version: version.to_owned(),
            features: Self::current_features(),
            at,
            desired: None,
            phase: NodePhase::Starting,
            since: at,
            reason: String::new(),
            message: String::new(),
            ready: false,
            proof: Proof {
                kind: ProofKind::Unproven,
                since: None,
                exact: None,
                before: false,
                remembered: None,
                served_until: None,
                accepted: None,
                is_approximate: false,
                is_partial: false,
            },
            unproven: None,
            awaiting: None,
            store: None,
            engine: None,
            store_process: ProcessFacts::default(),
            engine_process: ProcessFacts::default(),
            warm_up: None,
            copies: None,
            restart_required: Vec::new(),
            findings: Vec::new(),
            remedies: Vec::new(),
            last_warm_up: None,
            snapshot: None,
            restore: None,
            compare: None,
            credentials: Vec::new(),
            calls: Vec::new(),
            link_errors: BTreeMap::new(),
            rescale: None,
            saved_copy: None,
            module_use: ModuleUse::default(),
            archive: None,
        }
    }
}

/// Finding: the node ignores some settings, because its store would not start with them or its
/// configuration files cannot express them.
pub const FINDING_SETTING_REFUSED: &str = "SettingRefused";
/// Finding: the store keeps exiting.
pub const FINDING_STORE_CRASHING: &str = "StoreCrashing";
/// Finding: the engine keeps exiting.
pub const FINDING_ENGINE_CRASHING: &str = "EngineCrashing";
/// Finding: the store cannot load its files.
pub const FINDING_FILES_SPOILT: &str = "FilesSpoilt";
/// Finding: the store runs but does not answer.
pub const FINDING_STORE_HANGS: &str = "StoreHangs";
/// The reason of a phase: no donor answers, or all donors refuse.
pub const REASON_DONOR_UNAVAILABLE: &str = "DonorUnavailable";
/// Finding: the store has been executing one request for a long time.
pub const REASON_SLOW_REQUEST: &str = "SlowRequest";
/// The kernel has killed a process for using too much memory (OOM kill).
pub const REASON_OUT_OF_MEMORY: &str = "OutOfMemory";
/// Finding: the store's memory is full, and it refuses writes.
pub const FINDING_STORE_FULL: &str = "StoreFull";
/// Finding: the store cannot save, and it refuses writes.
pub const FINDING_STORE_CANNOT_SAVE: &str = "StoreCannotSave";
/// Finding: the volumes of the token are nearly full, so writes that add data are refused.
pub const FINDING_VOLUME_FULL: &str = "VolumeFull";
/// Finding: writes to the volume fail, although it has free space.
pub const FINDING_VOLUME_FAILS: &str = "VolumeFails";
/// Finding: the store's files are not intact. They may miss writes or fail to load until they are
/// rewritten.
pub const FINDING_FILES_NOT_WHOLE: &str = "FilesNotWhole";
/// Reason of a phase: a donor has agreed to send its data, but the node cannot receive or load the
/// copy.
pub const REASON_COPY_NOT_TAKEN: &str = "CopyNotTaken";
/// Finding: the node has missed writes. It discards its proof and warms up once it has found a
/// donor.
pub const FINDING_WRITES_MISSED: &str = "WritesMissed";

/// Reason of a phase: the data is proven, and the engine is being switched to serve requests.
pub const REASON_OPENING: &str = "Opening";
/// Reason of a phase: the operator holds the node out of service.
pub const REASON_HELD: &str = "Held";

/// A current problem of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Finding {
    /// The problem in one `CamelCase` word.
    pub reason: String,
    /// A human-readable description of the problem, with what to do.
    pub message: String,
    /// When the problem began.
    pub since: Timestamp,
    /// How often the node has tried to fix the problem by itself; 0 if it has no automatic fix, or
    /// has not tried yet.
    #[serde(default)]
    pub remedies: u32,
}

/// One attempt of a node to fix a problem by itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Remedy {
    /// The reason of the [`Finding`] that describes the problem.
    pub reason: String,
    /// A human-readable description of the action.
    pub message: String,
    /// The time of the action.
    pub at: Timestamp,
}

/// Identifies the desired document (the configuration from the operator) that a node has accepted.
/// The operator uses it to decide whether to send the document again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DesiredMark {
    /// UID of the cluster that the document belongs to.
    pub cluster_uid: String,
    /// UID of the pod it was written for.
    pub pod_uid: String,
    /// Its `clusterGeneration`.
    pub cluster_generation: i64,
    /// Its `generation`.
    pub generation: u64,
    /// Its [`digest`](super::NodeDesired::digest).
    pub digest: String,
    /// Its [`quorum_racks`](super::NodeDesired::quorum_racks); absent when the sidecar
    /// does not know them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quorum_racks: Option<Vec<String>>,
    /// Its [`order`](super::NodeDesired::order); absent when the sidecar does not know the field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<super::DesiredWriteOrder>,
    /// Its [`log`](super::NodeDesired::log); absent when the sidecar does not know the field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<super::DesiredLog>,
    /// The id of its [`access`](super::NodeDesired::access), empty for a node without
    /// authentication and TLS; absent when the sidecar does not know the field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<String>,
    /// Its [`history`](super::NodeDesired::history); absent when the sidecar does not know the field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<super::RingHistory>,
}

impl DesiredMark {
    /// The identifying fields of a document.
    pub fn of(desired: &super::NodeDesired) -> Self {
        let access = desired.access.as_ref();
        Self {
            cluster_uid: desired.cluster.uid.clone(),
            pod_uid: desired.node.pod_uid.clone(),
            cluster_generation: desired.cluster_generation,
            generation: desired.generation,
            digest: desired.digest(),
            quorum_racks: Some(desired.quorum_racks.clone()),
            order: Some(desired.order),
            log: Some(desired.log),
            history: Some(desired.history),
            access: Some(access.map_or_default(|access| access.id.clone())),
        }
    }
}

/// How a warm-up got the data: the node loaded its own files, and fetched only the writes that it
/// had missed.
pub const REASON_RESUMED: &str = "Resumed";
/// How a warm-up got the data: the node copied all of it from a replica.
pub const REASON_COPIED: &str = "Copied";

/// The phase of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "crd", derive(schemars::JsonSchema))]
pub enum NodePhase {
    /// Its processes are starting, or it waits for the operator's permission to serve.
    Starting,
    /// It loads a snapshot.
    Restoring,
    /// It copies a donor's data.
    WarmingUp,
    /// It has the bulk of the data and is applying the latest writes.
    CatchingUp,
    /// Its data is proven, and its engine serves reads and writes (state NORMAL).
    Serving,
    /// The node is held out of service.
    Held,
    /// The node shuts down.
    Draining,
    /// A step failed. The reason says why, and the node retries.
    Failed,
}

/// Whether the data of the running store is known to be complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Proof {
    /// How the data was proven, if it was.
    pub kind: ProofKind,
    /// Since when; absent while unproven.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// Whether the cut-over from the donor's stream to live writes was exact, so that no write was
    /// lost or applied twice. Absent if nothing was copied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exact: Option<bool>,
    /// Whether the files on this volume hold data of this node that was once proven. False for an
    /// empty volume. Copied data counts only after the store has rewritten its files.
    #[serde(default)]
    pub before: bool,
    /// The time of a proof that a restarted sidecar has found on disk. That proof may still be
    /// valid, but the sidecar has not yet checked it against the running processes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remembered: Option<Timestamp>,
    /// When the node last served with this volume's data, to the minute and by its machine's clock.
    /// Reported only while the data is unproven; absent if the data never served.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub served_until: Option<Timestamp>,
    /// When this data was last declared complete without a proof, on this node or on the donor that
    /// it came from. A replica that stopped before that time may have writes that are missing from
    /// this data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted: Option<Timestamp>,
    /// Whether the node serves from the files that a crash left behind. The engine's list of
    /// received writes ([`EngineFacts::received`]) is then inexact. The store may have writes that
    /// are not listed, and may miss writes that are listed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_approximate: bool,
    /// Whether the node may be missing writes that it had acknowledged, because it lost its data
    /// and then copied a replica. When replicas compare their keys, the absence of a key on this
    /// node is then no reason to delete the key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_partial: bool,
}

/// The facts about a node's data while it is unproven.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Unproven {
    /// Since when the node has been without a proof; at the earliest, the start of its sidecar.
    pub since: Timestamp,
    /// Present while the operator permits the node to serve its data without a proof. It says
    /// whether the node has used that permission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub permission: Option<Permission>,
    /// The node's record of which client writes the store holds; absent if the node never saved
    /// such a record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<Account>,
    /// The position in the replicated log that the store saves together with its data. It always
    /// matches the store's files exactly, whereas `account` may be behind or ahead of them.
    #[serde(
        rename = "bookmark",
        default,
        skip_serializing_if = "super::StoredPosition::is_absent"
    )]
    pub applied_position: super::StoredPosition,
    /// Whether the store has loaded files that may miss writes in the middle, and not only the
    /// latest writes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_flawed: bool,
}

/// Whether a permission to serve unproven data can still be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Permission {
    /// The node uses it as soon as its store and its engine answer.
    Open,
    /// The node has used the permission, and has lost its proof again since.
    Used,
}

/// A record of which client writes the files of a volume hold. The node saves this record as often
/// as its store syncs its files. When no replica of a token has a proof, the operator compares the
/// replicas' records to find the freshest data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Account {
    /// When the data got its proof; absent if only the time of the last write is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// When the node saved this record, by its machine's clock. The node saves it while writes
    /// arrive, so the time is within a second of the last write.
    pub at: Timestamp,
    /// Whether the node then shut down cleanly. If so, the files hold exactly these writes.
    #[serde(default)]
    pub complete: bool,
    /// The modification time of the store's files, if the node did not shut down cleanly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub written: Option<Timestamp>,
    /// [`StoreFacts::keys`] at that time.
    #[serde(default)]
    pub keys: u64,
    /// The sequence numbers of the writes in the files; absent for an engine that does not number
    /// writes, such as Netflix's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub received: Option<Received>,
}

impl Account {
    /// The time of the last write that the files may contain.
    pub fn until(&self) -> Timestamp {
        self.written.map_or(self.at, |written| written.max(self.at))
    }
}

/// How the data was proven.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProofKind {
    /// The data is not proven: the node must not serve.
    Unproven,
    /// The token had never served and the store was empty.
    Bootstrap,
    /// It was copied from a proven donor.
    WarmUp,
    /// The operator or an administrator accepted the store's data as it was.
    AcceptedLocal,
    /// It was loaded from a backup.
    Restored,
}

/// The input that a node needs from the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Awaiting {
    /// The node's configuration (its desired document).
    Desired,
    /// A donor that answers, or the permission to serve without a donor ([`Grant`](super::Grant)).
    DonorOrGrant,
    /// The permission to serve (`serve: true`). The node is otherwise ready, and its phase is
    /// `Held`.
    Serve,
}

/// The facts that the store reports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoreFacts {
    /// Redis' `run_id`, which changes with each start of the store.
    pub run_id: String,
    /// The server's version.
    pub version: String,
    /// The vendor of the store; older sidecars do not send it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub make: Option<StoreMake>,
    /// The modules that it has loaded.
    #[serde(default, skip_serializing_if = "Modules::is_empty")]
    pub modules: Modules,
    /// Whether the store is currently a primary or a replica.
    pub role: StoreRole,
    /// Whether it is still loading its files.
    pub loading: bool,
    /// The number of keys in all databases that clients can select; older sidecars count only
    /// database 0. A store that cannot count its keys reports 0 only if it is certainly empty.
    pub keys: u64,
    /// The part of `keys` in databases 1 to 15.
    #[serde(default, skip_serializing_if = "super::comparison::is_default")]
    pub other_keys: u64,
    /// `used_memory`, bytes.
    pub used_memory_bytes: u64,
    /// `maxmemory`, bytes; 0 is unlimited.
    pub max_memory_bytes: u64,
    /// `master_repl_offset`, bytes; comparable only within one replication id.
    pub replication_offset: u64,
    /// The store's last error (MISCONF, OOM, LOADING ...), if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub complaint: Option<String>,
}

/// The vendor of a store. The version alone is ambiguous: both Redis and Valkey have a version 8,
/// and neither reads everything that the other writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StoreMake {
    /// Redis, or a compatible server.
    Redis,
    /// Valkey.
    Valkey,
    /// Apache Kvrocks.
    Kvrocks,
    /// memcached.
    Memcached,
}

impl From<StoreMake> for Vendor {
    fn from(make: StoreMake) -> Self {
        match make {
            StoreMake::Redis => Self::Redis,
            StoreMake::Valkey => Self::Valkey,
            StoreMake::Kvrocks => Self::Kvrocks,
            StoreMake::Memcached => Self::Memcached,
        }
    }
}

impl From<Vendor> for StoreMake {
    fn from(vendor: Vendor) -> Self {
        match vendor {
            Vendor::Redis => Self::Redis,
            Vendor::Valkey => Self::Valkey,
            Vendor::Kvrocks => Self::Kvrocks,
            Vendor::Memcached => Self::Memcached,
        }
    }
}

impl StoreFacts {
    /// Vendor and version of the store.
    pub fn release(&self) -> Release {
        Release::new(self.make.map(Vendor::from), &self.version)
    }
}

/// The store's role in replication.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StoreRole {
    /// The store accepts writes directly.
    #[default]
    Primary,
    /// The store replicates from a primary.
    Replica,
}

/// The facts that the engine reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EngineFacts {
    /// Its state.
    pub state: EngineState,
    /// Changes with each start of the engine; empty if the engine does not report it.
    #[serde(default)]
    pub incarnation: String,
    /// The engine's version; empty if the engine does not report it.
    #[serde(default)]
    pub version: String,
    /// Seconds since it started.
    pub uptime_seconds: u64,
    /// How many of its peers the engine is connected to; absent if the engine does not report that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peers_connected: Option<u32>,
    /// The sequence numbers of the writes that the engine has received, for each node that got them
    /// from clients. Absent for an engine that does not number writes, such as Netflix's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub received: Option<Received>,
    /// The racks that it counts for a quorum; empty means all. Absent for an engine without such a
    /// list, such as Netflix's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quorum_racks: Option<Vec<String>>,
    /// Its role and position in the token's replicated log; absent for an engine without
    /// leader-based replication.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<OrderFacts>,
    /// Whether the engine is connected to its store; absent if it does not report that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store_connected: Option<bool>,
    /// A few of the nodes in other datacenters that the engine cannot send to. A node is not listed
    /// while a new attempt to connect is in progress.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreached: Vec<Unreached>,
    /// How many of this engine's writes other datacenters have missed; absent for an engine that
    /// does not count them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forwarding: Option<ForwardingFacts>,
    /// The recent requests that the engine has refused, although a single Redis server would accept
    /// them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub refused: Vec<RefusedRequests>,
    /// The users and keys in force; absent for an engine without access control, such as Netflix's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<super::AccessFacts>,
}

/// Counts the writes that an engine has failed, or may have failed, to forward to other datacenters
/// since it started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardingFacts {
    /// An id that changes with each start of the engine.
    pub incarnation: String,
    /// The number of missed writes, by datacenter.
    pub missed: std::collections::BTreeMap<String, u64>,
}

/// A node of another datacenter that an engine cannot send to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Unreached {
    /// Its datacenter.
    pub datacenter: String,
    /// Its rack.
    pub rack: String,
    /// Its token.
    pub token: Token,
    /// A human-readable reason.
    pub why: String,
}

/// The engine's state, as its REST interface names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum EngineState {
    /// Neither reads nor writes reach the store.
    Standby,
    /// Writes are buffered, reads are refused.
    WritesOnly,
    /// Writes reach the store, reads are refused.
    Resuming,
    /// Reads and writes reach the store.
    Normal,
    /// Any other state that the engine reports.
    Other,
}

/// The state of the store's or the engine's process. It comes from the launcher, the parent process
/// that starts the program in its container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProcessFacts {
    /// Whether it runs.
    pub running: bool,
    /// How often it has been started in this pod.
    pub starts: u64,
    /// A description of its last exit; empty if it has never exited.
    #[serde(default)]
    pub last_exit: String,
}

/// The progress of a warm-up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WarmUpProgress {
    /// The donor's node name.
    pub donor: String,
    /// The current stage.
    pub stage: WarmUpStage,
    /// When this attempt began.
    pub started_at: Timestamp,
    /// Which attempt, from 1.
    pub attempt: u32,
    /// Bytes of the initial snapshot that have arrived.
    pub bytes_done: u64,
    /// The size of the initial snapshot, once the donor has announced it or it can be estimated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_total: Option<u64>,
    /// Whether `bytes_total` is an estimate: a donor that generates the snapshot while it sends it
    /// does not know its length.
    #[serde(default)]
    pub bytes_total_estimated: bool,
    /// The transfer rate of the initial snapshot so far.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    /// How long the rest of the initial snapshot takes at that rate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds_left: Option<u64>,
    /// Bytes of the donor's replication stream that the store has yet to apply; known once
    /// replication has started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_bytes: Option<u64>,
}

/// The stages of a warm-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WarmUpStage {
    /// The node is asking the donor for a copy.
    Connecting,
    /// The initial snapshot is being transferred.
    Copying,
    /// The store has the snapshot, and applies the donor's replication stream.
    Following,
    /// The node switches from the donor's stream to live writes. It buffers the live writes while
    /// the last bytes of the stream arrive.
    Cutting,
}
