//! Tests rings in a deterministic simulation. The operator's planner, the sidecars' state machines
//! and the engines are the real code. Kubernetes, the stores and the clients are simulated.
//!
//! The files, in reading order:
//!
//! - `world`: the configuration, and one step of virtual time
//! - `federation`: up to three linked datacenters, each a `world`
//! - `generator/`: draws a ring and a schedule of faults from a seed, runs them, and shrinks failures
//! - `scenario/`: scripted runs with their own checks, and faults that the generator uses too
//! - `oracle/`, `end_state`: the checks of invariants, and the comparison of two runs
//! - `operator`: the operator's reconcile loop
//! - `bucket_tasks`: the operator's tasks in the backup bucket, and the pod that verifies backups
//! - `api_server`, `kubernetes`: objects; scheduler and kubelet
//! - `application`: the clients of the Service
//! - `history/`: racing requests, and the checks of their replies
//! - `ring/`: pods with their sidecars and engines, and the network between them
//! - `store/`, `key_name`: the model of a store; the names of keys in other databases than 0
//! - `mutation`, `random`, `time`: safeguards that tests disable; seeded random numbers; clocks
//!
//! ```text
//!              observe (late, shuffled, some unknown)        plan, act one by one, die
//!   Server <------------------------------------- Operator -------------------> Server, Nodes
//!     ^  StatefulSet controller, scheduler, kubelet                                |
//!     +------------------------------------------ Node: Lifecycle, Engine, store <-+
//!                                                   ^
//!                            clients' requests -----+      Oracle: what must hold after each step
//! ```
//!
//! Time is virtual and all randomness comes from a seed, so the seed of a failed run reproduces it.

pub mod api_server;
mod application;
mod bucket_tasks;
mod end_state;
mod federation;
pub mod generator;
pub mod history;
mod key_name;
mod kubernetes;
pub mod mutation;
pub mod operator;
mod oracle;
pub mod random;
pub mod ring;
pub mod scenario;
pub mod store;
pub mod time;
pub mod world;

/// A faster allocator. With the system's allocator, a run spends a sixth of its time on allocations.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
