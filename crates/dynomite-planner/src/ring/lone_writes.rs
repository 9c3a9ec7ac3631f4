//! Writes at `DC_ONE` that only one replica has. No planned step may end that replica before they are merged.

use super::Node;
use super::write_order::facts;
use crate::spec::Cluster;

impl Node<'_> {
    /// The number of lone writes, unless they are on their way to a majority.
    pub(crate) fn stranded_writes(&self) -> Option<u64> {
        let facts = facts(self).filter(|it| !it.is_in_step())?;
        Some(facts.lone_writes?.count).filter(|it| *it > 0)
    }

    /// Whether a merge may still save the node's writes. A partition may never heal, so this wait has the limit of
    /// the wait for a missing replica.
    pub(crate) fn awaits_merge(&self, cluster: &Cluster) -> bool {
        let limit = u64::from(cluster.spec.recovery.wait_seconds);
        self.stranded_writes().is_some()
            && facts(self).is_some_and(|it| {
                it.lone_writes.is_some_and(|it| it.has_taker)
                    && !it.apart
                    && it.unheard_seconds.is_none_or(|seconds| seconds < limit)
            })
    }
}
