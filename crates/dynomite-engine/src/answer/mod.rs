//! Turns the replies of stores into the answers that clients get. This module has no state.
//!
//! | files | contents |
//! |---|---|
//! | `merge` | one answer from the answers to a request's parts |
//! | `cursor`, `info`, `store_question` | the answers to scans, `INFO`, `CONFIG` and `COMMAND` |
//! | `errors` | classifies error replies |
//! | `resp3/` | the types of RESP3 |

mod cursor;
mod errors;
mod info;
mod merge;
mod owned_keys;
pub(crate) mod resp3;
mod store_question;

pub(crate) use self::cursor::{
    Continuation, MAX_PLACES, PREFIX_SHIFT, PREFIXES, ScannedNode, digest,
};
pub(crate) use self::errors::{
    RingLimit, is_lost_write, is_missed_write, is_refusal, is_unknown_outcome, is_wrong_type,
    ring_limit,
};
pub(crate) use self::info::{KeyCounts, as_primary, with_clients_databases, with_counts};
pub(crate) use self::merge::{AnswerSource, ExecLayout, Merge};
pub(crate) use self::resp3::Shape;
pub(crate) use self::store_question::{Asked, StoreQuestion};
