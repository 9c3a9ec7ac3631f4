//! Serves the HTTP admin port, with the paths of Netflix's Dynomite and a few of our own.

mod descriptions;
mod http;
mod info;
mod metrics;
mod routes;
mod topology;

pub(crate) use descriptions::descriptions;
pub(crate) use http::serve;
pub(crate) use routes::{AdminAnswer, AdminRequest, Reply, answer, cut_json, refused};
pub(crate) use topology::advertised_address;
