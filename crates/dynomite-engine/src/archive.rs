//! What the sidecar needs to archive a log and to show its writes. None of it needs a running engine.

pub use dynomite_order::{BacklogReader, Continuation, sample_file};

pub use crate::command::glob::matches;
pub use crate::store::{Write, writes};
