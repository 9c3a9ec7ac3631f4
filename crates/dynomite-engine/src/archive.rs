//! What the key recovery tools need to decode the writes in an archived log. Nothing here needs a
//! running engine.

pub use crate::command::glob::matches;
pub use crate::store::{Write, writes};
