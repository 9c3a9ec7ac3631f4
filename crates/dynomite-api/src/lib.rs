//! Defines this project's data formats: the custom resources that users write, and the messages
//! between the operator and the sidecars.
//!
//! The files, in reading order:
//!
//! - `token`: a position on the ring, and the formula for tokens
//! - `crd/`: `DynomiteCluster`, `DynomiteBackup` and `DynomiteRestore`, with their validation
//! - `annotations`: labels, annotations and finalizers
//! - `settings`: which settings of store and engine users may set
//! - `contract/`: the desired document and its digest, the report, routes and ports; a node's
//!   `access` and `write_order`; the `cut` (cut-over) of a warm-up; instructions for snapshots,
//!   restores and comparisons; REST calls; requests to object storage
//! - `freshness`: picks the replica with the freshest data after all replicas were down, for the
//!   operator and for `dynomite-local`
//! - `exposition`: the text format of metrics
//!
//! This crate does no IO. The custom resources are behind the feature `crd`, so that the sidecar
//! carries no Kubernetes types.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]
// Require doc comments, because they become the descriptions in the CRDs, and explain the sidecar's
// API to other tools.
#![warn(missing_docs)]

pub mod annotations;
pub mod contract;
#[cfg(feature = "crd")]
pub mod crd;
pub mod exposition;
pub mod freshness;
pub mod settings;
mod token;

pub use token::{Token, TokenError};
