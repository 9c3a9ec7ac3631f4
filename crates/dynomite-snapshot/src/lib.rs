//! Implements snapshots and backups, without any IO. It reads and re-shards RDB streams, and
//! compresses and encrypts them. It also defines how backups are stored in a bucket, and decides
//! which to keep.
//!
//! # Layers
//!
//! A module uses only the modules below it. `cargo xtask tidy` checks that against this table.
//!
//! | module | job |
//! |---|---|
//! | `task` | The procedures that list, search and delete in a bucket. |
//! | `retention` | Decides which backups and archived log segments may be deleted. |
//! | `log` | The archive of the log, for a restore to a point in time. |
//! | `bucket` | The bucket requests that the procedures in `task` send. |
//! | `catalog` | The backups in a bucket. |
//! | `manager_files` | Chooses among the backup files of Netflix's sidecar, Dynomite-manager. |
//! | `fit` | Checks whether a backup can be restored onto a ring, and plans how. |
//! | `transfer`, `envelope` | Compression and encryption, to an object and back. |
//! | `manifest`, `layout` | The file that describes a backup, and the keys of the backup's objects. |
//! | `commands` | A snapshot as Redis commands. |
//! | `hidden_keys` | Removes the engine's own keys, and the leftovers of a rescale, from a snapshot. |
//! | `filter`, `token_ranges` | Re-shards a snapshot. |
//! | `databases` | The numbers of databases in a backup, and the nodes that they are restored to. |
//! | `tar_stream` | The files of a disk store as one stream. |
//! | `contents` | The two formats of a snapshot. |
//! | `rdb` | Reads and verifies an RDB stream. |
//! | `sha256`, `future_times`, `limits` | Digests, recorded times that lie in the future, and memory limits. |
//!
//! Everything accepts its input in chunks of any size, and buffers only a bounded part of it. The
//! caller passes in times, random values and encryption keys, because this crate reads no clock and
//! generates no random numbers.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod bucket;
pub mod catalog;
pub mod commands;
pub mod contents;
pub mod databases;
pub mod envelope;
pub mod filter;
pub mod fit;
pub mod future_times;
pub mod hidden_keys;
pub mod layout;
pub mod limits;
pub mod log;
pub mod manager_files;
pub mod manifest;
pub mod rdb;
pub mod retention;
pub mod sha256;
pub mod tar_stream;
pub mod task;
pub mod token_ranges;
pub mod transfer;
