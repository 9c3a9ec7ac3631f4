//! Makes writes deterministic before the node that received them (the coordinator) sends them to
//! all racks. The racks execute a write at different times, and must still end up with the same
//! data.
//!
//! Relative TTLs become absolute expiry times by the coordinator's wall clock, and the coordinator
//! chooses the id of a new stream entry. This cannot fix `SPOP`, or scripts that use the time or
//! random numbers.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::limits::Limits;
use dynomite_protocol::resp::{Request, RequestParser};

use crate::interface::Now;

/// The commands that [`rewrite`] may change.
const REWRITTEN: &[&str] = &[
    "expire", "pexpire", "setex", "psetex", "set", "getex", "restore", "xadd",
];

/// The last id that this node has generated for an `XADD`. It is kept so that the node's ids always
/// increase.
#[derive(Debug, Default)]
pub(crate) struct StreamClock {
    millis: u64,
    sequence: u64,
}

impl StreamClock {
    fn next(&mut self, now: Now) -> String {
        if now.unix_millis > self.millis {
            self.millis = now.unix_millis;
            self.sequence = 0;
        } else {
            self.sequence += 1;
        }
        format!("{}-{}", self.millis, self.sequence)
    }
}

/// The deterministic form of a write, or `None` if the write needs no change. An invalid TTL is not
/// rewritten, because the store returns the same error for it in every rack.
pub(crate) fn rewrite(
    name: &str,
    request: &Request,
    now: Now,
    streams: &mut StreamClock,
) -> Option<Request> {
    match name {
        "expire" => expire(request, now, 1000),
        "pexpire" => expire(request, now, 1),
        "setex" => set_with_expiry(request, now, 1000),
        "psetex" => set_with_expiry(request, now, 1),
        "set" => expiry_option(request, now, 3),
        "getex" => expiry_option(request, now, 2),
        "restore" => restore(request, now),
        "xadd" => add_to_stream(request, now, streams),
        _ => None,
    }
}

/// Like [`rewrite`], for a RESP-encoded request.
pub(crate) fn rewrite_encoded(
    payload: &[u8],
    now: Now,
    streams: &mut StreamClock,
) -> Option<Bytes> {
    let request = parse_if_named(payload, REWRITTEN, &Limits::ANY_SIZE)?;
    let rewritten = rewrite(&lowercase_name(&request), &request, now, streams)?;
    Some(rewritten.raw().clone())
}

fn lowercase_name(request: &Request) -> String {
    String::from_utf8_lossy(request.arg(0)).to_ascii_lowercase()
}

/// Parses a RESP-encoded request if its command is in `names`. Returns `None` for other requests,
/// without copying them.
pub(crate) fn parse_if_named(payload: &[u8], names: &[&str], limits: &Limits) -> Option<Request> {
    // Skip a `SET` without options early, because it is the most frequent write and has nothing to
    // rewrite.
    let is_plain_set = payload.starts_with(b"*3\r") && super::is_named(payload, &["set"]);
    if is_plain_set || !super::is_named(payload, names) {
        return None;
    }
    let parsed = RequestParser::default().parse(&mut BytesMut::from(payload), limits);
    parsed.ok()?
}

/// Rewrites a request's relative TTL to an absolute expiry time. Returns `None` if the request has
/// no relative TTL.
pub(crate) fn absolute_times(request: &Request, now: Now) -> Option<Request> {
    rewrite(
        &lowercase_name(request),
        request,
        now,
        &mut StreamClock::default(),
    )
}

/// The Unix time in milliseconds that is `amount` units from now.
fn moment(now: Now, amount: i64, unit: i64) -> Option<String> {
    let now = i64::try_from(now.unix_millis).ok()?;
    Some(amount.checked_mul(unit)?.checked_add(now)?.to_string())
}

/// The absolute expiry time for the TTL in argument `at`; `None` unless that TTL is positive.
fn expiry(request: &Request, at: usize, now: Now, unit: i64) -> Option<String> {
    let amount = request.number(at).filter(|&amount| amount > 0)?;
    moment(now, amount, unit)
}

fn expire(request: &Request, now: Now, unit: i64) -> Option<Request> {
    let at = moment(now, request.number(2)?, unit)?;
    let mut args: Vec<&[u8]> = vec![b"PEXPIREAT", request.arg(1), at.as_bytes()];
    args.extend(request.args_from(3));
    Some(Request::from_args(&args))
}

fn set_with_expiry(request: &Request, now: Now, unit: i64) -> Option<Request> {
    let at = expiry(request, 2, now, unit)?;
    Some(Request::from_args(&[
        b"SET",
        request.arg(1),
        request.arg(3),
        b"PXAT",
        at.as_bytes(),
    ]))
}

/// Replaces `EX n` or `PX n` among the options from argument `first` on.
fn expiry_option(request: &Request, now: Now, first: usize) -> Option<Request> {
    let is_option = |at: &usize| request.arg_is(*at, "ex") || request.arg_is(*at, "px");
    let position = (first..request.len()).find(is_option)?;
    let unit = if request.arg_is(position, "ex") {
        1000
    } else {
        1
    };
    let at = expiry(request, position + 1, now, unit)?;
    let mut args: Vec<&[u8]> = request.args_from(0).collect();
    args[position] = b"PXAT";
    args[position + 1] = at.as_bytes();
    Some(Request::from_args(&args))
}

fn restore(request: &Request, now: Now) -> Option<Request> {
    if (4..request.len()).any(|at| request.arg_is(at, "absttl")) {
        return None;
    }
    let at = expiry(request, 2, now, 1)?;
    let mut args: Vec<&[u8]> = request.args_from(0).collect();
    args[2] = at.as_bytes();
    args.push(b"ABSTTL");
    Some(Request::from_args(&args))
}

fn add_to_stream(request: &Request, now: Now, streams: &mut StreamClock) -> Option<Request> {
    let mut at = 2;
    loop {
        let word = request.arg(at).to_ascii_lowercase();
        at += match word.as_slice() {
            b"nomkstream" => 1,
            b"maxlen" | b"minid" => {
                let approximate = matches!(request.arg(at + 1), b"~" | b"=");
                if approximate { 3 } else { 2 }
            }
            b"limit" => 2,
            _ => break,
        };
    }
    if request.arg(at) != b"*" {
        return None;
    }
    let id = streams.next(now);
    Some(request.with_arg(at, id.as_bytes()))
}

/// Rewrites `SET ... PXAT` to `SET ... PX`, because stores before Redis 6.2 have no `PXAT`. Returns
/// `None` for every other request. Each node does this for its own store. The node that received
/// the write cannot decide it, because during an upgrade the stores run different releases.
pub(crate) fn without_pxat(payload: &Bytes, limits: &Limits, now: Now) -> Option<Bytes> {
    let request = parse_if_named(payload, &["set"], limits)?;
    let option = (3..request.len()).find(|&at| request.arg_is(at, "pxat"))?;
    let expires = u64::try_from(request.number(option + 1)?).ok()?;
    // Use at least 1 ms: the store refuses `PX 0`, and an already expired write must still replace
    // the old value.
    let left = expires.saturating_sub(now.unix_millis).max(1).to_string();
    let mut args: Vec<&[u8]> = request.args_from(0).collect();
    args[option] = b"PX";
    args[option + 1] = left.as_bytes();
    Some(Request::from_args(&args).raw().clone())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const NOW: Now = Now {
        since_start: Duration::ZERO,
        unix_millis: 1_700_000_000_000,
    };

    fn rewritten(words: &str) -> Option<String> {
        let words: Vec<&str> = words.split(' ').collect();
        let request = Request::from_args(&words);
        let name = words[0].to_ascii_lowercase();
        let found = rewrite(&name, &request, NOW, &mut StreamClock::default());
        let encoded = rewrite_encoded(request.raw(), NOW, &mut StreamClock::default());
        assert_eq!(encoded.as_ref(), found.as_ref().map(Request::raw));
        let found = found?;
        let text: Vec<_> = found.args_from(0).map(String::from_utf8_lossy).collect();
        Some(text.join(" "))
    }

    #[test]
    fn times_to_live_become_moments() {
        for (words, expected) in [
            ("EXPIRE k 10", "PEXPIREAT k 1700000010000"),
            ("EXPIRE k -1 NX", "PEXPIREAT k 1699999999000 NX"),
            ("PEXPIRE k 10", "PEXPIREAT k 1700000000010"),
            ("SETEX k 10 v", "SET k v PXAT 1700000010000"),
            ("PSETEX k 10 v", "SET k v PXAT 1700000000010"),
            ("set k v ex 10", "set k v PXAT 1700000010000"),
            ("SET k v NX PX 10 GET", "SET k v NX PXAT 1700000000010 GET"),
            ("GETEX k EX 1", "GETEX k PXAT 1700000001000"),
            (
                "RESTORE k 5 data REPLACE",
                "RESTORE k 1700000000005 data REPLACE ABSTTL",
            ),
            ("XADD k * f v", "XADD k 1700000000000-0 f v"),
            (
                "XADD k NOMKSTREAM MAXLEN ~ 10 LIMIT 5 * f v",
                "XADD k NOMKSTREAM MAXLEN ~ 10 LIMIT 5 1700000000000-0 f v",
            ),
        ] {
            assert_eq!(rewritten(words).as_deref(), Some(expected), "{words}");
        }
    }

    #[test]
    fn deterministic_and_invalid_requests_are_left_to_the_store() {
        for words in [
            "SET k v",
            "SET k v KEEPTTL",
            "SET ex v",
            "SET k ex",
            "SET k v EX 0",
            "SET k v EX",
            "SET k v EX ten",
            "SETEX k 0 v",
            "SETEX k -5 v",
            "EXPIRE k ten",
            "EXPIRE k 9223372036854775807",
            "EXPIREAT k 5",
            "RESTORE k 0 data",
            "RESTORE k 5 data ABSTTL",
            "XADD k 5-1 f v",
            "INCR k",
        ] {
            assert_eq!(rewritten(words), None, "{words}");
        }
    }

    #[test]
    fn stream_ids_only_grow() {
        let mut clock = StreamClock::default();
        let earlier = Now {
            unix_millis: NOW.unix_millis - 5,
            ..NOW
        };
        let ids = [clock.next(NOW), clock.next(NOW), clock.next(earlier)];
        assert_eq!(
            ids,
            ["1700000000000-0", "1700000000000-1", "1700000000000-2"]
        );
    }
}
