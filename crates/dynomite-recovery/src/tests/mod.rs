//! Backups of real stores, read back by the tools of this crate. They use the sidecar's test bench.

mod databases;
mod indexes;
mod key_tools;
mod kvrocks;
mod matrix;
mod replay;
mod scratch_load;

use dynomite_sidecar::fixture::bench::{self, TEST_TIMEOUT, entry};
