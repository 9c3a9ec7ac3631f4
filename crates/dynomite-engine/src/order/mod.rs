//! One order for the writes of a token: one replica, the leader, executes them, and the other
//! replicas repeat what its store did.
//!
//! ```text
//!  client ─▶ coordinator ─▶ replica in its rack ─▶ leader ─▶ its store executes
//!  client ◀─ coordinator ◀─ its store repeats   ◀─ entry 42: effects and answers
//! ```
//!
//! It is Raft's terms and log, kept in memory, with three changes:
//!
//! * The leader executes a write before a majority has it. A deposed leader therefore has a *tail*,
//!   and its keys are repaired.
//! * A replica that restarted has forgotten its votes, and counts again only after an *admission*.
//! * Without a majority a replica leads unelected, for `DC_ONE` only. Its entries never commit.
//!
//! | files, in reading order | contents |
//! |---|---|
//! | `switch` | how the engines of a datacenter begin and end the order |
//! | `lanes`, `submission` | the coordinator: a connection's requests stay in order, and reach a replica |
//! | `wiring` | between the engine's connections and the replica |
//! | `replica`, `peer`, `self_report`, `message` | one replica's state, its view of the others, and their messages |
//! | `election` | the choice of a leader |
//! | `leader`, `follower` | writing, sending, confirming and committing entries |
//! | `pending` | requests that wait for their entry |
//! | `tail_repair` | joining a log with a tail to the leader's |
//! | `entry_log`, `effects` | the entries, and the commands in them |
//! | `store/` | the local store as a primary or as a replica of this engine |
//! | `timing` | every wait and size |

mod effects;
mod election;
mod entry_log;
mod follower;
mod lanes;
mod leader;
mod message;
mod peer;
mod pending;
mod replica;
mod self_report;
mod store;
mod submission;
mod switch;
mod tail_repair;
mod timing;
mod wiring;

pub(crate) use lanes::Lane;
pub(crate) use message::OrderMessage;
pub(crate) use replica::Replica;
pub(crate) use submission::Routes;

pub(crate) use switch::Switch;

use std::hash::{DefaultHasher, Hash, Hasher as _};

/// A number that differs for different inputs, and is never 0.
pub(crate) fn identify(what: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    what.hash(&mut hasher);
    hasher.finish().max(1)
}
