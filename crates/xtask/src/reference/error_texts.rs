//! Finds the texts of error replies in Rust and Lua sources.

use anyhow::{Result, anyhow};
use proc_macro2::{Literal, TokenStream, TokenTree};
use syn::Lit;

use crate::tidy::rust_source::Source;

/// The placeholder for a part of an error text that is filled in at run time.
pub(super) const VARIABLE: char = '…';

#[derive(Debug, PartialEq, Eq)]
pub(super) struct ErrorText {
    /// The text as a client shows it, without the protocol's framing.
    pub(super) text: String,
    /// The text after "Executed:" in the comment above the error. It says whether the failed
    /// command took effect, and what the client should do.
    pub(super) note: Option<String>,
    pub(super) is_in_script: bool,
}

/// Finds the error texts in a Rust file, including those in its inline Lua scripts. Test code is
/// skipped.
pub(super) fn in_rust(source: &Source) -> Result<Vec<ErrorText>> {
    let tokens = source.text.parse().map_err(|it| anyhow!("{it}"))?;
    let lines: Vec<_> = source.text.lines().collect();
    let mut found = Vec::new();
    for literal in literals(tokens) {
        let line = literal.span().start().line;
        let (raw, is_bytes) = match Lit::new(literal) {
            Lit::Str(it) => (it.value(), false),
            Lit::ByteStr(it) => (String::from_utf8_lossy(&it.value()).into_owned(), true),
            _ => continue,
        };
        // Skip test code. Also skip doc comments, which the tokenizer reports as string literals.
        if !source.ships(line) || lines[line - 1].trim_start().starts_with("//") {
            continue;
        }
        let note = note_above(&lines[..line - 1]);
        // Treat a wire-format string without the final CRLF as a mere prefix of an error. The code
        // compares replies with such strings, and does not send them.
        let is_prefix = (is_bytes || raw.starts_with('-')) && !raw.ends_with("\r\n");
        let mut text = without_placeholders(raw.trim_start_matches('-').trim_end());
        if is_prefix {
            text.extend([' ', VARIABLE]);
        } else if text.starts_with(';') {
            text.insert(0, VARIABLE);
        }
        // Also accept any string whose comment has an "Executed:" note, even if the string is only
        // the start or the end of an error.
        if is_error(&text) && !is_prefix || note.is_some() {
            found.push(ErrorText {
                text,
                note,
                is_in_script: false,
            });
        } else {
            found.extend(in_lua(&raw));
        }
    }
    Ok(found)
}

fn literals(tokens: TokenStream) -> Vec<Literal> {
    let each = |token| match token {
        TokenTree::Literal(it) => vec![it],
        TokenTree::Group(it) => literals(it.stream()),
        _ => Vec::new(),
    };
    tokens.into_iter().flat_map(each).collect()
}

/// Whether a text begins with an error code of Redis or memcached, followed by a message with
/// letters in it.
fn is_error(text: &str) -> bool {
    const CODES: &str = "ERR BUSY CROSSSLOT DENIED EXECABORT LOADING NOAUTH NOPERM NOPROTO NOSCRIPT \
                         OOM TRYAGAIN UNBLOCKED WRONGPASS CLIENT_ERROR SERVER_ERROR Dynomite:";
    text.split_once(' ').is_some_and(|(code, rest)| {
        let is_known = CODES.split(' ').any(|it| it == code) || rest.starts_with("Dynomite: ");
        is_known && rest.contains(char::is_alphabetic)
    })
}

/// Replaces each `{placeholder}` of a format string with an ellipsis.
fn without_placeholders(text: &str) -> String {
    let mut pieces = text.split('{');
    let mut result = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        if !result.ends_with(VARIABLE) {
            result.push(VARIABLE);
        }
        result.push_str(piece.split_once('}').map_or(piece, |it| it.1));
    }
    result
}

/// Returns the text after "Executed:" in the comment above a string literal. `lines` are the source
/// lines that precede the literal.
fn note_above(lines: &[&str]) -> Option<String> {
    let is_comment = |line: &&str| line.starts_with("//");
    let upwards = lines.iter().rev().map(|it| it.trim());
    let mut comment: Vec<_> = upwards
        .skip_while(|it| !is_comment(it) && it.ends_with(['=', '(']))
        .take_while(is_comment)
        .map(|it| it.trim_start_matches('/').trim())
        .collect();
    comment.reverse();
    Some(comment.join(" ").split_once("Executed: ")?.1.to_owned())
}

/// Finds the error texts in a Lua script. They must be in single quotes, and may be joined with
/// other values by `..`.
pub(super) fn in_lua(script: &str) -> Vec<ErrorText> {
    let starts = script.match_indices('\'').map(|(at, _)| &script[at..]);
    starts
        .filter(|it| it.starts_with("'ERR ") || it.starts_with("'Dynomite: "))
        .map(concatenation)
        .filter(|it| is_error(it))
        .map(|text| ErrorText {
            text,
            note: None,
            is_in_script: true,
        })
        .collect()
}

/// The text of the Lua expression `'a' .. b .. 'c'` at the start of `script`.
fn concatenation(mut script: &str) -> String {
    let mut text = String::new();
    loop {
        if let Some((string, rest)) = script.strip_prefix('\'').and_then(|it| it.split_once('\'')) {
            text.push_str(string);
            script = rest;
        } else {
            text.push(VARIABLE);
            let mut depth = 0;
            let end = script.find(|it: char| {
                depth += i32::from(it == '(') - i32::from(it == ')');
                depth < 0 || depth == 0 && (it.is_whitespace() || matches!(it, ',' | '}'))
            });
            script = &script[end.unwrap_or(script.len())..];
        }
        match script.trim_start().strip_prefix("..") {
            Some(rest) => script = rest.trim_start(),
            None => return text,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_found_with_their_notes_but_prefixes_and_tests_are_not() {
        let code = r#"
            /// Why.
            ///
            /// Executed: maybe. Try
            /// again.
            const A: &[u8] =
                b"-ERR Late\r\n";
            const B: &str = "NOPERM Not {name}{more}: {}";
            const PREFIX: &[u8] = b"-ERR unknown command";
            const LUA: &str = "return fail('ERR Dynomite: no')";
            #[cfg(test)]
            mod tests { const TEST: &str = "ERR test"; }
        "#;
        let found = in_rust(&Source::new("a.rs".into(), code)).unwrap();
        let found: Vec<_> = found
            .iter()
            .map(|it| (&*it.text, it.note.as_deref()))
            .collect();
        assert_eq!(
            found,
            [
                ("ERR Late", Some("maybe. Try again.")),
                ("NOPERM Not …: …", None),
                ("ERR Dynomite: no", None)
            ]
        );
    }

    #[test]
    fn the_pieces_of_a_lua_string_are_joined() {
        let script = "fail('Dynomite: key ' .. format('%q', k:sub(1, 9)) ..\n ': declare it', 0) x = 'ERR ' .. why";
        let found: Vec<_> = in_lua(script).into_iter().map(|it| it.text).collect();
        assert_eq!(found, ["Dynomite: key …: declare it"]);
    }
}
