//! The tools that read backups and the archive. They are commands of the program
//! `dynomite-sidecar`, whose `main` is in `dynomite-sidecar-bin`. A node is healthy without them.
//!
//! | command | where it runs | module |
//! |---|---|---|
//! | `verify` | a scratch pod, beside an empty store | `verifier` |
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
//! | `key_tools` | Lists archived writes, and brings back single keys. |
//! | `replay` | Derives a backup for a point in time: stage, load, replay the log, upload. |
//! | `scratch` | Loads a backup into the scratch store, and compares it with its manifest. |
//! | `chain_reader`, `raw_snapshot` | Read a chain of the archive, and a snapshot. |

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
