//! Recovers a token without a proven replica, as after a power cut.
//!
//! `dynomite_api::freshness` ranks the replicas, and
//! `decision` decides whether and when the first serves. Before that, `merge` may bring it
//! the writes of the others.

mod decision;
mod merge;

pub(crate) use decision::{grant, is_blank, merge_order, permitted, tell, undeclared_claims};
