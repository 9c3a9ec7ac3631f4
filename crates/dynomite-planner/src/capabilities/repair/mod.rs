//! Brings the replicas of a token back in sync: compares their keys, and renews nodes (has them
//! copy a replica again).
//!
//! `ring/missed_writes` finds the nodes that are behind, and `steps/comparison` tells the nodes to
//! compare.

pub(crate) mod renewal;
pub(crate) mod schedule;
