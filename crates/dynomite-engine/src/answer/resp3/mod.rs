//! Converts answers for clients that asked for RESP3.
//!
//! For most commands, the store itself answers in RESP3. This module converts only the answers that
//! arrive in RESP2. These are answers to frequent commands, answers merged from several nodes, and
//! answers from Kvrocks or from engines of older releases. They also include answers under
//! leaderless replication, and answers to writes that a datacenter other than the home acknowledges
//! itself. Do not add new commands to this module's conversion table.
//!
//! `form` describes and writes the types. `answer_forms`, `module_forms` and `series` say which command has which form.

mod answer_forms;
mod form;
mod module_forms;
mod series;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::reply;

pub(crate) use self::answer_forms::shape_of;
use self::form::{Form, has_null};
use self::series::Series;
use crate::command::Command;

/// The conversion that an answer needs before a RESP3 client gets it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    /// Only the nulls in the answer are converted.
    Plain,
    /// The answer is converted to this form.
    Typed(&'static Form),
    Series(Series),
    /// No conversion: the answer is already in the client's protocol.
    Finished,
}

/// Whether the engine converts this command's answer even if the store could answer in RESP3.
/// Switching the protocol of the store's connection costs the store about as much as executing one
/// of these commands.
#[rustfmt::skip]
pub(crate) fn is_frequent(command: &Command) -> bool {
    matches!(
        command.name,
        "get" | "set" | "setex" | "psetex" | "setnx" | "getdel" | "getex" | "mget" | "mset" | "incr" | "incrby"
            | "decr" | "decrby" | "strlen" | "del" | "unlink" | "exists" | "expire" | "pexpire" | "expireat"
            | "pexpireat" | "ttl" | "pttl" | "type" | "hget" | "hset" | "hmget" | "hmset" | "hgetall" | "hdel"
            | "hexists" | "hincrby" | "hlen" | "lpush" | "rpush" | "lpop" | "rpop" | "lrange" | "llen" | "lindex"
            | "ltrim" | "lrem" | "sadd" | "srem" | "sismember" | "smembers" | "scard" | "zadd" | "zrem" | "zscore"
            | "zcard" | "zincrby" | "zrank" | "zrange" | "zrangebyscore" | "xadd" | "xack" | "xlen" | "ping"
    )
}

/// Converts an answer to RESP3. Where a part of the answer does not have the expected form, for
/// example an error or a null, only its nulls are rewritten.
pub(crate) fn convert(answer: &Bytes, shape: Shape) -> Bytes {
    if let Some(answer) = reply::marked_resp3(answer) {
        return answer;
    }
    let form = match shape {
        // Leave `+QUEUED` unchanged, because in a transaction the real answer arrives as part of
        // the answer to `EXEC`.
        Shape::Typed(_) if answer.as_ref() == b"+QUEUED\r\n" => return answer.clone(),
        Shape::Typed(form) => form,
        Shape::Series(series) => return series.convert(answer).unwrap_or_else(|| answer.clone()),
        Shape::Plain if has_null(answer) => &Form::Plain,
        Shape::Plain | Shape::Finished => return answer.clone(),
    };
    let mut out = BytesMut::with_capacity(answer.len() + 16);
    form.write(&mut out, answer);
    out.freeze()
}

#[cfg(test)]
mod tests;
