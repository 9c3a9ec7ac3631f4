//! Snapshots and backups, without IO: reading and re-sharding RDB streams, manifest, object layout,
//! catalog and retention, compression and encryption.
//!
//! | files, in reading order | contents |
//! |---|---|
//! | `rdb/` | reading and verifying an RDB stream |
//! | `envelope`, `verified_transfer`, `sha256` | compression and encryption, to an object and back |
//! | `manifest`, `layout` | the manifest of a backup, and the keys of its objects |
//! | `catalog`, `retention` | the backups in a bucket, and which may be deleted |
//! | `errand` | the procedures that list, search and delete in a bucket |
//! | `fit`, `token_ranges`, `keep_own_keys` | whether a backup fits a ring, and re-sharding it |
//! | `manager_files` | backup files of Dynomite-manager |
//! | `as_commands` | a snapshot as Redis commands |
//! | `future_times` | recorded times that lie in the future |
//! | `limits` | memory limits |
//!
//! Everything takes bytes in whatever pieces they come and holds a bounded part of them. Times,
//! random suffixes, keys and salts are arguments.

pub mod as_commands;
pub mod catalog;
pub mod envelope;
pub mod errand;
pub mod fit;
pub mod future_times;
pub mod keep_own_keys;
pub mod layout;
pub mod limits;
pub mod manager_files;
pub mod manifest;
pub mod rdb;
pub mod retention;
pub mod sha256;
pub mod token_ranges;
pub mod verified_transfer;
