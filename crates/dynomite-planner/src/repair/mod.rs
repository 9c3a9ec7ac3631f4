//! Makes the replicas of a token equal again: finds missed writes, compares keys, and renews nodes.

pub(crate) mod compare_orders;
pub(crate) mod comparison;
pub(crate) mod missed_writes;
mod positions;
pub(crate) mod renew;
