//! Scripts: where they go, and their cache by SHA-1.
//!
//! Stores lose scripts: a restart clears them, and replication does not copy them. An `EVALSHA`
//! would then run in some racks only. So the coordinator never forwards `EVALSHA`. If it knows the
//! text, it sends `EVAL`. Otherwise it answers `NOSCRIPT` before any rack runs anything, and the
//! client sends the text, as with a single Redis.

use std::collections::HashMap;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{Request, write};
use sha1::{Digest as _, Sha1};

use crate::command::{self, Command, Keys};
use crate::engine::Engine;
use crate::error_text::{self, wrong_arity};
use crate::limits::{MAX_SCRIPT_BYTES, MAX_SCRIPTS, MAX_SCRIPTS_BYTES};
use crate::output::SessionId;
use crate::request_plan::{JobOrAnswer, Reach};
use crate::script_key_guard::{KeyScope, guarded};
use crate::script_replication_guard::may_reach_set_repl;

/// The name of a script in Redis: the SHA-1 of its text.
type Name = [u8; 20];

fn name_of(text: &[u8]) -> Name {
    Sha1::digest(text).into()
}

#[derive(Debug)]
struct Script {
    text: Bytes,
    /// Whether it came by `SCRIPT LOAD`. Loaded scripts are evicted last: their clients expect them
    /// to stay, while clients of `EVAL` send the text again.
    loaded: bool,
    /// The value of `Scripts::uses` at its last use.
    used: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Scripts {
    by_name: HashMap<Name, Script>,
    bytes: usize,
    uses: u64,
}

/// Parses a hexadecimal digest.
fn parse(name: &[u8]) -> Option<Name> {
    let mut digest = Name::default();
    if name.len() != 2 * digest.len() {
        return None;
    }
    for (byte, digits) in digest.iter_mut().zip(name.chunks_exact(2)) {
        let digit = |at: usize| char::from(digits[at]).to_digit(16);
        *byte = u8::try_from((digit(0)? << 4) | digit(1)?).ok()?;
    }
    Some(digest)
}

impl Scripts {
    /// Remembers a script, unless it is too long.
    pub(crate) fn learn(&mut self, text: &[u8], loaded: bool) {
        if text.len() > MAX_SCRIPT_BYTES {
            return;
        }
        self.uses += 1;
        let name = name_of(text);
        if let Some(known) = self.by_name.get_mut(&name) {
            known.used = self.uses;
            known.loaded |= loaded;
            return;
        }
        while self.by_name.len() >= MAX_SCRIPTS || self.bytes + text.len() > MAX_SCRIPTS_BYTES {
            self.forget_one();
        }
        self.bytes += text.len();
        let script = Script {
            // Copy: a slice would keep the whole receive buffer alive.
            text: Bytes::copy_from_slice(text),
            loaded,
            used: self.uses,
        };
        self.by_name.insert(name, script);
    }

    fn forget_one(&mut self) {
        let scripts = self.by_name.iter();
        let oldest = scripts.min_by_key(|(_, script)| (script.loaded, script.used));
        if let Some(name) = oldest.map(|(name, _)| *name)
            && let Some(script) = self.by_name.remove(&name)
        {
            self.bytes -= script.text.len();
        }
    }

    /// Applies `SCRIPT LOAD` or `SCRIPT FLUSH` to the cache. Fails for a script that is too long.
    pub(crate) fn heed(&mut self, request: &Request) -> Result<(), Bytes> {
        let word = request.arg(1);
        if word.eq_ignore_ascii_case(b"flush") {
            *self = Self::default();
        } else if word.eq_ignore_ascii_case(b"load") && request.len() == 3 {
            if request.arg(2).len() > MAX_SCRIPT_BYTES {
                return Err(error_text::reply(error_text::LONG_SCRIPT));
            }
            self.learn(request.arg(2), true);
        }
        Ok(())
    }

    /// The answer to `SCRIPT EXISTS`: whether an `EVALSHA` would find its script here.
    pub(crate) fn exist(&self, request: &Request) -> Bytes {
        let mut out = BytesMut::new();
        write::array(&mut out, request.len() - 2);
        for name in request.args_from(2) {
            let known = parse(name).is_some_and(|name| self.by_name.contains_key(&name));
            write::integer(&mut out, i64::from(known));
        }
        out.freeze()
    }

    /// Turns an `EVALSHA` into an `EVAL`, if the script is cached.
    pub(crate) fn spelled_out(&mut self, request: &Request) -> Option<Request> {
        let name: &[u8] = if request.arg_is(0, "evalsha_ro") {
            b"EVAL_RO"
        } else {
            b"EVAL"
        };
        let script = self.by_name.get_mut(&parse(request.arg(1))?)?;
        self.uses += 1;
        script.used = self.uses;
        let mut args: Vec<&[u8]> = request.args_from(0).collect();
        args[0] = name;
        args[1] = &script.text;
        Some(Request::from_args(&args))
    }
}

impl Engine {
    pub(crate) fn plan_script(
        &mut self,
        command: &'static Command,
        request: &Request,
        reach: Reach,
    ) -> JobOrAnswer {
        let has_keys = request.number(2) != Some(0);
        let segment = if has_keys {
            let found = command::keys_of(Keys::Counted(2), request)
                .ok_or_else(|| command::key_error(command, request))?;
            self.common_segment(request, &found)?
                .ok_or_else(|| self.script_spans_nodes())?
        } else {
            let name = format!("{} with 0 keys", command.name);
            self.check_decider(&name, self.own_segment())?;
            self.own_segment()
        };
        if command.needs_decider {
            self.check_decider(command.name, segment)?;
        }
        let changed = if let Some(id) = reach.client {
            self.script_to_send(id, command, request)?
        } else if is_digest(command) {
            // A forwarded write is never sent again, and some store may know the script.
            self.scripts.spelled_out(request)
        } else {
            self.scripts.learn(request.arg(1), false);
            None
        };
        let mut plan = self.plan_one(command, changed.as_ref().unwrap_or(request), segment, reach);
        plan.parts[0].needs_decider = !has_keys || command.needs_decider;
        Ok(plan)
    }

    /// A client's script in the form that stores get; `None` if it has that form.
    pub(crate) fn script_to_send(
        &mut self,
        id: SessionId,
        command: &Command,
        request: &Request,
    ) -> Result<Option<Request>, Bytes> {
        // A function has its guard since it was loaded.
        if command.name.starts_with("fcall") {
            return Ok(None);
        }
        if self
            .client_mut(id)
            .is_some_and(|client| std::mem::take(&mut client.debugger_refused))
        {
            let text = "was not executed, because SCRIPT DEBUG was refused: debug the script at a \
                        store outside the ring";
            return Err(error_text::about(command.name, text));
        }
        let spelled_out = if is_digest(command) {
            let known = self.scripts.spelled_out(request);
            Some(known.ok_or_else(|| error_text::reply(error_text::NO_SCRIPT))?)
        } else {
            self.scripts.learn(request.arg(1), false);
            None
        };
        let request = spelled_out.as_ref().unwrap_or(request);
        let sandboxed = self.sandboxed(id, request)?;
        // A user's sandbox hides `set_repl` already.
        let hides_set_repl = sandboxed.is_none() && may_reach_set_repl(request.arg(1));
        let request = sandboxed.as_ref().unwrap_or(request);
        Ok(guarded(request, self.key_scope(), hides_set_repl)
            .or(sandboxed)
            .or(spelled_out))
    }

    /// `redis-cli --ldb` ignores the refusal of `SCRIPT DEBUG`. Its script must not run, because the
    /// user expects the debugger to undo the writes.
    pub(crate) fn note_refused_debugger(&mut self, id: SessionId, request: &Request) {
        if request.arg_is(0, "script")
            && request.arg_is(1, "debug")
            && let Some(client) = self.client_mut(id)
        {
            client.debugger_refused = request.arg_is(2, "yes") || request.arg_is(2, "sync");
        }
    }

    pub(crate) fn key_scope(&self) -> KeyScope {
        if self.is_spread() {
            KeyScope::Declared(self.settings.placement.hash_tag)
        } else {
            KeyScope::All
        }
    }

    /// The error begins with the words of Netflix's engine.
    fn script_spans_nodes(&self) -> Bytes {
        let advice = self.hash_tag_advice();
        write::error_reply(&format!(
            "ERR Dynomite: Keys in the script cannot span multiple nodes{advice}"
        ))
    }

    /// `SCRIPT`. Every engine caches the scripts it sees. The stores get them too, for engines that
    /// forward `EVALSHA`. A script is not data: a node that misses it misses no write.
    pub(crate) fn plan_everywhere(
        &mut self,
        command: &'static Command,
        request: &Request,
    ) -> JobOrAnswer {
        if request.arg_is(1, "exists") {
            if request.len() == 2 {
                return Err(wrong_arity(command.name));
            }
            return Err(self.scripts.exist(request));
        }
        self.scripts.heed(request)?;
        Ok(self.plan_every_node(command, request))
    }
}

pub(crate) fn is_digest(command: &Command) -> bool {
    command.name.starts_with("evalsha")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the script is known by its digest.
    fn knows(scripts: &Scripts, text: &str) -> bool {
        scripts.by_name.contains_key(&name_of(text.as_bytes()))
    }

    #[test]
    fn a_name_stands_for_its_script_in_any_case() {
        let mut scripts = Scripts::default();
        scripts.learn(b"return 1", false);
        let name = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
        for (command, name, expected) in [
            ("EVALSHA", name, Some("EVAL")),
            ("evalsha", &name.to_uppercase(), Some("EVAL")),
            ("evalsha_ro", name, Some("EVAL_RO")),
            ("EVALSHA", &name[1..], None),
            ("EVALSHA", &name.replace('e', "g"), None),
            ("EVALSHA", &name.replace('e', "f"), None),
        ] {
            let request = Request::from_args(&[command, name, "1", "k", "a"]);
            let found = scripts.spelled_out(&request);
            let expected =
                expected.map(|command| Request::from_args(&[command, "return 1", "1", "k", "a"]));
            assert_eq!(found, expected, "{command} {name}");
        }
    }

    #[test]
    fn the_least_recently_used_unloaded_script_is_evicted_first() {
        let mut scripts = Scripts::default();
        scripts.learn(b"loaded", true);
        scripts.learn(b"used", false);
        scripts.learn(b"idle", false);
        for number in 3..MAX_SCRIPTS {
            scripts.learn(number.to_string().as_bytes(), false);
        }
        scripts.learn(b"used", false);
        scripts.learn(b"one more", false);
        let known = ["loaded", "used", "idle", "3", "one more"].map(|text| knows(&scripts, text));
        assert_eq!(known, [true, true, false, true, true]);
    }

    #[test]
    fn scripts_are_bounded_in_bytes() {
        let mut scripts = Scripts::default();
        for number in 0..=MAX_SCRIPTS_BYTES / MAX_SCRIPT_BYTES {
            let mut text = number.to_string();
            text += &"x".repeat(MAX_SCRIPT_BYTES - text.len());
            scripts.learn(text.as_bytes(), true);
            assert!(knows(&scripts, &text) && scripts.bytes <= MAX_SCRIPTS_BYTES);
        }
        let kept: usize = scripts
            .by_name
            .values()
            .map(|script| script.text.len())
            .sum();
        assert_eq!(kept, scripts.bytes);
        let long = "x".repeat(MAX_SCRIPT_BYTES + 1);
        scripts.learn(long.as_bytes(), true);
        assert!(!knows(&scripts, &long));
    }
}
