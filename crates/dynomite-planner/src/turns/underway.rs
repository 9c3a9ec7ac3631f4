//! Collects the operations that are in progress in a ring, because other operations may have to
//! wait for them.

use std::collections::BTreeSet;

use dynomite_api::Token;
use dynomite_api::crd::{DynomiteBackup, DynomiteRestore, RestorePhase};
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;

use super::{backups, maintenance, moves, racks, restores};
use crate::observed::Observed;
use crate::ring::Ring;
use crate::spec::Cluster;

/// The operations in progress in a ring. This is computed once at the start of each reconcile.
pub(crate) struct Underway<'a> {
    restore: Option<&'a DynomiteRestore>,
    backup: Option<&'a DynomiteBackup>,
    snapshots: BTreeSet<Token>,
    moves_range: bool,
    changes_owners: bool,
    leaving_racks: Vec<&'a StatefulSet>,
    store_upgrade: Option<&'a str>,
    is_window_open: bool,
}

impl<'a> Underway<'a> {
    pub(crate) fn new(
        cluster: &Cluster,
        observed: &'a Observed,
        ring: &'a Ring<'a>,
        now: Timestamp,
    ) -> Self {
        let sets = observed.stateful_sets.values();
        Self {
            restore: restores::active(cluster, observed),
            backup: backups::running(observed),
            snapshots: backups::running_snapshots(observed).collect(),
            moves_range: ring.rescale.moving().is_some(),
            changes_owners: moves::changes_owners(ring),
            leaving_racks: sets
                .filter(|set| racks::is_leaving(cluster, &set.metadata))
                .collect(),
            store_upgrade: ring.pending_store_image(),
            is_window_open: maintenance::is_open(cluster, now),
        }
    }

    /// The restore that has begun, or else the oldest pending restore.
    pub(crate) fn restore(&self) -> Option<&'a DynomiteRestore> {
        self.restore
    }

    /// The active restore, but only from its phase `Staging` on, in which the nodes begin to
    /// download the backup.
    pub(crate) fn restore_at_nodes(&self) -> Option<&'a DynomiteRestore> {
        self.restore
            .filter(|it| restores::phase(it) >= RestorePhase::Staging)
    }

    /// Whether the restore's status has this reason.
    pub(crate) fn restore_waits_with(&self, reason: &str) -> bool {
        let status = self.restore.and_then(|it| it.status.as_ref());
        status.is_some_and(|it| it.reason == reason)
    }

    /// A backup that has begun and has not ended.
    pub(crate) fn backup(&self) -> Option<&'a DynomiteBackup> {
        self.backup
    }

    /// The tokens for which a node is taking a snapshot for a backup.
    pub(crate) fn snapshots(&self) -> &BTreeSet<Token> {
        &self.snapshots
    }

    /// Whether a rescale is copying a key range, or switching that range to its new owner. Deleting
    /// the keys from the old owner afterwards does not count.
    pub(crate) fn moves_range(&self) -> bool {
        self.moves_range
    }

    /// Whether a rescale is switching a key range to its new owner. Also true while a serving node
    /// does not yet have the new assignment of ranges, or the keys that were assigned to it.
    pub(crate) fn changes_owners(&self) -> bool {
        self.changes_owners
    }

    /// The `StatefulSet`s of the racks that were removed from the spec.
    pub(crate) fn leaving_racks(&self) -> &[&'a StatefulSet] {
        &self.leaving_racks
    }

    /// The new store image, if a rolling restart has not given it to all pods yet.
    pub(crate) fn store_upgrade(&self) -> Option<&'a str> {
        self.store_upgrade
    }

    /// Whether healthy pods may be restarted now, because a maintenance window is open or the spec
    /// defines none.
    pub(crate) fn is_window_open(&self) -> bool {
        self.is_window_open
    }
}
