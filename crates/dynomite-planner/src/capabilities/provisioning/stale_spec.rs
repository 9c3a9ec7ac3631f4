//! Detects that the operator's view of the spec is older than that of a node.

use crate::plan::Pass;
use crate::ring::Node;

/// The nodes that know a newer generation of the resource. Then our view is stale, and acting on it
/// could undo the newer spec.
pub(super) fn nodes_with_newer_spec<'p>(pass: &'p Pass<'_>) -> impl Iterator<Item = &'p Node<'p>> {
    pass.ring.all().filter(|node| {
        node.document().is_some_and(|held| {
            held.cluster_uid == pass.cluster.id.uid
                && held.cluster_generation > pass.cluster.generation
        })
    })
}
