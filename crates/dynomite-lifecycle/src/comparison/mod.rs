//! Compares the replicas of a token key by key, and decides what to repair (anti-entropy).

mod differences;
mod leader;
mod verdict;

pub use differences::{Comparison, Difference, SETTLE_DELAY, repairable, settle_time, unchanged};
pub use leader::{leader_has_written, verdict_with_leader};
pub use verdict::{Verdict, has_majority, merge_source, same, verdict, vote_without_key};
