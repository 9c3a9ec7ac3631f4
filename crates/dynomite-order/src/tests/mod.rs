//! Tests the consensus protocol in two ways. `model` visits every state of a simplified model, and
//! `replicas` runs this crate through its public interface.
//!
//! In both, a value is the list of the writes that produced it, and each request is answered with
//! the whole list. So a write can stand for `SET NX`, which got the lock if its list has one
//! element, or for `INCR`, which returned the list's length.

mod messages;
mod model;
mod replicas;
mod splits;
mod volume;
