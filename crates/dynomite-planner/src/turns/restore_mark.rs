//! A restore runs once, even if its object comes back without a status.
//!
//! Namespace backup tools drop the status, and such an object would reset the ring to old data again.
//! So an annotation records the UID at the start, and the outcome at the end:
//!
//! | the annotation              | the object                                           |
//! |-----------------------------|------------------------------------------------------|
//! | is not there                | is a new request, also if a person created it again  |
//! | has its own UID             | is under way, or about to begin                      |
//! | has its own UID, and an end | has ended, whatever became of its status             |
//! | has another UID             | is a copy                                            |

use dynomite_api::annotations::ANNOTATION_BEGUN;
use dynomite_api::crd::{DynomiteRestore, RestorePhase};
use kube::ResourceExt;

use super::restores::phase;
use crate::observed::Observed;
use crate::ring::recreated_ring;
use crate::spec::Cluster;

pub(crate) fn uid(restore: &DynomiteRestore) -> &str {
    restore.metadata.uid.as_deref().unwrap_or_default()
}

/// The annotation: the UID of the object that began the restore, and its final phase.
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

/// The final phase that the annotation names.
pub(crate) fn marked_end(restore: &DynomiteRestore) -> Option<&str> {
    mark(restore)?.end
}

/// Whether the annotation has the restore's own UID.
pub(crate) fn is_marked(restore: &DynomiteRestore) -> bool {
    mark(restore).is_some_and(|mark| mark.uid == uid(restore))
}

/// The annotation that an ended restore still lacks.
pub(crate) fn end_mark(restore: &DynomiteRestore) -> Option<String> {
    let phase = phase(restore);
    let of_this = |mark: Mark<'_>| mark.uid == uid(restore) && mark.end.is_none();
    let stays = restore.metadata.deletion_timestamp.is_none();
    let due = phase.is_final() && stays && mark(restore).is_none_or(of_this);
    due.then(|| format!("{},{phase:?}", uid(restore)))
}

/// Whether the annotation names another object, or an end.
pub(super) fn is_copy(restore: &DynomiteRestore) -> bool {
    mark(restore).is_some_and(|mark| mark.uid != uid(restore) || mark.end.is_some())
}

/// Whether a restore began earlier and has lost its status. A bootstrap restore is repeated if the ring
/// has no data to lose.
pub(crate) fn was_begun(cluster: &Cluster, observed: &Observed, restore: &DynomiteRestore) -> bool {
    let begins_ring = || {
        restore.metadata.name == cluster.bootstrap_restore()
            && recreated_ring::served_since(cluster, observed).is_none()
    };
    !phase(restore).is_final() && is_copy(restore) && !begins_ring()
}

/// Whether a restore is wanted and has never begun.
pub(crate) fn is_new(restore: &DynomiteRestore) -> bool {
    phase(restore) == RestorePhase::Pending
        && restore.metadata.deletion_timestamp.is_none()
        && !is_copy(restore)
}
