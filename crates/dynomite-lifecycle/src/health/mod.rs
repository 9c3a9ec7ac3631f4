//! Checks the node's health, decides its readiness, and builds its status report with its current
//! problems (findings).

mod busy_engine;
mod checks;
mod donor;
mod findings;
mod hung_process;
mod readiness;
mod report;
mod shortages;
mod slow_request;
mod store_errors;
mod volume;
mod wait_log;

use crate::context::Context;
use crate::donor_search::DonorSearch;
use crate::proof::Prover;
use crate::restore::Restore;
use crate::settings::Settings;
use crate::state::State;
use crate::store_files::StoreFiles;
use crate::warm_up::{Renewal, WarmUps};

pub(crate) use busy_engine::BusyEngine;
pub(crate) use checks::{check_interval, observe_engine, observe_store};
pub(crate) use findings::Findings;
pub(crate) use readiness::Readiness;
pub use report::Outline;
pub(crate) use shortages::{Shortages, report_killed_sidecar};
pub(crate) use slow_request::SlowRequest;
pub(crate) use volume::restart_failed_store;
pub(crate) use wait_log::WaitLog;

/// A read-only view of the lifecycle's components, from which the node's health is judged.
pub(crate) struct View<'a> {
    pub cx: &'a Context,
    pub state: &'a State,
    pub settings: &'a Settings,
    pub prover: &'a Prover,
    pub search: &'a DonorSearch,
    pub files: &'a StoreFiles,
    pub warm_ups: &'a WarmUps,
    pub renewal: &'a Renewal,
    pub restore: &'a Restore,
    pub slow_request: &'a SlowRequest,
    pub busy_engine: &'a BusyEngine,
    pub shortages: &'a Shortages,
    pub findings: &'a Findings,
    pub readiness: &'a Readiness,
}
