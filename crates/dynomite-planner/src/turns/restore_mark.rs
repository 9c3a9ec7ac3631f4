//! Ensures that a restore runs only once, even if its object is recreated without a status.
//!
//! Tools that back up a namespace drop the status, and the recreated object would reset the ring to
//! old data again. So an annotation, the *mark*, records the object's UID at the start and the
//! outcome at the end:
//!
//! | the annotation                  | the object                                           |
//! |---------------------------------|------------------------------------------------------|
//! | is absent                       | is a new request, unless its name and spec have run  |
//! | has its own UID                 | is running, or about to begin                        |
//! | has its own UID, and an outcome | has ended, even if its status was lost               |
//! | has another UID                 | is a copy, and must not run                          |

use dynomite_api::annotations::ANNOTATION_BEGUN;
use dynomite_api::crd::{DynomiteRestore, RestorePhase};
use kube::ResourceExt;

use super::restores::phase;
use crate::observed::Observed;
use crate::ring::{provenance, recreated_ring};
use crate::spec::Cluster;

pub(crate) fn uid(restore: &DynomiteRestore) -> &str {
    restore.metadata.uid.as_deref().unwrap_or_default()
}

/// The parsed annotation that keeps a restore from running twice. It has the UID of the object that
/// began the restore, and the restore's final phase once it has ended.
struct Mark<'a> {
    uid: &'a str,
    end: Option<&'a str>,
}

fn mark(restore: &DynomiteRestore) -> Option<Mark<'_>> {
    let text = restore.annotations().get(ANNOTATION_BEGUN)?;
    let parts = text.split_once(',');
    let (uid, end) = parts.map_or((text.as_str(), None), |(uid, end)| (uid, Some(end)));
    Some(Mark { uid, end })
}

/// The final phase that the annotation records.
pub(crate) fn marked_end(restore: &DynomiteRestore) -> Option<&str> {
    mark(restore)?.end
}

/// Whether the annotation records that this very object has begun the restore.
pub(crate) fn is_marked(restore: &DynomiteRestore) -> bool {
    mark(restore).is_some_and(|mark| mark.uid == uid(restore))
}

/// The new annotation value that records a finished restore's outcome. `None` if there is nothing
/// to record.
pub(crate) fn end_mark(restore: &DynomiteRestore) -> Option<String> {
    let phase = phase(restore);
    let of_this = |mark: Mark<'_>| mark.uid == uid(restore) && mark.end.is_none();
    let stays = restore.metadata.deletion_timestamp.is_none();
    let due = phase.is_final() && stays && mark(restore).is_none_or(of_this);
    due.then(|| format!("{},{phase:?}", uid(restore)))
}

/// Whether the annotation shows that this restore has run before: it has the UID of another object,
/// or records an outcome.
pub(crate) fn is_copy(restore: &DynomiteRestore) -> bool {
    mark(restore).is_some_and(|mark| mark.uid != uid(restore) || mark.end.is_some())
}

/// Whether a restore has run before, as this object or as a deleted one, and must not run again. The
/// restore of `spec.bootstrap` is an exception: it runs again if the ring has no data to lose.
pub(crate) fn was_begun(cluster: &Cluster, observed: &Observed, restore: &DynomiteRestore) -> bool {
    let begins_ring = || {
        restore.metadata.name == cluster.bootstrap_restore()
            && recreated_ring::served_since(cluster, observed).is_none()
    };
    !phase(restore).is_final() && is_copy(restore) && !begins_ring()
        || provenance::restores::repeated_by(cluster, observed, restore).is_some()
}

/// Whether a restore is pending, is not being deleted, and has never run before.
pub(crate) fn is_new(restore: &DynomiteRestore) -> bool {
    phase(restore) == RestorePhase::Pending
        && restore.metadata.deletion_timestamp.is_none()
        && !is_copy(restore)
}
