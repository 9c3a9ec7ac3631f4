//! Stores before Redis 6.2, which have no `SET ... PXAT`.
//!
//! The write is translated on its way into the store, not by its coordinator: during an upgrade the
//! coordinator's own store may be newer.

use bytes::Bytes;
use dynomite_protocol::limits::Limits;
use dynomite_protocol::resp::Request;

use crate::deterministic_writes::parse_if_named;
use crate::now::Now;

/// A `SET ... PXAT` as `SET ... PX`; `None` for every other request.
pub(crate) fn without_pxat(payload: &Bytes, limits: &Limits, now: Now) -> Option<Bytes> {
    let request = parse_if_named(payload, &["set"], limits)?;
    let option = (3..request.len()).find(|&at| request.arg_is(at, "pxat"))?;
    let expires = u64::try_from(request.number(option + 1)?).ok()?;
    // The store refuses 0, and an expired write must still replace the old value.
    let left = expires.saturating_sub(now.unix_millis).max(1).to_string();
    let mut args: Vec<&[u8]> = request.args_from(0).collect();
    args[option] = b"PX";
    args[option + 1] = left.as_bytes();
    Some(Request::from_args(&args).raw().clone())
}
