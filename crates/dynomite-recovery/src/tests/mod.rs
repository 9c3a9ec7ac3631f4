//! Tests that the tools of this crate can read backups of real stores. The tests use the sidecar's
//! test fixture `Bench`.

mod databases;
mod key_tools;
mod kvrocks;
mod matrix;
mod replay;
mod scratch_load;

use dynomite_sidecar::fixture::bench::{self, TEST_TIMEOUT, entry};
