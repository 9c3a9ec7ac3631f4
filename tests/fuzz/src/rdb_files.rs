//! Fuzzes the RDB parser. The input is treated as an RDB file, and is verified, re-sharded and
//! exported. The input's first byte sets the size of the chunks in which the file arrives.

use std::fs;

use bytes::BytesMut;
use dynomite_protocol::hash::Placement;
use dynomite_protocol::token::Token;
use dynomite_snapshot::commands::Commands;
use dynomite_snapshot::filter::Filter;
use dynomite_snapshot::rdb::{RdbEvent, Reader, Verifier};
use dynomite_snapshot::token_ranges::Ownership;
use jiff::Timestamp;

const FIXTURES: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../crates/dynomite-snapshot/fixtures"
);

const HEADER_BYTES: usize = 9;

/// The bytes that end an RDB file whose checksum is turned off. The seed inputs use this ending,
/// because a checksum would make the parser reject every mutated file.
const END: &[u8] = b"\xff\0\0\0\0\0\0\0\0";

pub(crate) fn run(input: &[u8]) {
    is_accepted(input);
}

fn is_accepted(input: &[u8]) -> bool {
    let Some((size, file)) = input.split_first() else {
        return false;
    };
    let pieces = || file.chunks(usize::from(*size) + 1);

    let mut verifier = Verifier::new(Timestamp::UNIX_EPOCH);
    let is_sound = pieces().all(|it| verifier.update(it).is_ok()) && verifier.finish().is_ok();

    let tokens: [Token; 2] = ["0", "3000000000"].map(|it| it.parse().expect("it is a token"));
    let own = Ownership::new(&tokens, tokens[1]);
    let mut filter = Filter::new(Placement::default(), own, None, Timestamp::UNIX_EPOCH);
    if size % 2 == 0 {
        filter.mark_keys();
        filter.remove_expiry();
    }
    let out = &mut Vec::new();
    let filtered = pieces().all(|it| filter.push(it, out).is_ok()) && filter.finish(out).is_ok();

    let (mut export, out) = (Commands::new(1 << 20), &mut BytesMut::new());
    let exported = pieces().all(|it| export.push(it, out).is_ok()) && export.finish(out).is_ok();
    is_sound && filtered && exported
}

/// Builds the fuzzer's seed inputs from the RDB files that real stores wrote for our tests. Each
/// file is one input, and each of its keys is another input, as a file of its own.
pub(crate) fn starting_inputs() -> Vec<Vec<u8>> {
    let mut inputs = Vec::new();
    for entry in fs::read_dir(FIXTURES)
        .expect("the fixtures exist")
        .flatten()
    {
        if entry.path().extension().is_none_or(|it| it != "rdb") {
            continue;
        }
        let file = fs::read(entry.path()).expect("a fixture can be read");
        inputs.push([&[255], &file[..file.len() - END.len()], END].concat());
        let (mut reader, mut at) = (Reader::new(), 0);
        while let (taken, Some(event)) = reader.read(&file[at..]).expect("a fixture is valid") {
            at += taken;
            if let RdbEvent::KeyEnded(key) = event {
                let begin = usize::try_from(key.begin).expect("a fixture is small");
                inputs.push([&[16], &file[..HEADER_BYTES], &file[begin..at], END].concat());
            }
        }
    }
    inputs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_starting_inputs_are_valid_files() {
        let inputs = starting_inputs();
        assert!(inputs.len() > 50);
        for input in inputs {
            assert!(is_accepted(&input), "{}", input.escape_ascii());
        }
    }
}
