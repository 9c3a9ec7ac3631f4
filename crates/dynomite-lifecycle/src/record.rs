//! The node record on disk. It tells a restarted sidecar which processes run and whether the data
//! is proven.
//!
//! Format 2 adds `accepted` and `account` (with its log position) to format 1. Format 3 adds
//! `resumable`. Files in these formats carry no format number, because every release reads all
//! three. Format 4 adds `rescale`. Only a node with a ring map writes it, as `[4, record]`, which
//! older releases refuse to read. `dynomite-sim/tests/recorded/` has samples.

use std::collections::BTreeMap;

use dynomite_api::contract::{
    Account, EngineSettings, Grant, ProofKind, RestoreGoal, StoreSettings,
};
use dynomite_protocol::rescale::DesiredRescale;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// The node record.
///
/// Every part identifies the process run (incarnation) that it describes, so a stale record proves
/// nothing. The file must be written atomically, but need not be up to date.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[expect(clippy::struct_excessive_bools, reason = "the format of the file")]
pub struct Record {
    pub proof: Option<ProofRecord>,
    /// Grants that have been used and are no longer valid.
    pub used: Vec<Grant>,
    /// The settings that the running store was started with.
    pub store: Option<Started<StoreSettings>>,
    /// The settings that the running engine was started with, and its current timeout.
    pub engine: Option<Started<EngineSettings>>,
    /// Settings of the store that were changed since it was started.
    pub live: BTreeMap<String, String>,
    /// Whether the store's files on this volume hold data that was proven. Copied data counts only
    /// after the store has rewritten its files.
    pub before: bool,
    /// Whether the files in the store's directory are older than the last proven data, because the
    /// store ran without persistence. Such files are left over from earlier settings or from a
    /// backup.
    pub outlived: bool,
    /// Present while the node is held out of service with proven data.
    pub held: Option<HeldRecord>,
    /// The processes that were stopped with the legacy REST calls. The JSON key stays `told`,
    /// because existing volumes have it.
    #[serde(rename = "told")]
    pub halted: HaltedProcesses,
    pub load: Option<LoadRecord>,
    /// The node's own data, saved before a load.
    pub previous: Option<PreviousRecord>,
    /// Whether unloadable files were set aside since the data was last proven.
    pub set_aside: bool,
    /// When this volume's data last served, rounded down to the minute, or the time of its clean
    /// shutdown.
    pub served_until: Option<Timestamp>,
    /// Which writes of clients the store's files hold.
    pub account: Option<Account>,
    /// When this data, or the data that it was copied from, was last accepted without a proof.
    pub accepted: Option<Timestamp>,
    /// Present if the last proof came from the node's own data, in a classical ring.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rejoined: Option<Rejoined>,
    /// [`Proof::is_partial`](dynomite_api::contract::Proof::is_partial). An older release drops
    /// this field.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_partial: bool,
    /// Whether the log position in the store's files can be trusted: only engines that maintain it
    /// have changed the data. An older release drops this field, which is correct, because it does
    /// not maintain the position.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub resumable: bool,
    /// The latest ring map, if the ring is being rescaled or has been rescaled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rescale: Option<DesiredRescale>,
}

/// Describes the node's own data, with which it has rejoined its replicas without a copy. An older
/// release drops this from the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rejoined {
    /// [`Account::since`] of that data. The rejoin must not advance it. A recovery would take a
    /// later time to mean that this data supersedes the files of replicas which stopped before that
    /// time.
    pub since: Timestamp,
    /// [`Proof::is_approximate`](dynomite_api::contract::Proof::is_approximate).
    pub is_approximate: bool,
}

/// The proof of one store's data.
///
/// It ends with this incarnation of the store. A restarted store must be proven again, so nothing
/// here depends on whether the files were synced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProofRecord {
    pub pod_uid: String,
    pub run_id: String,
    /// The engine's incarnation. If the engine has restarted since, writes may have been missed.
    pub engine: String,
    pub kind: ProofKind,
    pub since: Timestamp,
    /// Whether the switch from a copy to live writes was exact, with no write applied twice. Absent
    /// if nothing was copied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exact: Option<bool>,
    /// The restore that the data came from, if it was loaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Started<S> {
    /// The ID that the launcher gave this run of the process.
    pub incarnation: String,
    pub settings: S,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LoadRecord {
    /// [`RestoreOrder::restore`](dynomite_api::contract::RestoreOrder::restore).
    pub restore: String,
    /// [`RestoreOrder::attempt`](dynomite_api::contract::RestoreOrder::attempt).
    pub attempt: u32,
    /// [`RestoreOrder::goal`](dynomite_api::contract::RestoreOrder::goal).
    pub goal: RestoreGoal,
    pub began: Timestamp,
    pub stage: LoadStage,
}

/// The result of a load that has begun.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum LoadStage {
    /// No result yet: the store holds neither the old data nor the backup.
    Begun,
    /// The store has loaded all data.
    Done {
        /// The number of keys in the store after the load.
        keys: u64,
    },
    Failed {
        reason: String,
        message: String,
        /// Whether another attempt may succeed.
        retry: bool,
    },
}

/// The node's own data, saved before a load.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PreviousRecord {
    /// [`RestoreOrder::restore`](dynomite_api::contract::RestoreOrder::restore) of the load.
    pub restore: String,
    pub keys: u64,
    pub expiring: u64,
    /// Whether the data had no proof, while a replica might have had newer data. Reverting to this
    /// data then gives no proof either.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unproven: bool,
}

/// The processes of a pod that were stopped with the legacy REST calls.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct HaltedProcesses {
    /// The pod that got the calls. A replacement pod starts as usual.
    pub pod_uid: String,
    pub engine: Option<Stopped>,
    pub store: Option<Stopped>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Stopped {
    /// The common name of the client's certificate.
    pub by: String,
    pub at: Timestamp,
}

/// The record of a hold, for a sidecar that restarts during it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HeldRecord {
    /// [`ProofRecord::since`] of the proof that the node had when the hold began.
    pub proof_since: Timestamp,
    /// Whether the node is still in sync: no other node can have accepted writes during the hold.
    pub whole: bool,
}
