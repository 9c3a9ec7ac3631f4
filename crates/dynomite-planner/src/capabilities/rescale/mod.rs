//! Rescaling (resharding): changes the number of nodes in each rack while the ring serves.
//!
//! A *group* is the set of nodes with the same ordinal in all racks: the replicas of one shard. The
//! *ring map* says which group owns which range of key hashes, and the *goal* is that assignment at
//! the end of the rescale. A *move* copies one range to another group and then hands over its
//! ownership. A *sweep* deletes the keys that a group does not own.
//!
//! ```text
//! the spec names another size -> checks -> goal -> new groups
//!   -> sweep -> copy -> hand over -> sweep -> ... -> emptied groups leave -> last sweep
//! ```
//!
//! Each decision is one compare-and-set write of the *token record*, a ConfigMap. Pods and the
//! nodes' configuration are derived from that record in a later reconcile, so a decision based on a
//! stale read has no effect. `docs/internals/rescale.md` describes the engines' part.
//!
//! | part | files |
//! |---|---|
//! | what is stored | `ring/rescale`, because other steps read it too |
//! | which range moves where | `goal`, and `pieces` in `ring/rescale` |
//! | the step | `change`, then `moves` and `removal` |
//! | what must hold first | `checks`, `capacity`, `readiness`, `engine_image` |
//! | a follower ring takes the home's map | `follower` |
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
