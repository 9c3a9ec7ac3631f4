//! Works out which data a node has during a restore: old, new, none, or unknown.
//!
//! Before any node loads the backup, all copying stops and the restore's status records the proof
//! of every node. A proof is identified by its start time, so a node that still has a recorded
//! proof has old data. The table shows all cases. In it, the *commit* is the moment when all tokens
//! have loaded the backup, and a *grant* is the operator's permission to serve a node's own data.
//!
//! | the node                                | its proof                  | data                        |
//! |-----------------------------------------|----------------------------|-----------------------------|
//! | is gone, or terminating and unreachable |                            | none                        |
//! | is unreachable                          |                            | unknown                     |
//! | is reachable                            | none, and none remembered  | none                        |
//! | is reachable                            | is recorded                | old                         |
//! | is reachable                            | only remembered            | unknown                     |
//! | is reachable                            | from a load                | new                         |
//! | is reachable                            | from a copy or a grant     | old; new after the commit   |
//!
//! After a sidecar has restarted, its proof is only *remembered* until the sidecar has checked its
//! store. A recorded proof means old data even then. At the commit, the operator records the proofs
//! of all nodes that have not loaded once more. It also records the proof of a node that has rolled
//! back.

use dynomite_api::contract::{NodeReport, ProofKind};
use dynomite_api::crd::{DynomiteRestoreStatus, RestoreNodeStatus};
use jiff::Timestamp;

use crate::ring::Node;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Data {
    Old,
    New,
    /// The node has no valid data. Its next proof will show which data it has got.
    None,
    /// The node may have old or new data. It is not used as a donor, and its data does not count as
    /// lost.
    Unknown,
}

pub(super) fn data(status: &DynomiteRestoreStatus, node: &Node<'_>) -> Data {
    let is_written = proof_now(node).is_some_and(|proof| status.nodes.contains(&proof));
    let report = node.heard();
    let committed = status.committed_at.is_some();
    judge(report, node.may_be_proven(), is_written, committed)
}

pub(super) fn may_be_old(status: &DynomiteRestoreStatus, node: &Node<'_>) -> bool {
    matches!(data(status, node), Data::Old | Data::Unknown)
}

/// Classifies a node's data by the table in the module's doc. `runs` says whether an unreachable
/// node may have data at all. `is_written` says whether the status has recorded the node's proof as
/// old data.
pub(super) fn judge(
    report: Option<&NodeReport>,
    runs: bool,
    is_written: bool,
    committed: bool,
) -> Data {
    let Some(report) = report else {
        return if runs { Data::Unknown } else { Data::None };
    };
    if since(report).is_none() {
        return Data::None;
    }
    match report.proof.kind {
        _ if is_written => Data::Old,
        ProofKind::Unproven => Data::Unknown,
        ProofKind::Restored => Data::New,
        _ if committed => Data::New,
        _ => Data::Old,
    }
}

/// The start time of a node's proof. After a restart of the sidecar, this is the earlier proof that
/// it has not checked yet.
pub(super) fn since(report: &NodeReport) -> Option<Timestamp> {
    report.proof.since.or(report.proof.remembered)
}

/// Identifies a node's proof by its pod and its start time, for the restore's status.
pub(super) fn proof_now(node: &Node<'_>) -> Option<RestoreNodeStatus> {
    let since = since(node.heard()?)?;
    Some(RestoreNodeStatus {
        node: node.name.clone(),
        pod_uid: node.pod_uid().to_owned(),
        proof_since: since.to_string(),
    })
}

/// Records a node's current proof in the restore's status, which marks the node's data as old.
pub(super) fn record_as_old(status: &mut DynomiteRestoreStatus, node: &Node<'_>) {
    if let Some(proof) = proof_now(node) {
        status.nodes.retain(|known| known.node != proof.node);
        status.nodes.push(proof);
    }
}

/// The start time of the proof that was recorded for this pod's old data.
pub(super) fn written(status: &DynomiteRestoreStatus, node: &Node<'_>) -> Option<Timestamp> {
    let of_pod =
        |known: &&RestoreNodeStatus| known.node == node.name && known.pod_uid == node.pod_uid();
    status.nodes.iter().find(of_pod)?.proof_since.parse().ok()
}
