//! Tests a ring of real engines and stores with the requests of applications, and compares the
//! results with a standalone store.
//!
//! The comparisons run with every store. The other tests use only the default store.

pub(crate) mod grid;

pub(crate) mod blocking;
mod compared;
mod connecting;
mod databases;
pub(crate) mod differential;
mod eviction;
mod flush;
mod functions;
mod kvrocks;
mod line_ends;
mod moving_in;
mod one_server;
mod own_answers;
mod pubsub;
mod resp3;
mod scan;
mod script_guard;
mod small_inputs;
mod store_limits;
mod tools;
mod tracking;
mod transactions;
mod users;
mod users_scripts;
mod wait;
