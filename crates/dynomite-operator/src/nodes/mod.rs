//! Makes the operator's calls to the sidecars of a ring.

mod adaptive_timeouts;
pub mod client;
pub mod polling;
pub mod refusals;
