//! Parses the replies of stores during a key migration. A reply of an unexpected form fails the
//! migration.

use bytes::Bytes;
use dynomite_protocol::hidden::Gist;
use dynomite_protocol::rescale::FailureCause;
use dynomite_protocol::resp::reply;

use crate::rescale::work::{Failure, interrupted};
use crate::store::carrier::Unfit;

/// The prefixes of transient errors, which another attempt is unlikely to hit.
const PASSING: [&str; 9] = [
    "-ERR Dynomite:",
    "-ERR Peer:",
    "-ERR Storage:",
    "-ERR no such key",
    "-BUSY ",
    "-LOADING",
    "-MASTERDOWN",
    "-READONLY",
    "-TRYAGAIN",
];

pub(in crate::rescale) fn cause_of(error: &[u8]) -> FailureCause {
    if PASSING.iter().any(|it| error.starts_with(it.as_bytes())) {
        FailureCause::Interrupted
    } else {
        FailureCause::UnmovableKey
    }
}

pub(in crate::rescale) fn unexpected(reply: &[u8]) -> Failure {
    if !reply::is_error(reply) {
        return interrupted("a store gave an answer of an unknown form");
    }
    if let Some((error, key)) = Unfit::split_reply(reply) {
        let message = format!("the target refuses a value: {}", Gist::of_answer(error));
        let failure = Failure::new(FailureCause::UnmovableKey, message);
        return if key.is_empty() {
            failure
        } else {
            failure.quoting(key)
        };
    }
    let (cause, gist) = (cause_of(reply), Gist::of_answer(reply));
    let message = if cause == FailureCause::Interrupted {
        format!("a store answered: {gist}")
    } else {
        format!(
            "a store refuses a key ({gist}): check that all stores are healthy, and have the same release and settings"
        )
    };
    Failure::new(cause, message).quoting(reply.trim_ascii_end())
}

pub(super) fn integer(reply: &[u8]) -> Result<i64, Failure> {
    reply::integer(reply).ok_or_else(|| unexpected(reply))
}

pub(super) fn string(reply: &Bytes) -> Result<Bytes, Failure> {
    reply::string(reply).ok_or_else(|| unexpected(reply))
}

pub(super) fn is_nil(reply: &[u8]) -> bool {
    reply == b"$-1\r\n"
}

pub(super) fn string_or_nil(reply: &Bytes) -> Result<Option<Bytes>, Failure> {
    (!is_nil(reply)).then(|| string(reply)).transpose()
}

pub(super) fn elements(reply: &Bytes) -> Result<Vec<Bytes>, Failure> {
    reply::elements(reply).ok_or_else(|| unexpected(reply))
}

pub(super) fn list(reply: &Bytes, length: usize) -> Result<Vec<Bytes>, Failure> {
    let found = reply::elements(reply).filter(|it| it.len() == length);
    found.ok_or_else(|| unexpected(reply))
}

pub(super) fn tuple<const N: usize>(reply: &Bytes) -> Result<[Bytes; N], Failure> {
    elements(reply)?.try_into().map_err(|_| unexpected(reply))
}

pub(super) fn strings(reply: &Bytes) -> Result<Vec<Bytes>, Failure> {
    elements(reply)?.iter().map(string).collect()
}

/// The next cursor of a scan, if there is one, and what the scan has found.
pub(super) fn page(reply: &Bytes) -> Result<(Option<Bytes>, Vec<Bytes>), Failure> {
    let [cursor, found] = tuple(reply)?;
    let cursor = Some(string(&cursor)?).filter(|it| it != "0");
    Ok((cursor, strings(&found)?))
}

pub(super) fn is_out_of_memory(error: &[u8]) -> bool {
    reply::is_error(error) && memchr::memmem::find(error, b"OOM ").is_some()
}

/// Fails if the store that receives the keys has refused any command of a write.
pub(super) fn check_target(answer: &[u8]) -> Result<(), Failure> {
    match reply::pieces(answer).find(|it| reply::is_error(it)) {
        None => Ok(()),
        Some(error) if is_out_of_memory(error) => Err(Failure::new(
            FailureCause::TargetFull,
            "the store that receives the keys is full: give the stores more memory, or delete keys",
        )),
        Some(error) => Err(unexpected(error)),
    }
}

/// Whether the store supports the command that got this reply. Older store releases answer "unknown
/// command".
pub(super) fn knows_command(reply: &[u8]) -> Result<bool, Failure> {
    if reply.starts_with(b"-ERR unknown command") {
        Ok(false)
    } else if reply::is_error(reply) {
        Err(unexpected(reply))
    } else {
        Ok(true)
    }
}

pub(super) fn count(reply: &[u8]) -> Result<usize, Failure> {
    usize::try_from(integer(reply)?).map_err(|_| unexpected(reply))
}

/// Looks up a value in a flat list of names and values, as `XINFO` returns it. Empty if the name is
/// missing.
pub(super) fn field(pairs: &[Bytes], name: &str) -> Bytes {
    let is_name = |it: &Bytes| reply::string(it).is_some_and(|it| it == name);
    let pair = pairs.as_chunks().0.iter().find(|[it, _]| is_name(it));
    pair.map_or_default(|[_, value]| value.clone())
}
