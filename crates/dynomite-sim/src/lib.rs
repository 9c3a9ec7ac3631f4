//! The simulation: the real planner and real lifecycles, with simulated Kubernetes, stores, engines
//! and clients.
//!
//! The files, in reading order:
//!
//! - `world`: the configuration, and one step of virtual time
//! - `scenario/`: the scenarios, their faults, and how one is run
//! - `oracle`, `end_state`: the invariants, and the comparison of two runs
//! - `operator`: the passes of the operator
//! - `api_server`, `kubernetes`: objects; controllers, scheduler and kubelet
//! - `node`, `processes`: a pod with its lifecycle; its store and engine
//! - `clients`, `client_writes`, `write_numbers`, `network`: writes and their way to the replicas
//! - `random`: seeded random numbers
//!
//! ```text
//!              observe (late, shuffled, some unknown)        plan, act one by one, die
//!   Server <------------------------------------- Operator -------------------> Server, Nodes
//!     ^  StatefulSet controller, scheduler, kubelet                                |
//!     +------------------------------------------ Node: Lifecycle, store, engine <-+
//!                                                   ^
//!                              clients' writes -----+      Oracle: what must hold after each step
//! ```
//!
//! Time is virtual and all randomness comes from a seed, so the seed of a failed run reproduces it.

pub mod api_server;
pub mod client_writes;
mod clients;
pub mod end_state;
pub mod kubernetes;
pub mod network;
pub mod node;
pub mod operator;
pub mod oracle;
pub mod processes;
pub mod random;
pub mod scenario;
pub mod world;
pub mod write_numbers;
