//! The process around the reconciles: flags, leader election, the main loop and the HTTP port.

pub mod flags;
pub mod http;
pub mod lease;
pub mod logging;
pub mod main_loop;
mod server_version;
