//! Brings the replicas of a token back in sync. It compares their keys, and has nodes that are
//! behind make a full copy of a replica (a *renewal*).
//!
//! `ring/missed_writes` finds the nodes that are behind, and `steps/comparison` tells the nodes to
//! compare.

pub(crate) mod renewal;
pub(crate) mod schedule;
