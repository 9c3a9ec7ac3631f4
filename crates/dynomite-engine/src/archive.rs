//! What the tools for keys need to show the writes of an archived log. None of it needs a running engine.

pub use crate::command::glob::matches;
pub use crate::store::{Write, writes};
