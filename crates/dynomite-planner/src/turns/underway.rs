//! The operations that are under way in a ring, and for which other operations may have to wait.

use std::collections::BTreeSet;

use dynomite_api::Token;
use dynomite_api::crd::{DynomiteBackup, DynomiteRestore, RestorePhase};
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;

use super::{backups, maintenance, moves, racks, restores};
use crate::observed::Observed;
use crate::ring::Ring;
use crate::spec::Cluster;

/// Computed once for each pass, before its first step.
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

    /// The restore that has begun, or else the oldest that waits.
    pub(crate) fn restore(&self) -> Option<&'a DynomiteRestore> {
        self.restore
    }

    /// The restore, from the moment at which nodes begin to fetch its data.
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

    /// The tokens of which a node takes a snapshot.
    pub(crate) fn snapshots(&self) -> &BTreeSet<Token> {
        &self.snapshots
    }

    /// Whether a range is copied or handed over. The sweep of its old copy does not count.
    pub(crate) fn moves_range(&self) -> bool {
        self.moves_range
    }

    /// Whether a range is handed over, or a serving node lacks the newest ring map or its keys.
    pub(crate) fn changes_owners(&self) -> bool {
        self.changes_owners
    }

    /// The sets of the racks that the spec no longer names.
    pub(crate) fn leaving_racks(&self) -> &[&'a StatefulSet] {
        &self.leaving_racks
    }

    /// The store's image that a roll has yet to give to some pod.
    pub(crate) fn store_upgrade(&self) -> Option<&'a str> {
        self.store_upgrade
    }

    /// Whether healthy pods may roll now.
    pub(crate) fn is_window_open(&self) -> bool {
        self.is_window_open
    }
}
