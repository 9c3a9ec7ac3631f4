//! Recovers a token without a proven replica, as after a power cut.
//!
//! `freshest` ranks the replicas, and `wait_serve_or_ask` decides whether and when the first serves.

mod freshest;
mod merge;
mod replica_data;
mod wait_serve_or_ask;

pub(crate) use wait_serve_or_ask::{
    grant, is_blank, merge_order, permitted, tell, undeclared_claims,
};
