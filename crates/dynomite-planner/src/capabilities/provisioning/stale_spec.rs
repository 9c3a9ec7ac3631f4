//! Detects that the operator has read an older version of the spec than the one from which a node
//! was configured.

use crate::plan::Pass;
use crate::ring::Node;

/// The nodes whose configuration comes from a newer generation of the DynomiteCluster than the
/// operator has read. If there are any, the operator must not act, because it could undo the newer
/// spec.
pub(super) fn nodes_with_newer_spec<'p>(pass: &'p Pass<'_>) -> impl Iterator<Item = &'p Node<'p>> {
    pass.ring.all().filter(|node| {
        node.document().is_some_and(|held| {
            held.cluster_uid == pass.cluster.id.uid
                && held.cluster_generation > pass.cluster.generation
        })
    })
}
