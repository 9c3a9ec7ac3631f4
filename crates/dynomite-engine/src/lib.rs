//! The Dynomite proxy as a state machine without IO.
//!
//! | files, in reading order | contents |
//! |---|---|
//! | `engine`, `inbox`, `output`, `now` | settings, state, and the interface to the driver |
//! | `session`, `session_events`, `intake`, `parked` | incoming connections, parsing their requests, and making them wait |
//! | `users/` | logins and permissions of clients |
//! | `command/`, `store_greeting` | each command's keys and routing class; the refused commands; the store's further commands |
//! | `local_commands`, `after_refusal`, `store_questions` | commands that the engine answers itself, or with its store |
//! | `routing`, `multi_key`, `whole_ring`, `every_token`, `ring_info`, `scan` | which nodes get a request |
//! | `scripts`, `functions/`, `script_guard` | scripts by their digest, libraries, and the keys that they may touch |
//! | `decider`, `transaction/` | requests that one store must decide; `MULTI` and `WATCH` |
//! | `blocking/`, `pubsub/`, `peer_notice` | clients that wait for data, subscribers, and the messages between their engines |
//! | `tracking/` | invalidations for clients that cache |
//! | `deterministic`, `pxat_fallback` | making writes deterministic, also for old stores |
//! | `job`, `coordinate` | sending a request's parts and collecting the replies |
//! | `order/` | one order for a token's writes: leader, log, election, repair |
//! | `verdict`, `quorum_racks`, `stale_replicas` | which reply wins, and which racks count |
//! | `resp3/`, `error_text` | the form of answers |
//! | `link`, `link_events`, `link_renewal`, `fence` | connections to the store and to peers |
//! | `membership`, `peer_control`, `abilities` | the list of peers, and their greetings |
//! | `side_connection`, `store_value`, `store_info`, `busy_store` | further connections to the store, and its reports |
//! | `overload`, `client_balance`, `limits` | when clients wait, are refused, or move to another node |
//! | `run_state`, `held_writes`, `cut` | the engine's part in a warm-up |
//! | `write_numbers`, `overtaken` | detecting missed and late writes |
//! | `protection` | the safeguards that tests take out |
//! | `admin`, `counters` | reports and settings for the admin port |
//!
//! A driver reports events (`handle_*`) and carries out the outputs ([`Engine::poll_output`]). One
//! request's path:
//!
//! ```text
//!  client bytes                                                                  client bytes
//!      │ handle_session_bytes                                   Output::Send          ▲
//!      ▼                                                                              │
//!  ┌─────────┐ request ┌───────┐ job ┌────────────┐ legs  ┌──────┐ answers ┌─────────┐│
//!  │ session │────────▶│routing│────▶│ coordinate │──────▶│ link │────────▶│ verdict ├┘
//!  │ (slots) │         │ rack, │     │ one vote   │       │ peer,│  votes  │ merge,  │
//!  └─────────┘         │ parts │     │ per target │       │ store│         │ slot    │
//!                      └───────┘     └────────────┘       └──────┘         └─────────┘
//! ```
//!
//! * A session (a client, or a peer that connected to us) gets its answers in the order of its
//!   requests, whatever order the racks answer in.
//! * A link (to the store, or to a peer) is a first-in-first-out pipe. A request that times out
//!   keeps its position until its late answer arrives, so later requests are not affected.
//! * Time, wall clock included, is an argument; nothing here sleeps, reads a clock or uses
//!   randomness.

mod abilities;
mod admin;
mod after_refusal;

mod blocking;
mod busy_store;
mod client_balance;

mod command;
mod coordinate;
mod counters;
mod cut;
mod decider;
mod deterministic;
mod engine;
pub mod error_text;
mod every_token;
mod fence;
mod functions;
mod held_writes;
mod inbox;
mod intake;
mod job;
pub mod limits;
mod link;
mod link_events;
mod link_renewal;
mod local_commands;
mod membership;
mod multi_key;
mod now;
mod order;
mod output;
mod overload;
mod overtaken;
mod parked;
mod peer_control;
mod peer_notice;
mod protection;
mod pubsub;
mod pxat_fallback;
mod quorum_racks;
mod resp3;
mod ring_info;
mod routing;
mod run_state;
mod scan;
mod script_guard;
mod scripts;
mod session;
mod session_events;
mod side_connection;
mod stale_replicas;
mod store_greeting;
mod store_info;
mod store_questions;
mod store_value;
mod tracking;
mod transaction;
mod users;
mod verdict;
mod whole_ring;
mod write_numbers;

pub use admin::{LinkReport, Report, UnknownPeer};
pub use counters::{Counters, Histogram, StoreRequests};
pub use cut::{Committed, Cut, CutId, CutRefused, NotCaptured};
pub use engine::{Engine, Refused, SessionKind, Settings};
pub use link::LinkCounters;
pub use now::Now;
pub use output::{Attempt, Conn, LinkId, Output, SessionId};
pub use run_state::RunState;
pub use store_greeting::STORE_GREETING;

#[cfg(test)]
mod tests;
