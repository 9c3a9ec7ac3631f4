//! The comparison of a token's replicas, key by key.

mod confirm_and_limit_differences;
mod winning_value;

pub use confirm_and_limit_differences::{Comparison, Difference, SETTLE, repairable, settle_time};
pub use winning_value::{Verdict, merge_source, verdict, vote_without_key};
