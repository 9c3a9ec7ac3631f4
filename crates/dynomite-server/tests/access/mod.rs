//! The access file, and TLS for clients and peers.

mod member;
#[path = "../../../../tests/support/metrics_page.rs"]
mod metrics_page;

mod clients;
mod file;
mod peers;
