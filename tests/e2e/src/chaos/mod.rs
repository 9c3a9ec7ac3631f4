//! A recorded load, and the check of the data that a ring holds afterwards.
//!
//! ```text
//!   writers --operations, with what became of each--> History --+
//!   after the faults: the keys as every rack has them -> State -+-> check -> Verdict
//!   backups meanwhile: the keys as their snapshots have them  --+
//! ```
//!
//! An operation that timed out, or was answered with an error, may have
//! happened: the check allows both. The check rejects: an acknowledged
//! write that is gone, a write that happened twice, a write that no client sent, and
//! racks that differ.
//!
//! A ring with leaders (one order) also gets [`heavy_requests()`], and a [`race()`] of clients for
//! shared keys, whose history must be linearizable. [`check_status`] compares the condition
//! `Available` with the results of [`probe_tokens`]. A ring that is rescaled gets the
//! [`mixed_load`].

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

/// The key prefix of probes and heavy requests, which no history records.
const UNRECORDED: &str = "unrecorded:";
