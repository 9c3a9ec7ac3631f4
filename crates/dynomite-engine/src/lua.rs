//! Turns a `.lua` file into one short line, at compile time.
//!
//! A guard is Lua code that the engine puts before a client's script. It shares the script's first
//! line, so that Lua's errors keep their line numbers. It must be short too: a store hashes the
//! whole text at each call, and peers allow a request to grow only by
//! [`MAX_GROWTH`](crate::limits::MAX_GROWTH).
//!
//! This is not a full Lua parser. A file must have no block comment, no punctuation inside `[[ ]]`,
//! no `- -`, and no number or `...` next to `..`. Placeholders are words in capitals.

/// The text of a Lua file, without comments and unnecessary whitespace.
macro_rules! include_lua {
    ($path:literal) => {{
        const SOURCE: &[u8] = include_bytes!($path);
        const LINE: &[u8; SOURCE.len()] = &$crate::lua::minify(SOURCE);
        const { $crate::lua::trimmed(LINE) }
    }};
}
pub(crate) use include_lua;

/// A script that pops from the first key that is not empty. Stores before Redis 7 have no command
/// for that.
pub(crate) const POP_SCRIPT: &str = include_lua!("feature/blocking/pop.lua");

/// Inserts the engine's Lua code `guard` before a client's script. A `#!` line must stay the first
/// line, so the guard goes after that line.
pub(crate) fn with_guard(script: &[u8], guard: &str) -> Vec<u8> {
    let line_end = memchr::memchr(b'\n', script).filter(|_| script.starts_with(b"#!"));
    let (flags, code) = script.split_at(line_end.map_or(0, |at| at + 1));
    [flags, guard.as_bytes(), code].concat()
}

/// Minifies Lua code to one line, padded with spaces to `N` bytes. A long string may be split as
/// `'a' .. 'b'` in the source, and is joined here.
pub(crate) const fn minify<const N: usize>(mut source: &[u8]) -> [u8; N] {
    let (mut out, mut end) = ([b' '; N], 0);
    let (mut quote, mut is_escaped, mut in_comment, mut has_gap) = (None, false, false, false);
    while let &[byte, ref rest @ ..] = source {
        in_comment =
            in_comment && byte != b'\n' || matches!((quote, source), (None, [b'-', b'-', ..]));
        source = rest;
        if in_comment || quote.is_none() && byte.is_ascii_whitespace() {
            has_gap = true;
            continue;
        }
        let before = out.split_at(end).0;
        if has_gap && matches!((before, byte), ([.., b'\'', b'.', b'.'], b'\'')) {
            end -= 3;
            (out[end], out[end + 1], out[end + 2]) = (b' ', b' ', b' ');
        } else {
            end += (has_gap && keeps_space(before, byte)) as usize;
            out[end] = byte;
            end += 1;
        }
        quote = match quote {
            None if matches!(byte, b'\'' | b'"') => Some(byte),
            Some(open) if open == byte && !is_escaped => None,
            unchanged => unchanged,
        };
        (is_escaped, has_gap) = (byte == b'\\' && !is_escaped, false);
    }
    out
}

/// Whether a space before `next` must be kept. Spaces next to operators and just inside brackets
/// are dropped.
const fn keeps_space(before: &[u8], next: u8) -> bool {
    let follows_operand = match before {
        [.., b'.', b'.', b'.'] => true,
        [] | [.., b'(' | b'{'] => false,
        [.., last] => !is_operator(*last),
    };
    follows_operand && !is_operator(next) && !matches!(next, b')' | b'}')
}

const fn is_operator(byte: u8) -> bool {
    matches!(
        byte,
        b'+' | b'-' | b',' | b'.' | b':' | b'<' | b'=' | b'>' | b'~'
    )
}

pub(crate) const fn trimmed(line: &[u8]) -> &str {
    match str::from_utf8(line.trim_ascii_end()) {
        Ok(text) => text,
        Err(_) => panic!("a Lua file must be UTF-8"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layout_and_comments_go_and_strings_stay() {
        for (source, line) in [
            (
                "-- it's\nlocal a = ... -- b\n  f( a, { 1 } )\n",
                "local a=... f(a,{1})",
            ),
            (
                r#"f('a -- \' , b', "' = ", '\\' , 1)"#,
                r#"f('a -- \' , b',"' = ",'\\',1)"#,
            ),
            ("return 'a ' ..\n  'b' .. c", "return 'a b'..c"),
            ("return 'a' .. ''", "return 'a'"),
            ("return '..' .. c", "return '..'..c"),
        ] {
            assert_eq!(trimmed(&minify::<64>(source.as_bytes())), line);
        }
    }
}
