//! The Secrets with the certificates by which the operator and the nodes of a ring know each other.

pub mod cache;
pub mod secrets;
