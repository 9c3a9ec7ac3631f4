//! The proof: the node's evidence that its data is complete.

mod after_sidecar_restart;
mod after_store_or_engine_restart;
mod grant_without_copy;
mod lose_while_serving;
mod restore_grant_or_donor;
mod save_proof_then_serve;
pub(crate) mod save_write_position;
