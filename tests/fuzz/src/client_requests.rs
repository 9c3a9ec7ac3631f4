//! Fuzzes a ring with the bytes of two Redis clients. An input's first byte selects the kind of
//! ring.

use std::convert::identity;
use std::time::Duration;

use dynomite_protocol::acl::{AclCommand, parse_users};
use dynomite_protocol::resp::write;

use crate::memory_ring::{MemoryRing, RingForm};

const FORMS: [RingForm; 4] = [
    RingForm::classical(1, 1, "dc_one"),
    RingForm::ordered(1, 2, "dc_one"),
    RingForm::classical(2, 2, "dc_safe_quorum"),
    RingForm::ordered(2, 1, "dc_quorum"),
];

/// A separator byte in the fuzzer's input. At each separator, the engines' timers tick once, and
/// the following bytes come from the other client. So two separators in a row split one client's
/// request across ticks.
const TURN: u8 = b'`';

const USERS: &str = "user default on nopass ~* &* +@all\n\
                     user app on >secret ~a* %R~b* &c* +@all -@dangerous (~k* +get)";

pub(crate) fn run(input: &[u8]) {
    answers(input);
}

fn answers(input: &[u8]) -> Option<String> {
    let (form, turns) = input.split_first()?;
    let mut ring = MemoryRing::new(FORMS[usize::from(*form) % FORMS.len()], identity);
    ring.set_users(&parse_users(USERS).expect("the users are valid"));
    Some(take_turns(ring, turns))
}

pub(crate) fn take_turns(mut ring: MemoryRing<'_>, turns: &[u8]) -> String {
    let clients = [ring.client(0), ring.client(1)];
    for (turn, bytes) in turns.splitn(16, |byte| *byte == TURN).enumerate() {
        ring.send(clients[turn % 2], bytes);
        ring.tick();
    }
    ring.close(clients[1]);
    // Advance the clock, so that any requests that are still waiting time out.
    ring.pass(Duration::from_secs(10));
    ring.answers()
}

pub(crate) fn starting_inputs() -> Vec<Vec<u8>> {
    let mut inputs = Vec::new();
    for session in include_str!("../inputs/requests.txt").lines() {
        let session = session.replace("; ", "\r\n") + "\r\n";
        inputs.extend((0..4).map(|form| [&[form], session.as_bytes()].concat()));
    }
    for (form, command) in (0..4).cycle().zip(AclCommand::all()) {
        let name = command.name.replace('|', " ");
        let mut input = vec![form];
        for arguments in ["", "a", "a 1", "a 1 2", "2 a b 4"] {
            input.extend(format!("{name} {arguments}\r\n").bytes());
        }
        input.extend(write::strings_reply(
            name.split(' ').chain(["a", "b", "1", "5"]),
        ));
        inputs.push(input);
    }
    inputs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_ring_executes_writes_and_answers_the_starting_inputs() {
        for form in 0..FORMS.len() {
            let answers = answers(format!("{form}INCR a1\r\n`GET b2\r\n").as_bytes());
            assert_eq!(answers.unwrap(), ":1\r\n$3\r\n1.5\r\n", "ring {form}");
        }
        for input in starting_inputs() {
            assert_ne!(answers(&input).unwrap(), "", "{}", input.escape_ascii());
        }
    }
}
