//! Fuzzes the messages between engines. A ring elects a leader, serves, loses the leader and heals,
//! while the fuzzer's input replaces some of the messages. So a forged message arrives when the
//! receiver is in exactly the state in which it expects the real message.
//!
//! ```text
//! input:        ring (1 byte)   replacement ( SEPARATOR replacement )*
//! replacement:  the message's number (2 bytes)   any bytes
//! ```
//!
//! Replacement bytes that begin with a letter are treated as the body of a consensus message, and
//! are wrapped in a valid frame. The seed inputs are recorded from an undisturbed run, so they stay
//! up to date when the protocol changes.

use std::cell::Cell;
use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::dnode::{Header, HeaderParser, Kind, MAGIC, Tag, write_header};
use dynomite_protocol::resp::{reply, write};

use crate::memory_ring::{MemoryRing, RingForm};

const FORMS: [RingForm; 4] = [
    RingForm::ordered(3, 1, "dc_quorum"),
    RingForm::ordered(3, 1, "dc_one"),
    RingForm::ordered(1, 2, "dc_one"),
    RingForm::classical(2, 2, "dc_quorum"),
];

const SEPARATOR: &[u8] = b"<next>";

/// The clients' requests. Each entry is sent to the next node in turn.
const REQUESTS: [&str; 6] = [
    "HELLO 3\r\nCLIENT TRACKING ON\r\nSUBSCRIBE c\r\nPSUBSCRIBE c*\r\nGET a2\r\n",
    "SET a2 0 PX 1000\r\nDEL a1 b1 c1\r\nPUBLISH c 1\r\nPUBSUB NUMSUB c\r\nCLIENT LIST\r\n",
    "WATCH a1\r\nMULTI\r\nINCR a1\r\nEXEC\r\nSCRIPT LOAD s2\r\nEVAL s 1 b1\r\n",
    "BLPOP b 6\r\n",
    "RPUSH b 1\r\nSCAN 0 COUNT 5\r\nINFO keyspace\r\nMGET a4 b4 c4\r\n",
    "WATCH b1\r\nMULTI\r\nINCR b1\r\nEXEC\r\nWAIT 1 10\r\n",
];

pub(crate) fn run(input: &[u8]) {
    answers(input);
}

fn answers(input: &[u8]) -> Option<String> {
    let (form, rest) = input.split_first()?;
    let mut replacements = BTreeMap::new();
    for part in cut_before(rest, SEPARATOR) {
        let part = part.strip_prefix(SEPARATOR).unwrap_or(part);
        let (number, bytes) = part.split_first_chunk()?;
        replacements.insert(u16::from_le_bytes(*number), bytes);
    }
    let last = *replacements.last_key_value()?.0;
    Some(play(
        *form,
        last,
        |number, message, out| match replacements.get(&number) {
            Some(body @ [b'a'..=b'z', ..]) => frame(body, out),
            Some(bytes) => out.extend_from_slice(bytes),
            None => out.extend_from_slice(message),
        },
    ))
}

/// Runs the fixed scenario on a ring, and calls `pass_on` for each message between engines. After
/// message number `last`, it skips the rest of the scenario, and only sends a final write to each
/// node.
fn play(form: u8, last: u16, mut pass_on: impl FnMut(u16, &[u8], &mut BytesMut)) -> String {
    let next = Cell::new(0_u16);
    let mut ring = MemoryRing::new(FORMS[usize::from(form) % FORMS.len()], |bytes| {
        let mut out = BytesMut::new();
        for message in cut_before(bytes.trim_ascii_start(), MAGIC) {
            pass_on(
                next.replace(next.get().saturating_add(1)),
                message,
                &mut out,
            );
        }
        out.freeze()
    });
    let writes = ["INCR n1\r\n"; 3];
    if next.get() <= last {
        serve(&mut ring, &REQUESTS);
    }
    if next.get() <= last {
        ring.isolate(ring.leader().or(Some(0)));
        serve(&mut ring, &writes);
        ring.await_leaders();
        ring.isolate(None);
        serve(&mut ring, &writes);
        ring.await_leaders();
    }
    serve(&mut ring, &writes);
    ring.answers()
}

fn serve(ring: &mut MemoryRing<'_>, requests: &[&str]) {
    for (node, requests) in requests.iter().enumerate() {
        let client = ring.client(node);
        ring.send(client, requests.as_bytes());
    }
    ring.tick();
    ring.tick();
}

fn cut_before<'a>(mut rest: &'a [u8], mark: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
    std::iter::from_fn(move || {
        let next = memchr::memmem::find(rest.get(1..)?, mark);
        rest.split_off(..next.map_or(rest.len(), |at| at + 1))
    })
}

fn frame(body: &[u8], out: &mut BytesMut) {
    let header = Header {
        id: 0,
        kind: Kind::Order,
        encrypted: false,
        same_dc: true,
        tag: Tag::None,
    };
    write_header(out, &header, body.len());
    write::bulk(out, body);
}

/// The message's body, if it is a consensus message (`Kind::Order`).
fn body_of(message: &[u8]) -> Option<Bytes> {
    let mut rest = BytesMut::from(message.strip_suffix(b"   ").unwrap_or(message));
    let header = HeaderParser::default().parse(&mut rest).ok()??;
    (header.kind == Kind::Order).then(|| reply::string(&rest.freeze()))?
}

/// Builds the fuzzer's seed inputs from undisturbed runs. For each kind of ring, it takes the first
/// and the last message of each type and length.
pub(crate) fn starting_inputs() -> Vec<Vec<u8>> {
    let mut inputs = BTreeMap::new();
    for form in 0..4 {
        play(form, u16::MAX, |number, message, out| {
            out.extend_from_slice(message);
            let body = body_of(message);
            let bytes = body.as_deref().unwrap_or(message);
            let kind = (form, bytes[0], bytes.len());
            let input = [&[form][..], &number.to_le_bytes(), bytes].concat();
            inputs.insert((kind, inputs.contains_key(&(kind, false))), input);
        });
    }
    inputs.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_confirmation_and_the_largest_term_overflow_nothing() {
        let mut tried = 0;
        for mut input in starting_inputs() {
            let offset = match input[..] {
                [0, _, _, b'c', ..] => 12,
                [0, _, _, b'e', ..] => 28,
                _ => continue,
            };
            if let Some(number) = input.get_mut(offset..offset + 8) {
                number.fill(u8::MAX);
                tried += usize::from(answers(&input).is_some());
            }
        }
        assert!(tried > 2);
    }

    #[test]
    fn the_starting_inputs_hold_the_messages_of_the_order_and_leave_the_ring_serving() {
        let inputs = starting_inputs();
        for letter in *b"$hsabjwecfn" {
            let is_there = inputs.iter().any(|input| input[3] == letter);
            assert!(is_there, "no message `{}`", char::from(letter));
        }
        for input in inputs {
            let answers = answers(&input).unwrap();
            assert!(
                answers.contains(":1\r\n:1\r\n"),
                "{}: {answers}",
                input.escape_ascii()
            );
        }
    }
}
