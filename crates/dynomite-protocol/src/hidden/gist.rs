//! Redacts a store's reply or log line, so that it can appear in a message. The redacted text is
//! called a *gist*.
//!
//! Stores include keys and values in their errors, and not always between quotation marks. So a
//! gist keeps only words from a fixed list, and ends at the first quotation mark:
//!
//! ```text
//! -NOGROUP No such key 'session:7' or consumer group 'g'   ->   NOGROUP No such key ...
//! -ERR invalid longitude,latitude pair 200.5,48.1          ->   ERR invalid ... pair ...
//! ```

use std::fmt;

use super::vocabulary::is_known;
use crate::acl::AclCommand;

const GAP: &str = "...";
const QUOTES: [char; 3] = ['\'', '"', '`'];
const PUNCTUATION: [char; 9] = [',', '.', ':', ';', '(', ')', '!', '?', '*'];
/// Only this many bytes of a text are examined, because an error can quote a whole request.
const TEXT_BYTES: usize = 400;
/// A number is kept only if it follows one of these words, because it then describes the store. Any
/// other number may be a user's value, and is redacted.
const BEFORE_NUMBER: [&str; 5] = ["allocating", "line", "offset", "signal", "version"];

/// A store's reply or log line, with users' data redacted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gist(String);

impl Gist {
    /// Redacts an error reply of Redis or memcached. For any other reply, the result is only its
    /// type, such as "a string".
    pub fn of_answer(answer: &[u8]) -> Self {
        let head = &answer[..answer.len().min(TEXT_BYTES)];
        let head = String::from_utf8_lossy(head);
        let line = head.lines().next().unwrap_or_default();
        let first_word = line.split(' ').next().unwrap_or_default();
        let form = match (line.as_bytes().first(), first_word) {
            (Some(b'-'), _) => return Self::of_text(&line[1..]),
            (_, "ERROR" | "CLIENT_ERROR" | "SERVER_ERROR") => return Self::of_text(line),
            (Some(b'+'), _) if is_known(&first_word[1..]) => &first_word[1..],
            (Some(b'+' | b'$'), _) => "a string",
            (Some(b':'), _) => "a number",
            (Some(b'*'), _) => "a list",
            (_, "VALUE" | "VA") => "a value",
            (None, _) => "an empty line",
            _ => "a line of another form",
        };
        Self(form.to_owned())
    }

    /// Redacts the text of an error, or a line of a store's log.
    pub fn of_text(text: &str) -> Self {
        let words: Vec<&str> = text[..text.floor_char_boundary(TEXT_BYTES)]
            .split_ascii_whitespace()
            .collect();
        // The engine's own errors put client data only between quotation marks, so their other
        // words are safe to keep.
        let is_ours = words.get(1) == Some(&"Dynomite:");
        let bare = |at: usize| words.get(at).map_or("", |it| it.trim_matches(PUNCTUATION));
        let mut kept = Vec::new();
        for (at, &word) in words.iter().enumerate() {
            let (before, after) = (bare(at.wrapping_sub(1)), bare(at + 1));
            let is_kept = is_ours && !word.starts_with(QUOTES)
                || is_known(bare(at))
                || BEFORE_NUMBER.contains(&before) && bare(at).parse::<u64>().is_ok()
                || [before, after].contains(&"command") && is_command(bare(at));
            if is_kept {
                kept.push(word);
                continue;
            }
            // Replace a dropped word with `...`, except before the first kept word. What is dropped
            // there is only the timestamp and level of a log line.
            if kept.last().is_some_and(|last| *last != GAP) {
                kept.push(GAP);
            }
            if word.contains(QUOTES) {
                break;
            }
        }
        Self(kept.join(" "))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn is_command(word: &str) -> bool {
    let name = word.trim_matches(QUOTES).to_ascii_lowercase();
    AclCommand::named(name.as_bytes()).is_some()
}

impl fmt::Display for Gist {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_empty() { GAP } else { &self.0 })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn gist(answer: &str) -> String {
        Gist::of_answer(answer.as_bytes()).to_string()
    }

    #[test]
    fn an_error_without_data_stays_whole() {
        for text in [
            "OOM command not allowed when used memory > 'maxmemory'.",
            "MISCONF Errors writing to the AOF file: No space left on device",
            "LOADING Valkey is loading the dataset in memory",
            "READONLY You can't write against a read only replica.",
            "WRONGTYPE Operation against a key holding the wrong kind of value",
            "NOREPLICAS Not enough good replicas to write.",
            "ERR DUMP payload version or checksum are wrong",
            "ERR Background save already in progress",
            "ERR wrong number of arguments for 'hset' command",
            "ERR max number of clients reached",
            "ERR Storage: Datastore refused connection",
            "ERR Dynomite: Dynomite's current state does not allow this request",
        ] {
            assert_eq!(gist(&format!("-{text}\r\n")), text);
        }
        let of_memcached = "SERVER_ERROR object too large for cache";
        assert_eq!(gist(of_memcached), of_memcached);
    }

    #[test]
    fn keys_and_values_are_left_out() {
        for (answer, expected) in [
            (
                "-ERR unknown command 'HPEXPIREAT', with args beginning with: 'the key' 'b'",
                "ERR unknown command 'HPEXPIREAT', with args beginning with: ...",
            ),
            (
                "-ERR unknown command `canary`, with args",
                "ERR unknown command ...",
            ),
            (
                "-NOGROUP No such key 'a' or group",
                "NOGROUP No such key ...",
            ),
            (
                "-ERR invalid longitude,latitude pair 200.5,48.1",
                "ERR invalid ... pair ...",
            ),
            ("-ERR Unsupported option 4711", "ERR Unsupported option ..."),
            (
                "-ERR Corruption: bad key 6B6579",
                "ERR Corruption: bad key ...",
            ),
            (
                "-ERR Dynomite: Prefix 'a b' overlaps",
                "ERR Dynomite: Prefix ...",
            ),
            ("-CANARY", "..."),
            ("+canary\r\n", "a string"),
            ("+FULLRESYNC 4f2a 17\r\n", "FULLRESYNC"),
            ("$5\r\nerror\r\n", "a string"),
            ("*1\r\n-ERR error\r\n", "a list"),
            (":4711\r\n", "a number"),
            ("VALUE key 0 5\r\nvalue\r\nEND\r\n", "a value"),
            ("no such key\r\n", "a line of another form"),
        ] {
            assert_eq!(gist(answer), expected);
        }
    }

    proptest! {
        #[test]
        fn no_place_in_a_text_shows_an_unknown_word(
            parts in prop::collection::vec("ERR|key|command|version|canary|['\"`:. ]| | |\\PC", 0..200),
        ) {
            let gist = Gist::of_text(&parts.concat());
            prop_assert!(!gist.0.contains("canary"), "{gist}");
            prop_assert_eq!(Gist::of_text(&gist.0), gist);
        }
    }
}
