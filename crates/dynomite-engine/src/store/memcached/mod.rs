//! Supports memcached as the store, with leaderless replication.
//!
//! Each store has its own CAS numbers and evicts different keys, so the same write could have
//! different results. Therefore one replica of a token, its *decider*, executes every write first
//! and gives it a timestamp (*stamp*). The coordinator (the node that received the write) then
//! sends the result to all replicas as an ordinary write:
//!
//! ```text
//!   client      coordinator                           decider          every replica
//!   incr k 1 ──▶     ── Decide: incr k 1 ───────────▶ incr, mg
//!                    ◀─ stamp 7, reply 42, item ─────
//!                    ── Apply: stamp 7, set k 42 ────────────────────▶ set, unless k has stamp 7 or more
//!   42 ◀───────      ◀─ as many replies as the consistency level needs
//! ```
//!
//! `set` and `delete` go through the decider too. Otherwise the result of an `incr` could arrive
//! after a later `delete`, and bring the key back. TTLs are sent as the remaining seconds, because
//! memcached's clock drifts away from the wall clock.
//!
//! | files | contents |
//! |---|---|
//! | `operation` | the messages between engines |
//! | `decision`, `hits` | the coordinator's side of a write, and of a read |
//! | `pipe`, `shape` | the connection to the store, and the check that each reply fits its command |
//! | `stamps`, `cas` | the order of a key's writes; CAS numbers |

mod cas;
mod decision;
mod hits;
mod operation;
mod pipe;
mod shape;
mod stamps;

use super::kind::StoreProfile;
use crate::command::{StoreAbility, Vocabulary};

pub(crate) use self::decision::Decision;
pub(crate) use self::hits::{HitOrder, agreed_hits};
pub(crate) use self::operation::{Envelope, Operation};
pub(crate) use self::pipe::MemcachedPipe;
pub(crate) use self::stamps::WriteStamp;

pub(super) static PROFILE: StoreProfile = StoreProfile {
    vocabulary: Vocabulary {
        lacks: &[StoreAbility::LiftedLimits],
        ..Vocabulary::TABLE
    },
    adapter: None,
    backend: None,
};
