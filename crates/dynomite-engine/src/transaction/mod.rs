//! Transactions for the keys of one node.
//!
//! ```text
//!   client ── MULTI, commands ──▶ coordinator: queues them, and answers QUEUED
//!          ── EXEC ─────────────▶ one block ──▶ the store that decides: MULTI ... EXEC
//! ```
//!
//! | files | contents |
//! |---|---|
//! | `multi_exec_watch` | the coordinator: a client's queue and watch |
//! | `block_format` | a transaction or a watch as one request between engines |
//! | `store_pipe`, `keep_or_lose_watches` | executing blocks over a connection that all clients share |

mod block_format;
mod keep_or_lose_watches;
mod multi_exec_watch;
mod store_pipe;

pub(crate) use block_format::{command_of_block, is_block};
pub(crate) use multi_exec_watch::{ABORTED, ExecLayout, Queued, Watch};
pub(crate) use store_pipe::StorePipe;
