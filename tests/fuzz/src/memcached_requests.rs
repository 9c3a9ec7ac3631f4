//! Fuzzes a ring with the bytes of two memcached clients. An input's first byte selects the kind of
//! ring.

use std::convert::identity;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::memcached::reply::{ReplyParser, first_line, items};
use dynomite_protocol::memcached::{MAX_KEY, number, words};

use crate::client_requests::take_turns;
use crate::memory_ring::{MemoryRing, RingForm};

const FORMS: [RingForm; 2] = [
    RingForm::memcached(1, 1, "dc_one"),
    RingForm::memcached(2, 2, "dc_quorum"),
];

pub(crate) fn run(input: &[u8]) {
    answers(input);
    // Also feed the same bytes to the reply parser, as if they came from a faulty store.
    let (mut parser, mut inbox) = (
        ReplyParser::default(),
        BytesMut::from(input.get(1..).unwrap_or_default()),
    );
    while let Ok(Some(reply)) = parser.parse(&mut inbox, 64) {
        assert!(items(&reply).all(|item| !item.key.is_empty()));
    }
}

fn answers(input: &[u8]) -> Option<String> {
    let (form, turns) = input.split_first()?;
    Some(take_turns(
        MemoryRing::new(FORMS[usize::from(*form) % FORMS.len()], identity),
        turns,
    ))
}

/// A fake memcached that stores nothing, and reports the value 1 for every key.
#[derive(Default)]
pub(crate) struct CannedMemcached(BytesMut);

impl CannedMemcached {
    /// Answers the commands in `bytes`. Panics if a command would make a real memcached's replies
    /// get out of step with the requests.
    pub(crate) fn receive(&mut self, bytes: &[u8]) -> Bytes {
        self.0.extend_from_slice(bytes);
        let mut out = BytesMut::new();
        while let Some(line) = first_line(&self.0) {
            let words: Vec<_> = words(line).collect();
            assert!(
                words
                    .iter()
                    .all(|word| word.len() <= MAX_KEY && !word.contains(&0))
            );
            let hits = |keys: &[&[u8]], cas: &[u8]| {
                let hits = keys
                    .iter()
                    .flat_map(|key| [b"VALUE ", *key, b" 0 1", cas, b"\r\n1\r\n"].concat());
                hits.chain(*b"END\r\n").collect()
            };
            let mut length = line.len();
            let reply: Vec<u8> = match &words[..] {
                [b"get", keys @ ..] | [b"gat", _, keys @ ..] => hits(keys, b""),
                [b"gets", keys @ ..] | [b"gats", _, keys @ ..] => hits(keys, b" 7"),
                [
                    b"set" | b"add" | b"replace" | b"append" | b"prepend",
                    _,
                    _,
                    _,
                    size,
                ]
                | [b"cas", _, _, _, size, _]
                | [b"ms", _, size, ..] => {
                    length += number::<usize>(size).expect("the size is valid") + 2;
                    "STORED\r\n".into()
                }
                [b"md", ..] => "HD\r\n".into(),
                [b"mg" | b"ma", ..] => "VA 1 f0 t9\r\n1\r\n".into(),
                [b"mn"] => "MN\r\n".into(),
                [b"version"] => "VERSION 1\r\n".into(),
                [b"stats", ..] => "END\r\n".into(),
                [b"flush_all", b"0"]
                | [b"delete", _, b"0"]
                | [b"incr" | b"decr" | b"touch", _, _] => "OK\r\n".into(),
                _ => panic!("the store has got {}", line.escape_ascii()),
            };
            if self.0.len() < length {
                break;
            }
            assert!(self.0.split_to(length).ends_with(b"\r\n"));
            out.extend(reply);
        }
        out.freeze()
    }
}

pub(crate) fn starting_inputs() -> Vec<Vec<u8>> {
    let sessions = [
        "set a 1 0 2; xy; get a b c; `gets a b; cas a 0 -1 1 7 noreply; x",
        "add a 0 9 0; ; replace b 0 0 1; x; append a 0 0 1; ``x; prepend a 0 0 1; x",
        "incr a 1; decr a 2 noreply; touch a 5; `gat 5 a b; gats 0 c; delete a 0",
        "flush_all 0; stats cachedump 1 1; version; verbosity 1; ms a 1; x; quit",
        "mg a v f k q s; mg YSBi b c N9; `ms a 1 c C7 T9 ME; x; md a I q; ma a v D2 J0 N0 O1; mn",
        "VALUE a 0 1 7; x; END; VA 1 t1; x; STAT a 1; END",
    ];
    let sessions = sessions.map(|session| session.replace("; ", "\r\n"));
    let inputs = sessions.iter().flat_map(|session| {
        (0..FORMS.len()).map(move |form| format!("{form}{session}\r\n").into())
    });
    inputs.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_ring_executes_writes_and_answers_the_starting_inputs() {
        for form in 0..FORMS.len() {
            let answers = answers(format!("{form}add a 0 0 1\r\n1\r\n`get a\r\n").as_bytes());
            assert_eq!(
                answers.unwrap(),
                "STORED\r\nVALUE a 0 1\r\n1\r\nEND\r\n",
                "ring {form}"
            );
        }
        for input in starting_inputs() {
            assert_ne!(answers(&input).unwrap(), "", "{}", input.escape_ascii());
        }
    }
}
