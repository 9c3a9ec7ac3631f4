//! The node record on disk. It tells a restarted sidecar which processes run and whether the data
//! is proven.
//!
//! Format 2 adds `account`, with the position in one order, and `accepted` to format 1, and format 3
//! adds `resumable`. These files hold no number, because each release reads all three formats.
//! Format 4 adds `rescale`. Only a node with a ring map writes it, as `[4, record]`, which earlier releases refuse.
//! `dynomite-sim/tests/recorded/` has samples.

use std::collections::BTreeMap;

use dynomite_api::contract::{
    Account, EngineSettings, Grant, ProofKind, RestoreGoal, StoreSettings,
};
use dynomite_protocol::rescale::DesiredRescale;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// The node record.
///
/// Every part names the incarnation that it describes, so a stale record proves nothing. The file
/// must be written atomically, but need not be up to date.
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
    /// Whether the files in the store's directory are older than the last proven data, because that
    /// store wrote no files. A change of settings or a backup has left them there.
    pub outlived: bool,
    /// The hold, while the proven data is held.
    pub held: Option<HeldRecord>,
    /// The processes that were stopped with the old REST calls. Existing volumes have the old key.
    #[serde(rename = "told")]
    pub halted: HaltedProcesses,
    pub load: Option<LoadRecord>,
    /// The node's own data, saved before a load.
    pub previous: Option<PreviousRecord>,
    /// Whether unloadable files were set aside since the data was last proven.
    pub set_aside: bool,
    /// The last whole minute in which this volume's data served, or the time of its clean shutdown.
    pub served_until: Option<Timestamp>,
    /// Which writes of clients the store's files hold.
    pub account: Option<Account>,
    /// When this data, or the data that it was copied from, was last accepted without a proof.
    pub accepted: Option<Timestamp>,
    /// Present if the last proof came from the node's own data, in a classical ring.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rejoined: Option<Rejoined>,
    /// [`Proof::is_partial`](dynomite_api::contract::Proof::is_partial). An earlier release drops this field.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_partial: bool,
    /// Whether only engines that keep the store's position have changed its data. An earlier release drops
    /// this field, as it must.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub resumable: bool,
    /// The latest ring map of a ring that changes its size, or has changed it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rescale: Option<DesiredRescale>,
}

/// The data with which a node has rejoined its replicas. An earlier release drops it from the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rejoined {
    /// [`Account::since`] of that data. A later time would tell a recovery that the data replaces
    /// the files of replicas which ended earlier.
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
    /// The engine's incarnation: with another one, writes may have been missed.
    pub engine: String,
    pub kind: ProofKind,
    pub since: Timestamp,
    /// Whether a copy took over exactly; absent where nothing was copied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exact: Option<bool>,
    /// The restore that the data came from, if it was loaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Started<S> {
    /// The incarnation the launcher gave it.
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
        /// Keys in the store then.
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
    /// Whether the data had no proof while a replica might have newer data. A revert to it then
    /// gives no proof either.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unproven: bool,
}

/// The processes of a pod that were stopped with the old REST calls.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct HaltedProcesses {
    /// The pod that got the calls. Its successor starts as usual.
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
    /// [`ProofRecord::since`] of the proof it kept.
    pub proof_since: Timestamp,
    /// Whether no other node can have taken writes meanwhile.
    pub whole: bool,
}
