//! Caches Lua scripts in the engine, by their SHA-1.
//!
//! Stores lose scripts, because a restart clears them and replication does not copy them. An
//! `EVALSHA` would then run in some racks only. So the node that receives an `EVALSHA` never
//! forwards it. If the node knows the script's text, it sends `EVAL`. Otherwise it answers
//! `NOSCRIPT` before any rack runs anything, and the client sends the text, as with a single Redis.

use std::collections::HashMap;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::resp::{Request, write};
use sha1::{Digest as _, Sha1};

use crate::error_text;
use crate::limits::{MAX_SCRIPT_BYTES, MAX_SCRIPTS, MAX_SCRIPTS_BYTES};

/// The name of a script in Redis: the SHA-1 of its text.
type Name = [u8; 20];

fn name_of(text: &[u8]) -> Name {
    Sha1::digest(text).into()
}

#[derive(Debug)]
struct Script {
    text: Bytes,
    /// Whether the script was added by `SCRIPT LOAD`. Loaded scripts are evicted last: their
    /// clients expect them to stay, while clients of `EVAL` send the text again.
    loaded: bool,
    /// When the script was last used, as a value of the counter `Scripts::uses`. The least recently
    /// used script is evicted first.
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
    for (byte, digits) in digest.iter_mut().zip(name.as_chunks::<2>().0) {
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
            // Copy the text, because a slice would keep the whole receive buffer alive.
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
