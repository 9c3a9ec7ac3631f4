//! The admin port: the paths of Netflix's engine, and a few of our own.

mod cluster_describe_and_unreached;
mod http;
mod info_page;
mod metrics;
mod routes;

pub(crate) use cluster_describe_and_unreached::advertised_address;
pub(crate) use http::serve;
pub(crate) use info_page::DESCRIPTIONS;
pub(crate) use routes::{AdminAnswer, AdminRequest, Reply, answer, cut_json, refused};
