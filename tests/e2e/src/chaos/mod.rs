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
//! A ring with one order also gets a [`race()`] for shared keys, which must be linearizable.

mod backup;
mod check;
mod history;
mod race;
mod random;
mod writers;

pub use backup::{Judged, judge};
pub use check::{HistoryVerdict, check};
pub use history::{History, Operation, OperationEffect, OperationOutcome, RackData, Value, digest};
pub use race::{RaceHistory, race};
pub use random::ChaosRandom;
pub use writers::{Rate, read_state, write};
