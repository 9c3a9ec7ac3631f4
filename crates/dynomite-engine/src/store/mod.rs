//! Talks to the engine's local store.
//!
//! | files | contents |
//! |---|---|
//! | `kind`, `redis/`, `kvrocks/`, `memcached/` | what differs between the kinds of store |
//! | `greeting` | whether the store is of the expected kind |
//! | `pipe`, `block`, `watches`, `selection`, `protocol` | transactions, databases and RESP3 over a connection that all clients share |
//! | `side_reads`, `index_state` | search queries, which would block that connection, and must wait for a complete index |
//! | `effect_request` | a write whose answer includes the commands that the store replicates for it |
//! | `carrier` | transferring a key to another store, which may run another release |
//! | `stamp` | a write of a rescale, which is valid only in one version of the ring map |
//! | `request_keys` | finding the keys inside wrapped requests |
//! | `fence` | finding the end of an answer that may not be valid RESP |
//! | `pairing`, `out_of_step` | checking that requests and answers are still in sync |
//! | `side_connection` | extra connections, each for one purpose |
//! | `own/` | the store under leader-based replication: the code that all kinds of store share |

mod block;
pub(crate) mod carrier;
mod effect_request;
mod fence;
mod greeting;
mod index_state;
mod kind;
mod kvrocks;
pub(crate) mod memcached;
mod out_of_step;
mod own;
mod pairing;
mod pipe;
mod protocol;
mod redis;
mod request_keys;
mod selection;
mod side_connection;
mod side_reads;
mod stamp;
mod watches;

pub(crate) use self::block::{Block, MAY_WAIT, READS, Verb, WRITES, command_of_block, is_block};
pub(crate) use self::effect_request::{ask_for_effects, take_effects};
pub(crate) use self::fence::Fence;
#[cfg(test)]
pub(crate) use self::fence::{ECHO_PREFIX, FENCE_PREFIX};
pub(crate) use self::greeting::check_greeting;
pub(crate) use self::kind::StoreProfile;
pub(crate) use self::out_of_step::OutOfStep;
pub(crate) use self::own::{ChangedKeys, OwnStore, commands, is_any};
pub(crate) use self::pipe::StorePipe;
pub(crate) use self::redis::order::faults::{
    CORRECTION_BEGINS, CORRECTION_ENDS, library_corrections,
};
pub use self::redis::order::writes::{Write, writes};
pub(crate) use self::selection::select;
pub(crate) use self::side_connection::{SideConnection, SideEvent, StoreValue};
pub(crate) use self::side_reads::SideReads;
pub(crate) use self::stamp::Stamp;
