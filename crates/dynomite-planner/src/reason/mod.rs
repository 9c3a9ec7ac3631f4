//! The reasons that users see in the status and in Events. Scripts and alerts depend on them.
//!
//! `cargo xtask crds` generates `docs/reference/reasons.md` from the comments in these files.

mod backup;
mod condition;
mod event;
mod wait;

pub(crate) use backup::*;
pub(crate) use condition::*;
pub(crate) use event::*;
pub(crate) use wait::*;
