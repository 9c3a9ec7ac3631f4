//! Makes the replicas of a token equal again: compares keys and renews nodes.
//!
//! `ring/missed_writes` finds the nodes that are behind.

mod compare_before_renewal;
pub(crate) mod compare_orders;
pub(crate) mod renew_nodes_behind;
pub(crate) mod when_to_compare;
