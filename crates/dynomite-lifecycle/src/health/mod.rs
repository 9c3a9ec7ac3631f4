//! The node's health: observations, readiness, findings, and the report made from them.

pub(crate) mod failed_or_stale_checks;
pub(crate) mod findings;
pub(crate) mod phase_and_reason;
pub(crate) mod readiness;
mod restart_hung_process;
