//! Defines the *node record*, the sidecar's state file on the data volume. It tells a restarted
//! sidecar which processes run and whether the data is proven.
//!
//! Format 2 adds `accepted` and `account` (with its log position) to format 1. Format 3 adds
//! `resumable`. Files in these formats carry no format number, because every release reads all
//! three. Format 4 adds `rescale`, and only the nodes of a rescaled ring write it. It has the form
//! `[4, record]`, which older releases refuse to read. `dynomite-sim/tests/recorded/` has samples.

use std::collections::BTreeMap;

use dynomite_api::contract::{
    Account, EngineSettings, Grant, ProofKind, RestoreGoal, StoreSettings,
};
use dynomite_protocol::rescale::DesiredRescale;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// The node record, which is the sidecar's state file on the data volume.
///
/// Every part identifies the process run (incarnation) that it describes, so a stale record proves
/// nothing. The file must be written atomically, but need not be up to date.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[expect(clippy::struct_excessive_bools, reason = "the format of the file")]
pub struct Record {
    pub proof: Option<ProofRecord>,
    /// The operator's permissions to serve without a copy (grants) that the node has used up.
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
    /// Present while the node is kept out of service and its data has a proof.
    pub held: Option<HeldRecord>,
    /// The processes that were stopped with the legacy REST calls. The JSON key stays `told`,
    /// because existing volumes have it.
    #[serde(rename = "told")]
    pub halted: HaltedProcesses,
    pub load: Option<LoadRecord>,
    /// Describes the copy of the node's own data that was saved before a restore, for a rollback.
    pub previous: Option<PreviousRecord>,
    /// Whether the sidecar has moved aside files that the store could not load, since the data last
    /// had a proof.
    pub set_aside: bool,
    /// When this volume's data last served clients, rounded down to the minute. After a clean
    /// shutdown, it is the time of that shutdown.
    pub served_until: Option<Timestamp>,
    /// A checkpoint of which clients' writes the store's files hold.
    pub account: Option<Account>,
    /// When the operator last let this data serve although it had no proof. A copy inherits this
    /// time from its donor.
    pub accepted: Option<Timestamp>,
    /// Present if a node of a leaderless ring got its last proof by keeping its own data, without a
    /// copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rejoined: Option<Rejoined>,
    /// Whether the data may be missing writes. See
    /// [`Proof::is_partial`](dynomite_api::contract::Proof::is_partial). An older release drops
    /// this field.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_partial: bool,
    /// Whether the node may resume from the log position in the store's files. That requires that
    /// every engine which changed the data has kept the position up to date. An older release does
    /// not do that, and correctly drops this field.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub resumable: bool,
    /// The latest ring map (the assignment of keys to tokens), if the ring is being rescaled or has
    /// been rescaled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rescale: Option<DesiredRescale>,
}

/// Describes the node's own data, with which it has returned to service without a copy. An older
/// release drops this from the node record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rejoined {
    /// When that data began to serve, as in [`Account::since`]. The return to service must not
    /// advance this time. Otherwise a recovery would prefer this data to the files of any replica
    /// that stopped before the later time.
    pub since: Timestamp,
    /// The saved value of [`Proof::is_approximate`](dynomite_api::contract::Proof::is_approximate).
    pub is_approximate: bool,
}

/// The proof of one store's data, as it is saved on disk.
///
/// It is valid only for one run of the store. A restarted store must be proven again, so nothing
/// here depends on whether the files were synced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProofRecord {
    pub pod_uid: String,
    pub run_id: String,
    /// The ID of the engine's run (its incarnation). If the engine has restarted since, the node
    /// may have missed writes.
    pub engine: String,
    pub kind: ProofKind,
    pub since: Timestamp,
    /// Whether the switch from a copy to live writes was exact, with no write applied twice. Absent
    /// if nothing was copied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exact: Option<bool>,
    /// The UID of the restore that loaded the data, if the data came from one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Started<S> {
    /// The ID of this run of the process. It changes with every restart.
    pub incarnation: String,
    pub settings: S,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LoadRecord {
    /// The UID of the restore, from
    /// [`RestoreOrder::restore`](dynomite_api::contract::RestoreOrder::restore).
    pub restore: String,
    /// The number of the attempt, from
    /// [`RestoreOrder::attempt`](dynomite_api::contract::RestoreOrder::attempt).
    pub attempt: u32,
    /// Whether the node loads the backup or rolls back, from
    /// [`RestoreOrder::goal`](dynomite_api::contract::RestoreOrder::goal).
    pub goal: RestoreGoal,
    pub began: Timestamp,
    pub stage: LoadStage,
}

/// How far the store has got with loading a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum LoadStage {
    /// The load has no result yet. The store holds neither all of the old data nor all of the
    /// backup.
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

/// Describes the copy of the node's own data that was saved before a restore, for a rollback.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PreviousRecord {
    /// The UID of that restore, from
    /// [`RestoreOrder::restore`](dynomite_api::contract::RestoreOrder::restore).
    pub restore: String,
    pub keys: u64,
    pub expiring: u64,
    /// Whether the saved data had no proof, so that a replica might have had newer data. A rollback
    /// to this data then gives no proof either.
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

/// Records that the node is kept out of service (a *hold*), for a sidecar that restarts meanwhile.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HeldRecord {
    /// [`ProofRecord::since`] of the proof that the node had when the hold began.
    pub proof_since: Timestamp,
    /// Whether the node is still in sync, because no other node can have accepted writes during the
    /// hold.
    pub whole: bool,
}
