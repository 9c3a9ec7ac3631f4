//! Rewrites the code of the function libraries inside the payload of `FUNCTION DUMP` and `FUNCTION
//! RESTORE`.

use dynomite_protocol::rdb::{Dump, DumpWriter};

use crate::limits::MAX_SCRIPTS_BYTES;

/// Applies `change` to each library in the payload. Returns `None` if the payload is invalid, or
/// exceeds [`MAX_SCRIPTS_BYTES`].
pub(super) fn with_libraries(payload: &[u8], change: impl Fn(&[u8]) -> Vec<u8>) -> Option<Vec<u8>> {
    let dump = Dump::of(payload).filter(|_| payload.len() <= MAX_SCRIPTS_BYTES)?;
    let (mut out, mut room, mut has_changed) = (DumpWriter::default(), MAX_SCRIPTS_BYTES, false);
    for before in dump.libraries(MAX_SCRIPTS_BYTES)? {
        let before = before?;
        let text = change(&before);
        has_changed |= text != before;
        room = room.checked_sub(text.len())?;
        out.library(&text);
    }
    if !has_changed {
        return Some(payload.to_vec());
    }
    Some(out.finish(dump.format())).filter(|it| it.len() <= MAX_SCRIPTS_BYTES)
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::rdb::checksum;

    use super::*;

    const LIBRARY: u8 = 0xF5;
    const COMPRESSED: u8 = 0xC3;

    fn payload(content: &[u8]) -> Vec<u8> {
        let content = [content, &[10, 0]].concat();
        [&content[..], &checksum(&content).to_le_bytes()].concat()
    }

    #[test]
    fn compressed_libraries_are_unpacked_and_damaged_payloads_are_refused() {
        assert_eq!(checksum(b"123456789"), 0xe9c6_d914_c4b8_d9ca);
        let same = |payload: &[u8]| with_libraries(payload, <[u8]>::to_vec);
        let packed = [LIBRARY, COMPRESSED, 5, 6, 1, b'a', b'b', 0x40, 1];
        let plain = payload(b"\xF5\x06ABABAB");
        let changed = with_libraries(&payload(&packed), <[u8]>::to_ascii_uppercase);
        assert_eq!(changed, Some(plain.clone()));
        assert_eq!(same(&payload(&packed)), Some(payload(&packed)));
        for end in 1..packed.len() {
            assert_eq!(same(&payload(&packed[..end])), None, "{end}");
        }
        assert_eq!(same(&plain[1..]), None);
        let reaches_before_start = [LIBRARY, COMPRESSED, 2, 6, 0x40, 1];
        assert_eq!(same(&payload(&reaches_before_start)), None);
    }
}
