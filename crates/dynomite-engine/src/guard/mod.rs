//! Adds *guards* to scripts and function libraries. A guard is Lua code that the engine prepends,
//! to restrict what the client's code may do.
//!
//! | files | contents |
//! |---|---|
//! | `key_guard` | a script may touch only keys that are on its own node |
//! | `database_guard` | a script may use the clients' databases, but not the engine's |
//! | `replication_guard` | a script cannot exclude a write from replication |
//! | `dump` | the libraries inside the payload of `FUNCTION DUMP` |

mod database_guard;
mod dump;
mod key_guard;
mod replication_guard;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{reply, write};

use self::key_guard::unguarded_library;

pub(crate) use self::database_guard::{DatabaseScope, may_call_for_databases};
pub(crate) use self::key_guard::{KeyScope, guarded, guarded_library};
pub(crate) use self::replication_guard::may_reach_set_repl;

/// The payload of `FUNCTION DUMP` with guards in its libraries; `None` if it is invalid or too large.
pub(crate) fn guarded_dump(payload: &[u8], scope: KeyScope) -> Option<Vec<u8>> {
    dump::with_libraries(payload, |text| guarded_library(text, scope))
}

/// Removes the guards from the answer to `FUNCTION LIST` or `DUMP`, so that clients see the
/// libraries as they sent them.
pub(crate) fn without_guards(answer: &Bytes) -> Bytes {
    if let Some(payload) = reply::string(answer) {
        let changed = dump::with_libraries(&payload, unguarded_library);
        return changed.map_or_else(|| answer.clone(), |payload| write::bulk_reply(&payload));
    }
    let mut out = BytesMut::with_capacity(answer.len());
    for piece in reply::pieces(answer) {
        match reply::string(&answer.slice_ref(piece)) {
            Some(text) => write::bulk(&mut out, &unguarded_library(&text)),
            None => out.extend_from_slice(piece),
        }
    }
    out.freeze()
}
