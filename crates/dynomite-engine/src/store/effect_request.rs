//! Wraps a write so that the leader also returns its *effects*, the commands that the store
//! replicates for it. The node that received the write sends them to other datacenters:
//!
//! ```text
//!   request   dyno_effects, the write
//!   answer    dyno_effects, the length of the effects, the effects, the store's answer
//! ```
//!
//! The consensus treats these like any other request and answer, so they survive a change of
//! leader.

use bytes::{Buf as _, Bytes};
use dynomite_protocol::resp::write;

/// The start of a wrapped write. No store knows this command, so an engine that does not unpack the
/// request executes nothing.
const REQUEST_HEAD: &[u8] = b"*2\r\n$12\r\ndyno_effects\r\n";

/// The start of an answer that includes effects. No reply of a store begins like this.
const ANSWER_HEAD: &[u8] = b"dyno_effects";

pub(crate) fn ask_for_effects(payload: &[u8]) -> Bytes {
    [REQUEST_HEAD, &write::bulk_reply(payload)].concat().into()
}

/// The write inside a request for effects; `None` for any other request.
pub(super) fn write_in(payload: &[u8]) -> Option<&[u8]> {
    let string = payload.strip_prefix(REQUEST_HEAD)?.strip_suffix(b"\r\n")?;
    string.splitn(2, |&byte| byte == b'\n').nth(1)
}

pub(super) fn with_effects(answer: &[u8], effects: &[u8]) -> Bytes {
    let length = (effects.len() as u64).to_le_bytes();
    [ANSWER_HEAD, &length, effects, answer].concat().into()
}

/// Removes the effects from `answer` and returns them, which leaves only the store's answer.
/// Returns `None` for an answer without effects, such as an error from the consensus.
pub(crate) fn take_effects(answer: &mut Bytes) -> Option<Bytes> {
    let mut rest = answer.strip_prefix(ANSWER_HEAD)?;
    let length = usize::try_from(rest.try_get_u64_le().ok()?).ok()?;
    let (effects, rest) = rest.split_at_checked(length)?;
    let effects = answer.slice_ref(effects);
    *answer = answer.slice_ref(rest);
    Some(effects)
}
