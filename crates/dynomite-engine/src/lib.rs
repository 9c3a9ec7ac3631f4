//! Implements the Dynomite proxy as a state machine without IO.
//!
//! The caller's IO loop, the *driver*, reports events (`Engine::handle_*`) and carries out the
//! outputs ([`Engine::poll_output`]). It also passes in the time, including the wall clock. Nothing
//! here sleeps, reads a clock or uses randomness.
//!
//! # The path of a quorum `SET`
//!
//! Each function is called by its parent in the tree. Each numbered block is one call from the
//! driver.
//!
//! ```text
//! Engine::handle_session_bytes                  1. the client's bytes arrive
//! └ Engine::settle ─ take_requests
//!   ├ Sessions::next_input                      parses the request, and opens a slot for its answer
//!   ├ Features::plan ─ plan_for_client          checks the command and the client's permissions
//!   │ └ … Router::plan_keyed                    the key gives the token and its replicas
//!   └ Engine::follow ─ Replication::start
//!     └ Replication::launch                     creates a job, on the path that way_of has chosen
//!       └ Ordered::submit                       queues it for the token's leader
//!
//! Engine::poll_output                           2. the driver asks what to send
//! └ Replication::advance ─ Ordered::advance
//!   ├ Routes::send ─ Replica::submit            to the nearest replica, here or over a link
//!   └ Replica::advance                          a follower forwards it to the leader
//!     └ … Store::execute                        the leader's store gets it: store/own/seam.rs
//!
//! Engine::handle_link_bytes                     3. the leader's store replies, and reports the effects
//! └ … OwnStore::handle                          queues StoreEvent::Executed for Replica::log_batch
//!
//! Engine::handle_session_bytes                  4. followers get the entry, and confirm it
//! └ … Ordered::receive ─ Replica::receive       it commits when a majority has it
//!
//! Engine::poll_output                           5. the entry is committed, and in the replica's store
//! ├ Replication::advance
//! │ ├ … Replica::answer_pending                 queues the reply
//! │ ├ Ordered::next_event                       takes it; a peer's arrives via Engine::handle_link_bytes
//! │ └ Replication::take_reply … Jobs::finish_part
//! ├ Engine::settle ─ deliver_answers
//! │ └ Sessions::answer                          fills the slot
//! └ Sessions::poll_output                       Output::Send with "+OK"
//! ```
//!
//! Most reads at `DC_ONE`, and all requests of a leaderless ("classical") ring, take another path.
//! They branch off in `Replication::launch` to `Classical::distribute`, and rejoin at
//! `Jobs::finish_part`.
//!
//! # Layers
//!
//! A module uses only the modules below it in this table, and `cargo xtask tidy` checks that.
//!
//! | module | part | contents |
//! |---|---|---|
//! | `engine` | [`Engine`] | owns the parts, and passes events between them |
//! | [`archive`] | | decodes the writes in archived log entries, for the sidecar |
//! | `feature` | `Features` | transactions, scripts, blocking, subscribers, tracking, local commands |
//! | `route` | | turns a command and the ring into a plan |
//! | `rescale` | `Rescale` | the map of key owners, and the migration of key ranges between tokens |
//! | `replicate` | `Replication` | replication with leaders, without leaders, and to other datacenters |
//! | `job` | `Jobs` | the requests in flight, and quorums |
//! | `users` | `Users` | logins and permissions |
//! | `session` | `Sessions` | accepted connections, and the order of their answers |
//! | `link` | `Links` | connections to the store and to peers |
//! | `ring` | `Ring` | which nodes own a key, and which racks count |
//! | `guard` | | what scripts and functions may do |
//! | `answer` | | merges and converts the stores' replies |
//! | `store` | | the store's side of a connection |
//! | `command` | `Catalog` | each command's keys and class |
//! | `buffer`, `budget`, `lua` | | connection buffers, memory accounting, and minified Lua |
//! | `interface`, [`error_text`], [`limits`] | | plain values |
//!
//! The engine consists of components, here called *parts*. A part's fields are private to its
//! folder. A higher part gets the lower parts that it may use as a `Context`, and calls their
//! methods. A lower part never calls upwards: it returns or queues events, and the engine passes
//! them on. Only plain values, such as a plan, have public fields.
//!
//! # Where stores and protocols differ
//!
//! `store/kind.rs` selects everything that depends on the kind of store. The clients' protocol,
//! RESP or memcached, is selected in one place in each part that depends on it:
//! `session/protocol.rs` reads requests and writes answers, `feature/protocol.rs` plans requests,
//! and `link/codec.rs` talks to peers and to the store.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod answer;
pub mod archive;
mod budget;
mod buffer;
mod command;
mod engine;
pub mod error_text;
mod feature;
mod guard;
mod interface;
mod job;
pub mod limits;
mod link;
mod lua;
mod replicate;
mod rescale;
mod ring;
mod route;
mod session;
mod store;
mod users;

pub use command::Greeting;
pub use dynomite_order::{
    Backlog, BacklogJob, Bottleneck, CpuUsage, Files, VolumeCondition, VolumeEvent, VolumeJob,
};
pub use engine::{Engine, Report};
pub use interface::{
    Attempt, CommandKind, Committed, Conn, Counters, Cut, CutId, CutRefused, Histogram, LinkId,
    NotCaptured, NotCounted, Now, Output, Protection, RunState, SessionId, Settings,
};
pub use interface::{Exchanges, StoreTraffic};
pub use link::{LinkCounters, LinkGroup, LinkReport, LinkStatistics, UnknownPeer};
pub use session::{Refused, SessionKind};

#[cfg(test)]
mod tests;
