//! Builds the commands that repeat a write in another datacenter.
//!
//! Most writes are sent unchanged, so that increments made in both datacenters add up. The
//! arguments of some writes, such as `SPOP`, do not determine the result. For those, this module
//! sends the *effects*: the commands that the leader's store has replicated, such as `SREM`.

use bytes::Bytes;
use dynomite_protocol::resp::{Request, reply};
use dynomite_protocol::token::Token;

use crate::answer::is_unknown_outcome;
use crate::command::{self, absolute_times, may_send};
use crate::error_text;
use crate::interface::Settings;
use crate::job::JobPart;
use crate::link::{Ability, Link};
use crate::lua::include_lua;
use crate::replicate::context::Context;
use crate::ring::Ring;
use crate::store::{commands, take_effects};

/// A script that executes the commands in `ARGV`. Each command is preceded by its number of
/// arguments. A script is the only way to send arbitrary commands as one atomic write that every
/// engine accepts.
const REPLAY: &str = include_lua!("replay.lua");

/// A client's write, with absolute expiry times.
#[derive(Debug)]
pub(super) struct Original {
    request: Request,
    /// The hash of the write's first key. The key's owner is looked up from it only when needed,
    /// because the list of peers may change meanwhile.
    place: Token,
    needs_effects: bool,
}

impl Original {
    pub(super) fn of(cx: &Context<'_>, part: &JobPart) -> Option<Self> {
        let request = commands(&part.payload).next()?;
        let keys = command::all_keys_of(command::lookup(request.arg(0))?, &request)?;
        let place = cx.settings.placement.token(request.arg(*keys.first()?));
        // Do not ask for the write's effects if a replica runs an older release. During an upgrade
        // that replica may be the leader, and it cannot report effects.
        let is_earlier =
            |link: &Link| link.takes_order_messages() && !link.is_able(Ability::Effects);
        let needs_effects = has_undetermined_result(&request)
            && !part
                .targets
                .iter()
                .filter_map(|id| cx.links.get(*id))
                .any(is_earlier);
        let absolute = absolute_times(&request, cx.now)
            .filter(|it| cx.settings.deterministic_writes && may_send(cx.settings, it));
        Some(Self {
            request: absolute.unwrap_or(request),
            place,
            needs_effects,
        })
    }

    pub(super) fn payload(&self) -> &Bytes {
        self.request.raw()
    }

    pub(super) fn segment(&self, ring: &Ring) -> usize {
        ring.topology().segment_of(self.place)
    }

    pub(super) fn needs_effects(&self) -> bool {
        self.needs_effects
    }

    /// The requests that repeat this write in another datacenter; `None` if it cannot be repeated
    /// there. If the leader has attached the write's effects (replicated commands) to `answer`,
    /// removes them, which leaves the client's reply.
    pub(super) fn copies(&self, settings: &Settings, answer: &mut Bytes) -> Option<Vec<Request>> {
        let request = &self.request;
        if self.needs_effects {
            let copies = from_effects(request, &take_effects(answer)?);
            // Give up if a request is too large. The peer would close the connection, and all other
            // writes on that connection would be lost.
            let limits = settings.peer_limits();
            let is_accepted = |it: &Request| {
                it.raw().len() <= limits.max_bytes
                    && it.len() <= limits.max_args
                    && may_send(settings, it)
            };
            return copies.iter().all(is_accepted).then_some(copies);
        }
        let copy = || (!has_failed(request, answer)).then(|| request.clone());
        (!is_unknown_outcome(answer)).then(|| Vec::from_iter(copy()))
    }
}

fn has_undetermined_result(request: &Request) -> bool {
    let is = |name| request.arg_is(0, name);
    let leaves_choice = |word: &[u8]| word == b"~" || word.ends_with(b"*");
    is("eval")
        || is("spop")
        || (is("xadd") || is("xtrim")) && request.args_from(2).any(leaves_choice)
}

/// Whether an answer shows that the write has changed nothing.
fn has_failed(request: &Request, answer: &[u8]) -> bool {
    let is = |name| request.arg_is(0, name);
    match answer {
        error_text::ANSWER_LOST | error_text::ANSWER_TOO_LARGE => false,
        // Do not copy a failed `SET NX` or `SETNX`. The key that blocked it, such as a lock, may
        // have expired when the copy arrives, and the copy would then succeed.
        b"$-1\r\n" => is("set") && !(3..request.len()).any(|at| request.arg_is(at, "get")),
        b":0\r\n" => is("setnx") || is("msetnx"),
        // Copy a script even if it failed, because it keeps the writes that it made before the
        // error.
        _ => reply::is_error(answer) && !is("eval"),
    }
}

fn from_effects(request: &Request, effects: &[u8]) -> Vec<Request> {
    let effects = commands(effects).filter(|it| !it.arg_is(0, "multi") && !it.arg_is(0, "exec"));
    if request.arg_is(0, "eval") {
        return Vec::from_iter(replay(request.arg(3), effects));
    }
    // Keep only the effects on the request's own key: the store may also have evicted other keys.
    // Netflix's engine has no `UNLINK`, so send `DEL`.
    effects
        .filter(|it| it.arg(1) == request.arg(1))
        .map(|it| {
            if it.arg_is(0, "unlink") {
                it.with_arg(0, b"DEL")
            } else {
                it
            }
        })
        .collect()
}

/// One `EVAL` that executes the commands `effects` on the node that owns `key`; `None` if there are
/// no commands.
fn replay(key: &[u8], effects: impl Iterator<Item = Request>) -> Option<Request> {
    let effects: Vec<_> = effects.map(|it| (it.len().to_string(), it)).collect();
    let mut words = vec![&b"EVAL"[..], REPLAY.as_bytes(), b"1", key];
    for (count, effect) in &effects {
        words.push(count.as_bytes());
        words.extend(effect.args_from(0));
    }
    (!effects.is_empty()).then(|| Request::from_args(&words))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(words: &str) -> Request {
        Request::from_args(&words.split(' ').collect::<Vec<_>>())
    }

    #[test]
    fn effects_become_commands_that_every_engine_accepts() {
        for (write, effects, expected) in [
            (
                "SPOP s 2",
                "DEL evicted; MULTI; SREM s a; SREM s b; EXEC",
                "SREM s a; SREM s b",
            ),
            ("SPOP s 9", "UNLINK s", "DEL s"),
            (
                "EVAL text 1 k",
                "MULTI; UNLINK k; HSET h a 1 b 2; EXEC",
                "EVAL REPLAY 1 k 2 UNLINK k 6 HSET h a 1 b 2",
            ),
            ("EVAL text 1 k", "MULTI; EXEC", ""),
        ] {
            let effects: Bytes = effects
                .split("; ")
                .flat_map(|it| request(it).raw().clone())
                .collect();
            let text = |it: &Request| {
                it.args_from(0)
                    .map(String::from_utf8_lossy)
                    .collect::<Vec<_>>()
                    .join(" ")
            };
            let copies: Vec<_> = from_effects(&request(write), &effects)
                .iter()
                .map(text)
                .collect();
            assert_eq!(copies.join("; "), expected.replace("REPLAY", REPLAY));
        }
    }
}
