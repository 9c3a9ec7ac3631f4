//! Checks whether a reply of memcached can belong to a command.

use bytes::Bytes;
use dynomite_protocol::memcached::reply::{END, first_line, is_error, items};
use dynomite_protocol::memcached::words;

/// The replies that a command can get. Any command but `mn` can also get an error.
#[derive(Debug)]
pub(super) enum Shape {
    /// Hits for some of these keys, which are separated by spaces.
    Hits(Bytes),
    /// The reply to `mg` or `ma` for this key.
    Item(Bytes),
    /// One word or a number, as in the reply to a write.
    Status,
    Stats,
    Version,
    NoOp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fit {
    /// The reply repeats a key of the command, or is of a kind that only `mn` or `stats` gets. So
    /// all replies up to this one are in sync.
    Proven,
    /// Another command could have the same reply, such as a miss, `STORED` or an unknown line.
    Possible,
    Impossible,
}

const STATUSES: [&[u8]; 6] = [
    b"STORED",
    b"NOT_STORED",
    b"EXISTS",
    b"NOT_FOUND",
    b"DELETED",
    b"TOUCHED",
];

impl Shape {
    pub(super) fn of(command: &Bytes) -> Self {
        let after = |words: usize| {
            let mut blanks = memchr::memchr_iter(b' ', command);
            let start = blanks.nth(words - 1).map_or(command.len(), |at| at + 1);
            command.slice(start..command.len().saturating_sub(2).max(start))
        };
        match command[..] {
            [b'g', b'e', b't', ..] => Self::Hits(after(1)),
            [b'g', b'a', b't', ..] => Self::Hits(after(2)),
            [b's', b't', b'a', ..] => Self::Stats,
            [b'v', ..] => Self::Version,
            [b'm', b'n', ..] => Self::NoOp,
            [b'm', b'g' | b'a', ..] => {
                Self::Item(command.slice_ref(words(command).nth(1).unwrap_or_default()))
            }
            _ => Self::Status,
        }
    }

    /// Checks whether `reply` can belong to this command. `hits` is the number of `VALUE` lines in
    /// the reply.
    pub(super) fn judge(&self, reply: &[u8], hits: usize) -> Fit {
        let proven_if = |holds| if holds { Fit::Proven } else { Fit::Impossible };
        match self {
            Self::Hits(keys) if hits > 0 => {
                proven_if(are_among(keys, reply, hits) && has_own_end(reply))
            }
            Self::NoOp => proven_if(reply == b"MN\r\n"),
            Self::Item(key) if reply.starts_with(b"VA ") => {
                let mut flags = words(first_line(reply).unwrap_or_default());
                let echoed = flags.find_map(|flag| flag.strip_prefix(b"k"));
                echoed.map_or(Fit::Possible, |it| proven_if(it == key))
            }
            // Accept these replies as being in sync at once. They may be large, and must not pile
            // up while they wait for the next `mn` marker.
            Self::Stats if reply.starts_with(b"STAT ") || reply.starts_with(b"ITEM ") => {
                Fit::Proven
            }
            _ if self.may_get(reply) => Fit::Possible,
            _ => Fit::Impossible,
        }
    }

    fn may_get(&self, reply: &[u8]) -> bool {
        if reply == END {
            return matches!(self, Self::Hits(_) | Self::Stats);
        }
        let mut words = reply.split(|byte| matches!(byte, b' ' | b'\r'));
        match words.next().unwrap_or_default() {
            b"VALUE" | b"VA" | b"MN" | b"STAT" | b"ITEM" => false,
            b"EN" => matches!(self, Self::Item(_)),
            b"OK" | b"HD" | b"NS" | b"EX" | b"NF" => matches!(self, Self::Item(_) | Self::Status),
            b"VERSION" => matches!(self, Self::Version),
            word if STATUSES.contains(&word) || word.iter().all(u8::is_ascii_digit) => {
                matches!(self, Self::Status)
            }
            _ => true,
        }
    }
}

/// Whether a list of hits ends in `END` or an error. If its `END` was lost, the parser has taken
/// the next reply for the end.
fn has_own_end(reply: &[u8]) -> bool {
    let mut lines = reply.split_inclusive(|byte| *byte == b'\n');
    lines
        .next_back()
        .is_some_and(|last| last == END || is_error(last))
}

/// Whether the hits of a reply are some of the keys, in their order.
fn are_among(keys: &[u8], reply: &[u8], hits: usize) -> bool {
    // Fast path: most requests have one key, and the reply then need not be parsed a second time.
    let rest = reply.strip_prefix(b"VALUE ");
    if hits == 1 && rest.is_some_and(|it| it.starts_with(keys) && it.get(keys.len()) == Some(&b' '))
    {
        return true;
    }
    let mut keys = keys.split(|byte| *byte == b' ');
    let asked = items(reply).take_while(|item| keys.any(|key| key == item.key));
    asked.count() == hits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_fits_by_its_keys_and_its_kind_and_an_unknown_line_passes() {
        let (a, b) = ("VALUE a 0 1\r\nx\r\n", "VALUE b 0 1\r\nx\r\n");
        for (command, reply, fit) in [
            ("get a", format!("{a}END"), Fit::Proven),
            ("gets c a b", format!("{a}{b}END"), Fit::Proven),
            ("gat 0 a", format!("{a}END"), Fit::Proven),
            ("get a", "END".into(), Fit::Possible),
            ("get a", format!("{b}END"), Fit::Impossible),
            ("get a", format!("{a}{b}END"), Fit::Impossible),
            ("get ab", format!("{a}END"), Fit::Impossible),
            ("get b a", format!("{a}{b}END"), Fit::Impossible),
            ("get a", format!("{a}MN"), Fit::Impossible),
            ("get a", format!("{a}VA 1 kb\r\n7"), Fit::Impossible),
            ("get a b", format!("{a}SERVER_ERROR busy"), Fit::Proven),
            ("get a", "STORED".into(), Fit::Impossible),
            ("get a", "MN".into(), Fit::Impossible),
            ("get a", "SERVER_ERROR busy".into(), Fit::Possible),
            ("incr a 1", "7".into(), Fit::Possible),
            ("delete a 0", "LATER".into(), Fit::Possible),
            ("delete a 0", format!("{a}END"), Fit::Impossible),
            ("delete a 0", "END".into(), Fit::Impossible),
            ("ma a v k", "VA 1 ka\r\n7".into(), Fit::Proven),
            ("mg a v k", "VA 1 kb\r\n7".into(), Fit::Impossible),
            ("md a k", "HD ka".into(), Fit::Possible),
            ("md a k", "VA 1 ka\r\n7".into(), Fit::Impossible),
            ("get a", "HD s1".into(), Fit::Impossible),
            ("stats items", "END".into(), Fit::Possible),
            ("version", "STAT a 1\r\nEND".into(), Fit::Impossible),
            ("mn", "SERVER_ERROR busy".into(), Fit::Impossible),
        ] {
            let shape = Shape::of(&format!("{command}\r\n").into());
            let (hits, reply) = (reply.matches("VALUE").count(), reply + "\r\n");
            assert_eq!(
                shape.judge(reply.as_bytes(), hits),
                fit,
                "{command}: {reply}"
            );
        }
        for (reply, fit) in [
            ("VA 1 f0 t9 kk\r\nx\r\n", Fit::Proven),
            ("VA 1 f0 t9 kother\r\nx\r\n", Fit::Impossible),
            ("EN\r\n", Fit::Possible),
        ] {
            assert_eq!(Shape::Item("k".into()).judge(reply.as_bytes(), 0), fit);
        }
    }
}
