//! Manages the Secrets with the certificates by which the operator and the nodes of a ring
//! authenticate each other.

pub mod cache;
pub mod secrets;
