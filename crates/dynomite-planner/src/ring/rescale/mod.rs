//! Reads and stores the state of a ring's rescales, which `capabilities/rescale` advances. A
//! rescale is a series of *moves*, each of which copies one key range to another group of replicas.
//! A *sweep* then deletes the keys that a group no longer owns.
//!
//! The modules `record`, `groups` and `setback` define what is stored, and `state` reads it for the
//! rest of the planner. `pieces` compares two ring maps (assignments of key ranges to groups).

mod groups;
pub(crate) mod pieces;
mod record;
mod setback;
mod state;

pub(crate) use groups::{Groups, id_on_claim};
pub(crate) use record::{Change, Record};
pub(crate) use setback::{Setback, hint_at_keys};
pub use state::{ChangeProgress, RescaleState};
pub(crate) use state::{has_saved, latest_saved, saved};
