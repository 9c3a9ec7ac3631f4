//! Matches the glob patterns of Redis: `*`, `?`, `[a-c]`, `[^a]`, and `\` before a literal
//! character.

/// Matches `byte` against the first element of `pattern`, which must not be `*`. Returns the rest
/// of the pattern if it matches.
pub(crate) fn step(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    match pattern {
        [] => None,
        [b'?', rest @ ..] => Some(rest),
        [b'[', b'^', rest @ ..] => Some(class(rest, byte)).filter(|it| !it.0).map(|it| it.1),
        [b'[', rest @ ..] => Some(class(rest, byte)).filter(|it| it.0).map(|it| it.1),
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => (*literal == byte).then_some(rest),
    }
}

/// Returns whether a character class matches this byte, and the rest of the pattern after the
/// class.
fn class(mut pattern: &[u8], byte: u8) -> (bool, &[u8]) {
    let mut has = false;
    loop {
        let (from, to, rest) = match pattern {
            [] => return (has, pattern),
            [b']', rest @ ..] => return (has, rest),
            [b'\\', literal, rest @ ..] => (literal, literal, rest),
            [from, b'-', to, rest @ ..] => (from.min(to), from.max(to), rest),
            [literal, rest @ ..] => (literal, literal, rest),
        };
        has |= (*from..=*to).contains(&byte);
        pattern = rest;
    }
}

/// Whether `text` matches a pattern, as in `KEYS`.
pub fn matches(mut pattern: &[u8], mut text: &[u8]) -> bool {
    // After a mismatch, only the last `*` backtracks. So the time is at most the product of the two
    // lengths.
    let mut star: Option<(&[u8], &[u8])> = None;
    while let [byte, later @ ..] = text {
        if let [b'*', rest @ ..] = pattern {
            (pattern, star) = (rest, Some((rest, text)));
        } else if let Some(rest) = step(pattern, *byte) {
            (pattern, text) = (rest, later);
        } else if let Some((rest, [_, later @ ..])) = star {
            (pattern, text, star) = (rest, later, Some((rest, later)));
        } else {
            return false;
        }
    }
    pattern.iter().all(|byte| *byte == b'*')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_redis() {
        for (pattern, matching, other) in [
            ("a*", "a", "ba"),
            ("*b*c", "abbxcc", "abcx"),
            ("h?llo", "hello", "hllo"),
            ("[a-c]x", "bx", "dx"),
            ("[c-a]", "b", "-"),
            ("[^ab]", "c", "b"),
            ("[\\]]", "]", "\\"),
            ("\\*", "*", "a"),
            ("a\\", "a\\", "a"),
            ("[ab", "b", "[ab"),
        ] {
            assert!(
                matches(pattern.as_bytes(), matching.as_bytes()),
                "{pattern}"
            );
            assert!(!matches(pattern.as_bytes(), other.as_bytes()), "{pattern}");
        }
        assert!(!matches(&b"a*".repeat(50), &[b'a'; 49]));
    }
}
