//! The operator's calls to the sidecars of a ring.

pub mod client;
mod patience;
pub mod polling;
pub mod refusals;
