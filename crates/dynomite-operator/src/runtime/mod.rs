//! Runs the operator's process: its flags, leader election, main loop and HTTP port.

mod api_client;
pub mod flags;
pub mod http;
pub mod lease;
pub mod logging;
pub mod main_loop;
mod server_version;
