//! Turns a blocking command into an *attempt*: a request that never blocks, and has the same
//! answers.
//!
//! Wrapping the command in `MULTI` would also prevent blocking. But a store that is out of memory
//! refuses every transaction, and workers must still be able to pop from its queues.

use std::time::Duration;

use bytes::Bytes;
use dynomite_protocol::limits::MAX_ARGS;
use dynomite_protocol::resp::{Request, reply, write};

use crate::answer::is_wrong_type;
use crate::command;
use crate::command::{Command, stream_option};
use crate::lua::{POP_SCRIPT, include_lua};

/// A script that returns the id of each stream's last entry. The engine replaces `$` in an `XREAD`
/// with that id before the first attempt. Otherwise a later attempt with `$` would miss the entries
/// that were added in between.
const LAST_IDS: &str = include_lua!("last_ids.lua");

/// Blocked clients queue per key and per *kind*, a byte string that says what they wait for. This
/// is the kind for clients that pop from a list.
pub(super) const LIST: &[u8] = b"l";

pub(super) const SORTED_SET: &[u8] = b"z";

/// The prefix of the kind for `XREADGROUP`. The name of the consumer group follows.
const GROUP: &[u8] = b"g";

/// The prefix of the kind for `XREADGROUP ... CLAIM`. The minimum idle time, a colon and the name
/// of the consumer group follow.
const CLAIM: &[u8] = b"c";

/// The prefix of the kind for `XREAD`. A unique name follows, so that each reader has its own
/// queue. Readers do not compete, because every reader gets every entry.
const READER: &[u8] = b"r";

/// Parses the `kind` of a queue of blocked `XREADGROUP` clients. Returns the consumer group and,
/// with `CLAIM`, the minimum idle time after which the clients claim pending entries.
pub(super) fn group_of(kind: &[u8]) -> Option<(&[u8], Option<Duration>)> {
    if let Some(group) = kind.strip_prefix(GROUP) {
        return Some((group, None));
    }
    let mut parts = kind.strip_prefix(CLAIM)?.splitn(2, |byte| *byte == b':');
    let idle = str::from_utf8(parts.next()?).ok()?.parse().ok()?;
    Some((parts.next()?, Some(Duration::from_millis(idle))))
}

fn kind_of_group(request: &Request, group: &[u8]) -> Vec<u8> {
    match stream_option(request, b"claim").and_then(|at| request.number(at + 1)) {
        Some(idle) => [CLAIM, format!("{idle}:").as_bytes(), group].concat(),
        None => [GROUP, group].concat(),
    }
}

#[derive(Debug)]
pub(super) struct BlockingCommand {
    pub(super) command: &'static Command,
    /// How long the client may stay blocked, or `None` for no limit.
    pub(super) timeout: Option<Duration>,
    /// The keys whose changes may unblock the client. At each key, the client queues with the other
    /// clients of the same `kind`.
    pub(super) keys: Vec<Bytes>,
    pub(super) kind: Bytes,
    attempt: Request,
    /// For an `XREAD` with `$`, the script call that looks up the streams' last entry ids. It must
    /// be sent before the first attempt to read.
    last_ids: Option<Request>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum AttemptOutcome {
    /// The client is unblocked, and gets this answer.
    Done(Bytes),
    Empty,
    /// The engine has replaced `$` with the streams' last entry ids, and must send the first real
    /// read at once.
    Prepared,
}

fn seconds(text: &[u8]) -> Result<Duration, Bytes> {
    let number = String::from_utf8_lossy(text).parse::<f64>().ok();
    let number = number.filter(|number| number.is_finite());
    let number =
        number.ok_or_else(|| write::error_reply("ERR timeout is not a float or out of range"))?;
    if number < 0.0 {
        return Err(write::error_reply("ERR timeout is negative"));
    }
    Duration::try_from_secs_f64(number.abs())
        .map_err(|_| write::error_reply("ERR timeout is out of range"))
}

fn milliseconds(number: Option<i64>) -> Result<Duration, Bytes> {
    let number = number
        .ok_or_else(|| write::error_reply("ERR timeout is not an integer or out of range"))?;
    let number =
        u64::try_from(number).map_err(|_| write::error_reply("ERR timeout is negative"))?;
    Ok(Duration::from_millis(number))
}

fn script(text: &str, keys: &[Bytes], argument: &[u8]) -> Request {
    let count = keys.len().to_string();
    let mut args = vec![&b"EVAL"[..], text.as_bytes(), count.as_bytes()];
    args.extend(keys.iter().map(|key| &key[..]));
    args.push(argument);
    Request::from_args(&args)
}

fn without_block(request: &Request) -> Result<(Request, Duration), Bytes> {
    let at = stream_option(request, b"block").unwrap_or_default();
    let timeout = milliseconds(request.number(at + 1))?;
    let before = request.args_from(0).take(at);
    let args: Vec<&[u8]> = before.chain(request.args_from(at + 2)).collect();
    let attempt = Request::from_args(&args);
    // Reject a second `BLOCK` option, because it would block the store connection that all clients
    // share.
    match stream_option(&attempt, b"block") {
        Some(_) => Err(write::error_reply("ERR syntax error")),
        None => Ok((attempt, timeout)),
    }
}

impl BlockingCommand {
    /// Parses a blocking request, and builds its non-blocking form. `unique` must be different for
    /// every blocked client of the ring.
    pub(super) fn new(
        command: &'static Command,
        request: &Request,
        unique: &str,
    ) -> Result<Self, Bytes> {
        let places = command::all_keys_of(command, request)
            .ok_or_else(|| command::key_error(command, request))?;
        let key = |at: &usize| Bytes::copy_from_slice(request.arg(*at));
        let mut keys: Vec<Bytes> = places.iter().map(key).collect();
        let args: Vec<&[u8]> = request.args_from(0).collect();
        let last = args.len() - 1;
        // The non-blocking command has the same name without the leading `B`.
        let plain = &args[0][1..];
        let mut last_ids = None;
        let (attempt, timeout) = match command.name {
            "blpop" | "brpop" | "bzpopmin" | "bzpopmax" => {
                (script(POP_SCRIPT, &keys, plain), seconds(args[last])?)
            }
            "blmove" | "brpoplpush" => {
                keys.truncate(1);
                let attempt = Request::from_args(&[&[plain], &args[1..last]].concat());
                (attempt, seconds(args[last])?)
            }
            "blmpop" | "bzmpop" => {
                let attempt = Request::from_args(&[&[plain], &args[2..]].concat());
                (attempt, seconds(args[1])?)
            }
            _ => {
                let ids = &args[args.len() - keys.len()..];
                if command.name == "xread" && ids.contains(&&b"$"[..]) {
                    last_ids = Some(script(LAST_IDS, &keys, b""));
                }
                without_block(request)?
            }
        };
        // Refuse a request with too many arguments here, because a peer that got it would close the
        // connection.
        if attempt.len() > MAX_ARGS {
            return Err(write::error_reply(
                "ERR Dynomite: too many keys for a blocking command: send fewer",
            ));
        }
        let kind = match (command.name, stream_option(request, b"group")) {
            ("xreadgroup", Some(at)) => kind_of_group(request, request.arg(at + 1)),
            ("xread" | "xreadgroup", _) => [READER, unique.as_bytes()].concat(),
            (name, _) if name.starts_with("bz") => SORTED_SET.to_vec(),
            _ => LIST.to_vec(),
        };
        Ok(Self {
            command,
            timeout: Some(timeout).filter(|timeout| !timeout.is_zero()),
            keys,
            kind: kind.into(),
            attempt,
            last_ids,
        })
    }

    pub(super) fn payload(&self) -> Bytes {
        let next = self.last_ids.as_ref().unwrap_or(&self.attempt);
        next.raw().clone()
    }

    pub(super) fn take(&mut self, answer: Bytes) -> AttemptOutcome {
        if matches!(&answer[..], b"$-1\r\n" | b"*-1\r\n") || self.has_no_new_entry(&answer) {
            return AttemptOutcome::Empty;
        }
        let Some(ids) = self.last_ids.take().and_then(|_| reply::elements(&answer)) else {
            return AttemptOutcome::Done(answer);
        };
        let mut args: Vec<&[u8]> = self.attempt.args_from(0).collect();
        for (arg, id) in args.iter_mut().rev().zip(ids.iter().rev()) {
            if *arg == b"$" {
                let text = id.split(|&byte| byte == b'\n').nth(1).unwrap_or_default();
                *arg = text.trim_ascii_end();
            }
        }
        self.attempt = Request::from_args(&args);
        AttemptOutcome::Prepared
    }

    /// Whether `XREADGROUP` has found nothing in Kvrocks. Redis answers with nil in that case, but
    /// Kvrocks lists each stream with no entries.
    fn has_no_new_entry(&self, answer: &Bytes) -> bool {
        let is_empty = |stream: &Bytes| {
            reply::elements(stream).is_some_and(|it| it.last().is_some_and(|it| it == "*0\r\n"))
        };
        let mut ids = self.attempt.args_from(self.attempt.len() - self.keys.len());
        self.command.name == "xreadgroup"
            && answer.ends_with(b"*0\r\n")
            && ids.all(|id| id == b">")
            && reply::elements(answer).is_some_and(|streams| streams.iter().all(is_empty))
    }

    /// Whether an already blocked client keeps waiting although the store returned this error. As
    /// in Redis, a client stays blocked when its key changes type. A client with several keys gets
    /// the error instead, because every retry would fail at that key and never reach the other
    /// keys.
    pub(super) fn outlasts(&self, answer: &[u8]) -> bool {
        let ends = matches!(self.command.name, "blmove" | "brpoplpush" | "xreadgroup");
        reply::is_error(answer) && is_wrong_type(answer) && self.keys.len() == 1 && !ends
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(words: &str) -> Request {
        Request::from_args(&words.split(' ').collect::<Vec<_>>())
    }

    fn wanted(words: &str) -> Result<BlockingCommand, Bytes> {
        let request = request(words);
        BlockingCommand::new(command::lookup(request.arg(0)).unwrap(), &request, "7")
    }

    #[test]
    fn an_attempt_has_no_timeout() {
        for (words, attempt, kind, keys, millis) in [
            (
                "BLMOVE a b LEFT RIGHT 1.5",
                "LMOVE a b LEFT RIGHT",
                "l",
                "a",
                Some(1500),
            ),
            (
                "XREAD BLOCK\0x 9 STREAMS\0 a 0",
                "XREAD STREAMS\0 a 0",
                "r7",
                "a",
                Some(9),
            ),
            ("BZMPOP 0 2 a b MIN", "ZMPOP 2 a b MIN", "z", "ab", None),
            (
                "XREAD BLOCK 9 STREAMS block 0",
                "XREAD STREAMS block 0",
                "r7",
                "block",
                Some(9),
            ),
            (
                "XREADGROUP GROUP block 5 BLOCK 0 STREAMS a >",
                "XREADGROUP GROUP block 5 STREAMS a >",
                "gblock",
                "a",
                None,
            ),
            (
                "XREADGROUP GROUP claim c BLOCK 0 CLAIM 30 STREAMS a >",
                "XREADGROUP GROUP claim c CLAIM 30 STREAMS a >",
                "c30:claim",
                "a",
                None,
            ),
        ] {
            let wanted = wanted(words).unwrap();
            assert_eq!(wanted.payload(), request(attempt).raw());
            assert_eq!(wanted.kind, kind);
            assert_eq!(wanted.keys.concat(), keys.as_bytes());
            assert_eq!(wanted.timeout, millis.map(Duration::from_millis));
        }
        let twice = wanted("XREAD BLOCK 1 BLOCK 0 STREAMS a 0");
        assert_eq!(twice.unwrap_err(), "-ERR syntax error\r\n");
    }

    #[test]
    fn an_attempt_has_no_more_arguments_than_a_peer_takes() {
        let refused = wanted(&format!("BLPOP {}0", "k ".repeat(MAX_ARGS - 2)));
        assert!(refused.is_err_and(|error| error.starts_with(b"-ERR Dynomite: too many keys")));
    }

    #[test]
    fn a_dollar_is_replaced_once() {
        let mut wanted = wanted("XREAD BLOCK 0 STREAMS $ b 3 $").unwrap();
        let ids = Bytes::from_static(b"*2\r\n$3\r\n8-0\r\n$3\r\n9-1\r\n");
        assert_eq!(wanted.take(ids.clone()), AttemptOutcome::Prepared);
        assert_eq!(wanted.payload(), request("XREAD STREAMS $ b 3 9-1").raw());
        assert_eq!(wanted.take("*-1\r\n".into()), AttemptOutcome::Empty);
        assert_eq!(wanted.take(ids.clone()), AttemptOutcome::Done(ids));
    }
}
