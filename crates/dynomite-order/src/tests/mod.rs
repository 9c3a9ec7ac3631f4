//! Two checks of the protocol: `model` visits every state of an abstraction, and `replicas` runs this
//! crate through its public interface.
//!
//! In both, a value is the list of the writes that made it, and each request is answered with the whole
//! list. So `SET NX` got the lock if its list has one element, and `INCR` drew the length.

mod messages;
mod model;
mod replicas;
mod splits;
mod volume;
