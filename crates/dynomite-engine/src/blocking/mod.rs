//! Blocking commands. No store ever blocks: the client waits at its coordinator.
//!
//! ```text
//!   coordinator ── attempt (LPOP) ──▶ the store that decides: nothing there
//!               ── join ────────────▶ keeper: a replica of the key, the same for all coordinators
//!               ◀─ wake ───────────── its store has reported a change
//!               ── attempt ─────────▶ an element: the client's answer
//! ```
//!
//! An attempt is an ordinary request, so it is executed once, also when the leader changes. The keeper
//! only says when to try: if it fails, a client waits longer, and no element gets lost.
//!
//! | files | contents |
//! |---|---|
//! | `wait_retry_timeout`, `nonblocking_form` | the coordinator: waiting clients, and their requests that do not block |
//! | `wake_order`, `key_changes` | the keeper: which client is next, and when a key has changed |

mod key_changes;
mod nonblocking_form;
mod wait_retry_timeout;
mod wake_order;

pub(crate) use wait_retry_timeout::BlockedClients;
pub(crate) use wake_order::WaitingLines;
