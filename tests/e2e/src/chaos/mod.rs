//! Runs test clients that record their operations while faults are injected, and checks the ring's
//! data against those records afterwards.
//!
//! ```text
//!   writers --operations, with what became of each--> History --+
//!   after the faults: the keys as every rack has them -> State -+-> check -> Verdict
//!   backups meanwhile: the keys as their snapshots have them  --+
//! ```
//!
//! An operation that timed out or got an error may or may not have been applied, and the check
//! allows both. The check rejects an acknowledged write that is gone, a write that was applied
//! twice, a write that no client sent, and racks that differ.
//!
//! A ring with leader-based replication is also tested with [`heavy_requests()`] and with
//! [`race()`]. In the race, clients compete for shared keys, and their history must be
//! linearizable. [`check_status`] compares the condition `Available` with the results of
//! [`probe_tokens`]. A ring that is rescaled is tested with [`mixed_load`].

mod backup;
mod check;
mod heavy_requests;
mod history;
mod mixed;
mod race;
mod random;
mod status_oracle;
mod status_samples;
mod token_probes;
mod writers;

pub use backup::{Judged, judge};
pub use check::{HistoryVerdict, check};
pub use heavy_requests::heavy_requests;
pub use history::{History, Operation, OperationEffect, OperationOutcome, RackData, Value, digest};
pub use mixed::{LIST_LENGTH, mixed_load};
pub use race::{RaceHistory, race};
pub use random::ChaosRandom;
pub use status_oracle::check_status;
pub use status_samples::{StatusSample, sample_status};
pub use token_probes::{ProbeWrite, probe_tokens};
pub use writers::{Rate, read_state, write};

/// The key prefix of the test clients that record no history: `probe_tokens` and `heavy_requests`.
/// The checks ignore such keys.
const UNRECORDED: &str = "unrecorded:";
