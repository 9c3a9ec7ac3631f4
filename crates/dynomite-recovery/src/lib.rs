//! The tools that read backups and the archive of writes. They are subcommands of the program
//! `dynomite-sidecar`, whose `main` is in `dynomite-sidecar-bin`. A node needs none of them to
//! serve clients.
//!
//! | command | where it runs | module |
//! |---|---|---|
//! | `verify` | a temporary pod, beside an empty store (the *scratch store*) | `verifier` |
//! | `export` | anywhere | `export` |
//! | `keys` | a node's pod, for the kubectl plugin | `key_relay`, which reaches `key_tools` in the running sidecar |
//!
//! # Layers
//!
//! A module uses only the modules below it. `cargo xtask tidy` checks that against this table.
//!
//! | module | job |
//! |---|---|
//! | `verifier`, `export`, `key_relay` | The commands. |
//! | `key_tools` | Lists archived writes, and restores single keys. |
//! | `replay` | Builds a backup for a point in time: loads an earlier backup, replays the archived writes, and uploads the result. |
//! | `scratch` | Loads a backup into the scratch store, and compares the data with the backup's manifest. |
//! | `chain_reader`, `raw_snapshot` | Read a run of archived writes, and a snapshot of a backup. |

mod chain_reader;
pub mod export;
pub mod key_relay;
pub mod key_tools;
mod raw_snapshot;
mod replay;
mod scratch;
#[cfg(test)]
mod tests;
pub mod verifier;
