//! Tests rings of several engines in memory, with simulated stores that know a few commands.

mod backpressure;
mod blocking;
mod chaos;
mod client_balance;
mod client_kill;
mod datacenters;
mod decider;
mod failover;
mod large_answers;
mod monitor;
mod numbers;
mod pubsub;
mod pxat_fallback;
mod quorum;
mod replication;
mod ring_map;
mod run_states;
mod scripts;
mod sessions;
mod store;
mod topology;
mod tracking;
mod users;
mod whole_ring;
mod world;
