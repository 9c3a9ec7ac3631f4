//! Exports what the tools for recovering keys need in order to decode an archived log of writes.
//! Nothing here needs a running engine.

pub use crate::command::glob::matches;
pub use crate::store::{Write, writes};
