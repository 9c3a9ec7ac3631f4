//! Recovers a token without a proven replica, as after a power cut.
//!
//! `dynomite_api::freshness` ranks the replicas, and `decision` decides whether and when the
//! freshest replica serves. Before it serves, `merge` may copy to it the writes that only other
//! replicas have.

mod decision;
mod merge;

pub(crate) use decision::{grant, is_blank, merge_order, permitted, tell, undeclared_claims};
