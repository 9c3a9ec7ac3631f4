//! Lists the restores that have replaced a ring's data, so that each name and spec runs once.
//!
//! A restore enters the list before it loads any data, and leaves the list if it ends without a
//! change. Its finalizer stays until the stored list agrees. So no crash of the operator loses an
//! entry.

use dynomite_api::annotations::{ANNOTATION_BEGUN, ANNOTATION_CALL, ANNOTATION_SCHEDULED_FOR};
use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreSpec, RestorePhase};
use jiff::Timestamp;
use jiff::civil::DateTime;
use kube::ResourceExt;
use serde::{Deserialize, Serialize};

use super::stored;
use crate::helpers::digest;
use crate::observed::Observed;
use crate::reason;
use crate::ring::recreated_ring::has_earlier_data;
use crate::spec::Cluster;

/// How many restores the list holds. Every volume claim has a copy of the list.
pub(super) const RESTORES_MAX: usize = 100;

#[derive(PartialEq, Serialize, Deserialize)]
pub(crate) struct PastRestore {
    pub(crate) name: String,
    /// A digest of the spec, without `abort`.
    spec: String,
    uid: String,
    /// When the restore began.
    pub(crate) at: Timestamp,
}

/// The restores with this spec that have run on the ring's data, or are running.
pub(crate) fn with_spec(
    cluster: &Cluster,
    observed: &Observed,
    spec: &DynomiteRestoreSpec,
) -> impl Iterator<Item = PastRestore> + use<> {
    // An unreadable list stops the reconcile before any restore begins: see `Tokens::problem`.
    let stored = stored(cluster, observed).unwrap_or_default().restores;
    let spec = spec_digest(spec);
    let all = updated(cluster, observed, stored).into_iter();
    all.filter(move |it| it.spec == spec)
}

/// The earlier restore that a pending restore would repeat.
pub(crate) fn repeated_by(
    cluster: &Cluster,
    observed: &Observed,
    restore: &DynomiteRestore,
) -> Option<PastRestore> {
    if phase(restore) != RestorePhase::Pending || is_exempt(cluster, restore) {
        return None;
    }
    with_spec(cluster, observed, &restore.spec)
        .find(|it| it.name == restore.name_any() && !it.is_of(restore))
}

/// Whether the stored list is up to date about a restore, so that its object may be deleted.
pub(crate) fn is_stored(cluster: &Cluster, observed: &Observed, restore: &DynomiteRestore) -> bool {
    let lists = |all: &[PastRestore]| all.iter().any(|it| it.is_of(restore));
    stored(cluster, observed).is_ok_and(|stored| {
        let is_listed = lists(&stored.restores);
        is_listed == lists(&updated(cluster, observed, stored.restores))
    })
}

/// Updates the stored list from the `DynomiteRestore`s that exist.
pub(super) fn updated(
    cluster: &Cluster,
    observed: &Observed,
    mut list: Vec<PastRestore>,
) -> Vec<PastRestore> {
    let has_earlier_data = has_earlier_data(cluster, observed);
    let restores = observed.restores.values();
    for restore in restores.filter(|it| !is_exempt(cluster, it)) {
        if !may_have_changed_data(restore) {
            list.retain(|it| !(it.is_of(restore) && phase(restore).is_final()));
        } else if (has_earlier_data || !is_of_predecessor(cluster, restore))
            && !list.iter().any(|it| it.is_of(restore))
        {
            list.push(PastRestore::of(restore));
        }
    }
    // Forget generated names first, because no manifest asks for them again.
    list.sort_by_cached_key(|it| (!is_generated(cluster, &it.name), it.at, it.name.clone()));
    list.split_off(list.len().saturating_sub(RESTORES_MAX))
}

impl PastRestore {
    fn of(restore: &DynomiteRestore) -> Self {
        let started = restore.status.as_ref().and_then(|it| it.started_at.clone());
        let at = started.or_else(|| restore.creation_timestamp());
        Self {
            name: restore.name_any(),
            spec: spec_digest(&restore.spec),
            uid: restore.uid().unwrap_or_default(),
            at: at.map_or(Timestamp::UNIX_EPOCH, |it| it.0),
        }
    }

    fn is_of(&self, restore: &DynomiteRestore) -> bool {
        let meta = &restore.metadata;
        meta.name.as_ref() == Some(&self.name)
            && meta.uid.as_deref().unwrap_or_default() == self.uid
    }
}

fn spec_digest(spec: &DynomiteRestoreSpec) -> String {
    digest(&DynomiteRestoreSpec {
        abort: false,
        ..spec.clone()
    })
}

pub(crate) fn phase(restore: &DynomiteRestore) -> RestorePhase {
    let phase = restore.status.as_ref().and_then(|status| status.phase);
    phase.unwrap_or(RestorePhase::Pending)
}

/// Whether the operator created a restore for a request that has its own guard against repeats: a
/// REST call, a scheduled refresh, or `spec.bootstrap`.
fn is_exempt(cluster: &Cluster, restore: &DynomiteRestore) -> bool {
    let has = |key| restore.annotations().contains_key(key);
    let mut owners = restore.owner_references().iter();
    owners.any(|it| it.kind == "DynomiteCluster")
        && (has(ANNOTATION_CALL)
            || has(ANNOTATION_SCHEDULED_FOR)
            || restore.metadata.name == cluster.bootstrap_restore())
}

/// Whether a name has the form that `kubectl dynomite restore` generates.
fn is_generated(cluster: &Cluster, name: &str) -> bool {
    let suffix = name.strip_prefix(&cluster.id.name);
    suffix.is_some_and(|it| DateTime::strptime("-%Y%m%d-%H%M%S", it).is_ok())
}

/// Whether a restore is known to have run in an earlier `DynomiteCluster` of this name.
fn is_of_predecessor(cluster: &Cluster, restore: &DynomiteRestore) -> bool {
    let status = restore.status.as_ref();
    status.is_some_and(|it| !it.cluster_uid.is_empty() && it.cluster_uid != cluster.id.uid)
}

fn may_have_changed_data(restore: &DynomiteRestore) -> bool {
    // The annotation has the outcome even if the status was lost.
    let mark = restore.annotations().get(ANNOTATION_BEGUN);
    mark.is_some_and(|it| it.ends_with(",Completed"))
        || restore.status.as_ref().is_some_and(|status| {
            match phase(restore) {
                RestorePhase::Pending
                | RestorePhase::Checking
                | RestorePhase::Staging
                | RestorePhase::Aborted => false,
                RestorePhase::Holding
                | RestorePhase::Loading
                | RestorePhase::Leveling
                | RestorePhase::RollingBack
                | RestorePhase::Completed => true,
                RestorePhase::RolledBack => status.reason == reason::DATA_LOST,
                // `nodes` is set when the load begins. After that, a restore fails only if its
                // cluster is deleted or begins to follow a home.
                RestorePhase::Failed => status.committed_at.is_some() || !status.nodes.is_empty(),
            }
        })
}
