//! Implements Raft for the writes of one token's replicas, as a state machine without IO.
//!
//! It has Raft's terms and log, with three main changes:
//!
//! * The leader executes a write before a majority has it, and the log holds the write's *effects*:
//!   deterministic commands that repeat the change. So a deposed leader's store may have executed
//!   entries that the next leader does not have. The keys of this *uncommitted suffix* are repaired
//!   with the next leader's values.
//! * Unless the ring is *durable*, no write waits for a disk. So a restarted replica may have lost
//!   entries that it has confirmed, or even its votes. It counts towards a majority again only after
//!   its *admission*.
//! * Without a majority, a replica leads *unelected*. It serves only `DC_ONE`, and commits nothing.
//!
//! The *order* is this leader-based replication, which a ring can switch off. For a request at
//! `DC_ONE`, [`Operation::quorum`] is false, and the answer may precede the commit. A replica is
//! *on standby* while [`Config::serves`] is false.
//!
//! A *host*, normally the engine, drives a [`Replica`], carries its [`Message`]s, and implements
//! [`Store`] for the data. `docs/internals/consensus.md` has the invariants and the argument for
//! their safety.
//!
//! # For readers who know Raft
//!
//! | in Raft | here | where |
//! |---|---|---|
//! | `currentTerm`, `votedFor` | the *promised* term, which includes the id of its candidate | `election/` |
//! | pre-vote, `RequestVote`, its reply | the `PeerState` in heartbeats (`Status`), which all replicas send | `message/peer_state.rs` |
//! | when a replica votes, and wins | | `rules/election.rs` |
//! | `AppendEntries`, its reply | `Join` and `Welcome` once, then `Append` and `Confirm` | `message/` |
//! | `nextIndex`, `matchIndex` | `sent`, and `confirmed`: what the follower's store has executed, or is sure to execute | `leader/progress.rs` |
//! | `ReadIndex`, for follower reads | the leader's last entry, or a new entry in a large group | `request/rack_reads.rs` |
//! | when an entry commits, and a client is answered | | `request/verdict.rs` |
//! | persistent state | `HardState`, `AppliedPosition`, the backlog | `volume/` |
//! | learner | a member that is not a voter, or a *reader* in another datacenter | `group/`, `remote/` |
//! | a restart without a synced log | the replica is not *admitted* for a time | `rules/admission.rs` |
//! | a synced log | the store's files in a durable ring | `rules/durability.rs` |
//! | cluster id | the *history*, which the first election creates | `Replica::win` |
//! | client session | a *coordinator* (`origin`), which numbers its requests | `Driver::execute_once` |
//! | `InstallSnapshot` | the host copies a store at a known log position, the *cut* | [`Replica::adopt`] |
//!
//! # The path of a write
//!
//! All these methods are in `replica/replication.rs`.
//!
//! ```text
//!   any replica                                      the leader
//!   submit ─▶ forward_pending ─────── Forward ─────▶ execute ─▶ its store
//!                                                                  │ effects, answers
//!   its store ◀─ handle_entries ◀──── Append ─────── send_entries ◀─ log_batch
//!       └─▶ confirm ───────────────── Confirm ─────▶ commit
//!             └─▶ answer_pending ─▶ Output::Reply
//! ```
//!
//! # Layers
//!
//! A module uses only the modules after it in this table, and `cargo xtask tidy` checks that.
//!
//! | module | kind | contents |
//! |---|---|---|
//! | `local` | above the consensus | [`LocalWrites`]: the writes that a follower datacenter answers itself |
//! | `replica` | owner | [`Replica`] owns the parts, and carries out the rules' decisions |
//! | `extension` | seam | what a layer above the consensus may see and do |
//! | `request`, `report` | results | the operations that wait, and their answers; facts for the admin port |
//! | `rules` | rules | who votes, leads, follows and counts, as functions of the view |
//! | `view` | view | the parts below, read-only |
//! | `state` | part | whether the replica is in the order, its role, and its admission |
//! | `leader`, `remote`, `follower` | parts | the state of each role; channels to other datacenters |
//! | `election`, `group`, `announced`, `workload` | parts | the promised term and the election timers; the heartbeats from and to each peer; slow requests |
//! | `layout` | part | what the replica carries for its host: the epoch of the ring map, the timestamps for the archive, and which group holds the databases other than 0 |
//! | `losses` | part | records of the latest losses of acknowledged writes, which all replicas keep |
//! | `pace` | part | how fast this replica is, and the backoff between leadership transfers away from slow leaders |
//! | `driver`, `rejection`, `repair` | part | applies the log to the store; repairs keys after a rejected effect, and after an uncommitted suffix |
//! | `merge` | rule | which writes at `DC_ONE` survive a partition |
//! | `volume` | part | persistent state, which survives a restart |
//! | `output`, `backlog`, `message` | for the host | what to send and to save |
//! | `log` | part | the entries, their compaction, and their readers |
//! | `store` | seam | the replicated state machine |
//! | `record`, [`wire`], `interface`, [`limits`] | values | encodings, ids, settings, and every timeout and size limit |
//!
//! A part's fields are private to its folder. Only plain values, such as messages, expose their
//! fields.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod announced;
mod backlog;
mod driver;
mod election;
mod extension;
mod follower;
mod group;
mod interface;
mod layout;
mod leader;
pub mod limits;
mod local;
mod log;
mod losses;
mod merge;
mod message;
mod output;
mod pace;
mod record;
mod rejection;
mod remote;
mod repair;
#[expect(private_bounds, reason = "only this crate implements extensions")]
mod replica;
mod report;
mod request;
mod rules;
mod state;
mod store;
mod view;
mod volume;
pub mod wire;
mod workload;

pub use backlog::{
    Backlog, BacklogJob, BacklogPiece, BacklogReader, Continuation, Files, sample_file,
};
pub use interface::{
    Beginning, Bottleneck, CallerId, Config, CpuUsage, CutId, Member, Membership, Now, Operation,
    PeerId, Protection, Reply, Waiter, identify, identify_bytes, in_messages,
};
pub use local::{
    Effect, Expiry, KeyWrite, LocalFormat, LocalStore, LocalWrites, PlainWrite, Step, Transaction,
    WriteKind, read_message,
};
pub use log::{Cursor, LogReader, ReadError};
pub use message::Message;
pub use output::{Ending, Output, VolumeCondition, VolumeEvent, VolumeJob};
pub use replica::Replica;
pub use request::{Ancestry, Holding, TermStart};
pub use store::{
    AbsentHome, Dialect, DumpLimit, EffectFormat, Failure, Marking, Outcome, Outcomes, ReadTicket,
    Requester, Store, StoreCut, StoreEvent, StoreHealth, StorePhase, Syncing, Ticket, Unit,
};

#[cfg(test)]
mod tests;
