//! Which replicas count for a majority in one order, by their engines' reports.

use super::{Node, Ring};
use crate::ask_for_one_order::{facts, leads};

impl Ring<'_> {
    /// Whether a node fails quorum requests while a ready replica leads a majority.
    pub(crate) fn has_majority_without(&self, node: &Node<'_>) -> bool {
        let leads_majority = |other: &Node<'_>| {
            other.ready() && leads(other) && facts(other).is_some_and(|it| it.majority)
        };
        facts(node).is_some_and(|it| it.refuses_quorum)
            && self.holders(node.token).any(leads_majority)
    }
}
