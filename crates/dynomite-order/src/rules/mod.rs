//! Makes a replica's decisions. Each decision is a function of the read-only
//! [`View`](crate::view::View), and only [`Replica`](crate::Replica) carries it out.
//!
//! | module | decides |
//! |---|---|
//! | `election` | when a replica votes, becomes a candidate, wins, and is deposed |
//! | `admission` | when the votes and confirmations of a restarted replica count again |
//! | `durability` | which log position the store's files record, in a ring that syncs each write |
//! | `announcement` | what a replica's heartbeats report |
//! | `following`, `reading` | from which replica it gets entries, in the home and outside |
//! | `merging` | what becomes of writes at `DC_ONE` that no other replica has |
//! | `receipts` | when a follower confirms entries before its store has executed them |
//! | `rack_reads` | when a follower may answer a quorum read itself |
//! | `handover` | when a leader transfers its leadership |
//! | `slowness` | when a replica is much slower than its peers |
//! | `epoch` | which datacenter may elect a leader |
//! | `resume` | whether a restarted node catches up from its own files, or makes a full copy |

pub(crate) mod admission;
pub(crate) mod announcement;
pub(crate) mod durability;
pub(crate) mod election;
pub(crate) mod epoch;
pub(crate) mod following;
pub(crate) mod handover;
pub(crate) mod merging;
pub(crate) mod rack_reads;
pub(crate) mod reading;
pub(crate) mod receipts;
pub(crate) mod resume;
pub(crate) mod slowness;
