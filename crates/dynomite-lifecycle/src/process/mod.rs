//! Tracks the store and the engine as processes: whether they run, and what they last answered to a
//! health check.

mod observed;
mod progress;
mod supervisor;

pub(crate) use observed::{Observed, complains, only_reads};
pub(crate) use progress::CopyProgress;
pub(crate) use supervisor::{Process, ProcessChange, with_memory_advice};
