//! Changes the number of nodes in each rack while the ring serves.
//!
//! ```text
//! the spec names another size -> checks -> goal -> new groups
//!   -> sweep -> copy -> hand over -> sweep -> ... -> emptied groups leave -> last sweep
//! ```
//!
//! Each decision is one write of the token record, by compare-and-set. Pods and desired documents
//! follow from the record in a later pass, so a decision on a stale read has no effect.
//! `docs/internals/rescale.md` has the engines' part.
//!
//! | part | files |
//! |---|---|
//! | what is stored | `ring/rescale`, because other steps read it too |
//! | which range moves where | `goal`, and `pieces` in `ring/rescale` |
//! | the step | `change`, then `moves` and `removal` |
//! | what must hold first | `checks`, `capacity`, `readiness`, `engine_image` |
//! | a following ring takes the home's map | `follower` |
//! | the record is lost | `lost_record` |

mod capacity;
mod change;
mod checks;
mod engine_image;
mod follower;
mod goal;
mod lost_record;
mod moves;
mod readiness;
mod removal;
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use change::rescale;
pub(crate) use engine_image::accepts_engine;
pub(crate) use lost_record::rebuild;
pub(crate) use moves::save_copy;
pub(crate) use removal::draining_peers;
