//! Fuzzes the parser of Redis ACL files. The input is parsed, serialised again, and applied to
//! requests.

use std::convert::identity;

use dynomite_protocol::acl::parse_users;

use crate::memory_ring::{MemoryRing, RingForm};

const REQUESTS: &[u8] = b"AUTH app secret\r\nACL LIST\r\nACL GETUSER app\r\nGET app:1\r\n\
    SET abc* 0\r\nEVAL s 1 b\r\nSELECT 0\r\nPUBLISH app:c 1\r\nACL LOG\r\nPSUBSCRIBE app:*\r\n";

pub(crate) fn run(input: &[u8]) {
    answers(input);
}

fn answers(input: &[u8]) -> Option<String> {
    let users = parse_users(&String::from_utf8_lossy(input)).ok()?;
    for user in &users {
        // Check that a serialised user can be parsed again, because the operator sends users to the
        // engines in this form.
        parse_users(&user.to_string()).expect("a written user can be read");
    }
    let mut ring = MemoryRing::new(RingForm::classical(1, 1, "dc_one"), identity);
    ring.set_users(&users);
    let client = ring.client(0);
    ring.send(client, REQUESTS);
    Some(ring.answers())
}

pub(crate) fn starting_inputs() -> Vec<Vec<u8>> {
    let lines = include_str!("../inputs/users.acl").split_inclusive('\n');
    lines.map(Vec::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_starting_inputs_are_valid_rules_that_an_engine_enforces() {
        let inputs = starting_inputs();
        let all: Option<String> = inputs.iter().map(|input| answers(input)).collect();
        assert!(all.unwrap().contains("-NOPERM"));
    }
}
