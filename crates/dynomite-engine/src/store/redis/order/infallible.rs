//! Recognises the replicated commands (*effects*) that always succeed, whatever their keys hold.
//!
//! Other commands can fail. For example, `INCR`, `HSET` and `SET .. IFEQ` fail on a key of another
//! type, and `SELECT` fails in a store with fewer databases. The arguments are checked too, because
//! a buggy store may replicate a command without its key.

use dynomite_protocol::resp::short_length;

/// A parser for replicated commands. It copies nothing, because a follower runs it on every log
/// entry.
struct Words<'a>(&'a [u8]);

impl<'a> Words<'a> {
    fn length(&mut self, sign: u8) -> Option<usize> {
        let rest = self.0.strip_prefix(&[sign])?;
        let (length, next) = short_length(rest, 0)?;
        self.0 = &rest[next..];
        Some(length)
    }

    fn word(&mut self) -> Option<&'a [u8]> {
        let length = self.length(b'$')?;
        let (word, rest) = self.0.split_at_checked(length)?;
        self.0 = rest.strip_prefix(b"\r\n")?;
        Some(word)
    }

    /// Parses the next command. Returns its number of arguments, and its first five arguments.
    fn effect(&mut self) -> Option<(usize, [&'a [u8]; 5])> {
        let (count, mut first) = (self.length(b'*')?, [b"".as_slice(); 5]);
        for at in 0..count {
            let word = self.word()?;
            if let Some(place) = first.get_mut(at) {
                *place = word;
            }
        }
        Some((count, first))
    }
}

fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

/// Whether this is a positive number that is far from an overflow.
fn is_time(word: &[u8]) -> bool {
    matches!(word, [b'1'..=b'9', ..]) && word.len() < 18 && word.iter().all(u8::is_ascii_digit)
}

fn is_listed(count: usize, [name, _, second, third, fourth]: [&[u8]; 5]) -> bool {
    match count {
        3 if is(name, "set") || is(name, "setnx") => true,
        4 if is(name, "set") => ["nx", "xx", "keepttl"].iter().any(|it| is(third, it)),
        5 if is(name, "set") => is(third, "pxat") && is_time(fourth),
        3 if is(name, "pexpireat") => is_time(second),
        2 if is(name, "persist") => true,
        3.. if is(name, "mset") => count % 2 == 1,
        2.. => is(name, "del") || is(name, "unlink"),
        _ => false,
    }
}

pub(super) fn is_infallible(effects: &[u8]) -> bool {
    let (mut rest, mut in_transaction) = (Words(effects), false);
    while !rest.0.is_empty() {
        match rest.effect() {
            Some((1, [name, ..])) if is(name, if in_transaction { "exec" } else { "multi" }) => {
                in_transaction = !in_transaction;
            }
            Some((count, first)) if is_listed(count, first) => {}
            _ => return false,
        }
    }
    !in_transaction
}

#[cfg(test)]
mod tests {
    use super::super::effects::tests::effects;
    use super::*;

    #[test]
    fn only_whole_effects_of_the_list_are_infallible() {
        let listed = "set a 1; SET a 1 nx; SET a 1 PXAT 17; SETNX a 1; MULTI; MSET a 1 b 2 c 3; \
            DEL a b; EXEC; UNLINK a; PEXPIREAT a 17; PERSIST a";
        let whole = effects(listed);
        assert!(is_infallible(&whole) && is_infallible(b""));
        assert!(!is_infallible(&whole[..whole.len() - 1]));
        let others = "INCR a, SET a, SET a 1 GET, SET a 1 IFEQ 2, SET a 1 PXAT 0, SET a 1 PXAT 1 GET, \
            SET a 1 PXAT 9223372036854775808, MSET a 1 b, DEL, PEXPIREAT a x, SELECT 3, FLUSHALL, \
            PUBLISH c m, MULTI, EXEC, MULTI; MULTI; EXEC";
        for other in others.split(", ") {
            assert!(
                !is_infallible(&effects(&format!("{listed}; {other}; DEL a"))),
                "{other}"
            );
        }
    }
}
