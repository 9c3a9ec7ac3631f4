//! The node's health: observations, readiness, findings, and the report made from them.

pub(crate) mod check_interval_and_failures;
pub(crate) mod findings;
pub(crate) mod phase_and_reason;
pub(crate) mod readiness;
mod restart_hung_process;
pub(crate) mod slow_request;
pub(crate) mod store_oom_or_errors;
pub(crate) mod volume_use;
pub(crate) mod wait_log;
