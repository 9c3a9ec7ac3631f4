//! The requests of applications, through the binary to real stores, compared with a store on its own.
//!
//! The stores are those that `DYNOMITE_STORES` names, or else those of this machine. Comparisons
//! take every store, and the other tests take the first.

#[expect(
    dead_code,
    unused_imports,
    reason = "these tests need real stores, so they use only a part of the rig"
)]
#[path = "../rig/mod.rs"]
mod rig;

#[expect(dead_code, reason = "only stores are asked with this client")]
#[path = "../order/connection.rs"]
mod connection;
#[path = "../order/server.rs"]
mod server;

mod client;
mod digest;
mod grid;

mod blocking;
mod compared;
mod connecting;
mod differential;
mod eviction;
mod flush;
mod functions;
mod kvrocks;
mod line_ends;
mod pubsub;
mod scan;
mod script_guard;
mod small_inputs;
mod store_limits;
mod tools;
mod tracking;
mod transactions;
mod users;
mod users_scripts;
