//! The comparison of a token's replicas, key by key.

mod confirm_differences;
mod winning_value;

pub use confirm_differences::{Comparison, Difference, repairable};
pub use winning_value::{Verdict, merge_source, verdict};
