//! Snapshots and backups, without IO: reading and re-sharding RDB streams, manifest, object layout,
//! catalog and retention, compression and encryption.
//!
//! | files, in reading order | contents |
//! |---|---|
//! | `rdb/` | reading and verifying an RDB stream |
//! | `archive`, `contents` | the files of a disk store as one stream, and the choice between the two formats |
//! | `hidden_keys` | leaving the engine's own keys, and what a move has left behind, out of a snapshot |
//! | `databases` | the numbers of databases in a backup, and the group that gets them back |
//! | `envelope`, `transfer`, `sha256` | compression and encryption, to an object and back |
//! | `manifest`, `layout` | the manifest of a backup, and the keys of its objects |
//! | `catalog`, `retention` | the backups in a bucket, and which may be deleted |
//! | `log/` | the archive of the log, for a restore to a point in time |
//! | `task` | the procedures that list, search and delete in a bucket |
//! | `fit`, `token_ranges`, `filter` | whether a backup fits a ring, and re-sharding it |
//! | `manager_files` | backup files of Dynomite-manager |
//! | `commands` | a snapshot as Redis commands |
//! | `future_times` | recorded times that lie in the future |
//! | `limits` | memory limits |
//!
//! Everything takes bytes in whatever pieces they come and holds a bounded part of them. Times,
//! random suffixes, keys and salts are arguments.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

pub mod archive;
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
pub mod task;
pub mod token_ranges;
pub mod transfer;
