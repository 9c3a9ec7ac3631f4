//! Makes the replicas of a token equal again: compares keys and renews nodes.
//!
//! `ring/missed_writes` finds the nodes that are behind, and `steps/comparison` sends the orders to compare.

pub(crate) mod renewal;
pub(crate) mod schedule;
