//! Recovers a token without a proven replica, as after a power cut.
//!
//! `replica_data` reads the reports, `freshest_after_outage` ranks the replicas, and
//! `wait_serve_or_ask` decides whether and when the first serves. Before that, `merge` may bring it
//! the writes of the others.

mod freshest_after_outage;
mod merge;
mod replica_data;
mod wait_serve_or_ask;

pub(crate) use wait_serve_or_ask::{
    grant, is_blank, merge_order, permitted, tell, undeclared_claims,
};
